"""Keeps a view equal to the store: it starts a watch, reads the range, and applies later events.

The watch comes first, so that neither a compaction nor a restore can fall between the two steps.
After every lost connection, both steps are repeated. A resumed watch would be cheaper, but it
cannot detect a restored cluster whose new writes have already passed the view's revision.

A forked child starts its own worker when it first reads the view. A fork hook would miss uWSGI's
workers, and would run the callbacks in children that have no use for the view.
"""

import logging
import math
import os
import threading
import weakref
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from itertools import groupby
from typing import Final

from etcdpy.base.system.real_clock import monotonic
from etcdpy.client import kv
from etcdpy.client.coordination.keeper import Keeper
from etcdpy.client.core.streams import StreamError
from etcdpy.client.errors import compacted_error, error_of, status_of_reason
from etcdpy.client.paged_read import PagedRead
from etcdpy.client.per_process import PerProcess
from etcdpy.client.results import Event, KeyValue, decode_event
from etcdpy.client.runtime import Latch, WatchStream, finish, wait_for_any
from etcdpy.client.view_state import ViewState
from etcdpy.client.watch_state import ConnectionLog
from etcdpy.exceptions import ClientClosedError, CompactedError, Error, RequestError
from etcdpy.http.grpc.client_call import TIMED_OUT
from etcdpy.pb import field_numbers as numbers
from etcdpy.pb.fields import FieldValues, read_fields
from etcdpy.pb.messages.watch import WatchCreateRequest

log = logging.getLogger("etcdpy.client")

#: The pause after a failed attempt to read the range again.
_RETRY_DELAY_S: Final = 1.0
#: The longest wait of a forked child's first read, well below gunicorn's worker timeout of 30 s.
_RESTART_WAIT_S: Final = 5.0

_Callback = Callable[[tuple[Event, ...]], object]


class _Restart:
    """The start of a view's worker in one forked child."""

    def __init__(self) -> None:
        self.began_s = monotonic()
        self.claim = threading.Lock()  # taken permanently by the thread that starts the worker
        self.attempted = Latch()  # set once readers have no reason to wait any longer


