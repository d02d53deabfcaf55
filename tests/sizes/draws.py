"""Random sizes and counts just below, at and above the thresholds."""

from random import Random
from typing import NamedTuple

from tests.sizes.thresholds import BYTE_THRESHOLDS, COUNT_THRESHOLDS

#: Most byte thresholds include framing (key, revisions, tags), which is at most about this long.
FRAMING_BYTES = 64


def near_bytes(random: Random, threshold: int) -> int:
    """Return a size that meets `threshold` or misses it by one, with or without its framing."""
    if random.random() < 0.5:
        return threshold + random.randint(-1, 1)
    return threshold - random.randint(2, FRAMING_BYTES)


def draw_bytes(random: Random, threshold_max: int) -> int:
    """Return a size near one of the byte thresholds up to `threshold_max`."""
    return near_bytes(random, random.choice([t for t in BYTE_THRESHOLDS if t <= threshold_max]))


def draw_count(random: Random, threshold_max: int) -> int:
    """Return a count near one of the count thresholds up to `threshold_max`."""
    threshold = random.choice([t for t in COUNT_THRESHOLDS if t <= threshold_max])
    return threshold + random.randint(-1, 1)


def filled(random: Random, size: int, start: bytes = b"") -> bytes:
    """Return `start` padded to `size` with ASCII text in which a shifted piece would show."""
    pattern = random.randbytes(31).hex()[:61].encode()  # a prime length divides no block size
    return start + (pattern * (size // len(pattern) + 1))[: max(0, size - len(start))]


class Padding(NamedTuple):
    """How often a client's value is padded to a drawn size, and up to which threshold."""

    share: float = 0.0
    threshold_max: int = 0

    def apply(self, random: Random, value: bytes) -> bytes:
        """Return `value`, sometimes padded. Distinct values stay distinct."""
        if not self.share or random.random() >= self.share:
            return value
        return filled(random, draw_bytes(random, self.threshold_max), value + b"-")


NO_PADDING = Padding()
