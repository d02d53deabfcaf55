"""Where the rows of a snapshot go while they are taken: to its file, or to memory.

The first release's file begins with what is known only at the end: where the snapshot stands, and
v2's header.  What that release may read is kept until then.
"""

import asyncio
from collections.abc import Callable

from etcdpy.base.levels import V2
from etcdpy.consensus.messages import SnapshotMeta
from etcdpy.store.snapshot_file import PackedRows
from etcdpy.store.snapshot_reader import SnapshotReader
from etcdpy.store.snapshot_writer import SnapshotWriter
from etcdpy.store.storage import Storage


class Spool:
    """Takes the blocks of one snapshot at `level`.  Raises: FatalError if the disk refused."""

    def __init__(self, storage: Storage, level: int) -> None:
        self._storage = storage
        self._level = level
        self._kept: list[PackedRows] = []
        self._writer: SnapshotWriter | None = None

    async def put(self, rows: PackedRows) -> None:
        """Take a block; who waits for this keeps no more than one."""
        if self._level == V2:
            self._kept.append(rows)
        else:
            await asyncio.to_thread(self._write, [rows], None)

    async def finish(
        self, last: list[PackedRows], meta: SnapshotMeta, verify: Callable[[SnapshotReader], None]
    ) -> None:
        """Take the last blocks, and make it a snapshot.  The first of them is a header alone.

        Raises: ContentError from `verify`, which reads the file back; then call `abort`.
        """
        header, *others = last
        blocks = [header, *self._kept, *others]
        first_meta = meta if self._level == V2 else None
        await asyncio.to_thread(
            lambda: self._write(blocks, first_meta).finish(meta, self._level, verify)
        )

    async def abort(self) -> None:
        """Give it up."""
        if self._writer is not None:
            await asyncio.to_thread(self._writer.abort)

    def _write(self, blocks: list[PackedRows], first_meta: SnapshotMeta | None) -> SnapshotWriter:
        if self._writer is None:
            self._writer = self._storage.begin_snapshot(first_meta)
        for rows in blocks:
            self._writer.write_packed(rows)
        return self._writer
