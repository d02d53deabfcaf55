"""Keeps an outage from counting against the TTL of a key that its client keeps renewing.

The leader proposes a SYNC twice a second, and slows down while none is applied. The times in the
log therefore show each pause, restart, lost quorum and stalled disk as a gap, alike on all members.

A key that was written only once is not spared, because programs also use a TTL as a deadline.
"""

from collections.abc import Iterable
from typing import Final

from etcdpy.base.go.durations import NS_PER_S

#: A longer time between two SYNCs is an outage.
GAP_NS_MIN: Final = 3 * NS_PER_S // 2
#: After its expiration, a key lasts for at most this much time in which the cluster is working.
GRACE_NS_MAX: Final = 30 * NS_PER_S
#: After its expiration, a key lasts for at most this long, including outages.
OVERDUE_NS_MAX: Final = 300 * NS_PER_S
#: Stands for the time of a SYNC that spares no key. No outage is recorded until one does again.
NOT_SPARING: Final = 0
_GAPS_MAX: Final = 64


class Outages:
    """The recent gaps as (start, end), ascending. `synced_ns` is 0 while no key is spared."""

    __slots__ = ("gaps", "synced_ns")

    def __init__(self, synced_ns: int = 0, gaps: Iterable[tuple[int, int]] = ()) -> None:
        self.synced_ns = synced_ns
        self.gaps = list(gaps)

    def note(self, now_ns: int) -> None:
        """Record the time of a SYNC, or `NOT_SPARING` for one that spares no key."""
        if 0 < self.synced_ns - now_ns <= OVERDUE_NS_MAX:
            return  # a stalled leader has forwarded it to its successor, long after proposing it
        start_ns = self.synced_ns
        self.synced_ns = now_ns
        gaps = [gap for gap in self.gaps if gap[1] <= now_ns]  # a clock may have been set back
        if start_ns and now_ns - start_ns > GAP_NS_MIN:
            if gaps and gaps[-1][1] == start_ns:  # the last gap ends where this one starts
                start_ns, _ = gaps.pop()
            gaps.append((start_ns, now_ns))
        # A client that has had this much working time since a gap could have renewed its key.
        while gaps and (len(gaps) > _GAPS_MAX or _working_ns(gaps, now_ns) > GRACE_NS_MAX):
            del gaps[0]
        self.gaps = gaps

    def extend(self, expiration_ns: int, renewal: tuple[int, int]) -> tuple[int, int]:
        """Return `Node.renewal` with the gaps that it does not count yet."""
        due_ns, counted_ns = renewal
        grace_ns = GRACE_NS_MAX
        for gap_start_ns, end_ns in self.gaps:
            start_ns = max(gap_start_ns, counted_ns)
            if start_ns < min(end_ns, due_ns):
                # Only the part before the expiration becomes working time after it.
                lost_ns = max(0, min(end_ns, expiration_ns) - start_ns)
                beyond_grace_ns = max(0, lost_ns - grace_ns)
                due_ns += end_ns - start_ns - beyond_grace_ns
                grace_ns = max(0, grace_ns - lost_ns)
                counted_ns = end_ns
        return min(due_ns, expiration_ns + OVERDUE_NS_MAX), counted_ns


def _working_ns(gaps: list[tuple[int, int]], now_ns: int) -> int:
    """Return for how long the cluster has been working since the first gap."""
    first_start_ns, _ = gaps[0]
    outages_ns = sum(end_ns - start_ns for start_ns, end_ns in gaps)
    return now_ns - first_start_ns - outages_ns
