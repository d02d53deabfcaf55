"""The writer thread that owns the log files, and the policy for bypassing it.

This module knows nothing about Raft. The event loop submits jobs and is called back with results.

Handing a job to the thread and back costs 30 µs of CPU time, and more when the thread has to wait
for the GIL. A log write therefore runs in the first of these ways that applies:

- On the event loop as far as the page cache. The kernel then syncs the file asynchronously (see
  `Flusher`), unless `--unsafe-no-fsync` skips the sync.
- In the thread, if there is no flusher, if copying to the page cache has recently blocked, if the
  job needs more than a single write, or while the thread is much faster (see `sync_choice`).
"""

import asyncio
import errno
import threading
import time
from collections.abc import Callable
from functools import partial
from queue import SimpleQueue
from typing import Final

from etcdpy.base.errors import FatalError
from etcdpy.base.system.processors import thread_time
from etcdpy.consensus.interfaces import Flusher
from etcdpy.consensus.sync_choice import SyncChoice

Job = Callable[[], None]
Done = Callable[[Exception | None], None]

# Limit for the expected time to encode a frame and copy it to the page cache.
_ENCODE_S_MAX = 0.002
# Each write shrinks the recorded maximum by a tenth.
_DECAY: Final = 0.9
# The share of time that the event loop must be idle to try the thread. A single client
# leaves it idle at least a fifth of the time, and a heavy load almost never.
_IDLE_SHARE_MIN = 0.1
_WINDOW_S = 0.02


def as_fatal(error: Exception) -> FatalError:
    """Return `error` if it is a FatalError, and otherwise one that it has caused."""
    if isinstance(error, FatalError):
        return error
    fatal = FatalError(f"{type(error).__name__}: {error}")
    fatal.__cause__ = error
    return fatal


class LoopLoad:
    """Measures whether the event loop has idle time. The caller passes in all times, in seconds."""

    def __init__(self) -> None:
        self._has_idle_time = True
        self._began_s = 0.0  # start of the current measurement window
        self._busy_s = 0.0  # total busy time at the start of the window

    def has_idle_time(self, now_s: float, busy_s: float) -> bool:
        """Return whether the event loop has idle time. `busy_s` is its cumulative busy time."""
        window_s = now_s - self._began_s
        if window_s >= _WINDOW_S:
            self._has_idle_time = busy_s - self._busy_s <= window_s * (1 - _IDLE_SHARE_MIN)
            self._began_s = now_s
            self._busy_s = busy_s
        return self._has_idle_time


