"""Builds bbolt files in memory with the writer of etcdpy."""

from etcdpy.base.bolt.writer import Buckets, Item, SizeBatches, measure, pages_of


def write(buckets: dict[bytes, list[Item]], part_size: int = 7) -> bytes:
    """Return a file whose entries come part by part, with pauses."""
    made: Buckets = {
        name: lambda items=items: (
            part
            for at in range(0, len(items) + 1, part_size)
            for part in (None, items[at : at + part_size])
        )
        for name, items in buckets.items()
    }
    return file_of(made)


def file_of(made: Buckets, sizes: dict[bytes, SizeBatches] | None = None) -> bytes:
    """Return a whole file, which is as large as it was measured."""
    work = measure(made, sizes)
    while True:
        try:
            next(work)
        except StopIteration as done:
            layout = done.value
            break
    data = b"".join(pages_of(made, layout))
    assert len(data) == layout.size
    return data
