"""The decisions of `etcdpy install --restart`. No I/O."""

from collections.abc import Sequence
from enum import Enum, auto
from typing import NamedTuple

from etcdpy.consensus.quorum import majority


class Action(Enum):
    """What happens to the member's process."""

    START = auto()
    STAY_STOPPED = auto()
    KEEP_RUNNING = auto()
    RESTART = auto()
    RESTART_IF_PERMITTED = auto()


class Facts(NamedTuple):
    """What a run knows before it asks the cluster."""

    is_new: bool  # it has never been started, and is not held back with --no-start
    is_stopped: bool
    was_ready: bool  # its process has told systemd that it serves
    is_outdated: bool  # its process differs from the folder or the build
    allows_downtime: bool


class Peer(NamedTuple):
    """A member, as the cluster and its clients see it. `fault` is "" if it works for both."""

    name: str
    is_voter: bool
    fault: str


def decide(facts: Facts) -> Action:
    """Return the action. A member that never became ready needs no permission to be repaired."""
    if facts.is_new:
        return Action.START
    if facts.is_stopped:
        return Action.STAY_STOPPED
    if not facts.is_outdated:
        return Action.KEEP_RUNNING
    if facts.was_ready and not facts.allows_downtime:
        return Action.RESTART_IF_PERMITTED
    return Action.RESTART


def find_obstacle(name: str, members: Sequence[Peer]) -> str:
    """Return why the cluster cannot do without the member of this name, or ""."""
    if all(member.name != name for member in members):
        return f"the cluster has no member named {name}"
    voters = [member for member in members if member.is_voter]
    others = [voter for voter in voters if voter.name != name]
    faults = [f"{voter.name} {voter.fault}" for voter in others if voter.fault]
    is_voter = any(voter.name == name for voter in voters)
    healthy_count = len(others) - len(faults)
    if not is_voter or healthy_count >= majority(len(voters)):
        return ""
    return "; ".join([f"the cluster of {len(voters)} would have no quorum without it", *faults])
