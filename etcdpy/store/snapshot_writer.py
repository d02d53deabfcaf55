"""SnapshotWriter: one snapshot file, written in slices and aside.

It has no snapshot's name before `finish` has read it back.  Which version it writes is its owner's
choice: the first one, which knows only v2's tree, while members may still go back to a release that
reads no other.
"""

from collections.abc import Callable
from contextlib import suppress

import msgpack

from etcdpy.base.blocks import Chain
from etcdpy.base.errors import FatalError
from etcdpy.base.levels import V2
from etcdpy.consensus.messages import SnapshotMeta
from etcdpy.store.files import Files, attempt, parent
from etcdpy.store.record import HEAD, head_crc
from etcdpy.store.snapshot_file import (
    FIRST_VERSION,
    FOOT_KIND,
    FORMAT_VERSION,
    ROWS_KIND,
    SNAPSHOT_MAGIC,
    CorruptSnapshotError,
    PackedRows,
    check_rows,
)
from etcdpy.store.snapshot_reader import SnapshotReader

# How much may wait in the system's memory for the disk.  Without it the sync at the end would
# push all of a large snapshot at once and hold up the log's syncs meanwhile; four times as
# much already doubles the p99 of writes.
UNSYNCED_BYTES_MAX = 1024 * 1024


class SnapshotWriter:
    """The calls may be spread over time.  All block and belong to one thread at a time."""

    def __init__(
        self,
        files: Files,
        aside: str,
        store_id: bytes,
        path_of: Callable[[SnapshotMeta], str],
        first_meta: SnapshotMeta | None = None,
    ) -> None:
        """Begin the file `aside`; of the first version if `first_meta` is where it stands.

        `path_of` returns its final path, and may raise instead.
        Raises: FatalError if the disk refused.
        """
        self._aside = aside
        self._path_of = path_of
        self._files = files
        self._store_id = store_id
        self._first_meta = first_meta
        self._unsynced_bytes = 0
        self._totals = [0, 0, 0]  # rows, blocks, bytes in rows
        self.written_bytes = 0
        with attempt("create", self._aside):
            with suppress(FileNotFoundError):
                files.unlink(self._aside)
            self._handle = files.create(self._aside)
            self._is_open = True
        self._put_head()

    def free_bytes(self) -> int:
        """Return how much more the disk takes.  Raises: FatalError if it does not say."""
        with attempt("look for room beside", self._aside):
            return self._files.room_bytes(parent(self._aside))

    def write_packed(self, rows: PackedRows) -> None:
        """Add packed rows to the section of their machine, whose `snapshot_content` has made them.

        Raises: FatalError if the disk refused; ValueError if these are not that many whole rows.
        """
        check_rows(rows)
        machine = 0 if self._first_meta is not None else rows.machine
        self._put(self._chain.frame(ROWS_KIND, rows.row_count, rows.data, machine))
        self._totals[0] += rows.row_count
        self._totals[1] += 1
        self._totals[2] += len(rows.data)

    def finish(
        self,
        meta: SnapshotMeta,
        level: int = V2,
        read: Callable[[SnapshotReader], None] = SnapshotReader.verify,
    ) -> None:
        """Make the file durable, read it back, and give it the name of the snapshot at `meta`.

        `read` reads all of it; whatever it raises, but for Damage, leaves what was written to be
        removed by `abort`.

        Raises: FatalError if the disk refused or gives back something else.
        """
        self._put(self._chain.frame(FOOT_KIND, 0, self._foot(meta, level)))
        with attempt("make durable", self._aside):
            self._files.fdatasync(self._handle)
            self._files.close(self._handle)
            self._is_open = False
        try:
            with SnapshotReader(self._files, self._aside, self._store_id) as reader:
                read(reader)
        except CorruptSnapshotError as error:
            raise FatalError(f"{self._aside}: written, but read back wrong: {error}") from error
        path = self._path_of(meta)
        with attempt("make durable", path):
            self._files.rename(self._aside, path)
            self._files.fsync_dir(parent(path))

    def abort(self) -> None:
        """Give up before the file has its name, and remove what was written.

        Raises: FatalError if the disk refused.
        """
        with attempt("remove", self._aside):
            if self._is_open:
                self._files.close(self._handle)
            self._files.unlink(self._aside)

    def _put_head(self) -> None:
        version = FORMAT_VERSION if self._first_meta is None else FIRST_VERSION
        body = msgpack.packb((self._store_id, *(self._first_meta or ())))
        crc = head_crc(version, body)
        self._chain = Chain(crc)
        self._put(HEAD.pack(SNAPSHOT_MAGIC, version, len(body), crc) + body)

    def _foot(self, meta: SnapshotMeta, level: int) -> bytes:
        """Return the body of the foot."""
        if self._first_meta is None:
            return bytes(msgpack.packb((*meta, level, *self._totals)))
        assert (meta, level) == (self._first_meta, V2)
        return bytes(msgpack.packb(self._totals))

    def _put(self, data: bytes) -> None:
        with attempt(f"write at offset {self.written_bytes} of", self._aside):
            self._files.write(self._handle, self.written_bytes, data)
            self._unsynced_bytes += len(data)
            if self._unsynced_bytes >= UNSYNCED_BYTES_MAX:
                self._files.fdatasync(self._handle)
                self._unsynced_bytes = 0
        self.written_bytes += len(data)
