"""The checker accepts correct histories, and rejects each kind of violation."""

from collections.abc import Callable
from functools import partial

import pytest

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.client_call import TIMED_OUT, Status
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.pb.kv_pb2 import Event
from tests.harness.process import Kind
from tests.robustness import History, check, check_log
from tests.robustness.history import Call, Watch
from tests.robustness.model import Execution, Request, State
from tests.robustness.statuses import COMPACTED, FUTURE, LEASE_GONE, TOO_MANY
from tests.robustness.stored_log import StoredLog
from tests.robustness.values import HEAD_BYTES, abbreviated

A = b"r/a"
B = b"r/b"
ALL = {"key": b"r/", "range_end": b"r0"}
DELETE_A = rpc.DeleteRangeRequest(key=A)
DELETE_ALL = rpc.DeleteRangeRequest(**ALL)


def put(key: bytes, value: bytes) -> rpc.PutRequest:
    return rpc.PutRequest(key=key, value=value)


def swap(revision: int, *puts: rpc.PutRequest) -> rpc.TxnRequest:
    return rpc.TxnRequest(
        compare=[rpc.Compare(key=A, target=rpc.Compare.MOD, mod_revision=revision)],
        success=[rpc.RequestOp(request_put=each) for each in puts],
        failure=[rpc.RequestOp(request_range=rpc.RangeRequest(key=A))],
    )


class Script:
    """Builds a history in which the model is the server.

    It begins with A at revision 2, another writer's revision 3, A and B at 4, and B at 5.
    """

    def __init__(self) -> None:
        self.history = History(b"r/", first=1)
        self.states: list[State] = [{}, {}]  # by revision
        self.events: dict[int, list[Event]] = {}
        self.log: list[Request] = []
        self.call(put(A, b"1"))
        self.states.append(self.states[-1])
        self.call(swap(2, put(A, b"2"), put(B, b"3")))
        self.call(put(B, b"4"))

    def apply(self, request: Request) -> Execution:
        """Execute a write, without a record of a call."""
        execution = Execution(self.states[-1], len(self.states) - 1, request)
        self.log.append(request)
        if execution.events:
            self.events[len(self.states)] = execution.events
            self.states.append(execution.state)
        return execution

    def fail(self, request: Request | rpc.CompactionRequest, status: Status = TIMED_OUT) -> Call:
        stamp = self.history.stamp
        self.history.calls.append(Call("m1", request, stamp(), stamp(), status=status))
        return self.history.calls[-1]

    def call(self, request: Request) -> Call:
        call = self.fail(request)
        call.response = self.apply(request).response
        return call

    def read(self, at: int, header: int = 5, **fields: object) -> rpc.RangeResponse:
        """Record a list that returns the state of revision `at`."""
        call = self.fail(rpc.RangeRequest(**ALL, **fields))
        call.response = Execution(self.states[at], header, call.request).response
        return call.response

    def compact(self, revision: int) -> None:
        call = self.fail(rpc.CompactionRequest(revision=revision))
        call.response = rpc.CompactionResponse(header={"revision": len(self.states) - 1})
        call.status = Status(Code.OK)

    def sent(self, *revisions: int, has_prev_kv: bool = False) -> rpc.WatchResponse:
        events = [event for revision in revisions for event in self.events[revision]]
        response = rpc.WatchResponse(events=events)
        for event in [] if has_prev_kv else response.events:
            event.ClearField("prev_kv")
        return response

    def watch(self, start: int, *responses: rpc.WatchResponse, **fields: object) -> Watch:
        request = rpc.WatchCreateRequest(start_revision=start, **(ALL | fields))
        created = rpc.WatchResponse(created=True, header={"revision": 2})
        stamped = [(self.history.stamp(), each) for each in (created, *responses)]
        self.history.watches.append(Watch("m1", request, stamped))
        return self.history.watches[-1]

    def finish(self) -> History:
        self.history.last = self.call(put(b"r/end", b"end"))
        self.history.reference.append(self.watch(2, self.sent(*self.events)))
        return self.history


def progress(revision: int) -> rpc.WatchResponse:
    return rpc.WatchResponse(header={"revision": revision})


def compacted(revision: int) -> rpc.WatchResponse:
    return rpc.WatchResponse(canceled=True, compact_revision=revision)


