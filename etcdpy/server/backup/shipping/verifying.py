"""Reads back the objects that a restore needs, at a limited rate."""

from collections.abc import Iterable
from typing import Final

from etcdpy.base.loops import running_loop, sleep
from etcdpy.server.backup import objects
from etcdpy.server.backup.archive import DamagedObjectError, KeyMismatchError
from etcdpy.server.backup.objects import Checkpoint
from etcdpy.server.backup.shipping.context import Context
from etcdpy.server.backup.shipping.inspecting import inspect
from etcdpy.server.backup.shipping.progress import Progress
from etcdpy.server.backup.target import MissingObjectError

#: Objects are read at no more than this rate, so that clients do not notice it.
PEAK_BYTES_PER_S: Final = 8 << 20
#: The pause between two readings keeps the average at this rate, because traffic may cost money.
AVERAGE_BYTES_PER_S: Final = 4 << 10
#: A smaller object counts as this size, which limits the number of requests too.
OBJECT_BYTES_MIN: Final = 16 << 10
#: The limits of that pause. A short retention period makes it shorter still.
PAUSE_MIN_S: Final = 60.0
PAUSE_MAX_S: Final = 24 * 3600.0


class Verifier:
    """Verifies objects for one leader. Its methods must not run concurrently."""

    def __init__(self, context: Context, progress: Progress) -> None:
        self._context = context
        self._progress = progress
        self.has_passed = False  # whether the last call of `verify_newest` verified everything
        self._read_bytes = 0  # since the last call of `take_pause_s`

    @property
    def is_outdated(self) -> bool:
        """Whether the verified state is old and the target has a current one, after an outage."""
        context = self._context
        log_end = self._progress.log_end.log_index
        is_old = context.now_ms() - context.counters.verified_ms > PAUSE_MAX_S * 1000
        return self.has_passed and is_old and context.age_s_after(log_end) < PAUSE_MIN_S

    def take_pause_s(self) -> float:
        """Return the pause that makes up for what has been read since the previous call."""
        pause_s = self._read_bytes / AVERAGE_BYTES_PER_S
        self._read_bytes = 0
        return self._context.limit_interval_s(min(max(pause_s, PAUSE_MIN_S), PAUSE_MAX_S))

    async def verify_newest(self) -> None:
        """Read the newest checkpoint and the log after it. Raises: BackupError.

        Damage is left to the next inspection, which replaces the objects with a checkpoint.
        """
        context = self._context
        progress = self._progress
        loop = running_loop()
        self.has_passed = False
        log_end = progress.log_end.log_index
        state_s = loop.time() - context.age_s_after(log_end)
        inspection = await context.verify_worker.run_limited(
            inspect, context.archive, progress.timeline, log_end, progress.inventory
        )
        if inspection.usable is None or inspection.missing_index:
            progress.is_suspect = True
            return
        chunk_names = _chunk_names(progress.timeline, inspection.usable)
        segment_names = [segment.name for segment in inspection.segments]
        self.has_passed = await self._verify(chunk_names + segment_names)
        if self.has_passed:
            context.counters.verified_ms = context.now_ms() - int((loop.time() - state_s) * 1000)

    async def is_intact(self, timeline: str, checkpoint: Checkpoint) -> bool:
        """Return whether all chunks of a checkpoint are intact. Raises: BackupError."""
        return await self._verify(_chunk_names(timeline, checkpoint))

    async def _verify(self, names: Iterable[str]) -> bool:
        """Read all objects, even after a damaged one, because others may be damaged too."""
        context = self._context
        progress = self._progress
        is_intact = True
        for name in names:
            size_bytes = 0
            try:
                size_bytes = await context.verify_worker.run_limited(context.archive.verify, name)
                progress.inventory.note_intact(name, size_bytes)
            except (DamagedObjectError, KeyMismatchError, MissingObjectError) as error:
                progress.inventory.note_damaged(name)
                if is_intact:  # report only the first
                    context.note_damage(str(error))
                    progress.is_suspect = True
                is_intact = False
            size_bytes = max(size_bytes, OBJECT_BYTES_MIN)
            self._read_bytes += size_bytes
            await sleep(size_bytes / PEAK_BYTES_PER_S)
        progress.is_suspect |= not is_intact
        return is_intact


def _chunk_names(timeline: str, checkpoint: Checkpoint) -> list[str]:
    return [objects.chunk_name(timeline, chunk) for chunk in sorted(checkpoint.chunks)]
