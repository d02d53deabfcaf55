"""A sharded dict that grows without long pauses.

Resizing a dict of a million keys blocks the event loop for a tenth of a second. Resizing one shard
takes about a millisecond.
"""

from typing import Final, Generic, TypeVar

Value = TypeVar("Value")

#: The number of shards. It is prime so that the keys of a shard use all of its hash slots.
PART_COUNT: Final = 251


class Table(Generic[Value]):
    """A mapping from keys to values, sharded into dicts that `part` returns."""

    __slots__ = ("_parts",)

    def __init__(self) -> None:
        self._parts: list[dict[bytes, Value]] = [{} for _ in range(PART_COUNT)]

    def part(self, key: bytes) -> dict[bytes, Value]:
        """Return the shard in which to look up or store `key`."""
        return self._parts[hash(key) % PART_COUNT]

    def take_keys(self, count: int) -> list[bytes]:
        """Remove and return up to `count` keys. The list is empty once the table is empty."""
        keys: list[bytes] = []
        for part in self._parts:
            while part and len(keys) < count:
                keys.append(part.popitem()[0])
        return keys
