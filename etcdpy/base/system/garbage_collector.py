"""Garbage collector tuning for processes that hold millions of objects.

Tree nodes form no cycles, and each collection that scans a million of them takes 0.2 s. Data is
therefore frozen, which hides it from all collections until `collect_all`.

The collector is shared by the whole process, so nothing here has an effect until a command calls
`claim_gc` or `tune_gc`. An embedded member never does.
"""

import gc
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from etcdpy.base.lazy import ctypes

#: A young collection runs every 5,000 allocations, and a full one only on request. A long-lived
#: object, such as a node of a growing tree, is therefore scanned three times: in two young
#: collections, and once more with about 10,000 others, which blocks the event loop for 2 ms.
#: Requests leave almost no cycles, yet with Python's defaults a busy member spends an eighth of its
#: time searching for them.
THRESHOLDS = (5_000, 1, 100_000)
#: For Python 3.14.0 to 3.14.4, where each collection also scans part of the old generation. A
#: higher second number makes that part smaller, and the third number is ignored.
INCREMENTAL_THRESHOLDS = (5_000, 100_000, 0)
INCREMENTAL_GC_VERSIONS = ((3, 14, 0), (3, 14, 5))
#: The survivors of a collection that takes more CPU time are frozen, so that the next one is quick.
SLOW_S = 0.01
#: The time of a full collection for each allocated block: a few times that of a small server.
_BLOCK_S = 2e-7


class _Collector:
    is_claimed = False  # process-wide, like the collector itself
    has_frozen = False  # whether objects were frozen since `collect_all` or `freeze_baseline`
    untrack: Callable[[object], object] | None = None


def claim_gc() -> None:
    """Declare that the process belongs to etcdpy, which may pause and freeze the collector."""
    _Collector.is_claimed = True


def tune_gc() -> None:
    """Claim the collector, and set thresholds that suit a server."""
    claim_gc()
    first, end = INCREMENTAL_GC_VERSIONS
    is_incremental = first <= sys.version_info[:3] < end
    gc.set_threshold(*(INCREMENTAL_THRESHOLDS if is_incremental else THRESHOLDS))
    prototype = ctypes.PYFUNCTYPE(None, ctypes.py_object)
    _Collector.untrack = prototype(("PyObject_GC_UnTrack", ctypes.pythonapi))


def untracked(items: list[bytes]) -> list[bytes]:
    """Exclude a list that can never be part of a cycle from all collections, and return it.

    The collector reads every item of a list. For a growing key index, that would block the event
    loop for 0.1 s in young collections, and for 0.8 s in a full one at ten million keys. Python
    does the same for tuples of bytes, and still frees the list with its last reference.
    """
    if _Collector.untrack is not None:
        _Collector.untrack(items)
    return items


def freeze_existing_objects() -> None:
    """Exclude all existing objects from garbage collection, at almost no cost.

    Use this during work that builds lists of a million items. The collector would scan such a new
    list twice, blocking the event loop for 0.1 s each time.
    """
    if _Collector.is_claimed:
        _freeze()


def _freeze() -> None:
    gc.freeze()
    _Collector.has_frozen = True


def may_collect() -> bool:
    """Return False during `gc_paused`, which an explicit collection would otherwise ignore."""
    return _Collector.is_claimed and gc.isenabled()


def count_collections() -> int:
    """Return how often the collector has run, which follows the number of objects that survive."""
    return sum(generation["collections"] for generation in gc.get_stats())


def collect_unfrozen(cpu_clock: Callable[[], float]) -> None:
    """Free all cycles among the objects that are not frozen."""
    began_s = cpu_clock()
    gc.collect()
    if cpu_clock() - began_s > SLOW_S:
        _freeze()


def freeze_baseline() -> int:
    """Free the cycles that are not frozen, and return the number of objects in them.

    The rest is frozen, and no longer counts for `has_frozen_since_full`.
    """
    count = gc.collect()
    gc.freeze()
    _Collector.has_frozen = False
    return count


def has_frozen_since_full() -> bool:
    """Return whether objects were frozen since the baseline, some of which may be garbage now."""
    return _Collector.has_frozen


def estimate_full_pause_s(untracked_count: int) -> float:
    """Return how long `collect_all` takes at most, or infinity if that is unknown.

    `untracked_count` is the number of items in `untracked` lists, which are never visited.
    """
    block_count = sys.getallocatedblocks() - untracked_count
    return block_count * _BLOCK_S if block_count > 0 else float("inf")


def collect_all() -> int:
    """Free all cycles, also of frozen objects. Freeze the rest, and return how many were freed."""
    gc.unfreeze()
    return freeze_baseline()


@contextmanager
def gc_paused(*, is_forced: bool = False, generation: int = 2) -> Iterator[None]:
    """Disable the collector while loading data, then exclude the loaded objects from collection.

    Existing garbage is collected first, while there is little to scan. That blocks a running event
    loop for milliseconds, rather than for the time it takes to scan a whole tree. A caller that
    already has much data passes `generation` 1, which leaves the old objects unscanned.

    This does nothing unless the collector is claimed or `is_forced` is true.
    """
    if not (_Collector.is_claimed or is_forced):
        yield
        return
    gc.collect(generation)
    gc.disable()
    try:
        yield
    finally:
        _freeze()
        gc.enable()
