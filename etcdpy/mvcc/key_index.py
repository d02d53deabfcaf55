"""A sorted index with one version (an encoded KeyValue) per key, sized for millions of keys.

Keys are not stored separately: a search reads them from the encoded versions. A table of keys would
add about half the size of a small value for every key. Pages are copies, so a caller can yield to
the event loop while it reads a page without seeing concurrent changes.
"""

from bisect import bisect_left
from typing import Final

from etcdpy.mvcc.version import key_of

#: A part that grows beyond this length is split in two, because insertion takes linear time.
_PART_KEYS: Final = 128


class KeyIndex:
    """One version per key, sorted by the bytes of the key.

    The versions are stored in consecutive non-empty lists, `_parts`. `_lasts` holds the last key of
    each part.
    """

    __slots__ = ("_at", "_count", "_lasts", "_parts", "_place")

    def __init__(self) -> None:
        self._count = 0
        self._parts: list[list[bytes]] = []
        self._lasts: list[bytes] = []
        self._place = self._at = 0  # the part and the offset at which the last `find` stopped

    def __len__(self) -> int:
        return self._count

    def find(self, key: bytes) -> bytes | None:
        """Return the version of a key, or None."""
        lasts = self._lasts
        if not lasts or key > lasts[-1]:  # the usual case when keys are inserted in order
            self._place = len(lasts)
            return None
        self._place = place = bisect_left(lasts, key)
        part = self._parts[place]
        self._at = at = _place_in(part, key)
        version = part[at]
        return version if key_of(version) == key else None

    def put(self, key: bytes, version: bytes) -> None:
        """Insert or replace the version of `key`."""
        if self.find(key) is None:
            self.add_found(key, version)
        else:
            self.replace_found(version)

    def replace_found(self, version: bytes) -> None:
        """Replace the version that the preceding `find` returned."""
        self._parts[self._place][self._at] = version

    def add_found(self, key: bytes, version: bytes) -> None:
        """Insert a version for the key for which the preceding `find` returned None."""
        place = self._place
        if place == len(self._lasts):
            self._append(key, version)
            return
        part = self._parts[place]
        part.insert(self._at, version)
        self._count += 1
        if len(part) > _PART_KEYS:
            half = len(part) // 2
            self._parts[place : place + 1] = [part[:half], part[half:]]
            self._lasts.insert(place, key_of(part[half - 1]))

    def _append(self, key: bytes, version: bytes) -> None:
        """Append a version after all others. Keys inserted in order fill each part completely."""
        if self._parts and len(self._parts[-1]) < _PART_KEYS:
            self._parts[-1].append(version)
            self._lasts[-1] = key
        else:
            self._parts.append([version])
            self._lasts.append(key)
        self._count += 1

    def add_all(self, versions: list[bytes]) -> None:
        """Add sorted versions of new keys, in bulk if no existing key falls between them."""
        if not versions:
            return
        first, last = key_of(versions[0]), key_of(versions[-1])
        place = bisect_left(self._lasts, first)
        if place == len(self._lasts):
            self._parts.append(versions[:])
            self._lasts.append(last)
            self._count += len(versions)
            return
        part = self._parts[place]
        at = _place_in(part, first)
        if len(part) + len(versions) <= _PART_KEYS and last < key_of(part[at]):
            part[at:at] = versions
            self._count += len(versions)
            return
        for version in versions:
            self.put(key_of(version), version)

    def remove(self, key: bytes) -> None:
        """Remove the version of a key, which must exist."""
        place = bisect_left(self._lasts, key)
        part = self._parts[place]
        at = _place_in(part, key)
        assert key_of(part[at]) == key
        self._remove_span(place, at, at + 1)

    def _remove_span(self, place: int, begin: int, end: int) -> None:
        """Remove the versions `[begin, end)` from the part at index `place`."""
        part = self._parts[place]
        self._count -= end - begin
        if end - begin == len(part):
            del self._parts[place], self._lasts[place]
            return
        if end == len(part):
            self._lasts[place] = key_of(part[begin - 1])
        del part[begin:end]

    def page(self, low: bytes, high: bytes | None, limit: int) -> list[bytes]:
        """Return the first `limit` versions with keys in `[low, high)`."""
        found: list[bytes] = []
        place = bisect_left(self._lasts, low)
        while place < len(self._parts) and len(found) < limit:
            part = self._parts[place]
            begin = 0 if found else _place_in(part, low)
            is_last = high is not None and high <= self._lasts[place]
            end = _place_in(part, high) if is_last and high is not None else len(part)
            found += part[begin : min(end, begin + limit - len(found))]
            if is_last:
                break
            place += 1
        return found

    def take(self, low: bytes, high: bytes | None, limit: int) -> list[bytes]:
        """Remove and return the first `limit` versions with keys in `[low, high)`."""
        found = self.page(low, high, limit)
        count = len(found)
        while count:
            place = bisect_left(self._lasts, low)
            part = self._parts[place]
            begin = _place_in(part, low)
            end = min(len(part), begin + count)
            count -= end - begin
            self._remove_span(place, begin, end)
        return found

    def count(self, low: bytes, high: bytes | None) -> int:
        """Return the number of keys in `[low, high)`."""
        if high is not None and high <= low:
            return 0
        first = bisect_left(self._lasts, low)
        last = len(self._lasts) if high is None else bisect_left(self._lasts, high)
        count = sum(map(len, self._parts[first:last]))
        if high is not None and last < len(self._parts):
            count += _place_in(self._parts[last], high)
        if first < len(self._parts):
            count -= _place_in(self._parts[first], low)
        return count


def _place_in(part: list[bytes], key: bytes) -> int:
    """Return the number of versions in `part` whose keys are less than `key`.

    This is `bisect_left` with a key function, written out because calls from `bisect` to compiled
    code are slow.
    """
    low, high = 0, len(part)
    while low < high:
        middle = (low + high) // 2
        if key_of(part[middle]) < key:
            low = middle + 1
        else:
            high = middle
    return low
