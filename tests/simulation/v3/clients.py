"""Clients of v3's keys: what they ask of which member, and how their answers are judged.

An answer shows a revision, and that is never lower than what anybody had been answered before its
question.
"""

from collections.abc import Callable, Iterator, Sequence
from random import Random
from typing import Any, NamedTuple

from etcdpy.base.errors import EtcdError, FatalError
from etcdpy.base.levels import V3
from etcdpy.mvcc import command as commands
from etcdpy.mvcc.auth.users import ROOT
from etcdpy.mvcc.checks import check_request
from etcdpy.mvcc.command import Command
from etcdpy.mvcc.encoded_kv import decode_kv
from etcdpy.mvcc.reading import ReadOperation
from etcdpy.mvcc.results import RangeResult, Result, TxnResult
from etcdpy.pb import rpc_pb2
from etcdpy.pb.base import Request
from etcdpy.pb.errors import COMPACTED, FUTURE_REVISION, ErrorKind, V3Error
from etcdpy.pb.requests import (
    TARGET_MOD,
    TARGET_VALUE,
    CompactionRequest,
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
)
from etcdpy.pb.txn import Compare, TxnRequest
from tests.mvcc.responses import plain
from tests.mvcc.session import READERS
from tests.simulation.host import Promise
from tests.simulation.member import APPLY_SLICE, SimulatedMember
from tests.simulation.plan import Act, Action, Profile
from tests.simulation.scheduler import Scheduler
from tests.simulation.v3.administering import asker_of, changes_of_users
from tests.simulation.v3.keyspace import ALL, ALL_BUT_LOCK, ALL_WITH_END, KEYS, PAIR
from tests.simulation.v3.leasing import Tenants
from tests.simulation.v3.truth import KeysTruth
from tests.simulation.v3.watching import WatchingClients
from tests.simulation.violation import Violation
from tests.sizes.writes import Write

OPERATIONS_MAX = 128

RIGHT_ANSWERS = "v3's answers are those of one revision, whole"
IN_TIME = "v3's revisions follow real time"
TOGETHER = "what one transaction writes is seen together"


class Question(NamedTuple):
    """A read that is being answered."""

    member: SimulatedMember
    request: Request
    reading: ReadOperation
    floor: int  # the highest revision in any answer when it was asked, 0 if it may be stale


