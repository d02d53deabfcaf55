"""`ClusterClock`: the time of v2's TTLs, in which the voters outvote a wrong clock.

1. The time is the median of the voters' clocks. A member that is close to it uses its own clock.
2. Each clock is held as its distance from our steady clock, so a local jump moves only our own. A
   silent voter keeps its last reading, and a clock from before this release has no vote.
3. In doubt, a TTL starts at the later time and ends by the earlier one. It can then last too long,
   but not too short. Doubt is a tie, or a reading from before a local jump.
4. In doubt, the time of the last SYNC keeps running, so a clock that is behind cannot stop expiry.
5. After a local jump, one peer can end the doubt about the others. If its new reading agrees with
   its old one, our steady clock has not stopped, so all readings that were valid together with the
   old one are valid again. A removed peer's reading is dropped, and a shared clock uses none.
6. A correction of the local clock starts above `DIFFERENCE_MAX_NS`. While the time of expiry is
   corrected, the limit is half of that, so that a clock near the limit does not switch back and
   forth. `now_ns` reuses a correction for 0.1 s, but only once most voters' clocks are known.
"""

from typing import Final

from etcdpy.base.go.durations import NS_PER_S
from etcdpy.cluster.membership.clocks import DIFFERENCE_MAX_NS, RELEASED_NS, WallClock
from etcdpy.cluster.peers.stream import ClockReading
from etcdpy.cluster.peers.transport import PeerTransport
from etcdpy.consensus.status import Status
from etcdpy.tree.tree import Tree

#: The most by which a tie delays a TTL, or a dead holder's lock could stay for years. It exceeds
#: the error of a wrong time zone. A jump has no such limit, because a freeze can last for days.
TIE_NS_MAX: Final = 24 * 3600 * NS_PER_S
#: The clocks are compared again once the local one has moved this far, by running or by a jump.
_REUSE_NS: Final = NS_PER_S // 10
#: The time of a SYNC can be this far ahead, because a leader near the median uses its own clock.
_SYNC_ERROR_NS: Final = 2 * DIFFERENCE_MAX_NS

_Span = tuple[int, int]  # the earliest and the latest time that may be right


class ClusterClock:
    """Use it on the member's event loop, and call `passed_ns` regularly."""

    def __init__(
        self, local: WallClock, transport: PeerTransport, status: Status, tree: Tree
    ) -> None:
        #: Set for an embedded member whose peers have the same clock, which its host may fake.
        self.is_shared = False
        self._local = local
        self._wall_ns = local.wall_ns
        self._transport = transport
        self._status = status
        self._tree = tree
        self._readings: dict[int, ClockReading] = {}  # the last of each peer
        # For each reading, the `ClockReading.own_ns` at which it was last known to be valid.
        self._valid_at: dict[int, int] = {}
        self._reused_from_ns = self._reused_until_ns = 0  # by the local clock
        self._earliest_ns = self._latest_ns = 0  # the corrections of the local clock
        self._log_offset_ns = 0  # the log's time minus our slowed steady clock
        self._synced_ns = 0  # the log's time at the last vote

    def now_ns(self) -> int:
        """Return the time from which a TTL counts, in Unix nanoseconds."""
        now_ns = self._wall_ns()
        if not self._reused_from_ns <= now_ns < self._reused_until_ns:
            self._compare(now_ns)
        return now_ns + self._latest_ns

    def passed_ns(self) -> int:
        """Return the time by which keys expire, and log a local clock that is wrong or jumps."""
        self._local.check(has_peers=bool(self._readings))
        now_ns = self._wall_ns()
        self._compare(now_ns)
        return now_ns + self._earliest_ns

    def _compare(self, now_ns: int) -> None:
        """Rule 6. Vote, and store the result as corrections of the local time `now_ns`."""
        own_ns = now_ns - self._local.steady_ns()
        self._collect()
        earliest_ns, latest_ns = self._vote(now_ns, own_ns)
        # A correction that came and went at the limit would leave gaps that count as outages.
        limit_ns = DIFFERENCE_MAX_NS // 2 if self._earliest_ns else DIFFERENCE_MAX_NS
        self._earliest_ns = earliest_ns - now_ns if abs(earliest_ns - now_ns) > limit_ns else 0
        self._latest_ns = latest_ns - now_ns if abs(latest_ns - now_ns) > limit_ns else 0
        # After a start, each pong must count at once, until most voters' clocks are known.
        voters = self._status.conf.voters
        known = {self._transport.identity.member_id, *self._readings}
        knows_majority = self.is_shared or 2 * len(known.intersection(voters)) > len(voters)
        self._reused_from_ns = now_ns
        self._reused_until_ns = now_ns
        if knows_majority:
            self._reused_until_ns += _REUSE_NS

    def _collect(self) -> None:
        """Rule 5. Store the peers' new readings, and revalidate those that they confirm."""
        peers = () if self.is_shared else self._transport.peers
        readings = self._readings
        valid_at = self._valid_at
        for member_id in readings.keys() - {peer.member_id for peer in peers}:
            del readings[member_id], valid_at[member_id]
        for peer in peers:
            old = readings.get(peer.member_id)
            new = peer.clock_reading
            if new is None or new is old:
                continue
            if old is not None and _agree(old.peer_ns, new.peer_ns):
                # Our steady clock has not stopped, so the other readings of that time hold too.
                held = [
                    member_id
                    for member_id in valid_at
                    if _agree(valid_at[member_id], valid_at[peer.member_id])
                ]
                valid_at.update(dict.fromkeys(held, new.own_ns))
            readings[peer.member_id] = new
            valid_at[peer.member_id] = new.own_ns

    def _vote(self, now_ns: int, own_ns: int) -> _Span:
        clocks = {self._transport.identity.member_id: [now_ns]}
        for member_id, reading in self._readings.items():
            jump_ns = own_ns - self._valid_at[member_id]
            clocks[member_id] = _possible_times(now_ns - own_ns + reading.peer_ns, now_ns, jump_ns)
        known = (clocks[voter] for voter in self._status.conf.voters if voter in clocks)
        # A vote begins with the time that was read. A clock from before this release has no vote.
        votes = [vote for vote in known if vote[0] >= RELEASED_NS]
        if not votes:
            return self._local.now_ns(), self._local.now_ns()
        synced_ns = self._tree.expiry.outages.synced_ns
        earliest_ns, latest_ns = _resolve_doubt(votes, synced_ns)
        slow_ns = (now_ns - own_ns) * 999 // 1000  # our steady clock may run fast
        is_new_sync = synced_ns != self._synced_ns
        counted_ns = slow_ns + self._log_offset_ns
        running_ns = _running_time(counted_ns, latest_ns, synced_ns, is_new_sync)
        self._log_offset_ns = running_ns - slow_ns
        self._synced_ns = synced_ns
        return max(earliest_ns, running_ns), latest_ns


