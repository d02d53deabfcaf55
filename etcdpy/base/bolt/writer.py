"""Write a bbolt file sequentially.

The first two pages point to the root, so the page count must be known before anything is written.
This takes two passes: `measure` computes the layout and `pages_of` produces the bytes. Neither
keeps the data in memory, and the first needs only the sizes of the entries.
Source: spec/v3/snapshot-file.md section 1.
"""

from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from etcdpy.base.bolt import pages
from etcdpy.base.bolt.pages import BRANCH, BUCKET, ITEM_BYTES, LEAF, PAGE

Item = tuple[bytes, bytes]
#: A bucket's entries in key order, in batches. None is a pause: no entries are available yet.
ItemBatches = Iterable[Sequence[Item] | None]
Buckets = Mapping[bytes, Callable[[], ItemBatches]]
#: Like `ItemBatches`, with the sizes of each key and value.
SizeBatches = Iterable[Sequence[tuple[int, int]] | None]

PAGE_BYTES: Final = 4096
#: A leaf grows beyond one page, up to this size, until it has this many entries. A leaf for each
#: large entry would be padded by half a page, and would need an item in memory until the end.
LEAF_BYTES_MAX: Final = 128 * 1024
LEAF_ITEMS_MIN: Final = 16

_NO_FREELIST: Final = 2**64 - 1
_FIRST_PAGE: Final = 2
_IS_BUCKET: Final = 1


class _Child(NamedTuple):
    """An item of a branch: a page, and its first key."""

    page: int
    key: bytes


class Layout(NamedTuple):
    """The root page and the page count of a file."""

    root: int
    page_count: int

    @property
    def size(self) -> int:
        """The file size in bytes."""
        return self.page_count * PAGE_BYTES


def measure(
    buckets: Buckets, sizes: Mapping[bytes, SizeBatches] | None = None
) -> Generator[None, None, Layout]:
    """Compute the layout of a file with these buckets, yielding regularly so other work can run.

    A bucket that is in `sizes` is not read.
    """
    writer = _Writer()
    known = sizes or {}
    for name in sorted(buckets):
        bucket_sizes = known[name] if name in known else _sizes_of(buckets[name]())
        for _ in writer.measure_bucket(name, bucket_sizes):
            yield
    for _ in writer.write_root():
        yield
    return Layout(writer.root, writer.next_page)


def _sizes_of(parts: ItemBatches) -> Iterator[list[tuple[int, int]]]:
    for part in parts:
        yield [(len(key), len(value)) for key, value in part or []]


def pages_of(buckets: Buckets, layout: Layout) -> Iterator[bytes]:
    """Yield the file's bytes in order. Empty pieces give the caller a chance to run other work.

    Raises: ValueError, at the end, if the entries did not have the measured sizes.
    """
    for transaction in (0, 1):
        body = pages.META_BODY.pack(
            pages.MAGIC,
            pages.VERSION,
            PAGE_BYTES,
            0,  # flags
            layout.root,
            0,  # the sequence of the root bucket
            _NO_FREELIST,
            layout.page_count,
            transaction,
        )
        checksum = pages.CHECKSUM.pack(pages.checksum_of(body))
        page = PAGE.pack(transaction, pages.META, 0, 0) + body + checksum
        yield page.ljust(PAGE_BYTES, b"\0")
    writer = _Writer()
    for name in sorted(buckets):
        yield from writer.write_bucket(name, buckets[name](), flags=0)
    yield from writer.write_root()
    if Layout(writer.root, writer.next_page) != layout:
        raise ValueError(f"the file has {writer.next_page} pages instead of {layout.page_count}")


def _fits_leaf(count: int, size: int) -> bool:
    """Return whether a leaf with `count` entries takes one more, which makes it `size` bytes."""
    return not count or size <= (LEAF_BYTES_MAX if count < LEAF_ITEMS_MIN else PAGE_BYTES)


