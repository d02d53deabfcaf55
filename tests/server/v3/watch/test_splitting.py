"""Large batches of events are split between revisions, and a client can resume after any header."""

from typing import Any

import pytest

from etcdpy.mvcc.watch import unsynced
from etcdpy.server.v3.backend import RequestLimits
from tests.server.v3.backend import SmallBackend
from tests.server.v3.caller import Caller
from tests.server.v3.watch.streams import Watching, check_split, put

MIB = 1024 * 1024
VALUE = b"v" * 100_000


def open_stream(backend: SmallBackend) -> Watching:
    stream = Watching(Caller(backend))
    stream.caller.is_reading = False
    return stream


def read_events(stream: Watching) -> list[Any]:
    stream.caller.pass_time(1.0)
    stream.open_window(100 * MIB)
    return [each for each in stream.receive() if each.events]


@pytest.mark.parametrize(
    "options", [{}, {"prev_kv": True}, {"filters": [1]}, {"fragment": True}], ids=str
)
@pytest.mark.parametrize("is_history", [False, True])
def test_no_response_with_several_revisions_exceeds_the_limit(
    options: dict[str, Any], is_history: bool
) -> None:
    backend = SmallBackend()
    backend.limits = RequestLimits(write_bytes=MIB, message_bytes=2 * MIB)
    stream = open_stream(backend)
    if not is_history:
        stream.create(**options)
    put(backend, *[b"a"] * 25, b"b", value=VALUE)
    if is_history:
        stream.create(start_revision=2, **options)
    responses = read_events(stream)
    check_split(responses, list(range(2, 27)))
    assert not any(each.fragment for each in responses)
    assert responses[-1].header.revision == (27 if is_history else 26)


def test_a_revision_stays_whole_and_a_large_one_is_sent_alone() -> None:
    backend = SmallBackend()
    store = backend.kv_machine.store
    counts = [12, 1, 6, 3, 4, 12, 1]
    for count in counts:
        for number in range(count):
            store.put(b"a%d" % number, VALUE, 0)
        store.commit()
    stream = open_stream(backend)
    stream.create(range_end=b"b", start_revision=2)
    responses = read_events(stream)
    assert [(each.header.revision, len(each.events)) for each in responses] == [
        (2, 12),
        (5, 10),
        (6, 4),
        (7, 12),
        (8, 1),
    ]


@pytest.mark.interpreted
@pytest.mark.parametrize("limit", ["REVISIONS_MAX", "SIZE_MAX_BYTES", "COLLECTED_BYTES_MAX"])
def test_a_client_can_resume_after_each_batch_of_the_history(
    limit: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(unsynced, limit, 40)
    backend = SmallBackend()
    put(backend, *[b"a", b"b"] * 50)
    stream = open_stream(backend)
    stream.create(start_revision=2)
    responses = read_events(stream)
    assert len(responses) > 1
    check_split(responses, list(range(2, 102, 2)))