def part(response: rpc.WatchResponse, *positions: int) -> rpc.WatchResponse:
    return rpc.WatchResponse(events=[response.events[position] for position in positions])


def lose_a_write(script: Script) -> None:
    script.call(put(A, b"lost"))
    script.states[-1] = script.states[-2]
    del script.events[6]


def reuse_a_revision(script: Script) -> None:
    lose_a_write(script)
    script.states.pop()


def take_the_wrong_branch(script: Script) -> None:
    script.call(swap(4, put(A, b"x"))).request = swap(2, put(A, b"x"))


def apply_half_a_transaction(script: Script) -> None:
    script.fail(swap(4, put(A, b"x"), put(B, b"y")))
    script.apply(put(A, b"x"))


def write_before_the_call(script: Script) -> None:
    script.apply(put(A, b"x"))
    script.call(put(B, b"y"))
    script.fail(put(A, b"x"))


def delete_twice(script: Script) -> None:
    script.fail(DELETE_A)
    script.apply(DELETE_A)
    script.call(put(A, b"x"))
    script.apply(DELETE_A)


def swap_two_writes(script: Script) -> None:
    first = script.call(put(A, b"x"))
    second = script.call(put(B, b"y"))
    first.called, second.called = second.called, first.called
    first.returned, second.returned = second.returned, first.returned


def read_behind_a_watch(script: Script) -> None:
    script.apply(script.fail(put(A, b"x")).request)
    script.watch(6, script.sent(6), progress(6))
    script.read(5)


def reassign_a_deletion(script: Script) -> None:
    """Both deletions fit the first change, but only the first fits the second."""
    script.call(rpc.DeleteRangeRequest(key=B))
    script.fail(DELETE_ALL)
    script.fail(DELETE_A)
    script.apply(DELETE_A)
    script.call(put(B, b"x"))
    script.apply(DELETE_ALL)


def end_a_lease(script: Script, at_s: float) -> None:
    """The lease is held until 10 s. The log's parser skips its revocation."""
    key = b"r/l/7"
    script.history.held_until_s[key] = 10.0
    script.call(rpc.PutRequest(key=key, value=b"7", lease=7))
    script.apply(rpc.DeleteRangeRequest(key=key))
    script.log.pop()
    script.history.note_ended(key, at_s)
    script.log.append(script.fail(rpc.PutRequest(key=A, value=b"8", lease=8), LEASE_GONE).request)


