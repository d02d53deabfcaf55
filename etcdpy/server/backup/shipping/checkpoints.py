"""Decides when a timeline needs a checkpoint, and has one uploaded."""

import asyncio
import logging
import time
from typing import Final

from etcdpy.base.errors import FatalError
from etcdpy.base.loops import running_loop, sleep
from etcdpy.consensus.messages import SnapshotMeta
from etcdpy.mvcc.engine.version_file import index_name, versions_name
from etcdpy.server.backup.objects import Checkpoint, chunk_name, read_segment_name
from etcdpy.server.backup.shipping.context import Context
from etcdpy.server.backup.shipping.inspecting import inspect
from etcdpy.server.backup.shipping.marks import Mark
from etcdpy.server.backup.shipping.progress import Progress
from etcdpy.server.backup.shipping.upload import Uploader
from etcdpy.server.backup.target import BackupError
from etcdpy.tree.timeline import find_lineage, set_lineage

log = logging.getLogger("etcdpy.backup")

#: A checkpoint is due when the log since the last exceeds both this and what it would upload.
LOG_BYTES_MIN: Final = 64 << 20
#: It is also due at this age, or sooner with a short retention period, if anything has changed.
AGE_MAX_S: Final = 24 * 3600.0
#: While damage in the member's own files blocks a checkpoint, a new snapshot is tried this often.
RENEWAL_S: Final = 30.0
#: An upload that makes no progress for this long releases the version files that it holds.
STALL_S: Final = 120.0
#: How often the wait for a snapshot checks for it, and how often it repeats its request.
SNAPSHOT_POLL_S: Final = 0.01
SNAPSHOT_RETRY_S: Final = 1.0


async def take_snapshot(context: Context, index_min: int) -> Mark:
    """Return the mark of a snapshot at `index_min` or later, which is taken if there is none."""
    loop = running_loop()
    due_s = 0.0
    while (mark := context.find_snapshot()) is None or mark.log_index < index_min:
        if loop.time() >= due_s:
            context.replica.request_snapshot()
            due_s = loop.time() + SNAPSHOT_RETRY_S
        await sleep(SNAPSHOT_POLL_S)
    return mark


