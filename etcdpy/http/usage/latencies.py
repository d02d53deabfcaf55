"""Sparse latency histograms that members can exchange and add up.

A histogram maps bucket numbers to counts. Each doubling has four buckets, so a quantile is
accurate to about 10 %. Members of different releases add their histograms, so the bounds are fixed.
"""

from bisect import bisect_left
from typing import Final

#: The upper bounds of the buckets: 1 microsecond to 2 minutes. The last also takes longer times.
_BOUNDS_NS: Final = [round(1000 * 2 ** (number / 4)) for number in range(109)]
_LAST: Final = len(_BOUNDS_NS) - 1


def observe(histogram: dict[int, int], took_ns: int, count: int = 1) -> None:
    """Record `count` requests of this duration."""
    bucket = bisect_left(_BOUNDS_NS, took_ns, 0, _LAST)
    histogram[bucket] = histogram.get(bucket, 0) + count


def merge(into: dict[int, int], other: dict[int, int]) -> None:
    """Add the counts of `other` to `into`."""
    for bucket, count in other.items():
        into[bucket] = into.get(bucket, 0) + count


def quantile_ms(histogram: dict[int, int], fraction: float) -> float:
    """Return the duration that `fraction` of the requests did not exceed; 0.0 without requests."""
    left = fraction * sum(histogram.values())
    for bucket, count in sorted(histogram.items()):
        if count > 0 and left <= count:
            high_ns = _BOUNDS_NS[max(0, min(bucket, _LAST))]
            # Interpolate within the bucket, which spans a quarter of a doubling below `high_ns`.
            share = left / count
            return float(high_ns * 2 ** ((share - 1) / 4) / 1e6)
        left -= count
    return 0.0
