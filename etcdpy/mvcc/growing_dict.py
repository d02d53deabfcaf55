"""Table: a dict of a million keys that grows a little at a time.

A dict that is full moves to one twice as large, and everybody waits meanwhile: a tenth of a second
for a million keys.  In parts it does the same a millisecond at a time.
"""

from typing import Final, Generic, TypeVar

Value = TypeVar("Value")

#: A prime: keys of one part are then spread over all of its places.
PART_COUNT: Final = 251


class Table(Generic[Value]):
    """Values by key, each key in the dict that is its `part`."""

    __slots__ = ("_parts",)

    def __init__(self) -> None:
        self._parts: list[dict[bytes, Value]] = [{} for _ in range(PART_COUNT)]

    def part(self, key: bytes) -> dict[bytes, Value]:
        """Return the dict that has `key` if any has, and that it is to be put into."""
        return self._parts[hash(key) % PART_COUNT]

    def take_keys(self, count: int) -> list[bytes]:
        """Forget some keys, and return them: none once all are forgotten."""
        keys: list[bytes] = []
        for part in self._parts:
            while part and len(keys) < count:
                keys.append(part.popitem()[0])
        return keys
