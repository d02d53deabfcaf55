"""Waiters: objects that receive the outcome of a proposal, a read index or a similar operation.

A waiter has the `done`, `set_result` and `set_exception` methods of a future. Unlike a future, it
runs its continuation immediately, so it costs no task and no extra event loop iteration.
"""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any

from etcdpy.base.error_texts import RAFT_INTERNAL
from etcdpy.base.errors import EtcdError
from etcdpy.http.grpc.calls import Call
from etcdpy.mvcc.command import Command
from etcdpy.server.v3.backend import Backend
from etcdpy.server.v3.errors import fail_call


class CallWaiter:
    """Base class of waiters that continue a gRPC call. Any error becomes the call's status."""

    __slots__ = ("_is_done", "call")

    def __init__(self, call: Call) -> None:
        self.call = call
        self._is_done = False

    def finish(self, result: Any, /) -> None:
        """Continue the call with the result. Raises: EtcdError, RpcError."""
        raise NotImplementedError

    def done(self) -> bool:
        """Return whether the result has arrived or the call has ended."""
        return self._is_done or self.call.is_over

    def set_result(self, result: Any, /) -> None:
        """Call `finish`. This must not raise, because it runs inside the Raft or apply loop."""
        self._is_done = True
        try:
            self.finish(result)
        except Exception as error:
            fail_call(self.call, error)

    def set_exception(self, error: EtcdError, /) -> None:
        """End the call with the error."""
        fail_call(self.call, error)


class PacedWaiter(CallWaiter):
    """Waits for its result, and then for its client's turn in the read budget.

    One read index or password check can release thousands of calls. A later read is still
    linearizable.
    """

    __slots__ = ()

    def set_result(self, result: Any, /) -> None:
        """Call `finish`, now or in a later iteration."""
        self._is_done = True
        call = self.call
        call.sender.run_in_turn(call.head.token, partial(self._take_turn, result))

    def _take_turn(self, result: Any) -> None:
        try:
            if not self.call.is_over:
                self.finish(result)
        except Exception as error:
            fail_call(self.call, error)

    def set_exception(self, error: EtcdError, /) -> None:
        """End the call with the error, now or in a later iteration."""
        self._is_done = True
        call = self.call
        call.sender.run_in_turn(call.head.token, partial(fail_call, call, error))


class Continuation(PacedWaiter):
    """Continues a gRPC call by passing the result to a function."""

    __slots__ = ("_callback",)

    def __init__(self, call: Call, callback: Callable[[Any], None]) -> None:
        super().__init__(call)
        self._callback = callback

    def finish(self, result: Any, /) -> None:
        """Pass the result to the function."""
        self._callback(result)


class BackgroundWaiter:
    """A waiter for work that belongs to no single call. Its callbacks must not raise."""

    __slots__ = ("_is_done", "_on_error", "_on_success")

    def __init__(
        self, on_success: Callable[[], None], on_error: Callable[[EtcdError], None]
    ) -> None:
        self._on_success = on_success
        self._on_error = on_error
        self._is_done = False

    def done(self) -> bool:
        """Return whether the outcome has arrived."""
        return self._is_done

    def set_result(self, _result: object, /) -> None:
        """Call `on_success`."""
        self._is_done = True
        self._on_success()

    def set_exception(self, error: EtcdError, /) -> None:
        """Call `on_error`."""
        self._is_done = True
        self._on_error(error)

    def propose(self, backend: Backend, command: Command) -> None:
        """Propose a command. Any failure calls `on_error`, so that no job waits for it forever."""
        try:
            backend.propose(command, self)
        except EtcdError as error:
            self.set_exception(error)
        except Exception:
            self.set_exception(EtcdError(RAFT_INTERNAL, b"unexpected error"))
            raise


async def wait_for_read_index(backend: Backend) -> None:
    """Wait until this member has applied every write acknowledged so far. Raises: EtcdError."""
    applied: asyncio.Future[int] = asyncio.get_running_loop().create_future()
    backend.linearize(applied)
    await applied