class _Writer:
    """Writes pages in order, each branch page after its children."""

    def __init__(self) -> None:
        self.next_page = _FIRST_PAGE
        self.root = 0  # the root page of the bucket that was written last
        self._buckets: list[Item] = []  # the entries of the root bucket
        self._level: list[_Child] = []  # the pages of the tree level that is being written

    def write_root(self) -> Iterator[bytes]:
        """Yield the pages of the root bucket, which lists all others."""
        return self.write_bucket(b"", [self._buckets[:]], _IS_BUCKET)

    def write_bucket(self, name: bytes, parts: ItemBatches, flags: int) -> Iterator[bytes]:
        """Yield a bucket's pages. `flags` are those of its entries."""
        items: list[Item] = []
        size = empty_size = PAGE.size
        for part in parts:
            for item in part or []:
                need = ITEM_BYTES + len(item[0]) + len(item[1])
                if not _fits_leaf(len(items), size + need):
                    yield self._leaf(items, size, flags)
                    items = []
                    size = empty_size
                items.append(item)
                size += need
            yield b""
        yield self._leaf(items, size, flags)
        yield from self._branches(name)

    def measure_bucket(self, name: bytes, parts: SizeBatches) -> Iterator[bytes]:
        """Allocate the pages that `write_bucket` would. It yields only to pause the work."""
        count = first_key_size = 0
        size = empty_size = PAGE.size
        for part in parts:
            for key_size, value_size in part or []:
                need = ITEM_BYTES + key_size + value_size
                if not _fits_leaf(count, size + need):
                    self._allocate(bytes(first_key_size), size)
                    count = 0
                    size = empty_size
                if not count:
                    first_key_size = key_size
                count += 1
                size += need
            yield b""
        self._allocate(bytes(first_key_size), size)
        yield from self._branches(name)

    def _branches(self, name: bytes) -> Iterator[bytes]:
        """Yield the levels above a bucket's leaves, and record its root."""
        while len(self._level) > 1:
            children, self._level = self._level, []
            begin = 0
            size = PAGE.size
            for at, child in enumerate(children):
                need = ITEM_BYTES + len(child.key)
                # etcd fails on deletion if a branch has only one child, so a split must leave
                # at least two children on each side.
                if size + need > PAGE_BYTES and begin + 1 < at < len(children) - 1:
                    yield self._branch(children[begin:at], size)
                    begin = at
                    size = PAGE.size
                size += need
            yield self._branch(children[begin:], size)
        self.root = self._level.pop().page
        self._buckets.append((name, BUCKET.pack(self.root, 0)))

    def _allocate(self, first_key: bytes, size: int) -> int:
        """Add a page of `size` bytes to the level, and return the number of its overflow pages."""
        overflow = (size - 1) // PAGE_BYTES
        self._level.append(_Child(self.next_page, first_key))
        self.next_page += 1 + overflow
        return overflow

    def _leaf(self, items: list[Item], size: int, flags: int) -> bytes:
        number = self.next_page
        overflow = self._allocate(items[0][0] if items else b"", size)
        heads = [PAGE.pack(number, LEAF, len(items), overflow)]
        body: list[bytes] = []
        position = ITEM_BYTES * len(items)  # of an item's key, relative to the item's header
        for key, value in items:
            heads.append(pages.LEAF_ITEM.pack(flags, position, len(key), len(value)))
            body.append(key)
            body.append(value)
            position += len(key) + len(value) - ITEM_BYTES
        body.append(bytes(-size % PAGE_BYTES))
        return b"".join(heads + body)

    def _branch(self, children: list[_Child], size: int) -> bytes:
        number = self.next_page
        overflow = self._allocate(children[0].key, size)
        heads = [PAGE.pack(number, BRANCH, len(children), overflow)]
        position = ITEM_BYTES * len(children)
        for child in children:
            heads.append(pages.BRANCH_ITEM.pack(position, len(child.key), child.page))
            position += len(child.key) - ITEM_BYTES
        return b"".join([*heads, *[child.key for child in children], bytes(-size % PAGE_BYTES)])