def _median(times_ns: list[int]) -> _Span:
    """Rule 1. Return the lower and the upper median, which differ only in a tie."""
    ordered = sorted(times_ns)
    return ordered[(len(ordered) - 1) // 2], ordered[len(ordered) // 2]


def _possible_times(peer_ns: int, now_ns: int, jump_ns: int) -> list[int]:
    """Rule 2. Return what a peer's clock may show, if ours has jumped since we read `peer_ns`."""
    # A jump that has brought our clock into agreement with the peer's was a correction.
    if _agree(jump_ns, 0) or _agree(peer_ns, now_ns):
        return [peer_ns]
    # Our clock has gone wrong. Or this machine was frozen, steady clock included, and our clock is
    # either right or as wrong as it was before. Only the next pong can tell.
    return [peer_ns, now_ns, peer_ns + jump_ns]


def _resolve_doubt(votes: list[list[int]], synced_ns: int) -> _Span:
    """Rule 3. Each vote lists the times that one voter's clock may show."""
    earliest_ns, _ = _median([min(vote) for vote in votes])
    low_ns, high_ns = _median([max(vote) for vote in votes])
    # The leader may know a clock that breaks our tie, and the log shows its time.
    latest_ns = min(high_ns, max(low_ns, synced_ns) + TIE_NS_MAX)
    # If doubt set the log's time back, its return would count as an outage of that length.
    return max(earliest_ns, min(synced_ns, latest_ns), RELEASED_NS), latest_ns


def _running_time(counted_ns: int, latest_ns: int, synced_ns: int, is_new_sync: bool) -> int:
    """Rule 4. Return the time of the last SYNC, advanced by the steady clock.

    `counted_ns` is the previous result plus the steady time that has passed since.
    """
    running_ns = min(max(synced_ns - _SYNC_ERROR_NS, counted_ns), latest_ns)
    if is_new_sync and running_ns > synced_ns + _SYNC_ERROR_NS:
        return synced_ns - _SYNC_ERROR_NS  # the leader may know of a correction
    return running_ns


def _agree(one_ns: int, other_ns: int) -> bool:
    return abs(one_ns - other_ns) <= DIFFERENCE_MAX_NS