class Writer:
    """Runs jobs one at a time, in order, and reports each result on the event loop."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, flusher: Flusher | None, *, is_synced: bool
    ) -> None:
        """Start the writer thread."""
        self._loop = loop
        self._flusher = flusher
        self._flush: tuple[Done, float] | None = None  # the running sync's callback and start time
        self._deferred: list[tuple[Job, Done] | None] = []  # jobs waiting for that sync
        self._is_synced = is_synced
        # The decaying maximum of recent copies to the page cache. While it is above the limit, the
        # thread writes. It starts above the limit, because nothing is known yet of a real disk.
        self._encode_s = 2 * _ENCODE_S_MAX if is_synced else 0.0
        self._choice = SyncChoice()
        if flusher is not None:
            loop.add_reader(flusher.fileno(), self._flushed)
        self._load = LoopLoad()
        self._pending_count = 0  # jobs whose result has not been reported yet
        self._jobs: SimpleQueue[tuple[Job, Done] | None] = SimpleQueue()
        self._ended = asyncio.Event()
        # A daemon, so that an embedded member that is never stopped does not block the exit.
        self._worker = threading.Thread(target=self._work, name="etcdpy-writer", daemon=True)
        self._worker.start()

    def run(self, job: Job) -> asyncio.Future[None]:
        """Run `job` in the thread, and return a future for its completion or exception."""
        future: asyncio.Future[None] = self._loop.create_future()

        def end(error: Exception | None) -> None:
            if future.done():
                return
            if error is None:
                future.set_result(None)
            else:
                future.set_exception(error)

        self.submit(job, end)
        return future

    def submit(self, job: Job, on_done: Done) -> None:
        """Run `job` in the thread, then call `on_done` on the event loop."""
        self._pending_count += 1
        self._encode_s *= _DECAY  # or one slow copy would disable `flush` forever
        if self._choice.thread_count:
            on_done = partial(self._end_timed_job, on_done, time.perf_counter())
        self._enqueue((job, on_done))

    def _end_timed_job(self, on_done: Done, began_s: float, error: Exception | None) -> None:
        if self._choice.thread_count:
            self._choice.note_thread_write(time.perf_counter() - began_s)
        on_done(error)

    def _enqueue(self, task: tuple[Job, Done] | None) -> None:
        """Queue a job for the thread after any running sync. None stops the thread."""
        if self._flush is not None:
            self._deferred.append(task)
        else:
            self._jobs.put(task)

    def may_flush(self) -> bool:
        """Return whether the next log write can use `flush`. Call this on the event loop."""
        if self._pending_count or self._choice.thread_count or self._encode_s >= _ENCODE_S_MAX:
            return False
        return self._flusher is not None or not self._is_synced

    def flush(self, begin: Callable[[], int | None], on_done: Done) -> bool:
        """Call `begin` to write to the log, then sync the handle that it returns asynchronously.

        In this module, to flush always means to sync the disk.

        `on_done` is called on the event loop when the sync finishes. Return False, having done
        nothing, if `begin` returns None. Exceptions from `begin` propagate.
        """
        assert self._pending_count == 0
        began_s = time.perf_counter()
        handle = begin()
        now_s = time.perf_counter()
        self._encode_s = max(now_s - began_s, self._encode_s * _DECAY)
        if handle is None:
            return False
        if self._flusher is None:
            assert not self._is_synced
            self._pending_count = 1
            self._flush = (on_done, now_s)
            self._loop.call_soon(self._flushed)
            return True
        try:
            self._flusher.begin(handle)
        except OSError as error:  # fall back to the thread
            self.submit(partial(self._flusher.wait, handle), on_done)
            if error.errno != errno.EAGAIN:  # a permanent failure
                self._close_flusher()
        except BaseException:  # the sync may be running, and its end must not hide this error
            self._close_flusher()
            raise
        else:
            self._pending_count = 1
            self._flush = (on_done, now_s)
        return True

    def _has_idle_time(self) -> bool:
        return self._load.has_idle_time(time.perf_counter(), thread_time())

    async def stop(self) -> None:
        """Wait for the queued jobs to finish and for the thread to exit."""
        self._enqueue(None)
        try:
            await self._ended.wait()
        finally:  # also if cancelled, because the files are closed next
            if self._flush is None:
                self._worker.join()
            self._close_flusher()  # this waits for a sync that is in progress

    def _close_flusher(self) -> None:
        if self._flusher is not None:
            self._loop.remove_reader(self._flusher.fileno())
            self._flusher.close()
            self._flusher = None

    def _work(self) -> None:
        while True:
            task = self._jobs.get()
            if task is None:
                break
            job, on_done = task
            error: Exception | None = None
            try:
                job()
            except Exception as raised:  # thread boundary: the event loop handles the error
                error = raised
            self._loop.call_soon_threadsafe(self._done, on_done, error)
        self._loop.call_soon_threadsafe(self._ended.set)

    def _flushed(self) -> None:
        assert self._flush is not None
        on_done, began_s = self._flush
        self._flush = None
        error: OSError | None = None
        try:
            if self._flusher is not None:
                self._flusher.end()
        except OSError as raised:
            error = raised
        deferred, self._deferred = self._deferred, []
        # The waiting jobs go first, or `on_done` could start a write that overtakes them. After a
        # failed sync, only the request to stop (None) does.
        for task in deferred:
            if task is None or error is None:
                self._jobs.put(task)
        took_s = time.perf_counter() - began_s
        if self._is_synced:
            should_try_thread = self._choice.note_kernel_sync(took_s)
            # A busy event loop sees the end of a sync late, and would keep the GIL from the thread.
            if should_try_thread and self._has_idle_time():
                self._choice.begin_turn()
        self._done(on_done, error)
        if error is not None:
            # After a failed sync, no job may touch the files, so each fails without running.
            for _, on_job_done in filter(None, deferred):
                self._done(on_job_done, error)

    def _done(self, on_done: Done, error: Exception | None) -> None:
        self._pending_count -= 1
        on_done(error)
