"""Limits the gateway's concurrent calls to `--max-concurrent-streams`.

etcd's gateway sends the requests of all its clients over one gRPC connection, so the limit applies
to their sum, and further requests wait for a free stream.
Source: spec/v3/gateway.md section 4.
"""

import asyncio
from functools import partial

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.exchange import Exchange
from etcdpy.http.grpc.client_call import TIMED_OUT, Status
from etcdpy.http.overload.flow_control import FlowControl


class CallSlots:
    """Grants call slots in order of arrival.

    The queue needs no limit of its own, because the number of connections is limited.
    """

    def __init__(self, count: int) -> None:
        self._free = asyncio.Semaphore(count)

    async def acquire(self, exchange: Exchange, deadline_s: float | None) -> Status | None:
        """Acquire a slot, or return an error if the client disconnects or the deadline passes.

        `deadline_s` is a time on the event loop's clock.
        """
        if not self._free.locked():
            await self._free.acquire()
            return None
        try:
            async with asyncio.timeout_at(deadline_s) as timeout:
                FlowControl(exchange, on_disconnect=partial(_expire, timeout))
                await self._free.acquire()
        except TimeoutError:
            # `_expire` moves the timeout when the client disconnects.
            has_left = timeout.when() != deadline_s
            return Status(Code.CANCELED, "context canceled") if has_left else TIMED_OUT
        finally:
            exchange.responder = None
        return None

    async def wait(self) -> None:
        """Acquire a slot, in a task that is cancelled when its call ends."""
        await self._free.acquire()

    def release(self) -> None:
        """Release a slot after its call has ended."""
        self._free.release()


def _expire(timeout: asyncio.Timeout) -> None:
    if not timeout.expired():
        timeout.reschedule(0)