Scenario = Callable[[Script], object]
CORRECT: dict[str, Scenario] = {
    "an unknown write never happens": lambda s: s.fail(put(A, b"x")),
    "an unknown write happens late": lambda s: (
        s.fail(put(A, b"x")),
        s.call(put(A, b"y")),
        s.apply(put(A, b"x")),
    ),
    "a write happens although Raft has stopped": lambda s: s.apply(
        s.fail(put(A, b"x"), Status(Code.UNKNOWN, "raft: stopped")).request
    ),
    "unknown deletions fit in only one way": reassign_a_deletion,
    "a serializable read is stale": lambda s: s.read(2, 2, serializable=True),
    "a page at the compacted revision": lambda s: (s.compact(4), s.read(4, revision=4, limit=1)),
    "an unknown compaction may have happened": lambda s: (
        s.fail(rpc.CompactionRequest(revision=5)),
        s.read(2, revision=2),
        s.fail(rpc.RangeRequest(key=A, revision=4), COMPACTED),
        s.watch(2, compacted(5)),
    ),
    "a future read fails": lambda s: s.fail(rpc.RangeRequest(key=A, revision=6), FUTURE),
    "a lease ends in time": partial(end_a_lease, at_s=10.5),
    "a put keeps the value": lambda s: s.call(rpc.PutRequest(key=A, ignore_value=True)),
    "progress between events": lambda s: s.watch(2, s.sent(2), progress(3), s.sent(4, 5)),
    "a watch from now": lambda s: s.watch(0, s.sent(4)),
    "prev_kv is compacted": lambda s: (s.compact(4), s.watch(4, s.sent(4), prev_kv=True)),
}
#: Each scenario comes with a part of the expected explanation.
VIOLATIONS: dict[str, tuple[Scenario, str]] = {
    "lost write": (lose_a_write, "write is lost"),
    "revision reused": (reuse_a_revision, "two writes have revision 6"),
    "wrong branch": (take_the_wrong_branch, "write is lost or changed"),
    "half a transaction": (apply_half_a_transaction, "no request explains revision 6"),
    "write from nowhere": (lambda s: s.apply(put(A, b"x")), "no request explains"),
    "write applied twice": (lambda s: s.apply(put(B, b"4")), "no request explains"),
    "unknown deletion applied twice": (delete_twice, "no request explains revision 8"),
    "write before its call": (write_before_the_call, "no request explains revision 6"),
    "writes against real time": (swap_two_writes, "stale response"),
    "stale read": (lambda s: s.read(4, 4), "stale response"),
    "read behind a watch": (read_behind_a_watch, "stale response"),
    "old data under a new header": (lambda s: s.read(4), "the model responds"),
    "revision goes back": (lambda s: s.read(5, 9, serializable=True), "later went back"),
    "wrong old revision": (lambda s: s.read(5, revision=4), "the model responds"),
    "page hides more": (lambda s: s.read(5, limit=1).ClearField("more"), "the model responds"),
    "page lacks a key": (lambda s: s.read(5, limit=2).kvs.pop(), "the model responds"),
    "future read succeeds": (lambda s: s.read(5, revision=6), "future revision was accepted"),
    "past read fails as future": (
        lambda s: s.fail(rpc.RangeRequest(key=A, revision=5), FUTURE),
        "was seen before",
    ),
    "compacted read succeeds": (
        lambda s: (s.compact(4), s.read(2, revision=2)),
        "already compacted",
    ),
    "read fails at the compacted revision": (
        lambda s: (s.compact(4), s.fail(rpc.RangeRequest(key=A, revision=4), COMPACTED)),
        "no compaction covers",
    ),
    "read fails before the compaction": (
        lambda s: (s.fail(rpc.RangeRequest(key=A, revision=2), COMPACTED), s.compact(4)),
        "no compaction covers",
    ),
    "compaction repeated": (lambda s: (s.compact(4), s.compact(4)), "already compacted"),
    "first compaction rejected": (
        lambda s: s.fail(rpc.CompactionRequest(revision=4), COMPACTED),
        "no compaction covers",
    ),
    "internal error": (lambda s: s.fail(put(A, b"x"), Status(Code.INTERNAL)), "no fault explains"),
    "watch has a gap": (lambda s: s.watch(2, s.sent(2), s.sent(5)), "from revision 2 to 5"),
    "watch out of order": (lambda s: s.watch(2, s.sent(4, 2, 5)), "instead of"),
    "event repeated": (lambda s: s.watch(2, s.sent(2), s.sent(2)), "already at 2"),
    "revision split": (
        lambda s: s.watch(4, part(s.sent(4), 0), part(s.sent(4), 1)),
        "from revision 3 to 4",
    ),
    "events of a revision swapped": (lambda s: s.watch(4, part(s.sent(4), 1, 0)), "instead of"),
    "resumed too late": (lambda s: s.watch(4, s.sent(5)), "from revision 3 to 5"),
    "resumed too early": (lambda s: s.watch(5, s.sent(4, 5)), "already at 4"),
    "event outside the range": (lambda s: s.watch(4, s.sent(4), key=B), "instead of"),
    "prev_kv missing": (lambda s: s.watch(4, s.sent(4), prev_kv=True), "instead of"),
    "prev_kv unrequested": (lambda s: s.watch(4, s.sent(4, has_prev_kv=True)), "instead of"),
    "progress before its events": (
        lambda s: s.watch(4, progress(4), s.sent(4)),
        "from revision 3 to 4 with nothing",
    ),
    "progress goes back": (lambda s: s.watch(4, s.sent(4), progress(3)), "notified of revision 3"),
    "progress before the start": (lambda s: s.watch(9, progress(5)), "notified of revision 5"),
    "watch compacted by nothing": (lambda s: s.watch(2, compacted(4)), "no compaction explains"),
    "watch compacted at its start": (
        lambda s: (s.compact(4), s.watch(4, compacted(4))),
        "no compaction explains",
    ),
    "lease ends early": (partial(end_a_lease, at_s=9.5), "has ended 0.500 s early"),
    "key without a lease vanishes": (lambda s: s.apply(DELETE_A), "no request explains"),
    "missing value kept": (
        lambda s: s.call(rpc.PutRequest(key=b"r/c", ignore_value=True)),
        "two writes have revision 5",
    ),
    "clients noticed a fault": (lambda s: s.history.faults.append("stuck"), "stuck"),
}


