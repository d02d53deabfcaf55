"""Replays the Raft log of an etcdpy member through the model, and compares it with a history.

Only the framing is read with etcdpy's code. A log may begin after a snapshot and end before the
final write. Other writers also create revisions, so the history supplies their numbers.
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.store.wal import record
from etcdpy.store.wal.segments import frames
from tests.robustness.checker import Timeline
from tests.robustness.history import History, show
from tests.robustness.model import Execution, Request, operations_of
from tests.robustness.values import abbreviated

#: An entry has 24 bytes that identify the proposal, the state machine's number, the kind of
#: command, two zeros if there is no user, and the request.
_PROPOSAL_BYTES = 24
_REQUESTS = {
    b"\2\1\0\0": rpc.PutRequest,
    b"\2\2\0\0": rpc.DeleteRangeRequest,
    b"\2\3\0\0": rpc.TxnRequest,
}
_HEAD_BYTES = _PROPOSAL_BYTES + 4


class StoredLog(NamedTuple):
    """The v3 writes in a log, by ascending index."""

    requests: dict[int, Request]
    commit: int  # the stored commit index, which may lag
    is_from_start: bool  # no snapshot has replaced any entry


def read_log(segments: Iterable[bytes]) -> StoredLog:
    """Parse the contents of a member's `*.segment` files, given in the order of their names."""
    entries: list[tuple[int, int, int, bytes]] = []
    commit = 0
    for data in segments:
        header, link = record.decode_segment_header(data, "a segment")
        commit = header.hard_state[2]
        for frame in frames(data, header.salt, link.end):
            if frame.kind == record.INSTALL:
                (hard_state, _, _), entries = record.decode_install(data, frame), []
            else:
                hard_state, batch = record.decode_batch(data, frame)
                while batch and entries and entries[-1][1] >= batch[0][1]:
                    entries.pop()
                entries += batch
            commit = commit if hard_state is None else hard_state[2]
    requests = {
        index: abbreviated(parser.FromString(data[_HEAD_BYTES:]))
        for _, index, kind, data in entries
        if kind == 0 and (parser := _REQUESTS.get(data[_PROPOSAL_BYTES:_HEAD_BYTES]))
    }
    return StoredLog(requests, commit, is_from_start=bool(entries) and entries[0][1] == 1)


def check_log(history: History, log: StoredLog) -> int:
    """Return how many revisions the log reproduces, of a history that has passed `check`.

    Raises: AssertionError if it has a request that no client sent, or gives other changes.
    """
    timeline = Timeline(history)
    unlogged = Counter(_identity(call.request) for call in history.calls)
    revisions = [each for each in timeline.revisions if not timeline.is_lease_end(each)]
    positions = {
        event.kv.value: position
        for position, revision in enumerate(revisions)
        for event in timeline.events[revision]
        if event.kv.value
    }
    position = 0 if log.is_from_start else None
    count = 0
    for index, request in _committed_requests(history, log):
        unlogged[_identity(request)] -= 1
        if unlogged[_identity(request)] < 0:
            raise AssertionError(f"entry {index} was logged more often than sent: {show(request)}")
        if getattr(request, "lease", 0) and request.value not in positions:
            continue  # its lease had ended
        if position is None:  # the first value that was written tells where the log begins
            values = (getattr(op, "value", b"") for op in operations_of(request))
            position = next((positions[value] for value in values if value in positions), None)
            if position is None:
                continue
        revision = revisions[position]
        events = Execution(timeline.state_at(revision - 1), revision - 1, request).events
        if not events:
            continue
        if events != timeline.events[revision]:
            raise AssertionError(
                f"entry {index}, {show(request)}, gives {show(*events)},"
                f" but the clients saw {show(*timeline.events[revision])}"
            )
        position = position + 1
        count = count + 1
    return count


def _committed_requests(history: History, log: StoredLog) -> Iterator[tuple[int, Request]]:
    """Yield the workload's committed requests up to the final write, with their indexes."""
    final = (index for index, request in log.requests.items() if request == history.last.request)
    end = next(final, log.commit)  # the final write was acknowledged, so it is committed
    for index, request in log.requests.items():
        if index <= end and any(op.key.startswith(history.prefix) for op in operations_of(request)):
            yield index, request


def _identity(request: Request | rpc.CompactionRequest) -> tuple[type, bytes]:
    return type(request), request.SerializeToString()
