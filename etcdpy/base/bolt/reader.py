"""Read a bbolt file written by etcd or etcdpy."""

import mmap
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Final, Self

from etcdpy.base.bolt import pages
from etcdpy.base.bolt.pages import BRANCH, BUCKET, ITEM_BYTES, LEAF, PAGE

#: Possible page sizes, which are also the possible offsets of the second meta page.
_PAGE_SIZES: Final = tuple(1 << power for power in range(9, 17))
#: Deeper than any valid tree, so reaching it means that the pages form a cycle.
_DEPTH_MAX: Final = 64


class BoltFile:
    """An open bbolt file. Methods raise ValueError if the file is corrupt or not a bbolt file."""

    def __init__(self, path: Path) -> None:
        """Raises: OSError, ValueError."""
        with path.open("rb") as file:
            if not file.peek(1):
                raise ValueError("not an etcd database: the file is empty")
            self._data = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)
        metas = [meta for offset in (0, *_PAGE_SIZES) if (meta := self._meta(offset)) is not None]
        if not metas:
            raise ValueError("not an etcd database")
        meta = max(metas, key=lambda meta: meta[8])
        self._page_bytes, root = meta[2], meta[4]
        # size of the pages in use; the file may be longer
        self.size_bytes = self._page_bytes * meta[7]
        self.buckets = {  # sorted by name
            name: self._data[start:end] for name, start, end in self._walk(root * self._page_bytes)
        }

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._data.close()

    def items(self, bucket: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yield the entries of a bucket in key order, or nothing if the bucket does not exist."""
        value = self.buckets.get(bucket)
        if value is None:
            return
        if len(value) < BUCKET.size:
            raise ValueError(f"bucket {bucket!r} has no root")
        root, _ = BUCKET.unpack_from(value)
        if root:
            for key, start, end in self._walk(root * self._page_bytes):
                yield key, self._data[start:end]
        else:  # a small bucket is stored inline
            for key, start, end in _leaf(value, BUCKET.size):
                yield key, value[start:end]

    def _meta(self, offset: int) -> tuple[int, ...] | None:
        """Return the fields of the meta page at `offset`, or None if there is no valid one."""
        begin, end = offset + PAGE.size, offset + PAGE.size + pages.META_BODY.size
        body = self._data[begin:end]
        if len(self._data) < end + pages.CHECKSUM.size:
            return None
        meta: tuple[int, ...] = pages.META_BODY.unpack(body)
        (checksum,) = pages.CHECKSUM.unpack_from(self._data, end)
        is_valid = meta[:2] == (pages.MAGIC, pages.VERSION) and checksum == pages.checksum_of(body)
        return meta if is_valid and offset in (0, meta[2]) else None

    def _walk(self, offset: int, depth: int = 0) -> Iterator[tuple[bytes, int, int]]:
        """Yield each key of a tree with the start and end offsets of its value."""
        if depth > _DEPTH_MAX or offset + PAGE.size > len(self._data):
            raise ValueError(f"invalid page at offset {offset}")
        _, flags, count, _ = PAGE.unpack_from(self._data, offset)
        if flags == LEAF:
            yield from _leaf(self._data, offset)
        elif flags == BRANCH:
            for number in range(count):
                _, _, child = self._unpack(
                    pages.BRANCH_ITEM, offset + PAGE.size + ITEM_BYTES * number
                )
                yield from self._walk(child * self._page_bytes, depth + 1)
        else:
            raise ValueError(f"the page at offset {offset} is neither a branch nor a leaf")

    def _unpack(self, layout: struct.Struct, offset: int) -> tuple[int, ...]:
        if offset + layout.size > len(self._data):
            raise ValueError(f"the file ends before offset {offset + layout.size}")
        return layout.unpack_from(self._data, offset)


def _leaf(data: bytes | mmap.mmap, offset: int) -> Iterator[tuple[bytes, int, int]]:
    """Yield each key of a leaf page with the start and end offsets of its value."""
    if offset + PAGE.size > len(data):
        raise ValueError("a bucket has no leaf page")
    _, _, count, _ = PAGE.unpack_from(data, offset)
    first = offset + PAGE.size
    if first + ITEM_BYTES * count > len(data):
        raise ValueError(f"the page at offset {offset} is truncated")
    for item in range(first, first + ITEM_BYTES * count, ITEM_BYTES):
        _, position, key_size, value_size = pages.LEAF_ITEM.unpack_from(data, item)
        start = item + position + key_size
        if start + value_size > len(data):
            raise ValueError(f"an entry of the page at offset {offset} is truncated")
        yield data[item + position : start], start, start + value_size