@pytest.mark.parametrize("name", CORRECT)
def test_a_correct_history_is_accepted(name: str) -> None:
    script = Script()
    CORRECT[name](script)
    history = script.finish()
    check(history)
    replayed_count = len(script.events) - len(history.ended_s)
    assert check_log(history, stored(script.log)) == replayed_count


@pytest.mark.parametrize("name", VIOLATIONS)
def test_a_violation_is_rejected(name: str) -> None:
    script = Script()
    (scenario, explanation) = VIOLATIONS[name]
    scenario(script)
    with pytest.raises(AssertionError, match=explanation):
        check(script.finish())


def test_only_etcd_may_confirm_a_watch_with_a_revision_that_it_then_sends() -> None:
    script = Script()
    script.watch(0, script.sent(2, 4))  # confirmed with revision 2
    history = script.finish()
    with pytest.raises(AssertionError, match="when it was already at"):
        check(history)
    check(history, Kind.ETCD)


#: Only a strict history rejects these. The first needs nothing, because revision 3 has no event.
STRICT_VIOLATIONS: dict[str, Scenario] = {
    "1 revisions have no event": lambda s: None,
    "went back from revision 4": lambda s: [s.read(at, at, serializable=True) for at in (4, 2)],
    "no request explains": lambda s: s.apply(s.fail(put(A, b"x"), TOO_MANY).request),
    "no fault explains": lambda s: s.fail(put(A, b"x"), Status(Code.DATA_LOSS)),
}


@pytest.mark.parametrize("explanation", STRICT_VIOLATIONS)
def test_a_strict_history_allows_less(explanation: str) -> None:
    script = Script()
    STRICT_VIOLATIONS[explanation](script)
    history = script.finish()
    check(history)
    history.is_strict = True
    with pytest.raises(AssertionError, match=explanation):
        check(history)


def test_abbreviations_are_distinct_and_sort_as_their_values() -> None:
    long = b"v1-" + b"m" * 1000
    values = [long[:size] for size in (0, HEAD_BYTES, HEAD_BYTES + 1, 999, len(long))]
    values += [long[:-1] + b"n", b"v10", b"v10-" + long]
    short = [abbreviated(swap(1, put(A, v))).success[0].request_put.value for v in sorted(values)]
    assert short == sorted({*short})
    assert max(map(len, short)) < 100
    assert abbreviated(put(A, long)) != abbreviated(put(A, long[:500] + b"x" + long[501:]))


def stored(requests: list[Request], commit: int = 0, *, is_from_start: bool = True) -> StoredLog:
    return StoredLog(dict(enumerate(requests, 1)), commit, is_from_start)


def test_a_log_may_be_partial_and_have_other_writers() -> None:
    script = Script()
    history = script.finish()
    _, second, third, _ = script.log
    requests = [second, put(b"other", b"x"), third, put(A, b"uncommitted")]
    assert check_log(history, stored(requests, commit=3, is_from_start=False)) == 2


@pytest.mark.parametrize(
    ("positions", "explanation"),
    [
        ([1, 2, 3], "but the clients saw"),
        ([0, 1, 3], "but the clients saw"),
        ([0, 2, 1, 3], "but the clients saw"),
        ([0, 1, 1, 2, 3], "more often than sent"),
        ([0, 1, 2, 4, 3], "but the clients saw"),
        ([0, 1, 2, 5, 3], "more often than sent"),
    ],
    ids=["no start", "gap", "reordered", "repeated", "not applied", "never sent"],
)
def test_a_log_with_another_history_is_rejected(positions: list[int], explanation: str) -> None:
    script = Script()
    script.fail(DELETE_A)
    history = script.finish()
    requests = [*script.log, DELETE_A, DELETE_ALL]
    with pytest.raises(AssertionError, match=explanation):
        check_log(history, stored([requests[position] for position in positions]))
