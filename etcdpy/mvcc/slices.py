"""Splits long operations into short steps, so that they do not block the event loop.

Such a step is called a slice, as in "time slice". Its size is measured in keys instead of time,
because this package reads no clock. Work that copies, compares or hashes values also counts their
bytes, so one large value costs as much as many keys.
"""

from collections.abc import Callable, Collection, Generator, Iterator
from heapq import merge
from itertools import islice
from typing import Any, Final, TypeVar

T = TypeVar("T")

#: The number of keys that can be read or changed in about a millisecond.
SLICE_KEYS: Final = 500
#: Copying or hashing this many bytes takes about as long as processing one key.
BYTES_PER_KEY: Final = 1024
#: A merge starts by reading the first item of every run at once. This limits their total size.
_MERGED_BYTES_MAX: Final = 8 * 1024 * 1024

#: A generator that yields after each slice and returns the result.
Work = Generator[None, None, T]


class Slice:
    """A work budget of `keys` keys per slice. `spend` says when to yield."""

    __slots__ = ("_left", "keys")

    def __init__(self, keys: int = SLICE_KEYS) -> None:
        self.keys = keys
        self._left = keys

    def spend(self, keys: int) -> bool:
        """Count work; return True and start a new slice if the budget is used up."""
        self._left -= keys
        if self._left > 0:
            return False
        self._left = self.keys
        return True


def weight_of(data: bytes) -> int:
    """Return the cost, in keys, of copying, comparing or hashing a version."""
    return 1 + len(data) // BYTES_PER_KEY


def count_fitting(versions: list[bytes], slice_: Slice) -> int:
    """Return how many of the versions fit into one slice by size, or `slice_.keys` if all do."""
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
    """Sort the items stably, yielding between steps. `down` sorts in descending order."""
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
    """Sort like `sort`, for a `key` function that copies up to a megabyte per version."""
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
    """Yield and remove the items of `run`, because freeing a million at once takes too long."""
    run.reverse()
    while run:
        yield run.pop()
