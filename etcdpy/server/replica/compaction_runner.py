"""Removes compacted versions in the background, in batches, while clients are served.

The state machine has no clock, so the pacing is decided here.
"""

import logging
from collections.abc import Callable
from time import perf_counter_ns, time
from typing import Final

from etcdpy.base.go.durations import format_duration
from etcdpy.base.logs import fields
from etcdpy.base.loop_protocol import Timer
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.server.replica.db_size import DbSize

log = logging.getLogger("etcdpy.mvcc")

#: Changes per batch. A batch takes about a millisecond. An operator may set up to 100 times as
#: many, which blocks the event loop for about one heartbeat interval.
CHANGES_PER_SLICE: Final = 500
#: The pause between two batches.
PAUSE_S: Final = 0.004
#: The value cache counts as shrunk once it is this far below its peak. Less is soon reused.
SHRINK_BYTES: Final = 8 * 1024 * 1024
#: How often the member calls `resume`.
RESUME_INTERVAL_S: Final = 1.0


class CompactionRunner:
    """Runs the store's sweeper on the event loop."""

    def __init__(
        self,
        kv_machine: KVStateMachine,
        later: Callable[[float, Callable[[], None]], Timer],
        slice_changes: int = 0,
        pause_s: float = 0.0,
    ) -> None:
        """`later` is the loop's `call_later`. A size or pause of 0 or less selects the default."""
        if slice_changes <= 0:
            slice_changes = CHANGES_PER_SLICE
        self._slice_changes = min(slice_changes, 100 * CHANGES_PER_SLICE)
        self._pause_s = pause_s if pause_s > 0 else PAUSE_S
        self._kv_machine = kv_machine
        self._later = later
        self.size = DbSize(kv_machine)
        #: Called with the size in bytes of the versions that were swept or left the value cache.
        self.on_freed: Callable[[int], None] | None = None
        #: Returns whether the member's own work may be delaying a sweep, for a short time.
        self.is_delayed: Callable[[], bool] = lambda: False
        self._cached_bytes = 0  # peak size of the value cache since it was last reported
        self._timer: Timer | None = None
        self._waiting: list[Callable[[], None]] = []
        self._began_ns = 0  # start of the current sweep, or 0 if there is none
        self._compacted = kv_machine.store.compacted  # the last compaction that was logged

    def on_applied(self) -> None:
        """React to entries that were applied: sweep what they compacted, and check the size."""
        revision = self._kv_machine.store.compacted
        if revision != self._compacted:
            self._compacted = revision
            event = "compact tree index"
            log.info("%s at %d", event, revision, extra=fields(event, revision=revision))
            # If there is nothing to remove, no sweep will log the end of this compaction.
            if self._timer is None and self._kv_machine.sweeper.is_done:
                self._log_end(0)
        self.resume()
        self._check_cache()
        if self.size.on_applied is not None:
            self.size.on_applied()

    def _check_cache(self) -> None:
        """Report if the value cache has shrunk. A deletion frees its values before any sweep."""
        size_bytes = self._kv_machine.store.engine.cache.size_bytes
        freed_bytes = self._cached_bytes - size_bytes
        if freed_bytes < 0:
            self._cached_bytes = size_bytes
        elif freed_bytes >= SHRINK_BYTES and self.on_freed is not None:
            self._cached_bytes = size_bytes
            self.on_freed(freed_bytes)

    def resume(self) -> None:
        """Schedule a sweep if there is something to remove.

        That can happen without a new entry: the last reader of a compacted revision finishes, or a
        snapshot replaces the store.
        """
        if self._timer is None and not self._kv_machine.sweeper.is_done:
            self._timer = self._later(self._pause_s, self._sweep)
        elif self._waiting and self._is_done():
            waiting, self._waiting = self._waiting, []
            for callback in waiting:
                callback()

    def _is_done(self) -> bool:
        store = self._kv_machine.store
        is_delayed = store.floor < store.compacted and self.is_delayed()
        return self._kv_machine.sweeper.is_done and not is_delayed

    def when_done(self, callback: Callable[[], None]) -> None:
        """Call `callback` once there is nothing left to remove for now."""
        if self._is_done():
            callback()
        else:
            self._waiting.append(callback)
            self.resume()

    def stop(self) -> None:
        """Stop sweeping. The next start of the member does the rest."""
        if self._timer is not None:
            self._timer.cancel()

    def _sweep(self) -> None:
        self._timer = None
        metrics = self._kv_machine.metrics
        began_ns = perf_counter_ns()
        self._began_ns = self._began_ns or began_ns
        store = self._kv_machine.store
        before_bytes = store.size_bytes
        metrics.compacted_count += self._kv_machine.sweeper.sweep(self._slice_changes)
        now_ns = perf_counter_ns()
        metrics.pauses.observe(now_ns - began_ns)
        if self.on_freed is not None:
            self.on_freed(before_bytes - store.size_bytes)
        if self._kv_machine.sweeper.is_done:
            metrics.compactions.observe(now_ns - self._began_ns)
            metrics.compacted_s = time()
            self._log_end(now_ns - self._began_ns)
            self._began_ns = 0
        self.resume()

    def _log_end(self, took_ns: int) -> None:
        event = "finished scheduled compaction"
        took = format_duration(took_ns)
        revision = self._kv_machine.store.compacted
        extra = fields(
            event,
            compact_revision=revision,
            took=took,
            current_db_size_bytes=self.size.in_use,
            current_db_size_in_use_bytes=self.size.in_use,
        )
        log.info("%s at %d (took %s)", event, revision, took, extra=extra)
