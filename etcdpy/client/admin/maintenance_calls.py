"""The requests of the Maintenance service, apart from snapshots."""

from dataclasses import dataclass
from typing import Final

from etcdpy.base.system.real_clock import monotonic
from etcdpy.client.admin.member_calls import Member, to_member_id
from etcdpy.client.arguments import to_positive
from etcdpy.client.calls import Call
from etcdpy.client.core.balancer import RESPONSE_TIMEOUT_S
from etcdpy.client.runtime import Runtime, run_at
from etcdpy.exceptions import DeadlineExceededError, RequestError, UnavailableError
from etcdpy.pb.messages import maintenance

_SERVICE: Final = "/etcdserverpb.Maintenance/"
#: In the order of the values of the AlarmType and AlarmAction enums.
_ALARM_KINDS: Final = ("NONE", "NOSPACE", "CORRUPT")
_ALARM_ACTIONS: Final = ("GET", "ACTIVATE", "DEACTIVATE")


@dataclass(frozen=True, slots=True)
class MemberStatus:
    """The state of one member. `leader_id` is None while the member knows no leader."""

    member_id: int
    cluster_id: int
    leader_id: int | None
    version: str
    revision: int
    db_size: int
    db_size_in_use: int
    raft_term: int
    raft_index: int
    raft_applied_index: int
    is_learner: bool
    errors: tuple[str, ...]

    @property
    def is_leader(self) -> bool:
        """Whether this member is the leader."""
        return self.leader_id == self.member_id


@dataclass(frozen=True, slots=True)
class Alarm:
    """An active alarm. `kind` is "NOSPACE" or "CORRUPT"."""

    member_id: int
    kind: str


@dataclass(frozen=True, slots=True)
class HashResult:
    """The checksum of a member's key history.

    Two members' hashes are comparable only if `revision` and `compact_revision` are equal. The
    latter is None if the history was never compacted.
    """

    hash: int
    revision: int
    compact_revision: int | None


def status() -> Call[MemberStatus]:
    """Read a member's status."""

    def decode(data: bytes) -> MemberStatus:
        response = maintenance.StatusResponse.read(data)
        return MemberStatus(
            member_id=response.header.member_id,
            cluster_id=response.header.cluster_id,
            leader_id=response.leader or None,
            version=response.version,
            revision=response.header.revision,
            db_size=response.dbSize,
            db_size_in_use=response.dbSizeInUse,
            raft_term=response.raftTerm,
            raft_index=response.raftIndex,
            raft_applied_index=response.raftAppliedIndex,
            is_learner=response.isLearner,
            errors=tuple(response.errors),
        )

    return Call(_SERVICE + "Status", b"", decode)


def alarms() -> Call[list[Alarm]]:
    """List the active alarms."""
    return Call(_SERVICE + "Alarm", b"", _decode_alarms, is_idempotent=True, is_read_only=True)


def defragment() -> Call[None]:
    """Defragment a member."""
    return Call(_SERVICE + "Defragment", b"", lambda _: None)


def hash_kv(revision: int | None) -> Call[HashResult]:
    """Hash a member's history."""
    wanted = to_positive(revision, "revision")

    def decode(data: bytes) -> HashResult:
        response = maintenance.HashKVResponse.read(data)
        compacted = response.compact_revision if response.compact_revision > 0 else None
        # Older versions of etcd do not report which revision they have hashed.
        hashed_revision = response.hash_revision or wanted or response.header.revision
        return HashResult(response.hash, hashed_revision, compacted)

    return Call(_SERVICE + "HashKV", maintenance.HashKVRequest(revision=wanted).encode(), decode)


async def disarm(runtime: Runtime, alarm: Alarm | None, timeout: float | None) -> list[Alarm]:
    """Deactivate one alarm or all of them, and return those that were active."""
    if alarm is not None and not isinstance(alarm, Alarm):
        raise TypeError(f"alarm must be an item of alarms(), got {alarm!r}")
    if alarm is not None and alarm.kind not in ("NOSPACE", "CORRUPT"):
        raise ValueError(f"an alarm's kind is 'NOSPACE' or 'CORRUPT', got {alarm.kind!r}")
    end_s = monotonic() + runtime.resolve_timeout_s(timeout)
    ended = []
    active_alarms = await runtime.run(alarms(), timeout) if alarm is None else [alarm]
    for active_alarm in active_alarms:
        request = maintenance.AlarmRequest(
            action=_ALARM_ACTIONS.index("DEACTIVATE"),
            memberID=to_member_id(active_alarm.member_id),
            alarm=_ALARM_KINDS.index(active_alarm.kind),
        )
        call = Call(_SERVICE + "Alarm", request.encode(), _decode_alarms)
        ended += await runtime.run(call, _left_s(end_s))
    return ended


async def move_leader(runtime: Runtime, member: int | Member, timeout: float | None) -> None:
    """Find the leader among the client's endpoints, because only it accepts the request."""
    request = maintenance.MoveLeaderRequest(targetID=to_member_id(member))
    end_s = monotonic() + runtime.resolve_timeout_s(timeout)
    reasons = []
    for endpoint in list(runtime.balancer.endpoints):
        limit_s = min(RESPONSE_TIMEOUT_S, _left_s(end_s))
        try:
            member_status = await run_at(runtime, endpoint, status(), limit_s)
        except UnavailableError, DeadlineExceededError:
            reasons.append(f"{endpoint} does not respond")
            continue
        if member_status.is_leader:
            call = Call(_SERVICE + "MoveLeader", request.encode(), lambda _: None)
            await run_at(runtime, endpoint, call, _left_s(end_s))
            return
        reasons.append(f"{endpoint} is not the leader")
    message = f"move_leader needs the leader among the client's endpoints: {', '.join(reasons)}"
    raise RequestError(message, code="FAILED_PRECONDITION")


def _left_s(end_s: float) -> float:
    """Return the time until `end_s`, but at least a millisecond, because a timeout cannot be 0."""
    return max(0.001, end_s - monotonic())


def _decode_alarms(data: bytes) -> list[Alarm]:
    kinds = dict(enumerate(_ALARM_KINDS))
    active_alarms = maintenance.AlarmResponse.read(data).alarms
    return [
        Alarm(alarm.memberID, kinds.get(alarm.alarm, str(alarm.alarm))) for alarm in active_alarms
    ]
