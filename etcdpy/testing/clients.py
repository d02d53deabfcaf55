"""The clients that a test server has handed out, and the only access to their internals."""

import asyncio
from collections.abc import Callable, Collection
from contextlib import ExitStack, suppress
from functools import partial
from weakref import WeakSet

from etcdpy.client.async_client import AsyncClient
from etcdpy.client.client import Client
from etcdpy.client.coordination.keeper import Keeper


class Clients:
    """Blocking clients are kept until `close`. Their owners close the asyncio ones."""

    def __init__(self) -> None:
        self.blocking: list[Client] = []
        self.asynchronous: WeakSet[AsyncClient] = WeakSet()

    def expire_leases(self, advance: Callable[[], Collection[int]]) -> None:
        """Call `advance`, which returns the IDs of the remaining leases; mark the others as lost.

        A client would otherwise find out at its next renewal, which is scheduled in real time.
        """
        clients: list[Client | AsyncClient] = [*self.blocking, *self.asynchronous]
        # List the leases first. One that is granted after `advance` would be missing from its
        # result, and would be marked as lost.
        known = [
            (client, lease) for client in clients for lease in _keeper_of(client).known_leases()
        ]
        remaining = advance()
        for client, lease in known:
            if lease.id not in remaining:
                _call_for(client, partial(_keeper_of(client).lose, lease))

    def close(self) -> None:
        """Close the blocking clients without releasing their locks, which could need a quorum."""
        with ExitStack() as cleanup:
            while self.blocking:
                client = self.blocking.pop()
                _keeper_of(client).forget_locks()
                cleanup.callback(client.close)


def _keeper_of(client: Client | AsyncClient) -> Keeper:
    return client._keeper  # noqa: SLF001 - a method would be public


def _call_for(client: Client | AsyncClient, callback: Callable[[], None]) -> None:
    """Call now, or in the client's event loop if that is not the running one."""
    loop = client._caller.loop if isinstance(client, AsyncClient) else None  # noqa: SLF001
    with suppress(RuntimeError):  # no loop is running
        if loop is asyncio.get_running_loop():
            loop = None
    if loop is None:
        callback()
    else:
        with suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(callback)
