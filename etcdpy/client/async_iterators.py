"""`AsyncWatch`, the iterator over events that `AsyncClient` returns."""

import weakref
from collections.abc import Generator
from contextlib import suppress
from typing import Any, Self

from etcdpy.base.system.real_clock import monotonic
from etcdpy.client.aio import AsyncCaller
from etcdpy.client.arguments import to_timeout_s
from etcdpy.client.core.aio_streams import AsyncWatcher
from etcdpy.client.core.streams import StreamError
from etcdpy.client.results import Event
from etcdpy.client.watch_state import (
    CHECK_TIMEOUT_S,
    WATCH_ID,
    WatchState,
    busy_error,
    poll_deadline_s,
)
from etcdpy.exceptions import ClientClosedError, RequestError


class AsyncWatch:
    """An asynchronous iterator over the changes of a key or a key range, like `Watch`.

    It starts when it is awaited, entered with `async with`, or first iterated. Cancelling a task
    that waits for an event loses nothing, and the watch stays usable.
    """

    __slots__ = ("__weakref__", "_caller", "_is_waiting", "_state", "_timeout_s", "_watcher")

    def __init__(self, caller: AsyncCaller, state: WatchState, timeout: float | None, /) -> None:
        self._timeout_s = to_timeout_s(timeout, caller.timeout_s)
        self._caller = caller
        self._state = state
        self._is_waiting = False
        self._watcher = AsyncWatcher(caller.session)
        self._watcher.listen(state.log)
        self._watcher.add(state.options, state.start_revision)
        # A watch that is dropped without `close`, as after `break`, must not keep its stream.
        # At exit, closing it would make the wait fail on a loop in a daemon thread.
        weakref.finalize(self, _close_soon, caller, self._watcher).atexit = False

    @property
    def revision(self) -> int:
        """The revision up to which all events have been returned.

        A new watch with `start_revision=revision + 1` misses nothing. It repeats events only if
        this one has returned a part of a transaction.
        """
        if not (self._state.is_created or self._state.start_revision):
            raise RuntimeError("the revision is not known yet; await or enter the watch first")
        return self._state.revision

    @property
    def is_connected(self) -> bool:
        """Whether the watch is receiving changes, rather than reconnecting or ended.

        It is updated while the watch is iterated or polled. A member that hangs is noticed within
        15 seconds, and one without a leader within a few election timeouts.
        """
        has_ended = self._state.is_closed or self._state.error or self._caller.is_closed
        return self._watcher.is_connected and not has_ended

    async def poll(self, timeout: float | None = None) -> Event | None:
        """Return the next event, or None if there is none within `timeout` seconds.

        Without a timeout, it waits as long as necessary.

        Raises: CompactedError; FutureRevisionError; ClientClosedError if the watch or its client
        is closed.
        """
        deadline_s = poll_deadline_s(timeout, monotonic())
        state = self._state
        if not state.is_created:
            await self._start()
        while True:
            state.check()
            self._caller.check_open()
            if state.events:
                return state.events.popleft()
            if not await self._receive(deadline_s):
                return None

    async def close(self) -> None:
        """Cancel the watch and end its iteration. Closing it again does nothing."""
        if not self._caller.is_closed:
            self._caller.check_loop()
            self._watcher.close()
        self._state.is_closed = True

    def __await__(self) -> Generator[Any, None, Self]:
        return self._start().__await__()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Event:
        try:
            event = await self.poll()
        except ClientClosedError:
            if self._state.is_closed:
                raise StopAsyncIteration from None
            raise
        assert event is not None
        return event

    async def __aenter__(self) -> Self:
        return await self._start()

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __repr__(self) -> str:
        return self._state.describe("AsyncWatch")

    async def _start(self) -> Self:
        """Wait until the server has confirmed the watch."""
        state = self._state
        state.check()
        self._caller.check_open()
        deadline_s = poll_deadline_s(self._timeout_s, monotonic())
        if not state.is_created and not await self._receive(deadline_s):
            state.on_start_timeout(self._watcher.cause, self._timeout_s)
            self._watcher.close()
        state.check()
        return self

    async def _receive(self, deadline_s: float | None) -> bool:
        """Handle the next response or the end of the stream; return False at the deadline."""
        if self._is_waiting:
            raise busy_error()
        self._is_waiting = True
        try:
            if (check := self._state.find_rollback_check()) is not None:
                await self._caller.run(check, CHECK_TIMEOUT_S)
                self._state.on_rollback_check(None)
            elif (message := await self._watcher.poll(deadline_s)) is not None:
                self._state.on_response(message, self._watcher.position_of(WATCH_ID))
            else:
                return False
        except StreamError as error:
            self._state.on_failure(error.status, error.cause)
        except RequestError as error:
            if not self._state.on_rollback_check(error):
                return deadline_s is None or monotonic() < deadline_s
        finally:
            self._is_waiting = False
        if self._state.error is not None:
            self._watcher.close()
        return True


def _close_soon(caller: AsyncCaller, watcher: AsyncWatcher) -> None:
    """Close a stream from the garbage collector, which may run in any thread."""
    if caller.loop is not None and not caller.is_closed:
        with suppress(RuntimeError):  # the loop is closed
            caller.loop.call_soon_threadsafe(watcher.close)
