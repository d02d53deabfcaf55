"""Lengthy: a method whose answer takes a task, which ends with its caller."""

import asyncio
from collections.abc import Coroutine
from dataclasses import dataclass
from typing import Any

from etcdpy.base.tasks import spawn
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.methods import Method
from etcdpy.pb.wire import MalformedError
from etcdpy.v3.errors import decode_error


@dataclass(slots=True)
class _Running:
    """The task of a call, and what it waits for while its client does not read."""

    task: asyncio.Task[None]
    taken: asyncio.Event | None = None


def _running(call: Call) -> _Running:
    assert isinstance(call.state, _Running)
    return call.state


async def send(call: Call, message: bytes) -> None:
    """Send one of several answers in `AsyncMethod.run`; go on when the client has taken it."""
    call.send(message)
    if call.waiting_bytes:
        taken = _running(call).taken = asyncio.Event()
        await taken.wait()


class AsyncMethod(Method):
    """Has `run` answer each call; what that raises is what the client is told."""

    def run(self, call: Call, message: bytes) -> Coroutine[Any, Any, None]:
        """Answer a call.  Raises: MalformedError, RpcError."""
        raise NotImplementedError

    def on_message(self, call: Call, message: bytes) -> None:
        """Begin."""
        call.state = _Running(spawn(self._serve(call, message), "gRPC call"))

    def resume_writing(self, call: Call) -> None:
        """Hear that the client has taken all."""
        if taken := _running(call).taken:
            taken.set()

    def on_cancel(self, call: Call) -> None:
        """Hear that nobody waits any more."""
        _running(call).task.cancel()

    async def _serve(self, call: Call, message: bytes) -> None:
        try:
            await self.run(call, message)
        except MalformedError as error:
            call.fail_with_error(decode_error(error))
        except Exception as error:
            call.fail_with_error(error)