class ViewUpdater:
    """The worker of one view, which ends when the view or its client is closed."""

    def __init__(self, keeper: Keeper, span: kv.Span, timeout: float | None) -> None:
        self.state = ViewState()
        self.description = kv.describe(span)
        self._keeper = keeper
        self._runtime = keeper.runtime
        self._span = span
        self._timeout_s = self._runtime.resolve_timeout_s(timeout)
        self._was_closed = False
        self._stream: WatchStream | None = None
        self._is_current = False
        self._is_starting = False
        self._on_change: _Callback | None = None
        self._has_reported = False  # the first callback is made even without events
        # Readers in a process other than `_readers_pid` must first wait for a new worker.
        self._worker_pid = self._readers_pid = os.getpid()
        self._restart = PerProcess(_Restart)
        self._local = threading.local()  # `is_worker` is set in the worker's thread
        self._log = ConnectionLog(f"the view of {self.description}")

    @property
    def is_stale(self) -> bool:
        """Whether changes of the store are not reaching the copy."""
        return not self._is_current or self._is_closed() or self._worker_pid != os.getpid()

    async def start(self, on_change: _Callback | None) -> None:
        """Read the range, unless that is done, and update it in the background. Raises: Error."""
        self._check_open()
        if self.state.revision:
            return
        if self._is_starting:
            raise RuntimeError("another task is already starting this view; await it only once")
        self._is_starting = True
        self._on_change = on_change
        try:
            await self._load(self._timeout_s)
            self._runtime.start(self._update_until_closed, "etcdpy view")
        except BaseException:
            self._close_stream()
            raise
        finally:
            self._is_starting = False

    def restart_if_forked(self) -> None:
        """In a forked child, start a thread for the view, and wait until it has read the range.

        A view that was stale at the fork is not awaited, or an outage would delay every child.
        """
        pid = os.getpid()
        if self._readers_pid == pid or self._is_closed():
            return
        if hasattr(self._local, "is_worker") and self._worker_pid != pid:
            return  # the callback has forked, and would do so again in each child
        restart = self._restart.get()
        was_stale = not self._is_current
        if is_first := restart.claim.acquire(blocking=False):
            if was_stale:
                restart.attempted.set()
            self._close_stream()
            self._worker_pid = pid
            self._runtime.start(self._update_until_closed, "etcdpy view")
        until_s = restart.began_s + min(self._timeout_s, _RESTART_WAIT_S)
        finish(wait_for_any(self._runtime, (restart.attempted, self._keeper.closed), until_s))
        if is_first and (was_stale or not restart.attempted.is_set):
            log.warning(
                "the view of %s is stale until this process reaches a member", self.description
            )
        self._readers_pid = pid

    def warn_if_forked(self) -> None:
        """Log once in a forked child that the view's task has stayed with the parent."""
        pid = os.getpid()
        if self._readers_pid != pid and not self._is_closed():
            self._readers_pid = pid
            log.warning(
                "the view of %s is stale in a forked child; create the AsyncClient after the fork",
                self.description,
            )

    def close_with(self, owner: object) -> None:
        """Close the view when `owner` is collected."""
        weakref.finalize(owner, self._runtime.call_from_finalizer, self.close).atexit = False

    def close(self) -> None:
        """End the worker; any thread or a finalizer may call this."""
        self._was_closed = True
        self._close_stream()

    def _is_closed(self) -> bool:
        return self._was_closed or self._keeper.closed.is_set

    def _check_open(self) -> None:
        self._keeper.check_open()
        if self._was_closed:
            raise ClientClosedError("the view is closed. Create a new one with client.view().")

    def _close_stream(self) -> None:
        self._is_current = False
        if self._stream is not None:
            self._stream.close()

    def _on_connection(self, is_connected: bool, cause: str) -> None:
        if not is_connected:
            self._on_stale(cause)

    def _on_stale(self, cause: str) -> None:
        self._is_current = False
        if self.state.revision and not self._is_closed():
            self._log(False, cause)

    async def _update_until_closed(self) -> None:
        self._local.is_worker = True
        try:
            while not self._is_closed():
                try:
                    await self._update()
                except Exception as error:
                    self._close_stream()
                    self._on_stale(str(error))
                    if not isinstance(error, Error):
                        log.exception("failed to update the view of %s", self.description)
                    self._restart.get().attempted.set()
                    if not self._is_closed():
                        until_s = monotonic() + _RETRY_DELAY_S
                        await wait_for_any(self._runtime, (self._keeper.closed,), until_s)
        finally:
            self._close_stream()
            self._restart.get().attempted.set()

    async def _update(self) -> None:
        """Read the range if the copy is stale, and then apply events until the watch breaks."""
        if not self._is_current:
            await self._load(math.inf)
            self._log(True, "")
            self._restart.get().attempted.set()
        await self._notify()
        with suppress(CompactedError):  # the callbacks were too slow for the watch
            while True:
                fields = await self._receive(math.inf)
                if fields.get(numbers.WATCH_RESPONSE_CREATED):
                    break  # the watch has resumed on a new connection
                # Without fragments, a response holds all events of each of its revisions.
                received = map(decode_event, fields[numbers.WATCH_RESPONSE_EVENTS])
                for revision, of_revision in groupby(received, lambda event: event.revision):
                    if revision > self.state.revision and not self._is_closed():
                        self.state.apply(of_revision, revision)
                        await self._notify()
        if self._is_current:  # otherwise the watch has resumed after an outage
            self._on_stale("the events that it needs have been compacted")

    async def _load(self, start_timeout_s: float) -> None:
        """Start a new watch and read the range. Raises: Error."""
        self._close_stream()
        self._stream = self._runtime.new_watch_stream()
        self._stream.listen(self._on_connection)
        key, end = self._span
        self._stream.add(WatchCreateRequest(key=key, range_end=end).encode(), 0)
        await self._receive(start_timeout_s)
        while True:
            # A compaction between two pages makes the read start again.
            with suppress(CompactedError):
                kvs, revision = await self._read()
                self.state.replace(kvs, revision)
                self._is_current = True
                return

    async def _read(self) -> tuple[dict[bytes, KeyValue], int]:
        """Return all pairs of the range and their revision. Raises: Error."""
        read = PagedRead(
            self._span,
            revision=None,
            serializable=False,
            keys_only=False,
            limit=None,
            reverse=False,
        )
        kvs: dict[bytes, KeyValue] = {}
        while read.needs_page:
            try:
                await self._runtime.run(read.next_call(), self._timeout_s)
            except RequestError as error:
                if not read.should_retry(error):
                    raise
            self._check_open()
            kvs.update((kv.key, kv) for kv in read.kvs)
            read.kvs.clear()
        return kvs, read.revision

    async def _receive(self, timeout_s: float) -> FieldValues:
        """Return the next WatchResponse. Raises: Error if the watch has ended or time is up."""
        stream = self._stream
        endpoints = self._runtime.balancer.endpoints
        assert stream is not None
        self._check_open()
        try:
            with self._keeper.closed.calling(stream.close):
                message = await stream.poll(monotonic() + timeout_s)
        except StreamError as error:
            self._check_open()
            raise error_of(error.status, cause=error.cause, endpoints=endpoints) from None
        if message is None:
            raise error_of(TIMED_OUT, cause=stream.cause, endpoints=endpoints, timeout_s=timeout_s)
        fields = read_fields(message, numbers.WATCH_RESPONSE_EVENTS)
        if compact_revision := fields.get(numbers.WATCH_RESPONSE_COMPACT_REVISION):
            raise compacted_error(self.state.revision + 1, compact_revision)
        if fields.get(numbers.WATCH_RESPONSE_CANCELED):
            reason = fields.get(numbers.WATCH_RESPONSE_CANCEL_REASON, b"")
            raise error_of(status_of_reason(reason.decode(errors="replace")), endpoints=endpoints)
        return fields

    async def _notify(self) -> None:
        events = tuple(self.state.unreported)
        is_due = (events or not self._has_reported) and not self._is_closed()
        try:
            if is_due and self._on_change is not None:
                await self._runtime.invoke(partial(self._on_change, events))
        except Exception:
            log.exception("the on_change callback of the view of %s failed", self.description)
        finally:
            self._has_reported = True
            self.state.unreported.clear()
