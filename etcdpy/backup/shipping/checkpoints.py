"""Decides when a timeline needs a checkpoint, and has one uploaded."""

import asyncio
import logging
import time
from typing import Final

from etcdpy.backup.objects import Checkpoint
from etcdpy.backup.shipping.context import Context
from etcdpy.backup.shipping.inspecting import inspect
from etcdpy.backup.shipping.marks import Mark
from etcdpy.backup.shipping.progress import Progress
from etcdpy.backup.shipping.upload import Uploader
from etcdpy.backup.target import BackupError
from etcdpy.base.errors import FatalError
from etcdpy.base.loops import running_loop
from etcdpy.consensus.messages import SnapshotMeta
from etcdpy.mvcc.engine.version_file import index_name, versions_name

log = logging.getLogger("etcdpy.backup")

#: A checkpoint is due when the log since the last exceeds both this and what it would upload.
LOG_BYTES_MIN: Final = 64 << 20
#: It is also due at this age, or at this share of the retention period, if anything has changed.
AGE_MAX_S: Final = 24 * 3600.0
RETENTION_SHARE: Final = 1 / 4
#: An upload that makes no progress for this long releases the version files that it holds.
STALL_S: Final = 120.0
#: How often the wait for a snapshot checks for it, and how often it repeats its request.
SNAPSHOT_POLL_S: Final = 0.01
SNAPSHOT_RETRY_S: Final = 1.0


async def take_snapshot(context: Context, index_min: int) -> Mark:
    """Return the mark of a snapshot at `index_min` or later, which is taken if there is none."""
    loop, due_s = running_loop(), 0.0
    while (mark := context.find_snapshot()) is None or mark.log_index < index_min:
        if loop.time() >= due_s:
            context.source.request_snapshot()
            due_s = loop.time() + SNAPSHOT_RETRY_S
        await asyncio.sleep(SNAPSHOT_POLL_S)
    return mark


class Checkpointer:
    """Keeps one timeline supplied with checkpoints. Its methods must not run concurrently."""

    def __init__(self, context: Context, progress: Progress) -> None:
        self._context = context
        self._progress = progress
        self._uploader = self._new_uploader()
        self._newest: Checkpoint | None = None  # the one whose chunks the uploader reuses
        self.is_uploading = False
        self._newest_index = 0  # of any checkpoint on the target
        self._index_min = 0  # of the checkpoint that is due; kept, so a retry needs no new snapshot

    def _new_uploader(self) -> Uploader:
        context, source = self._context, self._context.source
        timeline, snapshots = self._progress.timeline, source.storage.snapshots
        return Uploader(context.archive, timeline, snapshots, source.versions, context.counters)

    def abort(self) -> None:
        """End the upload in progress, and release the files that it holds."""
        self._uploader.abort()

    async def inspect(self) -> None:
        """Check on the target that the timeline's end is restorable. Raises: BackupError."""
        context, progress = self._context, self._progress
        log_end = progress.log_end.log_index
        found = await context.checkpoint_worker.run(
            inspect, context.archive, progress.timeline, log_end
        )
        checkpoint, self._newest_index = found.checkpoint, found.newest_index
        mark = None if checkpoint is None else Mark(*checkpoint[:3])
        if mark is None and progress.checkpoint is not None:
            log.warning(
                "the newest checkpoint of backup timeline %s is missing, damaged or incomplete;"
                " uploading a new one",
                progress.timeline,
            )
            progress.note_gap(log_end)  # the log may have been lost with it
        if mark is None or self._newest is None or mark != self._newest[:3]:
            self._uploader, self._newest = self._new_uploader(), checkpoint
            if checkpoint is not None:
                self._uploader.reuse(checkpoint)
            progress.set_checkpoint(mark)
            progress.log_bytes = found.log_bytes
        if found.missing_index > progress.log_start:
            log.warning(
                "backup timeline %s lacks entry %d; uploading a new checkpoint",
                progress.timeline,
                found.missing_index,
            )
            progress.note_gap(found.missing_index)

    def is_due(self) -> bool:
        """Return whether the timeline needs a checkpoint."""
        context, progress = self._context, self._progress
        if progress.checkpoint is None or progress.needs_checkpoint:
            return True
        if progress.log_end.log_index <= progress.checkpoint.log_index:
            return False
        age_max_s = min(AGE_MAX_S, context.retention_s * RETENTION_SHARE or AGE_MAX_S)
        if context.now_ms() - progress.checkpoint.time_ms >= age_max_s * 1000:
            return True
        return progress.log_bytes > LOG_BYTES_MIN and progress.log_bytes > self._estimate_bytes()

    def _estimate_bytes(self) -> int:
        """Return about how much a checkpoint would upload now."""
        source, newest = self._context.source, self._newest
        is_own = newest is not None and newest.store_id == source.storage.snapshots.store_id
        sizes = {file.name: file.size_bytes for file in newest.files} if newest and is_own else {}
        return source.storage.snapshot_bytes() + sum(
            file.size_bytes
            + file.index_bytes
            - sizes.get(versions_name(file.number), 0)
            - sizes.get(index_name(file.number), 0)
            for file in source.kv_machine.store.engine.files
        )

    async def take(self) -> None:
        """Upload a checkpoint. Raises: BackupError; FatalError for the member's own files."""
        context, progress, storage = self._context, self._progress, self._context.source.storage
        if not self._index_min:
            self._index_min = 1 if progress.needs_checkpoint else context.source.raft.applied
        while True:
            index_min = max(self._index_min, progress.log_start, self._newest_index + 1)
            mark = await take_snapshot(context, index_min)
            log_bytes, uploaded_bytes = progress.log_bytes, context.counters.checkpoint_bytes
            try:
                self._newest = await self._upload(storage.snapshot_meta(), mark)
                break
            except BackupError:
                raise
            except FatalError:
                # The files of a snapshot that has just been superseded may be gone already.
                if storage.snapshot_meta().index == mark.log_index:
                    raise
        self._newest_index, self._index_min = mark.log_index, 0
        progress.log_bytes -= log_bytes
        progress.set_checkpoint(mark)
        context.counters.checkpoint_count += 1
        context.counters.last_success_ms = context.now_ms()
        log.info(
            "shipped a checkpoint at index %d and revision %d to backup timeline %s (%d new bytes)",
            mark.log_index,
            mark.revision,
            progress.timeline,
            context.counters.checkpoint_bytes - uploaded_bytes,
        )

    async def _upload(self, meta: SnapshotMeta, mark: Mark) -> Checkpoint:
        uploader = self._uploader
        uploading = await self._context.checkpoint_worker.begin(uploader.upload, meta, mark)
        uploader.active_s = time.monotonic()
        self.is_uploading = True
        try:
            while not uploading.done():
                left_s = uploader.active_s + STALL_S - time.monotonic()
                if left_s <= 0:
                    uploader.abort()
                    self._uploader = self._new_uploader()
                    if self._newest is not None:
                        self._uploader.reuse(self._newest)
                    raise BackupError(f"a checkpoint's upload made no progress for {STALL_S:g}s")
                await asyncio.wait([uploading], timeout=left_s)
            return uploading.result()
        finally:
            self.is_uploading = False