class KeysClients:
    """All clients of v3's keys in one run: `tenants` have leases, `watching` watch."""

    def __init__(
        self, scheduler: Scheduler, truth: KeysTruth, watching: WatchingClients, profile: Profile
    ) -> None:
        self.acknowledged = 0  # the highest revision in any answer
        self._watching = watching
        self._scheduler = scheduler
        self._truth = truth
        self._key_count = profile.key_count
        self._slice_keys = profile.slice_keys
        self._padding = profile.padding
        self._count = 0
        self._answers: list[tuple[int, Any]] = []  # of writes: index of the entry, what came back
        self.tenants = Tenants(scheduler, truth, self._write)

    def act(self, member: SimulatedMember, action: Action) -> None:
        """Carry out a client's action against `member`."""
        if not member.level.has(V3):
            return
        _, act, _, b, c = action
        if act is Act.PUT:
            put = PutRequest(self._key(b), self._new_value())
            put.prev_kv = c % 2 == 0
            self._write(member, commands.PUT, put)
        elif act is Act.DELETE_RANGE:
            self._write(member, commands.DELETE_RANGE, self._deletion(b, c))
        elif act is Act.TXN:
            self._write(member, commands.TXN, self._transaction(b, c))
        elif act is Act.COMPACT:
            kept = b % (12 if c % 2 else 100)
            compaction = CompactionRequest(max(1, self.acknowledged - kept))
            self._write(member, commands.COMPACT, compaction)
        elif act is Act.RANGE:
            self._read(member, self._question(b, c), is_current=c % 4 != 0)
        elif act is Act.LEASE:
            self.tenants.act(member, b, c)
        elif act is Act.ADMINISTER:
            for change in changes_of_users(member, b, c):
                self._write(member, commands.USERS, change)
        else:
            self._watching.act(member, b, c, self.acknowledged)

    # What they ask

    def _key(self, number: int) -> bytes:
        return KEYS + b"%d" % (number % self._key_count)

    def _new_value(self) -> bytes:
        self._count += 1
        value = b"%d" % self._count
        return self._padding.apply(Random(self._count + self._scheduler.now), value)

    def _deletion(self, b: int, c: int) -> DeleteRangeRequest:
        ranges = ((self._key(b), b""), (self._key(b), KEYS + b"9"), (PAIR[0], b"p0"), ALL_BUT_LOCK)
        request = DeleteRangeRequest(*ranges[c % 4])
        request.prev_kv = c % 3 == 0
        return request

    def _transaction(self, b: int, c: int) -> TxnRequest:
        """Return one that writes the pair if a key is as it was at a revision, and else a key."""
        request, value = TxnRequest(), self._new_value()
        compare = Compare(self._key(b))
        compare.target, compare.number = TARGET_MOD, max(0, self.acknowledged - c % 4)
        compare.result = c % 3
        if b % 3 == 0:  # the value may have to be read from disk during apply
            compare.target, compare.number = TARGET_VALUE, 0
            compare.operand = b"%d" % (self._count - c % 8)
        request.compare = [compare] if c % 5 else []
        request.success = [PutRequest(PAIR[0], value), RangeRequest(*ALL)]
        request.success += [PutRequest(self._key(b), value), PutRequest(PAIR[1], value)]
        past = RangeRequest(*ALL)
        past.revision = max(1, self.acknowledged - b % 30)  # it may be compacted: nothing is done
        request.failure = [PutRequest(self._key(b), value), past]
        if c % 16 == 0:
            request.success.append(DeleteRangeRequest(*ALL_WITH_END))  # refused: all are put
        return request

    def _question(self, b: int, c: int) -> Request:
        everything = RangeRequest(*ALL)
        if b % 3 == 0:
            everything.revision = max(1, self.acknowledged - c % 30)
        if b % 5:
            return everything
        request = TxnRequest()
        request.success = [RangeRequest(PAIR[0]), everything, RangeRequest(PAIR[1])]
        return request

    # Writes

    def write_as_root(self, member: SimulatedMember, write: Write) -> None:
        """Send a write to keys that the model of permissions does not know."""
        request = READERS[write.kind](write.request.SerializeToString())
        self._write(member, write.kind, request, is_root=True)

    def _write(
        self,
        member: SimulatedMember,
        kind: int,
        request: Request,
        then: Callable[[Result], None] = lambda _: None,
        *,
        is_root: bool = False,
    ) -> None:
        try:
            check_request(request, OPERATIONS_MAX)
        except V3Error:
            return
        floor = self.acknowledged + (kind == commands.PUT)

        def answered(outcome: Result | EtcdError | None) -> None:
            if outcome is None:
                return  # unknown
            index = member.applied + 1  # that of the entry that is being applied
            if isinstance(outcome, Result):
                self._check_time(outcome, floor)
                then(outcome)
            self._answers.append((index, outcome))

        user, auth_revision = asker_of(member, self._count)
        if is_root and user:
            user, auth_revision = ROOT, 0
        command = Command(kind, request, None, user, auth_revision)
        member.propose_for_keys(command, Promise(answered))

    def _check_time(self, result: Result, floor: int) -> None:
        if result.revision < floor:
            raise Violation(IN_TIME, f"answered {result.revision}, {floor} was due before it")
        self.acknowledged = max(self.acknowledged, result.revision)

    def judge(self) -> Iterator[ErrorKind]:
        """Compare all answers to writes with what the log has made of them; yield the refusals."""
        for index, outcome in self._answers:
            found = outcome.kind if isinstance(outcome, V3Error) else plain(outcome)
            expected = self._truth.answers.get(index)
            if found != expected:
                raise Violation(RIGHT_ANSWERS, f"entry {index}: {found}, and not {expected}")
            if isinstance(found, ErrorKind):
                yield found

    # Reads

    def _read(self, member: SimulatedMember, request: Request, *, is_current: bool) -> None:
        floor = self.acknowledged if is_current else 0

        def begin(_: int) -> None:
            try:
                reading = ReadOperation(member.keys.store, request, self._slice_keys)
            except V3Error as error:
                self._check_refusal(request, error, floor)
            else:
                self._go_on(Question(member, request, reading, floor))

        if is_current:
            member.read(begin)
        else:
            begin(0)

    def _go_on(self, question: Question) -> None:
        """Do a slice; what is written before the next one is not seen."""
        if question.member.is_dead:
            return
        try:
            is_done = question.reading.step()
        except V3Error as error:
            self._check_refusal(question.request, error, question.floor)
            return
        except FatalError:
            if question.member.engine.failure is None:  # the member must stop for it
                raise
            return
        if is_done:
            self._check_answer(question)
        else:
            self._scheduler.after(APPLY_SLICE, self._go_on, question)

    def _check_refusal(self, request: Request, error: V3Error, floor: int) -> None:
        """See that a revision is refused only when it has to be."""
        ranges = request.success if isinstance(request, TxnRequest) else [request]
        asked = max(each.revision for each in ranges if isinstance(each, RangeRequest))
        is_right = {
            COMPACTED: asked < self._truth.model.compacted,
            FUTURE_REVISION: asked > floor,
        }
        if not is_right.get(error.kind, False):
            raise Violation(RIGHT_ANSWERS, f"a read at {asked} was refused: {error}")

    def _check_answer(self, question: Question) -> None:
        result, request = question.reading.result, question.request
        self._check_time(result, question.floor)
        _check_pair([result])
        twin = self._truth.at(result.revision)
        if isinstance(request, TxnRequest):
            expected = twin.txn(rpc_pb2.TxnRequest.FromString(request.encode()))
        else:
            expected = twin.range(rpc_pb2.RangeRequest.FromString(request.encode()))
        found = plain(result)
        if found != expected:
            raise Violation(
                RIGHT_ANSWERS, f"{question.member.id} answered {found}, and not {expected}"
            )


def _check_pair(results: Sequence[Result]) -> None:
    """Look at each range whether it has both of the pair, of one revision, or none."""
    for result in results:
        if isinstance(result, TxnResult):
            _check_pair(result.responses)
        elif isinstance(result, RangeResult) and len(result.kvs) > 1:
            found = [decode_kv(version) for version in result.kvs]
            written = [kv.mod_revision for kv in found if kv.key in PAIR]
            if written and (len(written) != 2 or written[0] != written[1]):
                raise Violation(TOGETHER, f"the pair is of revisions {written}")
