"""Slices: when work that has no end in sight lets others have their turn.

Counted in keys and not in time, since nothing here reads a clock.  Work that copies, compares or
hashes values counts their bytes too: a long value weighs as much as many keys.
"""

from collections.abc import Callable, Collection, Generator, Iterator
from heapq import merge
from itertools import islice
from typing import Any, Final, TypeVar

T = TypeVar("T")

#: Keys that are looked at, or changed, in about a millisecond.
SLICE_KEYS: Final = 500
#: Bytes that are copied or hashed in about the time that one key takes.
BYTES_PER_KEY: Final = 1024
#: A merge begins with one item of each run, all at once: together they may have this many bytes.
_MERGED_BYTES_MAX: Final = 8 * 1024 * 1024

#: Work that yields at the end of each slice, and returns what has come out.
Work = Generator[None, None, T]


class Slice:
    """Counts what is done: `spend` tells when it is time to yield.  `keys` fill a slice."""

    __slots__ = ("_left", "keys")

    def __init__(self, keys: int = SLICE_KEYS) -> None:
        self.keys = keys
        self._left = keys

    def spend(self, keys: int) -> bool:
        """Count so many keys; True once they fill a slice, and a new one begins."""
        self._left -= keys
        if self._left > 0:
            return False
        self._left = self.keys
        return True


def weight_of(data: bytes) -> int:
    """Return as how many keys it counts to copy, compare or hash a version."""
    return 1 + len(data) // BYTES_PER_KEY


def count_fitting(versions: list[bytes], slice_: Slice) -> int:
    """Return after how many of these versions a slice is full of bytes; its `keys` if never."""
    left_bytes = slice_.keys * BYTES_PER_KEY
    if sum(map(len, versions)) > left_bytes:
        for count, version in enumerate(versions, 1):
            left_bytes -= len(version)
            if left_bytes <= 0:
                return count
    return slice_.keys


def sort(
    items: Collection[T], slice_: Slice, key: Callable[[T], Any], *, down: bool = False
) -> Work[list[T]]:
    """Return the items in order, those that are equal as they came."""
    rest, runs = iter(items), []
    while run := list(islice(rest, slice_.keys)):
        run.sort(key=key, reverse=down)
        runs.append(run)
        if slice_.spend(len(run)):
            yield
    if len(runs) < 2:
        return runs[0] if runs else []
    found: list[T] = []
    merged = merge(*map(drain, runs), key=key, reverse=down)
    while part := list(islice(merged, slice_.keys)):
        found += part
        if slice_.spend(len(part)):
            yield
    return found


def sort_by_content(
    versions: list[bytes], slice_: Slice, key: Callable[[bytes], Any], *, down: bool
) -> Work[list[bytes]]:
    """Do `sort` with a `key` that copies much of a version, which may be a megabyte."""
    runs: list[list[bytes]] = []
    begin, longest = 0, 1
    while run := versions[begin : begin + slice_.keys]:
        del run[count_fitting(run, slice_) :]
        begin += len(run)
        longest = max(longest, *map(len, run))
        run.sort(key=key, reverse=down)
        runs.append(run)
        if slice_.spend(sum(map(weight_of, run))):
            yield
    width = max(2, _MERGED_BYTES_MAX // longest)
    while len(runs) > 1:
        groups = [runs[first : first + width] for first in range(0, len(runs), width)]
        runs = []
        for group in groups:
            found: list[bytes] = []
            for version in merge(*map(drain, group), key=key, reverse=down):
                found.append(version)
                if slice_.spend(weight_of(version)):
                    yield
            runs.append(found)
    return runs[0] if runs else []


def drain(run: list[T]) -> Iterator[T]:
    """Yield what a run holds and let go of it: to free a million at once takes too long."""
    run.reverse()
    while run:
        yield run.pop()
