"""The bytes of one snapshot file: what its writer and its reader agree on.

This is a disk format: whatever changes here needs a new number in `FORMAT_VERSIONS` and a way to
read the old ones.

    file   = "etcdpySN" version:u32 length:u32 crc:u32 head, blocks, foot
    blocks = as in `base.blocks`: `count` whole msgpack rows of one machine, one after the other
    foot   = a block of count 0 with a body; nothing may follow it

By version 2 rows are written while they are taken, so that where the snapshot stands is known only
at its end.  By version 1 all rows are v2's tree's, taken before the file was begun:

    version   head                                         body of the foot
    1         [store id, index, term, configuration]       [rows, blocks, bytes in rows]
    2         [store id]                                   [index, term, configuration, level,
                                                            rows, blocks, bytes in rows]
"""

from typing import NamedTuple

import msgpack

from etcdpy.base.machine import Row
from etcdpy.store.record import BAD_SHAPE

FIRST_VERSION = 1
FORMAT_VERSION = 2
FORMAT_VERSIONS = (FIRST_VERSION, FORMAT_VERSION)
SNAPSHOT_MAGIC = b"etcdpySN"

#: The machine whose rows are in a file of the first version.
FIRST_MACHINE = 1

# A block is what is packed before it is written, and read at a time.  One row may exceed it.
BLOCK_BYTES = 256 * 1024

ROWS_KIND = 1
FOOT_KIND = 2


class PackedRows(NamedTuple):
    """Whole rows of one machine, packed with msgpack one after the other; how snapshots travel.

    The machine is 0 where the file is of the first version.
    """

    machine: int
    row_count: int
    data: bytes


class CorruptSnapshotError(Exception):
    """A snapshot file that cannot be used, and why: the message names the offset."""


class DroppedRowFinder:
    """Recognises a snapshot from which a release up to dc9be8a dropped a row.

    Those releases dropped the first of a machine's last rows if it filled a block by itself, and
    wrote an empty block in its place.  A machine's last rows are its last run of blocks, which
    never begins with an empty block otherwise.  Checksums can't show the loss, and nothing else
    does if the row held all users and roles.
    """

    def __init__(self) -> None:
        self._machine: int | None = None
        self._count = 0
        self._gaps: dict[int, int | None] = {}  # by machine

    def note(self, machine: int, row_count: int) -> None:
        """Take note of the next block."""
        if self._machine not in (None, machine):
            self._gaps[machine] = None if row_count else self._count
        self._machine = machine
        self._count += 1

    @property
    def position(self) -> int | None:
        """How many blocks precede the empty one, once all were noted; None if no row is lost."""
        return next((gap for gap in self._gaps.values() if gap is not None), None)


class Packer:
    """Packs rows of one machine in blocks as large as the file's."""

    def __init__(self, machine: int) -> None:
        self._machine = machine
        self._pack = msgpack.Packer().pack
        self._parts: list[bytes] = []
        self._size = 0

    def add(self, row: Row) -> PackedRows | None:
        """Take a row; return a block once it is full."""
        data = self._pack(row)
        self._parts.append(data)
        self._size += len(data)
        return self.end() if self._size >= BLOCK_BYTES else None

    def end(self) -> PackedRows:
        """Return a block of what is left."""
        rows = PackedRows(self._machine, len(self._parts), b"".join(self._parts))
        self._parts, self._size = [], 0
        return rows


def check_rows(rows: PackedRows) -> None:
    """Raise ValueError unless these are `row_count` whole msgpack values and nothing else."""
    unpacker = msgpack.Unpacker(max_buffer_size=max(1, len(rows.data)))
    unpacker.feed(rows.data)
    try:
        for _ in range(rows.row_count):
            unpacker.skip()
    except BAD_SHAPE as error:
        raise ValueError(f"not {rows.row_count} packed rows") from error
    if unpacker.tell() != len(rows.data):
        raise ValueError(f"more than {rows.row_count} packed rows")


def unpack_rows(rows: PackedRows) -> list[Row]:
    """Return the rows of a block.  Raises: one of BAD_SHAPE, if it does not hold that many."""
    unpacker = msgpack.Unpacker(
        use_list=False, strict_map_key=False, max_buffer_size=len(rows.data)
    )
    unpacker.feed(rows.data)
    found = list(unpacker)
    if len(found) != rows.row_count:
        raise ValueError(f"a block of {rows.row_count} rows holds {len(found)}")
    return found
