"""The cyclic garbage collector and trees of a million nodes: kept apart.

Nodes form no cycles, and walking a million of them takes a fifth of a second each time.
"""

import gc
import sys
from collections.abc import Iterator
from contextlib import contextmanager

#: Allocations between two collections of the youngest.  What survived two of those is looked at
#: once more, and then hardly ever: nodes are among it while a tree grows, and a look at 10,000 of
#: them stops the loop for 2 ms.  Requests leave next to no cycles; with Python's own numbers a busy
#: member spends an eighth of its time on looking for them.
THRESHOLDS = (5_000, 1, 100_000)
#: For Python 3.14.0 to 3.14.4, where each collection also looks at a part of what is old: less of
#: it the higher the second number, and the third has no meaning.
INCREMENTAL_THRESHOLDS = (5_000, 100_000, 0)
INCREMENTAL = ((3, 14, 0), (3, 14, 5))


def tune_gc() -> None:
    """Have the collector run as often as a server needs it."""
    first, end = INCREMENTAL
    is_incremental = first <= sys.version_info[:3] < end
    gc.set_threshold(*(INCREMENTAL_THRESHOLDS if is_incremental else THRESHOLDS))


def freeze_existing_objects() -> None:
    """Put everything that there is out of the collector's sight, at next to no cost.

    For work that makes lists of a million: being new they are looked through, twice, and each time
    everybody waits for a tenth of a second.
    """
    gc.freeze()


@contextmanager
def gc_paused() -> Iterator[None]:
    """Load without the collector, then put what was loaded out of its sight.

    What is garbage already is collected before: then there is little to walk, so that a loop that
    goes on meanwhile stands still for milliseconds, and not for as long as a tree takes.
    """
    gc.collect()
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()
