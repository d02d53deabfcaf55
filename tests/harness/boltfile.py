"""An independent bbolt reader, which checks that etcd's tools can read our snapshot files.

Source: spec/v3/snapshot-file.md section 1.
"""

import struct
from collections.abc import Iterator

_PAGE = struct.Struct("<QHHI")
_BRANCH_ITEM = struct.Struct("<IIQ")
_LEAF_ITEM = struct.Struct("<IIII")
_META = struct.Struct("<IIIIQQQQQ")
_BUCKET = struct.Struct("<QQ")
_BRANCH = 1
MAGIC = 0xED0CDAED


class BoltFile:
    """The buckets of a file, by name."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        magic, version, self._page_bytes, _, root, *_, self.page_count, _ = _META.unpack_from(
            data, _PAGE.size
        )
        assert (magic, version) == (MAGIC, 2)
        self.buckets = {
            name: dict(self._walk(_BUCKET.unpack(value)[0])) for name, value in self._walk(root)
        }

    def _walk(self, number: int) -> Iterator[tuple[bytes, bytes]]:
        """Yield the items of a tree, and check that etcd could modify it."""
        begin = number * self._page_bytes
        found, flags, count, _ = _PAGE.unpack_from(self._data, begin)
        assert found == number
        assert count > 1 or not flags & _BRANCH
        for at in range(begin + _PAGE.size, begin + _PAGE.size + 16 * count, 16):
            if flags & _BRANCH:
                position, size, child = _BRANCH_ITEM.unpack_from(self._data, at)
                inner = list(self._walk(child))
                assert inner[0][0] == self._data[at + position : at + position + size]
                yield from inner
            else:
                _, position, size, value_size = _LEAF_ITEM.unpack_from(self._data, at)
                end = at + position + size
                yield self._data[at + position : end], self._data[end : end + value_size]
