"""The value cache: the most recently used large versions, up to a limit in bytes."""

from collections import OrderedDict
from typing import Final

#: The limit for a store whose owner has not set one.
DEFAULT_BYTES: Final = 64 * 1024 * 1024
#: Memory overhead of one cached version.
_ITEM_BYTES: Final = 170
#: Growing one large dictionary would block the event loop, so there are several.
_SHARDS: Final = 61


class ValueCache:
    """Versions by serial number. `hit_count` and `miss_count` are for metrics.

    The engine counts a miss when its read completes, because a read that waits repeats its lookup.
    """

    __slots__ = ("_next_victim", "_shards", "hit_count", "max_bytes", "miss_count", "size_bytes")

    def __init__(self, max_bytes: int = DEFAULT_BYTES) -> None:
        self.max_bytes = max_bytes
        self.size_bytes = 0
        self.hit_count = 0
        self.miss_count = 0
        self._shards: list[OrderedDict[int, bytes]] = [OrderedDict() for _ in range(_SHARDS)]
        self._next_victim = 0

    def find(self, serial: int) -> bytes | None:
        """Return a cached version, or None."""
        shard = self._shards[serial % _SHARDS]
        version = shard.get(serial)
        if version is not None:
            self.hit_count += 1
            shard.move_to_end(serial)
        return version

    def peek(self, serial: int) -> bytes | None:
        """Like `find`, but change nothing, so that any thread may call it."""
        return self._shards[serial % _SHARDS].get(serial)

    def add(self, serial: int, version: bytes, may_evict: bool = True) -> None:
        """Cache a version that is not cached yet, if it fits or `may_evict` allows making room."""
        size = len(version) + _ITEM_BYTES
        room_bytes = self.max_bytes if may_evict else self.max_bytes - self.size_bytes
        if size > room_bytes:
            return
        self.size_bytes += size
        while self.size_bytes > self.max_bytes:
            self._next_victim = (self._next_victim + 1) % _SHARDS
            shard = self._shards[self._next_victim]
            if shard:
                _, evicted = shard.popitem(False)  # the least recently used one
                self.size_bytes -= len(evicted) + _ITEM_BYTES
        self._shards[serial % _SHARDS][serial] = version

    def discard(self, serial: int) -> None:
        """Remove a version if it is cached."""
        shard = self._shards[serial % _SHARDS]
        if serial in shard:
            self.size_bytes -= len(shard.pop(serial)) + _ITEM_BYTES
            if not shard:
                shard.clear()  # frees the hash table, which removing items does not
