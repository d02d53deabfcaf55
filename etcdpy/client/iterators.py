"""`Watch`, the iterator over events that `Client` returns."""

import threading
import weakref
from typing import Self

from etcdpy.base.system.real_clock import monotonic
from etcdpy.client.arguments import to_timeout_s
from etcdpy.client.blocking import Caller
from etcdpy.client.core.streams import StreamError, Watcher
from etcdpy.client.results import Event
from etcdpy.client.watch_state import (
    CHECK_TIMEOUT_S,
    WATCH_ID,
    WatchState,
    busy_error,
    poll_deadline_s,
)
from etcdpy.exceptions import ClientClosedError, RequestError


class Watch:
    """An iterator over the changes of a key or a key range, from `Client.watch`.

    Events arrive in revision order, without gaps or duplicates. When the connection is lost, or the
    member hangs or has no leader, the watch resumes at any endpoint, for as long as that takes. If
    the events that it needs have been compacted, it raises CompactedError. If it finds that the
    cluster was restored to an older revision, it raises FutureRevisionError.

    One thread at a time may wait for events. `close` ends the iteration and may be called from any
    thread; leaving a `with` block calls it.
    """

    __slots__ = ("__weakref__", "_caller", "_channel", "_release", "_state", "_waiting", "_watcher")

    def __init__(self, caller: Caller, state: WatchState, timeout: float | None, /) -> None:
        timeout_s = to_timeout_s(timeout, caller.timeout_s)
        caller.check_open()
        self._caller = caller
        self._state = state
        self._waiting = threading.Lock()
        self._channel = caller.pool.dedicate()
        # A watch that is dropped without `close`, as after `break`, must not keep its connection.
        self._release = weakref.finalize(self, self._channel.retire)
        # Retiring the channel at exit would make a daemon thread's wait fail.
        self._release.atexit = False
        self._watcher = Watcher(self._channel)
        self._watcher.listen(state.log)
        self._watcher.add(state.options, state.start_revision)
        try:
            if not self._receive(poll_deadline_s(timeout_s, monotonic())):
                state.on_start_timeout(self._watcher.cause, timeout_s)
            state.check()
        except BaseException:
            self._release()
            raise

    @property
    def revision(self) -> int:
        """The revision up to which all events have been returned.

        A new watch with `start_revision=revision + 1` misses nothing. It repeats events only if
        this one has returned a part of a transaction.
        """
        return self._state.revision

    @property
    def is_connected(self) -> bool:
        """Whether the watch is receiving changes, rather than reconnecting or ended.

        It is updated while the watch is iterated or polled. A member that hangs is noticed within
        15 seconds, and one without a leader within a few election timeouts.
        """
        has_ended = self._state.is_closed or self._state.error or self._caller.is_closed
        return self._watcher.is_connected and not has_ended

    def poll(self, timeout: float | None = None) -> Event | None:
        """Return the next event, or None if there is none within `timeout` seconds.

        Without a timeout, it waits as long as necessary. While the watch is reconnecting, it may
        exceed the timeout by a second.

        Raises: CompactedError; FutureRevisionError; ClientClosedError if the watch or its client
        is closed.
        """
        deadline_s = poll_deadline_s(timeout, monotonic())
        state = self._state
        if not self._waiting.acquire(blocking=False):
            raise busy_error()
        try:
            while True:
                state.check()
                self._caller.check_open()
                if state.events:
                    return state.events.popleft()
                if not self._receive(deadline_s):
                    return None
        finally:
            self._waiting.release()

    def close(self) -> None:
        """Cancel the watch and end its iteration. Closing it again does nothing."""
        self._state.is_closed = True
        self._release()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Event:
        try:
            event = self.poll()
        except ClientClosedError:
            if self._state.is_closed:
                raise StopIteration from None
            raise
        assert event is not None
        return event

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return self._state.describe("Watch")

    def _receive(self, deadline_s: float | None) -> bool:
        """Handle the next response or the end of the stream; return False at the deadline."""
        try:
            if (check := self._state.find_rollback_check()) is not None:
                self._caller.run(check, CHECK_TIMEOUT_S)
                self._state.on_rollback_check(None)
            elif not self._read(deadline_s):
                return False
        except StreamError as error:
            self._state.on_failure(error.status, error.cause)
        except RequestError as error:
            if not self._state.on_rollback_check(error):
                return deadline_s is None or monotonic() < deadline_s
        if self._state.error is not None:
            self._release()
        return True

    def _read(self, deadline_s: float | None) -> bool:
        with self._channel:
            try:
                if (message := self._watcher.poll(deadline_s)) is None:
                    return False
                self._state.on_response(message, self._watcher.position_of(WATCH_ID))
            except BaseException:  # a signal handler may raise while a response is half read
                self._watcher.rewind(WATCH_ID, self._state.position)
                raise
        return True
