"""The election rules for stalled disks, and the fields that they use.

A leader renews v3's leases without any disk. Deposing it while no successor can be elected would
only make those leases expire. So stalled disks must not depose a leader unless a majority with
working disks can elect another. Two rules see to that, and Raft's safety depends on neither:

- The leader's quorum check excuses the stalled voters if the others cannot elect a successor.
- A member tests its disk before it takes part in a pre-vote against a stalled leader.

`keepalive` finds out that this member's disk is stalled, and `leadership_probe` carries the
reports between the members.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

from etcdpy.consensus.progress import Progress
from etcdpy.consensus.quorum import majority


@dataclass(slots=True, eq=False, repr=False)
class Observations:
    """What `leadership_probe` has seen of the peers and the disk, even while the core is blocked.

    A leader is given as its term and ID, or as (0, 0).
    """

    announced_leader: tuple[int, int] = (0, 0)  # the newest one whose message has arrived
    # The leader that has recently probed this member, if a quorum had confirmed it shortly before.
    confirmed_leader: tuple[int, int] = (0, 0)
    is_leader_stalled: bool = False  # as `confirmed_leader` has reported
    # The peers that have reported a stalled disk since the last quorum check.
    stalled_peers: set[int] = field(default_factory=set)
    # `State.ticks` at this member's last slow or stalled write. It stands still during a write.
    slow_write_tick: int | None = None


def take_stalled_peers(observations: Observations, progress: Mapping[int, Progress]) -> set[int]:
    """Return the peers whose disks have been stalled since the last call, and start over."""
    stalled = set(observations.stalled_peers)
    observations.stalled_peers.clear()
    for member_id, member in progress.items():
        if member.match > member.checked_match:
            stalled.discard(member_id)  # its disk is only slow, so it can store a vote
        member.checked_match = member.match
    return stalled


def find_excused_voters(
    leader_id: int, voters: Collection[int], active: set[int], stalled: set[int]
) -> set[int]:
    """Return the stalled voters that a quorum check counts as active, although they are not."""
    electors = set(voters) - stalled
    has_working_peer = bool(active - stalled - {leader_id})
    if not has_working_peer:
        electors.discard(leader_id)  # no member that could campaign can get the leader's vote
    can_elect_successor = len(electors) >= majority(len(voters))
    return set() if can_elect_successor else stalled.intersection(voters)
