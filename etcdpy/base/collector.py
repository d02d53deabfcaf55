"""Garbage collector tuning for processes that hold millions of objects.

Tree nodes form no cycles, and each collection that scans a million of them takes 0.2 s.
"""

import gc
import sys
from collections.abc import Iterator
from contextlib import contextmanager

#: The first number is the allocations between young collections. An object that survives two of
#: them is scanned once more and then almost never. That includes the nodes of a growing tree, and
#: scanning 10,000 nodes blocks the event loop for 2 ms. Requests leave almost no cycles, yet with
#: Python's defaults a busy member spends an eighth of its time searching for them.
THRESHOLDS = (5_000, 1, 100_000)
#: For Python 3.14.0 to 3.14.4, where each collection also scans part of the old generation. A
#: higher second number makes that part smaller, and the third number is ignored.
INCREMENTAL_THRESHOLDS = (5_000, 100_000, 0)
INCREMENTAL = ((3, 14, 0), (3, 14, 5))


def tune_gc() -> None:
    """Set garbage collection thresholds that suit a server."""
    first, end = INCREMENTAL
    is_incremental = first <= sys.version_info[:3] < end
    gc.set_threshold(*(INCREMENTAL_THRESHOLDS if is_incremental else THRESHOLDS))


def freeze_existing_objects() -> None:
    """Exclude all existing objects from garbage collection, at almost no cost.

    Use this during work that builds lists of a million items. The collector would scan such a new
    list twice, blocking the event loop for 0.1 s each time.
    """
    gc.freeze()


@contextmanager
def gc_paused() -> Iterator[None]:
    """Disable the collector while loading data, then exclude the loaded objects from collection.

    Existing garbage is collected first, while there is little to scan. That blocks a running event
    loop for milliseconds, rather than for the time it takes to scan a whole tree.
    """
    gc.collect()
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()
