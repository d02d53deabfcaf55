"""Reads that may have to wait for the disk. Each yields until its data has arrived.

The caller must keep the revision that it reads pinned.
"""

from typing import Final

from etcdpy.base.errors import UnreadableVersionError
from etcdpy.mvcc.encoded_kv import key_of
from etcdpy.mvcc.engine.reader import CacheMissError
from etcdpy.mvcc.engine.stubs import REFERENCE, STUB, entry_of, serial_of
from etcdpy.mvcc.engine.version_file import Run
from etcdpy.mvcc.store import Store
from etcdpy.mvcc.work_budget import BYTES_PER_KEY, Work, WorkBudget
from etcdpy.pb.interval import KeyInterval

#: Starting a disk read counts as this many keys, which also limits the reads in flight.
_MISS_KEYS: Final = 16
#: Skipping this many entries that are already loaded counts as one key.
_SKIPPED_PER_KEY: Final = 32
#: A read of more entries, such as a page of a list, evicts nothing from the value cache. A list of
#: more data than the cache holds would evict the values in use, and then its own before any reuse.
_EVICTING_COUNT_MAX: Final = 128


def load_value(store: Store, entry: bytes) -> Work[bytes]:
    """Return the version that an entry stands for."""
    while True:
        try:
            return store.engine.load(entry)
        except CacheMissError:
            store.engine.wait()
        yield


def load_needed_value(store: Store, entry: bytes) -> Work[bytes]:
    """Like `load_value`, but keep trying while a peer may still repair a damaged version."""
    while True:
        try:
            return (yield from load_value(store, entry))
        except UnreadableVersionError as error:
            if not error.may_recover:
                raise
        yield


def load_live_values(store: Store, intervals: list[KeyInterval], budget: WorkBudget) -> Work[None]:
    """Read the newest values in the intervals. No pin is needed: each step finds its keys again."""
    for interval in intervals:
        low = None if interval.is_empty else interval.low
        while low is not None:
            page = store.live.page(low, interval.high, _MISS_KEYS)
            next_key = key_of(page[-1]) + b"\0" if len(page) == _MISS_KEYS else None
            end, cost, is_waiting = load_some(store, page, 0, budget.keys_per_slice, True)
            low = key_of(page[end]) if end < len(page) else next_key
            if budget.spend(cost + 1) or is_waiting:
                yield


def may_evict_for(count: int) -> bool:
    """Return whether a read of this many entries may evict values from the cache."""
    return count <= _EVICTING_COUNT_MAX


def load_values(
    store: Store, entries: list[bytes], budget: WorkBudget, may_evict: bool = True
) -> Work[None]:
    """Replace each stub and reference in the list by its version."""
    return _load(store, entries, budget, True, may_evict)


def load_metadata(store: Store, entries: list[bytes], budget: WorkBudget) -> Work[None]:
    """Replace each reference in the list by a stub or a version, so that its fields can be read."""
    return _load(store, entries, budget, False, True)


def _load(
    store: Store, entries: list[bytes], budget: WorkBudget, has_values: bool, may_evict: bool
) -> Work[None]:
    begin = 0
    while begin < len(entries):
        begin, cost, is_waiting = load_some(
            store, entries, begin, budget.keys_per_slice, has_values, may_evict=may_evict
        )
        if budget.spend(cost) or is_waiting:
            yield


def load_some(
    store: Store,
    entries: list[bytes],
    begin: int,
    keys_max: int,
    has_values: bool,
    *,
    may_evict: bool = True,
) -> tuple[int, int, bool]:
    """Load entries from `begin` on, at the cost of `keys_max` keys. Disk reads run concurrently.

    Return where to continue, the cost, and whether that entry is still being read from disk.
    """
    engine = store.engine
    at = begin
    cost = 0
    missing = -1  # the index of the first entry that waits for the disk, or -1 if none does
    end = min(len(entries), begin + keys_max * _SKIPPED_PER_KEY)
    may_evict = may_evict and len(entries) <= _EVICTING_COUNT_MAX
    while at < end and cost < keys_max:
        entry = entries[at]
        if (has_values and entry[0] == STUB) or entry[0] == REFERENCE:
            try:
                version = engine.load(entry, may_evict)
            except CacheMissError:
                missing = at if missing < 0 else missing
                cost += _MISS_KEYS
            else:
                entries[at] = version if has_values else entry_of(version, serial_of(entry))
                cost += 1 + len(version) // BYTES_PER_KEY
        at += 1
    if missing >= 0:
        engine.wait()
        return missing, cost, True
    return at, cost + (at - begin) // _SKIPPED_PER_KEY, False


def fetch_run(store: Store, begin: int, end: int) -> Work[Run]:
    """Return the first retained versions with serial numbers in `[begin, end)`, possibly none."""
    while True:
        try:
            return store.engine.read_run(begin, end)
        except CacheMissError:
            store.engine.wait()
        yield


def count_keys(
    store: Store, low: bytes, high: bytes | None, revision: int, budget: WorkBudget
) -> Work[int]:
    """Return the number of keys in `[low, high)` at a revision. This never needs the disk."""
    known_count = store.list_counts.find(low, high, revision)
    if known_count is not None:
        return known_count
    total = 0
    next_key: bytes | None = low
    while next_key is not None:
        count, next_key = store.count_page(next_key, high, revision, budget.keys_per_slice)
        total += count
        cost = store.history.take_cost() if next_key is None else budget.keys_per_slice
        if budget.spend(cost):
            yield
    return total
