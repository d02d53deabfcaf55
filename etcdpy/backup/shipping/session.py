"""`Session`: the shipping that one member does during one term as the leader."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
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
#: A hurried segment follows the one before it after this share of that time.
HURRIED_SHARE: Final = 1 / 4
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
        self._is_hurried = asyncio.Event()
        self._tasks = [spawn(self._ship_log(), "backup of the log")]

    @property
    def is_uploading_checkpoint(self) -> bool:
        """Whether a checkpoint is being uploaded."""
        return self._checkpointer is not None and self._checkpointer.is_uploading

    def hurry(self) -> None:
        """Ship the next segment early."""
        self._is_hurried.set()

    def end(self, timeout_s: float) -> None:
        """Ship what has been applied, and end after `timeout_s` at the latest.

        That is safe after the term has ended too, because applied entries are committed.
        """
        self._is_ending.set()
        self.hurry()
        running_loop().call_later(timeout_s, self._cancel)

    async def wait(self) -> None:
        """Wait until the session has ended."""
        for task in self._tasks:  # the first task may still add the second
            await asyncio.wait([task])

    def _cancel(self) -> None:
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

    # The log

    async def _ship_log(self) -> None:
        while not await self._attempt("log", self._resume):
            await _wait(self._is_ending, SEGMENT_INTERVAL_S)
            if self._is_ending.is_set():
                return
        assert self.progress is not None
        self._checkpointer = Checkpointer(self._context, self.progress)
        self._tasks.append(spawn(self._ship_checkpoints(), "backup of checkpoints"))
        loop, shipper = running_loop(), SegmentShipper(self._context, self.progress)
        while True:
            is_last, began_s = self._is_ending.is_set(), loop.time()
            await self._attempt("log", shipper.ship)
            if is_last:
                return
            await _wait(
                self._is_ending, SEGMENT_INTERVAL_S * HURRIED_SHARE - (loop.time() - began_s)
            )
            await _wait(self._is_hurried, SEGMENT_INTERVAL_S - (loop.time() - began_s))
            self._is_hurried.clear()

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
                    await self._apply_retention()
            if not is_ok and self._is_ending.is_set():
                return
            pause_s = POLL_S if is_ok else min(2 * pause_s, RETRY_MAX_S)
            await _wait(self._is_ending, pause_s)

    async def _take_due_checkpoint(self) -> None:
        assert self._checkpointer is not None
        if self._checkpointer.is_due():
            await self._checkpointer.take()

    async def _apply_retention(self) -> None:
        """Remove what has expired. A failure is logged here, because it delays no backup."""
        context, timelines = self._context, list[str]()

        async def find_timelines() -> None:
            timelines.extend(await context.checkpoint_worker.run(context.archive.list_timelines))

        await self._attempt("retention", find_timelines)
        failure = self.errors.pop("retention", "")
        for timeline in timelines:
            await self._attempt("retention", partial(self._remove_expired, timeline))
            failure = self.errors.pop("retention", failure)
        if failure:
            log.warning("failed to remove expired objects from the backup: %s", failure)

    async def _remove_expired(self, timeline: str) -> None:
        context = self._context
        archive, run = context.archive, context.checkpoint_worker.run
        now_ms = context.now_ms()
        cutoff_ms = now_ms - int(context.retention_s * 1000)
        try:
            names = await run(find_expired, archive, timeline, cutoff_ms, now_ms)
        except KeyMismatchError:
            return  # without its key, there is no way to tell what a timeline still needs
        if not names:
            return
        # A later leader builds on a checkpoint that the listing keeps, provided that its term
        # began after the listing.
        await context.source.linearizer.read()
        if context.source.raft.term == self.term:
            await run(archive.target.delete, names)
            log.info("removed %d expired objects from backup timeline %s", len(names), timeline)


async def _wait(event: asyncio.Event, timeout_s: float) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            await event.wait()
