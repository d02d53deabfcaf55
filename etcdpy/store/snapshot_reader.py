"""SnapshotReader: one snapshot file, open for reading.

Each row that is handed out has been checked.  By version 2 the foot is looked up first, from block
to block, since it says where the snapshot stands; only who has read all before it may believe it.
"""

from collections.abc import Iterator
from typing import Any

import msgpack

from etcdpy.base.blocks import HEAD_BYTES, Chain, read_head
from etcdpy.base.errors import ContentError, FatalError
from etcdpy.base.levels import V2
from etcdpy.base.machine import Row
from etcdpy.base.os_errors import reason_of
from etcdpy.consensus.messages import ConfState, SnapshotMeta
from etcdpy.store.files import Files
from etcdpy.store.record import BAD_SHAPE, HEAD, check_ints, head_crc
from etcdpy.store.snapshot_file import (
    FIRST_MACHINE,
    FIRST_VERSION,
    FOOT_KIND,
    FORMAT_VERSION,
    FORMAT_VERSIONS,
    SNAPSHOT_MAGIC,
    CorruptSnapshotError,
    PackedRows,
    unpack_rows,
)

#: Index, term, configuration and level.
_PLACE_COUNT = 4


class SnapshotReader:
    """A file that retention removes meanwhile stays readable to who has it open."""

    def __init__(self, files: Files, path: str, store_id: bytes) -> None:
        """Open the file and read where it stands.

        Raises: Damage if it is not a good one of this store; FatalError if a later version of
            this program wrote it.
        """
        self.path = path
        self._files = files
        try:
            self._handle = files.open(path)
        except OSError as error:
            raise CorruptSnapshotError(f"cannot open it: {reason_of(error)}") from error
        try:
            self.size_bytes = self._size()
            place, offset = self._read_head(store_id), 0
            if self.version == FIRST_VERSION:
                self._foot: tuple[Any, ...] = ()
                place = (*place, V2)
            else:
                place, offset = self._find_place()
                self._foot = place
            self.meta, self.level = _checked(place, offset)
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> "SnapshotReader":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the file."""
        self._files.close(self._handle)

    def verify(self) -> None:
        """Read all of the file.  Raises: Damage if a byte of it is not as it was written."""
        for _ in self.blocks():
            pass

    def blocks(self) -> Iterator[PackedRows]:
        """Yield the rows as they are packed, in blocks.

        Raises: Damage at the first byte that is not as it was written, be it after the last row.
        """
        offset, chain = self._body_at, Chain(self._crc)
        totals = [0, 0, 0]
        while True:
            head = self._read(offset, HEAD_BYTES)
            kind, machine, count, length = read_head(head)
            data = self._read(offset + HEAD_BYTES, length)
            if not chain.is_next(head, data):
                raise CorruptSnapshotError(f"damaged block at offset {offset}")
            end = offset + HEAD_BYTES + length
            if kind == FOOT_KIND:
                break
            totals = [totals[0] + count, totals[1] + 1, totals[2] + length]
            offset = end
            yield PackedRows(machine, count, data)
        if data != msgpack.packb((*self._foot, *totals)):
            raise CorruptSnapshotError(f"its foot at offset {offset} does not count what it holds")
        if end != self.size_bytes:
            raise CorruptSnapshotError(f"something follows its foot at offset {end}")

    def rows(self) -> Iterator[tuple[int, list[Row]]]:
        """Yield rows as tuples, with the machine that they are of, many at a time.

        Raises: FatalError naming file and offset, if the file turns out to be damaged;
            ContentError if it is not, and holds what are no rows.
        """
        try:
            for block in self.blocks():
                yield block.machine or FIRST_MACHINE, unpack_rows(block)
        except CorruptSnapshotError as error:
            raise FatalError(f"snapshot {self.path}: {error}") from error
        except BAD_SHAPE as error:
            raise ContentError(f"snapshot {self.path}: {error}") from error

    def _size(self) -> int:
        try:
            return self._files.size(self._handle)
        except OSError as error:
            raise CorruptSnapshotError(f"cannot read it: {reason_of(error)}") from error

    def _read(self, offset: int, length: int) -> bytes:
        if offset + length > self.size_bytes:
            raise CorruptSnapshotError(f"it ends at offset {self.size_bytes}, before it is whole")
        try:
            return self._files.read(self._handle, offset, length)
        except OSError as error:
            raise CorruptSnapshotError(
                f"cannot read it at offset {offset}: {reason_of(error)}"
            ) from error

    def _read_head(self, store_id: bytes) -> tuple[Any, ...]:
        """Return what the head says beside the store's id."""
        magic, self.version, length, self._crc = HEAD.unpack(self._read(0, HEAD.size))
        if magic != SNAPSHOT_MAGIC:
            raise CorruptSnapshotError("damaged head at offset 0")
        if self.version not in FORMAT_VERSIONS:
            raise FatalError(
                f"{self.path}: unknown format version {self.version} at offset "
                f"{len(SNAPSHOT_MAGIC)}: this program reads version {FORMAT_VERSION}"
            )
        body = self._read(HEAD.size, length)
        if self._crc != head_crc(self.version, body):
            raise CorruptSnapshotError("damaged head at offset 0")
        self._body_at = HEAD.size + length
        try:
            owner, *place = msgpack.unpackb(body, use_list=False)
        except BAD_SHAPE as error:
            raise CorruptSnapshotError("its head at offset 0 makes no sense") from error
        if owner != store_id:
            raise CorruptSnapshotError("it belongs to another data directory")
        return tuple(place)

    def _find_place(self) -> tuple[tuple[Any, ...], int]:
        """Return what the foot says before its totals, and the foot's offset."""
        offset = self._body_at
        while True:
            head = read_head(self._read(offset, HEAD_BYTES))
            if head.kind == FOOT_KIND:
                break
            offset += HEAD_BYTES + head.length
        try:
            foot = msgpack.unpackb(self._read(offset + HEAD_BYTES, head.length), use_list=False)
            return tuple(foot[:_PLACE_COUNT]), offset
        except BAD_SHAPE as error:
            raise CorruptSnapshotError(f"its foot at offset {offset} makes no sense") from error


def _checked(place: tuple[Any, ...], offset: int) -> tuple[SnapshotMeta, int]:
    """Return meta and level from what a file says at `offset`.  Raises: Damage."""
    try:
        index, term, conf, level = place
        check_ints(index, term, level, *(member_id for members in conf for member_id in members))
        return SnapshotMeta(index, term, ConfState(*conf)), level
    except BAD_SHAPE as error:
        raise CorruptSnapshotError(
            f"where it stands in the log makes no sense at offset {offset}"
        ) from error
