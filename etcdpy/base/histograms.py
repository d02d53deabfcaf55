"""Histograms that cost two additions, so that every part may count.

Which metrics there are, and how they are shown, is `ops.metrics`'s part.
"""

from dataclasses import dataclass

from etcdpy.base.durations import NS_PER_S


@dataclass(frozen=True, slots=True)
class Buckets:
    """Upper bounds that double: `first`, `2 * first`, ...; `count` of them before infinity."""

    first: float
    count: int

    def bounds(self) -> list[float]:
        """Return the upper bounds, ascending, without infinity."""
        return [self.first * 2**power for power in range(self.count)]


#: The bounds of the disk: 1 ms to 8 s.
DISK_BUCKETS = Buckets(0.001, 14)
#: The bounds of requests: 0.5 ms to 2 s.
HTTP_BUCKETS = Buckets(0.0005, 13)
#: The bounds of round trips between members: 0.1 ms to 3 s.
ROUND_TRIP_BUCKETS = Buckets(0.0001, 16)


class Histogram:
    """Whole numbers in buckets that double; one observation costs two additions.

    `first` is the first bucket's upper bound, in the unit of what is observed.
    Invariant: `counts` has one place for each bound and one for what is above them all.
    """

    __slots__ = ("_first", "_last", "counts", "total")

    def __init__(self, first: int, bound_count: int) -> None:
        self._first = first
        self._last = bound_count
        self.counts = [0] * (bound_count + 1)
        self.total = 0

    @classmethod
    def of_durations(cls, buckets: Buckets) -> "Histogram":
        """Return one for nanoseconds, where the bounds are seconds."""
        return cls(round(buckets.first * NS_PER_S), buckets.count)

    def observe(self, value: int) -> None:
        """Count one value; one below zero, as a clock that is set back gives it, as zero."""
        if value <= self._first:  # what is fast shall be counted fast
            self.counts[0] += 1
            if value > 0:
                self.total += value
            return
        slot = ((value - 1) // self._first).bit_length()
        self.counts[min(slot, self._last)] += 1
        self.total += value

    def observe_many(self, value: int, count: int) -> None:
        """Count a value that is not negative `count` times."""
        slot = 0 if value <= self._first else ((value - 1) // self._first).bit_length()
        self.counts[min(slot, self._last)] += count
        self.total += value * count
