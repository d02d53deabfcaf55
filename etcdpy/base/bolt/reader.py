"""Read a bbolt file written by etcd or etcdpy.

The file is read one page at a time and is not mapped, because mapped pages would count as the
process's resident memory, and a file that shrinks meanwhile would crash it.
"""

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final, Self

from etcdpy.base.bolt import pages
from etcdpy.base.bolt.pages import BRANCH, BUCKET, ITEM_BYTES, LEAF, PAGE
from etcdpy.base.go.gotext import go_value

#: Possible page sizes, which are also the possible offsets of the second meta page.
_PAGE_SIZES: Final = tuple(1 << power for power in range(9, 17))
#: Deeper than any valid tree, so reaching it means that the pages form a cycle.
_DEPTH_MAX: Final = 64
#: Positions of fields in `pages.META_BODY`.
_META_PAGE_SIZE: Final = 2
_META_TRANSACTION_ID: Final = 8


class BoltFile:
    """An open bbolt file. Methods raise ValueError if the file is corrupt or not a bbolt file."""

    def __init__(self, path: Path) -> None:
        """Raises: OSError, ValueError."""
        self._file = path.open("rb", buffering=0)
        try:
            self._file_bytes = self._file.seek(0, os.SEEK_END)
            meta = self._newest_meta()
            _, _, page_bytes, _, root, _, _, page_count, _ = meta  # see `pages.META_BODY`
            self._page_bytes = page_bytes
            # This is the size of the pages in use. The file may be longer.
            self.size_bytes = page_bytes * page_count
            self.buckets = dict(self._walk(root, low=b"", step=1))  # sorted by name
        except BaseException:
            self._file.close()
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._file.close()

    def items(self, bucket: bytes, low: bytes = b"") -> Iterator[tuple[bytes, bytes]]:
        """Yield a bucket's entries from the key `low` on, or nothing if it does not exist."""
        return self._items(bucket, low, step=1)

    def find_last_key(self, bucket: bytes) -> bytes | None:
        """Return the highest key of a bucket, or None if it has no entries."""
        return next((key for key, _ in self._items(bucket, low=b"", step=-1)), None)

    def _items(self, bucket: bytes, low: bytes, step: int) -> Iterator[tuple[bytes, bytes]]:
        value = self.buckets.get(bucket)
        if value is None:
            return iter(())
        if len(value) < BUCKET.size:
            raise ValueError(f"bucket {go_value(bucket)} has no root")
        root, _ = BUCKET.unpack_from(value)
        if root:
            return self._walk(root, low, step)
        if len(value) < BUCKET.size + PAGE.size:
            raise ValueError("a bucket has no leaf page")
        return _leaf(value[BUCKET.size :], BUCKET.size, low, step)  # a small bucket is inline

    def _newest_meta(self) -> tuple[int, ...]:
        if not self._file_bytes:
            raise ValueError("not an etcd database: the file is empty")
        metas = [meta for offset in (0, *_PAGE_SIZES) if (meta := self._meta(offset)) is not None]
        if not metas:
            raise ValueError("not an etcd database")
        return max(metas, key=lambda meta: meta[_META_TRANSACTION_ID])

    def _meta(self, offset: int) -> tuple[int, ...] | None:
        """Return the fields of the meta page at `offset`, or None if there is no valid one."""
        size = pages.META_BODY.size
        data = self._read(offset + PAGE.size, size + pages.CHECKSUM.size)
        if len(data) < size + pages.CHECKSUM.size:
            return None
        meta: tuple[int, ...] = pages.META_BODY.unpack_from(data)
        (checksum,) = pages.CHECKSUM.unpack_from(data, size)
        is_ours = meta[:2] == (pages.MAGIC, pages.VERSION)
        is_valid = is_ours and checksum == pages.checksum_of(data[:size])
        # Only the first two pages of a file are meta pages.
        return meta if is_valid and offset in (0, meta[_META_PAGE_SIZE]) else None

    def _walk(
        self, number: int, low: bytes, step: int, depth: int = 0
    ) -> Iterator[tuple[bytes, bytes]]:
        """Yield the entries from `low` on in the tree below a page; backwards if `step` is -1."""
        offset = number * self._page_bytes
        page = self._read(offset, self._page_bytes) if depth <= _DEPTH_MAX else b""
        if len(page) < PAGE.size:
            raise ValueError(f"invalid page at offset {offset}")
        stored_number, flags, _, overflow = PAGE.unpack_from(page)
        if flags not in (LEAF, BRANCH):
            raise ValueError(f"the page at offset {offset} is neither a branch nor a leaf")
        if stored_number != number or offset + overflow * self._page_bytes >= self._file_bytes:
            raise ValueError(f"the page at offset {offset} is truncated or misplaced")
        if overflow:
            page = self._read(offset, (1 + overflow) * self._page_bytes)
        if flags == LEAF:
            yield from _leaf(page, offset, low, step)
        else:
            for child in _children(page, offset, low)[::step]:
                yield from self._walk(child, low, step, depth + 1)

    def _read(self, offset: int, size: int) -> bytes:
        """Return `size` bytes at `offset`, or fewer where the file ends."""
        return os.pread(self._file.fileno(), size, offset) if offset < self._file_bytes else b""


def _item_offsets(page: bytes, offset: int) -> range:
    """Return the offsets of a page's item headers. `offset` is the page's, for error messages."""
    _, _, item_count, _ = PAGE.unpack_from(page)
    end = PAGE.size + ITEM_BYTES * item_count
    if end > len(page):
        raise ValueError(f"the page at offset {offset} is truncated")
    return range(PAGE.size, end, ITEM_BYTES)


def _children(page: bytes, offset: int, low: bytes) -> list[int]:
    """Return the numbers of a branch's children that can have keys from `low` on."""
    children: list[int] = []
    for item in _item_offsets(page, offset):
        position, key_size, child = pages.BRANCH_ITEM.unpack_from(page, item)
        if low and page[item + position : item + position + key_size] <= low:
            children.clear()  # the earlier children have only keys below `low`
        children.append(child)
    return children


def _leaf(page: bytes, offset: int, low: bytes, step: int) -> Iterator[tuple[bytes, bytes]]:
    """Yield the entries of a leaf page from `low` on."""
    for item in _item_offsets(page, offset)[::step]:
        _, position, key_size, value_size = pages.LEAF_ITEM.unpack_from(page, item)
        start = item + position + key_size
        if start + value_size > len(page):
            raise ValueError(f"an entry of the page at offset {offset} is truncated")
        key = page[item + position : start]
        if key >= low:
            yield key, page[start : start + value_size]
