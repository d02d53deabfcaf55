"""The problems that only the samples of all members together show."""

from collections.abc import Iterator, Sequence
from typing import Final

from etcdpy.base.condition import State
from etcdpy.base.problems import CRITICAL, WARNING, Name, Problem
from etcdpy.consensus.quorum import majority
from etcdpy.server.monitoring.reasons import names_of
from etcdpy.server.monitoring.report.collector import UNREACHABLE
from etcdpy.server.monitoring.report.display import display_text
from etcdpy.server.monitoring.report.sample import Sample
from etcdpy.server.monitoring.report.situation import MemberState, Part, Situation, has_leader

_WORKING: Final = (MemberState.VOTING, MemberState.LEARNING, MemberState.STANDBY)
_NOT_VOTING: Final = (State.SUSPENDED, State.REJECTED, State.STUCK, State.STALLED, State.NO_QUORUM)


def check_members(
    parts: Sequence[Part], leader: Sample | None, size: int, situation: Situation
) -> Iterator[Problem]:
    """Yield what is missing, even while the cluster repairs it. `situation` has the remedies."""
    voters = [part for part in parts if not part.member.is_learner]
    if sum(_may_vote(part, parts) for part in voters) < majority(len(voters)):
        yield Problem(Name.QUORUM, "the cluster has no quorum", severity=CRITICAL)
    elif leader is None:
        yield Problem(Name.QUORUM, "no member that responded is the leader")
    if len(voters) < size:
        yield Problem(Name.SIZE, f"the cluster has {len(voters)} of {size} voters")
    for part in parts:
        row = situation.members[part.member.id]
        if row["state"] not in _WORKING:
            cause = f"{names_of([part.member])} is {row['state']}: {row['detail']}"
            severity = CRITICAL if row["state"] == MemberState.SUSPENDED else WARNING
            # The advice leaves out a silent standby, which the cluster removes after an hour.
            is_standby = size and part.member.is_learner and row["state"] == MemberState.DOWN
            remedy = f"start that standby, or run 'etcdctl member remove {part.member.id:x}'"
            yield Problem(Name.MEMBER, cause, remedy if is_standby else "", severity)
    for joiner in situation.joiners:
        name = joiner["name"] or "a machine"
        yield Problem(Name.MEMBER, f"{name} waits to join: {joiner['reason']}")


def _may_vote(part: Part, parts: Sequence[Part]) -> bool:
    if isinstance(part.outcome, Sample):
        return part.trouble.state not in _NOT_VOTING
    # A leader without a quorum steps down. While there is one, a silent member may only be slow.
    return has_leader(parts) and part.outcome != UNREACHABLE


def list_reported(parts: Sequence[Part]) -> Iterator[Problem]:
    """Yield the problems that the members have found themselves, safe for display."""
    samples = [part.outcome for part in parts if isinstance(part.outcome, Sample)]
    for sample in samples:
        for problem in sample.problems:
            # A member that is down explains the lost connections.
            if problem.name != Name.NETWORK or len(samples) == len(parts):
                yield Problem(*map(display_text, problem))
