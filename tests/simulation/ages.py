"""Clusters that begin near or beyond 2**32 in every counter, as if they had run for years.

The whole-member simulator imports this before it replaces the clocks, so it must not import etcdpy.
"""

from random import Random
from typing import NamedTuple

OLD_SEED_PERIOD = 20


class Age(NamedTuple):
    """The counters of the snapshot from which the founders start."""

    log_index: int
    term: int
    v2_index: int
    revision: int
    serial: int


def draw_age(seed: int) -> Age | None:
    """Return the age of one seed in twenty. A run soon takes most counters across their bound."""
    if seed % OLD_SEED_PERIOD != OLD_SEED_PERIOD - 1:
        return None
    random = Random(f"{seed}/age")

    def below_bound(distance_max: int) -> int:
        return random.choice((2**32, 2**32, 2**33, 2**40)) - random.randint(2, distance_max)

    return Age(below_bound(60), below_bound(4), below_bound(30), below_bound(20), below_bound(20))


class Tail:
    """A list whose first `count` items are all `filler`, and take no memory."""

    def __init__(self, count, filler):
        self._count = count
        self._filler = filler
        self._items = []

    @property
    def filler_count(self):
        return self._count

    def __len__(self):
        return self._count + len(self._items)

    def __getitem__(self, at):
        if isinstance(at, slice):
            return [self[each] for each in range(len(self))[at]]
        at = at + len(self) if at < 0 else at
        return self._filler if at < self._count else self._items[at - self._count]

    def append(self, item):
        self._items.append(item)