class Checkpointer:
    """Keeps one timeline supplied with checkpoints. Its methods must not run concurrently."""

    def __init__(self, context: Context, progress: Progress) -> None:
        self._context = context
        self._progress = progress
        self._uploader = Uploader(context, progress)
        #: The checkpoint whose chunks the uploader reuses, and its time by the monotonic clock.
        self._newest: Checkpoint | None = None
        self._newest_s = 0.0
        self.is_uploading = False
        #: The index of the newest checkpoint on the target, even if that is unusable.
        self._newest_index = 0
        #: The lowest index for the checkpoint that is due, or 0 until `take` has chosen it. It is
        #: kept after a failure, so that a retry needs no new snapshot.
        self._index_min = 0
        #: The loop time from which damage in the member's files leads to a new snapshot.
        self._renewal_s = 0.0

    def abort(self) -> None:
        """End the upload in progress, and release the files that it holds."""
        self._uploader.abort()

    async def inspect(self) -> None:
        """Check on the target that the timeline's end is restorable. Raises: BackupError."""
        context = self._context
        progress = self._progress
        log_end = progress.log_end.log_index
        timeline = progress.timeline
        inspection = await context.checkpoint_worker.run_limited(
            inspect, context.archive, timeline, log_end, progress.inventory
        )
        progress.is_overtaken = inspection.last_index > context.replica.status.applied
        self._newest_index = inspection.newest_index
        if _mark_of(inspection.checkpoint) != _mark_of(self._newest):
            self._start_from(inspection.checkpoint)
            self._set_newest(inspection.checkpoint)
            progress.log_bytes = sum(segment.size_bytes for segment in inspection.segments)
        self._uploader.keep_only(inspection.chunks)
        mark = _mark_of(inspection.usable)
        expected = progress.checkpoint
        if expected is not None and (mark is None or mark.log_index < expected.log_index):
            context.note_damage(
                f"the newest checkpoint of timeline {timeline} is missing, damaged or incomplete;"
                " uploading a new one"
            )
            progress.note_loss()
            if not inspection.newest_index:
                context.counters.wipe = running_loop().time(), log_end
        if mark != progress.checkpoint:
            progress.set_checkpoint(mark)
        if mark is not None and inspection.missing_index > progress.log_start:
            context.note_damage(
                f"timeline {timeline} lacks entry {inspection.missing_index};"
                " uploading a new checkpoint"
            )
            progress.note_gap(inspection.missing_index)

    def _start_from(self, checkpoint: Checkpoint | None) -> None:
        self._uploader = Uploader(self._context, self._progress)
        if checkpoint is not None:
            self._uploader.reuse(checkpoint)

    def _set_newest(self, checkpoint: Checkpoint | None) -> None:
        self._newest = checkpoint
        if checkpoint is None:
            return
        # A time in the future is wrong too, and must not postpone the next checkpoint.
        age_ms = abs(self._context.now_ms() - checkpoint.time_ms)
        self._newest_s = running_loop().time() - age_ms / 1000
        chunks = {chunk_name(self._progress.timeline, chunk_id) for chunk_id in checkpoint.chunks}

        def is_needed(name: str) -> bool:
            segment = read_segment_name(name, 0)
            if segment is None:
                return name in chunks
            return segment.last > checkpoint.log_index

        self._progress.inventory.keep_only(is_needed)

    def is_due(self) -> bool:
        """Return whether the timeline needs a checkpoint."""
        context = self._context
        progress = self._progress
        if progress.checkpoint is None or progress.needs_checkpoint:
            return True
        if progress.log_end.log_index <= progress.checkpoint.log_index:
            return False
        if running_loop().time() - self._newest_s >= context.limit_interval_s(AGE_MAX_S):
            return True
        return progress.log_bytes > LOG_BYTES_MIN and progress.log_bytes > self._estimate_bytes()

    def _estimate_bytes(self) -> int:
        """Return about how much a checkpoint would upload now."""
        replica = self._context.replica
        newest = self._newest
        is_own = newest is not None and newest.store_id == replica.storage.snapshots.store_id
        sizes = {file.name: file.size_bytes for file in newest.files} if newest and is_own else {}
        return replica.storage.snapshot_bytes() + sum(
            file.size_bytes
            + file.index_bytes
            - sizes.get(versions_name(file.number), 0)
            - sizes.get(index_name(file.number), 0)
            for file in replica.kv_machine.store.engine.files
        )

    async def take(self) -> None:
        """Upload a checkpoint. Raises: BackupError; FatalError for the member's own files."""
        context = self._context
        progress = self._progress
        replica = self._context.replica
        storage = replica.storage
        if not self._index_min:
            self._index_min = 1 if progress.needs_checkpoint else replica.status.applied
        if replica.status.applied == self._newest_index:
            # An idle cluster needs another entry before a new checkpoint can follow a damaged one.
            await context.propose(set_lineage(find_lineage(replica.tree), replica.clock.now_ns()))
        while True:
            index_min = max(self._index_min, progress.log_start, self._newest_index + 1)
            mark = await take_snapshot(context, index_min)
            log_bytes = progress.log_bytes
            uploaded_bytes = context.counters.checkpoint_bytes
            try:
                checkpoint = await self._upload(storage.snapshot_meta(), mark)
                break
            except BackupError:
                raise
            except FatalError:
                # The files of a snapshot that has just been superseded may be gone already.
                if storage.snapshot_meta().index == mark.log_index:
                    self._renew_snapshot()
                    raise
        self._set_newest(checkpoint)
        self._newest_index = mark.log_index
        self._index_min = 0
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

    def _renew_snapshot(self) -> None:
        """Have the next attempt use the present state, in which a damaged value may be gone."""
        if (now_s := running_loop().time()) >= self._renewal_s:
            self._index_min = self._context.replica.status.applied
            self._renewal_s = now_s + RENEWAL_S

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
                    self._start_from(self._newest)
                    raise BackupError(f"a checkpoint's upload made no progress for {STALL_S:g}s")
                await asyncio.wait([uploading], timeout=left_s)
            return uploading.result()
        finally:
            self.is_uploading = False


def _mark_of(checkpoint: Checkpoint | None) -> Mark | None:
    if checkpoint is None:
        return None
    return Mark(checkpoint.log_index, checkpoint.revision, checkpoint.time_ms)
