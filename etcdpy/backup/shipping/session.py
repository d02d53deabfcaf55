"""`Session`: the shipping that one member does during one term as the leader."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from etcdpy.backup.archive import KeyMismatchError
from etcdpy.backup.shipping.checkpoints import Checkpointer
from etcdpy.backup.shipping.context import Context
from etcdpy.backup.shipping.progress import Progress
from etcdpy.backup.shipping.resuming import resume
from etcdpy.backup.shipping.retention import find_expired
from etcdpy.backup.shipping.segments import SegmentShipper
from etcdpy.base.errors import EtcdError, FatalError
from etcdpy.base.loops import running_loop
from etcdpy.base.tasks import spawn

log = logging.getLogger("etcdpy.backup")

#: The time between two segments. A week of continuous writes makes 300,000 objects.
SEGMENT_INTERVAL_S: Final = 2.0
#: How often a checkpoint's conditions are checked.
POLL_S: Final = 0.5
#: The pause after a failed checkpoint doubles from POLL_S up to this.
RETRY_MAX_S: Final = 8.0
#: The time between two inspections of the target, each followed by the removal of what has expired.
#: It is shorter if that is needed to make it this share of the retention period.
UPKEEP_INTERVAL_S: Final = 3600.0
UPKEEP_SHARE: Final = 1 / 4


class Session:
    """Runs one task for the log and one for checkpoints, so that neither waits for the other."""

    def __init__(self, context: Context) -> None:
        """Start shipping. The member must have applied the first entry of its term."""
        self._context = context
        self.term = context.source.raft.term
        self.first_index = context.mark().log_index
        self.progress: Progress | None = None  # until the end of the timeline has been found
        self.errors: dict[str, str] = {}  # of the work that failed at its last attempt, by name
        self._checkpointer: Checkpointer | None = None
        self._is_ending = asyncio.Event()
        self._tasks = [spawn(self._ship_log(), "backup of the log")]

    @property
    def is_uploading_checkpoint(self) -> bool:
        """Whether a checkpoint is being uploaded."""
        return self._checkpointer is not None and self._checkpointer.is_uploading

    async def finish(self, timeout_s: float) -> None:
        """Ship what has been applied, for at most `timeout_s`, and end.

        That is safe after the term has ended too, because applied entries are committed.
        """
        self._is_ending.set()
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(timeout_s):
                    for task in self._tasks:  # the first task may still add the second
                        await asyncio.wait([task])
        finally:
            for task in self._tasks:
                task.cancel()
            if self._checkpointer is not None:
                self._checkpointer.abort()

    async def _attempt(self, name: str, work: Callable[[], Awaitable[None]]) -> bool:
        """Run `work` and return whether it succeeded. No failure may stop the member."""
        try:
            await work()
        except EtcdError as error:
            self.errors[name] = error.cause.decode(errors="replace")
        except FatalError as error:
            self.errors[name] = str(error)
        except Exception as error:  # task boundary
            if self.errors.get(name) != repr(error):
                log.exception("unexpected error in continuous backup; trying again")
            self.errors[name] = repr(error)
        else:
            self.errors.pop(name, None)
            return True
        self._context.counters.errors[name] += 1
        return False

    async def _pause(self, time_s: float) -> None:
        """Wait for `time_s`, or until the session begins to end."""
        with suppress(TimeoutError):
            async with asyncio.timeout(time_s):
                await self._is_ending.wait()

    # The log

    async def _ship_log(self) -> None:
        while not await self._attempt("log", self._resume):
            await self._pause(SEGMENT_INTERVAL_S)
            if self._is_ending.is_set():
                return
        assert self.progress is not None
        self._checkpointer = Checkpointer(self._context, self.progress)
        self._tasks.append(spawn(self._ship_checkpoints(), "backup of checkpoints"))
        loop, shipper = running_loop(), SegmentShipper(self._context, self.progress)
        while True:
            is_last, due_s = self._is_ending.is_set(), loop.time() + SEGMENT_INTERVAL_S
            await self._attempt("log", shipper.ship)
            if is_last:
                return
            await self._pause(due_s - loop.time())

    async def _resume(self) -> None:
        self.progress = await resume(self._context, self.term)

    # Checkpoints and retention

    async def _ship_checkpoints(self) -> None:
        progress, checkpointer, loop = self.progress, self._checkpointer, running_loop()
        assert progress is not None
        assert checkpointer is not None
        retention_s = self._context.retention_s
        interval_s = min(UPKEEP_INTERVAL_S, retention_s * UPKEEP_SHARE or UPKEEP_INTERVAL_S)
        upkeep_s, pause_s = 0.0, POLL_S
        # At the end, only a checkpoint without which the log is useless is worth waiting for.
        while not self._is_ending.is_set() or progress.needs_checkpoint:
            is_ok, is_upkeep_due = True, loop.time() >= upkeep_s
            if is_upkeep_due:
                is_ok = await self._attempt("checkpoint", checkpointer.inspect)
            if is_ok:
                upkeep_s = loop.time() + interval_s if is_upkeep_due else upkeep_s
                is_ok = await self._attempt("checkpoint", self._take_due_checkpoint)
                # Also after a failure, because the target may be full.
                if is_upkeep_due and retention_s and not self._is_ending.is_set():
                    await self._attempt("retention", self._remove_expired)
            if not is_ok and self._is_ending.is_set():
                return
            pause_s = POLL_S if is_ok else min(2 * pause_s, RETRY_MAX_S)
            await self._pause(pause_s)

    async def _take_due_checkpoint(self) -> None:
        assert self._checkpointer is not None
        if self._checkpointer.is_due():
            await self._checkpointer.take()

    async def _remove_expired(self) -> None:
        context = self._context
        archive, run = context.archive, context.checkpoint_worker.run
        cutoff_ms = context.now_ms() - int(context.retention_s * 1000)
        for timeline in await run(archive.list_timelines):
            try:
                names = await run(find_expired, archive, timeline, cutoff_ms)
            except KeyMismatchError:
                continue  # without its key, there is no way to tell what a timeline still needs
            if not names:
                continue
            # A later leader builds on a checkpoint that this listing keeps, provided that it
            # began after the listing.
            await context.source.linearizer.read()
            if context.source.raft.term != self.term:
                return
            await run(archive.target.delete, names)
            log.info("removed %d expired objects from backup timeline %s", len(names), timeline)
