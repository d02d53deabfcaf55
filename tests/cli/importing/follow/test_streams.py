"""The parts of a live migration that need no server: fragments, damaged downloads and flags."""

import hashlib
from collections.abc import Iterator
from pathlib import Path
from random import Random
from types import SimpleNamespace
from typing import Any
from unittest import mock

import pytest

from etcdpy.base.go.grpc_codes import Code
from etcdpy.cli.common.command import run
from etcdpy.cli.importing.command import COMMAND
from etcdpy.cli.importing.errors import SourceError
from etcdpy.cli.importing.follow.access import Access
from etcdpy.cli.importing.follow.download import ATTEMPTS_MAX, open_snapshot
from etcdpy.cli.importing.follow.events import EventStream, RevisionAssembler
from etcdpy.cli.importing.follow.source import Source
from etcdpy.http.grpc.client_call import Status
from etcdpy.pb import rpc_pb2
from etcdpy.pb.kv_pb2 import Event, KeyValue

URL = "http://127.0.0.1:1"  # never dialled
DATA = b"not a database" * 100
DIGEST = hashlib.sha256(DATA).digest()


@pytest.mark.parametrize("seed", range(5))
def test_revisions_are_returned_whole_wherever_fragments_end(seed: int) -> None:
    random = Random(seed)
    assembler = RevisionAssembler()
    revisions = [
        [
            Event(kv=KeyValue(key=b"%d" % sub, mod_revision=at))
            for sub in range(random.randint(1, 9))
        ]
        for at in range(2, 30)
    ]
    events = [event for changes in revisions for event in changes]
    found = []
    while events:
        size = random.randint(1, 12)
        part = events[:size]
        events = events[size:]
        found += assembler.feed(rpc_pb2.WatchResponse(events=part, fragment=bool(events)))
        assert found == revisions[: len(found)]
    assert found == revisions


def watch_that_ends_with(code: int) -> EventStream:
    source: Any = Source(Access((URL,)))
    stream = mock.Mock(endpoint=URL, next_message=lambda: None, status=Status(code, "reason"))
    source.channel.open = lambda *_, **__: stream
    return EventStream(source, 1)


def test_a_revision_whose_fragments_were_cut_off_is_read_again_and_returned_once() -> None:
    two, three, more = (
        Event(kv=KeyValue(key=key, mod_revision=at))
        for key, at in ((b"a", 2), (b"b", 3), (b"c", 3))
    )

    def stream_of(events: list[Event], *, is_fragment: bool) -> mock.Mock:
        responses = [
            rpc_pb2.WatchResponse(watch_id=1, created=True),
            rpc_pb2.WatchResponse(watch_id=1, events=events, fragment=is_fragment),
        ]
        messages = (response.SerializeToString() for response in responses)
        lost = Status(Code.UNAVAILABLE, "reset")
        return mock.Mock(endpoint=URL, next_message=lambda: next(messages, None), status=lost)

    source: Any = Source(Access((URL,)))
    second = stream_of([three, more], is_fragment=False)
    source.channel.open = mock.Mock(side_effect=[stream_of([two, three], is_fragment=True), second])
    events = EventStream(source, 1)
    assert [events.poll(60), events.poll(60)] == [[[two]], [[three, more]]]
    create = rpc_pb2.WatchRequest.FromString(second.send.call_args.args[0]).create_request
    assert (create.start_revision, create.fragment) == (3, True)


@pytest.mark.parametrize("code", [Code.OK, Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED])
def test_a_watch_that_a_stopping_or_silent_member_ends_is_no_error(code: int) -> None:
    assert watch_that_ends_with(code).poll(0) == []


def test_a_watch_that_is_rejected_ends_the_import() -> None:
    with pytest.raises(SourceError, match="Watch/Watch failed: reason"):
        watch_that_ends_with(Code.PERMISSION_DENIED).poll(0)


@pytest.mark.parametrize(
    ("blobs", "code", "text", "attempt_count"),
    [
        ([DATA], Code.UNAVAILABLE, "Snapshot failed: reset", ATTEMPTS_MAX),
        ([DATA], Code.OK, "it ends after 1400 bytes", ATTEMPTS_MAX),
        ([DATA[1:], DIGEST], Code.OK, "1399 bytes do not match their SHA-256", ATTEMPTS_MAX),
        ([DATA, DIGEST], Code.OK, f"snapshot of {URL} is damaged: not an etcd database", 1),
    ],
    ids=["broken off", "no digest", "wrong digest", "no database"],
)
def test_a_damaged_snapshot_is_reported_and_leaves_no_file(
    blobs: list[bytes], code: int, text: str, attempt_count: int, tmp_path: Path
) -> None:
    source: Any = Source(Access((URL,)))
    attempts: list[Iterator[bytes]] = []

    def open_stream(*_: object, **__: object) -> SimpleNamespace:
        attempts.append(rpc_pb2.SnapshotResponse(blob=blob).SerializeToString() for blob in blobs)
        return SimpleNamespace(
            endpoint=URL,
            send=lambda *_, **__: None,
            receive=lambda _: next(attempts[-1], None),
            status=Status(code, "reset"),
        )

    real = source.channel
    source.revision = lambda: 1
    source.channel = SimpleNamespace(
        open=open_stream, balancer=real.balancer, credentials=real.credentials
    )
    with pytest.raises(SourceError, match=text), open_snapshot(source, str(tmp_path)):
        pass
    assert len(attempts) == attempt_count
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    ("args", "text"),
    [
        ("some.etcd --follow", "--follow needs the URL of a running cluster"),
        ("some.etcd --user=root:a", "--user needs the URL of a running cluster"),
        (f"{URL} --skip-hash-check", "does not apply to a running cluster"),
        (f"{URL},127.0.0.1:2", 'invalid source URL "127.0.0.1:2"'),
        ("http://127.0.0.1", "missing port"),
        ("s3://bucket", "it must begin with http://"),
        (f"{URL} --v2-hidden-path=/a_b", "it is copied anyway"),
        (f"{URL} --quiet-period=-1s", "must not be negative"),
    ],
)
def test_invalid_flags_are_usage_errors(
    args: str, text: str, capsys: pytest.CaptureFixture[str]
) -> None:
    def load(_: object) -> Any:
        raise AssertionError("the settings are not needed")

    assert run(COMMAND, ["import", *args.split()], load) == 2
    assert text in capsys.readouterr().err
