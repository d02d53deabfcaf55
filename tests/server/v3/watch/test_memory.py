"""Watch clients that do not read use bounded memory, block no other client and lose no event."""

from itertools import count

import pytest

from etcdpy.http.http2 import frames
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.server.v3.backend import RequestLimits
from etcdpy.server.v3.watch import memory as watch_memory
from etcdpy.server.v3.watch.memory import CHECK_S, STALLED_CHECKS_MAX, WatchMemory
from etcdpy.server.v3.watch.service import Watch
from tests.server.v3.backend import SmallBackend
from tests.server.v3.caller import Caller
from tests.server.v3.watch.streams import WATCH, Watching, put

pytestmark = pytest.mark.interpreted  # the limits are replaced

KB = 1000
REVISIONS = list(range(2, 22))
BATCH_BYTES = len(REVISIONS) * 40 * KB
SCOPES = pytest.mark.parametrize("scope", ["CONNECTION", "TOTAL"])


def stalled_caller() -> tuple[SmallBackend, Caller, WatchMemory]:
    """Return a member with a batch of history, and a client that opens no stream's window."""
    backend = SmallBackend()
    put(backend, *[b"a"] * len(REVISIONS), value=b"v" * 40 * KB)
    caller = Caller(backend, count().__next__)
    caller.is_reading = False
    caller.h2.increment_flow_control_window(1 << 30)
    method = caller.methods[f"/etcdserverpb.{WATCH}".encode()]
    assert isinstance(method, Watch)
    return backend, caller, method.memory


def watch_history(caller: Caller) -> Watching:
    stream = Watching(caller)
    stream.create(start_revision=REVISIONS[0])
    return stream


def read_all(stream: Watching) -> list[int]:
    stream.caller.h2.increment_flow_control_window(10 * BATCH_BYTES, stream.number)
    return [revision for _, revisions in stream.receive_revisions() for revision in revisions]


@SCOPES
def test_stalled_streams_share_a_limit_and_miss_nothing(
    scope: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watch_memory, f"{scope}_SENDING_BYTES_MAX", 3 * BATCH_BYTES)
    monkeypatch.setattr(watch_memory, f"{scope}_HELD_BYTES_MAX", BATCH_BYTES)
    backend, caller, memory = stalled_caller()
    streams = [watch_history(caller) for _ in range(10)]
    assert memory.total.sending.size_bytes < 2 * BATCH_BYTES
    assert 0 < memory.total.held.size_bytes < 2 * BATCH_BYTES
    assert read_all(watch_history(caller)) == REVISIONS  # without any delay
    caller.pass_time(2 * CHECK_S)
    assert memory.total.held.size_bytes == 0
    assert [read_all(stream) for stream in streams] == [REVISIONS] * 10
    assert (memory.total.sending.size_bytes, memory.connections, memory.users) == (0, {}, {})
    assert backend.kv_machine.metrics.blocked_count == 0


@SCOPES
def test_a_stalled_stream_is_reset_only_when_others_need_its_memory(
    scope: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watch_memory, f"{scope}_SENDING_BYTES_MAX", BATCH_BYTES)
    backend, caller, memory = stalled_caller()
    stalled, small = watch_history(caller), Watching(caller)
    caller.pass_time(60)
    assert not caller.was_reset
    waiting = watch_history(caller)
    small.create(b"b")
    put(backend, b"b")
    assert small.receive_revisions()[-1] == (0, [REVISIONS[-1] + 1])
    assert read_all(waiting) == []
    caller.pass_time((STALLED_CHECKS_MAX + 2) * CHECK_S)
    assert caller.was_reset == {stalled.number: frames.INTERNAL_ERROR}
    assert read_all(waiting) == REVISIONS
    assert (memory.total.sending.size_bytes, memory.connections, memory.waiting) == (0, {}, {})


def test_a_piece_never_ends_within_a_revision(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watch_memory, "TOTAL_SENDING_BYTES_MAX", 3 * BATCH_BYTES)
    backend, caller, _ = stalled_caller()
    backend.limits = RequestLimits(write_bytes=1 << 20)
    watch_history(caller)
    keys = [b"b%d" % number for number in range(3)]
    puts = [{"request_put": {"key": key, "value": b"v" * 70 * KB}} for key in keys]
    deletion = [{"request_delete_range": {"key": b"b", "range_end": b"c"}}]
    for operations in (puts, deletion, puts):
        caller.call("KV/Txn", rpc.TxnRequest(success=operations), rpc.TxnResponse)
    stream, first = Watching(caller), REVISIONS[-1] + 1
    caller.is_reading = True  # small windows, and so small pieces
    stream.create(b"b", range_end=b"c", start_revision=first, prev_kv=True)
    assert stream.receive_revisions()[1:] == [(0, [first + step] * 3) for step in range(3)]


def test_an_event_that_streams_share_counts_once() -> None:
    backend, caller, memory = stalled_caller()
    streams = [Watching(caller) for _ in range(5)]
    for stream in streams:
        stream.create()
    put(backend, b"a", value=b"v" * 200 * KB)
    caller.turn()
    assert 200 * KB < memory.total.sending.size_bytes < 201 * KB
    for stream in streams:
        stream.cancel()
    assert (memory.total.sending.size_bytes, memory.connections, memory.users) == (0, {}, {})
