"""Removes what has expired from the cluster's own timeline and from its ancestors."""

import logging
from typing import Final

from etcdpy.base.loops import running_loop
from etcdpy.server.backup.archive import KeyMismatchError
from etcdpy.server.backup.objects import begin_ms_of, is_timeline_id
from etcdpy.server.backup.shipping.context import Context
from etcdpy.server.backup.shipping.progress import Progress
from etcdpy.server.backup.shipping.retention import Horizon, find_expired, is_written_after
from etcdpy.server.backup.shipping.verifying import Verifier
from etcdpy.server.backup.target import BackupError
from etcdpy.tree.timeline import find_lineage

log = logging.getLogger("etcdpy.backup")

#: An ancestor that was written this long after its successor began belongs to a cluster that has
#: run on, such as the source of a trial restore. The margin covers the rounding and clock skew.
OVERLAP_MAX_MS: Final = 3000


class Pruner:
    """Applies the retention period for one leader."""

    def __init__(self, context: Context, progress: Progress, verifier: Verifier, term: int) -> None:
        self._context = context
        self._timeline = progress.timeline
        self._verifier = verifier
        self._term = term
        self._horizon = Horizon(int(context.retention_s * 1000), progress.resumed_ms, _steady_ms())

    async def prune(self) -> None:
        """Remove what has expired. Raises: BackupError, after trying all timelines; EtcdError."""
        context = self._context
        failure = None
        now_ms = context.now_ms()
        cutoff_ms = self._horizon.cutoff_ms(now_ms, _steady_ms())
        recorded = filter(is_timeline_id, find_lineage(context.replica.tree))
        lineage = [timeline for timeline in recorded if timeline != self._timeline]
        lineage.append(self._timeline)
        successors = [*lineage[1:], ""]  # the cluster's own timeline has none
        for timeline, successor in zip(lineage, successors, strict=True):
            try:
                if not successor or not await self._has_run_on(timeline, successor):
                    await self._prune(timeline, cutoff_ms, now_ms)
            except KeyMismatchError:
                pass  # without its key, there is no way to tell what a timeline still needs
            except BackupError as error:
                failure = error
        if failure is not None:
            raise failure

    async def _has_run_on(self, timeline: str, successor: str) -> bool:
        context = self._context
        end_ms = begin_ms_of(successor) + OVERLAP_MAX_MS
        return await context.verify_worker.run(is_written_after, context.archive, timeline, end_ms)

    async def _prune(self, timeline: str, cutoff_ms: int, now_ms: int) -> None:
        context = self._context
        index_end = None
        archive = context.archive
        run = context.verify_worker.run
        while True:
            expired = await run(find_expired, archive, timeline, cutoff_ms, now_ms, index_end)
            if expired is None:
                return
            if await self._verifier.is_intact(timeline, expired.base):
                break
            index_end = expired.base.log_index
        # A later leader builds on a checkpoint that the listing keeps, provided that its term
        # began after the listing.
        await context.replica.linearizer.read()
        if context.replica.status.term == self._term:
            await run(archive.target.delete, expired.names)
            count = len(expired.names)
            log.info("removed %d expired objects from backup timeline %s", count, timeline)


def _steady_ms() -> int:
    return int(running_loop().time() * 1000)
