"""The format of a snapshot file, shared by its writer and reader.

This is a disk format. Any change needs a new number in `FORMAT_VERSIONS` and a way to read the old
versions.

    file   = "etcdpySN" version:u32 length:u32 crc:u32 header, blocks, footer
    blocks = as in `base.blocks`; each holds `count` complete msgpack rows of one state machine
    footer = a block with count 0 and a body; nothing may follow it

Version 2 streams rows to disk as they are captured, so the snapshot's log position is known only at
the end. Version 1 holds only the v2 tree, whose rows are captured before the file is created:

    version   header                                       footer body
    1         [store id, index, term, configuration]       [rows, blocks, bytes in rows]
    2         [store id]                                   [index, term, configuration, level,
                                                            rows, blocks, bytes in rows]
"""

from typing import NamedTuple

import msgpack

from etcdpy.base.machine import SnapshotRow
from etcdpy.store.wal.record import DECODE_ERRORS

FIRST_VERSION = 1
FORMAT_VERSION = 2
FORMAT_VERSIONS = (FIRST_VERSION, FORMAT_VERSION)
SNAPSHOT_MAGIC = b"etcdpySN"

#: The number of the only state machine in a version 1 file.
FIRST_MACHINE = 1

# Target size of a block, which is the unit of reading and writing. A single row may exceed it.
BLOCK_BYTES = 256 * 1024

ROWS_KIND = 1
FOOTER_KIND = 2


class PackedRows(NamedTuple):
    """A block of complete rows of one state machine, as concatenated msgpack values.

    `machine` is 0 in a version 1 file.
    """

    machine: int
    row_count: int
    data: bytes


class CorruptSnapshotError(Exception):
    """A snapshot file cannot be used. The message gives the reason and the offset."""


class DroppedRowFinder:
    """Detects a snapshot in which an early etcdpy build omitted a row; see `snapshot_repair`.

    A state machine's final rows are written as a separate run of blocks. If the first of those rows
    filled a whole block, the affected builds wrote an empty block instead. A correct final run
    never starts with an empty block. Checksums cannot reveal the loss, and neither can any other
    check if the row held all users and roles.
    """

    def __init__(self) -> None:
        self._machine: int | None = None
        self._count = 0
        self._gaps: dict[int, int | None] = {}  # by machine

    def note(self, machine: int, row_count: int) -> None:
        """Record the next block of the snapshot."""
        if self._machine not in (None, machine):
            self._gaps[machine] = None if row_count else self._count
        self._machine = machine
        self._count += 1

    @property
    def position(self) -> int | None:
        """The index of the empty block, or None if no row is lost.

        Pass all blocks to `note` first.
        """
        return next((gap for gap in self._gaps.values() if gap is not None), None)


class Packer:
    """Packs the rows of one state machine into blocks of about BLOCK_BYTES."""

    def __init__(self, machine: int) -> None:
        self._machine = machine
        self._pack = msgpack.Packer().pack
        self._parts: list[bytes] = []
        self._size = 0

    def add(self, row: SnapshotRow) -> PackedRows | None:
        """Add a row, and return the block if it is now full."""
        data = self._pack(row)
        self._parts.append(data)
        self._size += len(data)
        return self.end() if self._size >= BLOCK_BYTES else None

    def end(self) -> PackedRows:
        """Return the remaining rows as a block."""
        rows = PackedRows(self._machine, len(self._parts), b"".join(self._parts))
        self._parts = []
        self._size = 0
        return rows


def check_rows(rows: PackedRows) -> None:
    """Raise ValueError unless the block holds exactly `row_count` complete msgpack values."""
    unpacker = msgpack.Unpacker(max_buffer_size=max(1, len(rows.data)))
    unpacker.feed(rows.data)
    try:
        for _ in range(rows.row_count):
            unpacker.skip()
    except DECODE_ERRORS as error:
        raise ValueError(f"the block does not contain {rows.row_count} valid rows") from error
    if unpacker.tell() != len(rows.data):
        raise ValueError(f"the block contains more than {rows.row_count} rows")


def unpack_rows(rows: PackedRows) -> list[SnapshotRow]:
    """Unpack a block's rows. Raises: one of DECODE_ERRORS if it is malformed or miscounted."""
    unpacker = msgpack.Unpacker(
        use_list=False, strict_map_key=False, max_buffer_size=len(rows.data)
    )
    unpacker.feed(rows.data)
    unpacked = list(unpacker)
    if len(unpacked) != rows.row_count:
        raise ValueError(f"the block contains {len(unpacked)} rows instead of {rows.row_count}")
    return unpacked
