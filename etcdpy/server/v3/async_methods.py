"""gRPC methods that handle each call in a task, which is cancelled with the call."""

import asyncio
from collections.abc import Coroutine
from dataclasses import dataclass
from typing import Any

from etcdpy.base.tasks import spawn
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.methods import Method
from etcdpy.pb.wire import MalformedError
from etcdpy.server.v3.errors import decode_error


@dataclass(slots=True, eq=False, repr=False)
class _Running:
    """The task of a call, and the event that it waits for while the client is not reading."""

    task: asyncio.Task[None]
    drained: asyncio.Event | None = None


def _running(call: Call) -> _Running:
    assert isinstance(call.state, _Running)
    return call.state


async def send(call: Call, message: bytes) -> None:
    """Send a streaming response from `AsyncMethod.run`, and wait if there is backpressure."""
    call.send(message)
    if call.waiting_bytes:
        drained = _running(call).drained = asyncio.Event()
        await drained.wait()


class AsyncMethod(Method):
    """A gRPC method that handles each request in `run`. An exception becomes the error status."""

    def run(self, call: Call, message: bytes) -> Coroutine[Any, Any, None]:
        """Handle a call. Raises: MalformedError, RpcError."""
        raise NotImplementedError

    def on_message(self, call: Call, message: bytes) -> None:
        """Start the task for a call."""
        call.state = _Running(spawn(self._serve(call, message), "gRPC call"))

    def resume_writing(self, call: Call) -> None:
        """Wake the task, because the client has read everything that was sent."""
        if drained := _running(call).drained:
            drained.set()

    def on_cancel(self, call: Call) -> None:
        """Cancel the task, because the call was cancelled."""
        _running(call).task.cancel()

    async def _serve(self, call: Call, message: bytes) -> None:
        try:
            await self.run(call, message)
        except MalformedError as error:
            call.fail_with_error(decode_error(error))
        except Exception as error:
            call.fail_with_error(error)
