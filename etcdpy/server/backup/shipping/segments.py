"""Ships the applied entries of the Raft log as segments."""

import logging
from typing import Final

from etcdpy.base.errors import FatalError
from etcdpy.consensus.messages import size_of
from etcdpy.server.backup.objects import Segment
from etcdpy.server.backup.shipping.context import Context
from etcdpy.server.backup.shipping.marks import Mark
from etcdpy.server.backup.shipping.progress import Progress
from etcdpy.server.backup.shipping.reading import read_entries

log = logging.getLogger("etcdpy.backup")

#: Entries that cannot be read from the member's disk this many times in a row are skipped.
READ_FAILURES_MAX: Final = 3


class SegmentShipper:
    """Extends the shipped log of one timeline."""

    def __init__(self, context: Context, progress: Progress) -> None:
        self._context = context
        self._progress = progress
        self._read_failure_count = 0

    async def ship(self) -> None:
        """Ship all entries that have been applied by now. Raises: BackupError, FatalError."""
        context = self._context
        progress = self._progress
        last = context.mark().log_index
        while progress.log_end.log_index < last:
            first = progress.log_end.log_index + 1
            try:
                entries = await read_entries(context, first, last)
            except FatalError:
                self._read_failure_count += 1
                if self._read_failure_count >= READ_FAILURES_MAX:
                    self._skip(context.mark(), "they cannot be read from this member's log")
                raise
            self._read_failure_count = 0
            if not entries:
                self._skip(self._find_restart(), "this member's log was compacted")
                continue
            end = entries[-1].index
            revision = max(progress.log_end.revision, context.marks.revision_at(end))
            segment = Segment(revision, context.marks.of_segment(first, end), entries)
            put = context.archive.put_segment
            info = await context.log_worker.run(put, progress.timeline, segment)
            progress.inventory.note_intact(info.name, info.size_bytes)
            progress.add_segment(Mark(end, revision, info.time_ms), size_of(entries))
            context.counters.segment_bytes += info.size_bytes
            context.counters.last_success_ms = context.now_ms()

    def _find_restart(self) -> Mark:
        """Return the first place in the member's log that is or can become a checkpoint."""
        context = self._context
        checkpoint = self._progress.checkpoint
        compacted = context.replica.storage.first_index() - 1
        if checkpoint is not None and checkpoint.log_index >= compacted:
            return checkpoint
        return context.find_snapshot() or context.mark()

    def _skip(self, mark: Mark, reason: str) -> None:
        progress = self._progress
        log.warning(
            "backup timeline %s has a gap: entries %d to %d were not shipped, because %s; a"
            " checkpoint makes the later entries restorable",
            progress.timeline,
            progress.log_end.log_index + 1,
            mark.log_index,
            reason,
        )
        self._context.counters.gap_count += 1
        self._read_failure_count = 0
        progress.skip_to(mark)
