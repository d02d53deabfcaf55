"""Calls with etcd-client-py, a Rust client based on tonic. It connects to all members.

Its locks use the server's Lock service, and are not covered.
"""

import asyncio
import sys
from collections.abc import Awaitable, Callable
from typing import Any

from etcd_client import (
    Client,
    Compare,
    CompareOp,
    CondVar,
    ConnectOptions,
    GRPCStatusError,
    Txn,
    TxnOp,
)

from tests.acceptance.clients.reporting import RETRY_DEADLINE_S, Reporter, order

DEADLINE_S = 10.0
reporter = Reporter()


async def attempt(name: str, call: Callable[..., Awaitable[Any]], *arguments: Any) -> None:
    """Make a call, and report its result or its exception."""
    try:
        reporter.report(name, shown(await call(*arguments)))
    except Exception as error:
        reporter.report_error(name, error)


def shown(value: Any) -> Any:
    """Convert the client's lists of integers to bytes."""
    if isinstance(value, list) and value and all(isinstance(one, int) for one in value):
        return bytes(value)
    if isinstance(value, list | tuple):
        return [shown(one) for one in value]
    return value if isinstance(value, bytes | str | int | None) else str(type(value).__name__)


async def retry(call: Callable[..., Awaitable[Any]], *arguments: Any) -> Any:
    """Retry a call until it succeeds."""
    async with asyncio.timeout(RETRY_DEADLINE_S):
        while True:
            try:
                return await call(*arguments)
            except Exception:
                await asyncio.sleep(0.05)


async def keys(client: Any) -> None:
    """Put, get and delete single keys and prefixes."""
    await attempt("get absent", client.get, b"a")
    for key, value in ((b"a", b"1"), (b"d", b"root"), (b"d/1", b"1"), (b"d/2/3", b"\0\xff")):
        await attempt(f"put {key!r}", client.put, key, value)
    await attempt("get", client.get, b"a")
    await attempt("get_prefix", client.get_prefix, b"d")
    await attempt("keys_prefix", client.keys_prefix, b"d/")
    await attempt("delete", client.delete, b"d")
    await attempt("delete absent", client.delete, b"d")
    await attempt("delete_prefix", client.delete_prefix, b"d/")
    await attempt("get_prefix after", client.get_prefix, b"d")
    await attempt("put empty key", client.put, b"", b"x")


async def transactions(client: Any) -> None:
    """Run transactions with every kind of comparison."""
    compares = {
        "value": Compare.value(b"a", CompareOp.EQUAL, b"1"),
        "version": Compare.version(b"a", CompareOp.GREATER, 1),
        "created": Compare.create_revision(b"absent", CompareOp.EQUAL, 0),
        "changed": Compare.mod_revision(b"a", CompareOp.NOT_EQUAL, 0),
        "lease": Compare.lease(b"a", CompareOp.EQUAL, 0),
        "prefix": Compare.version(b"a", CompareOp.GREATER, 0).with_prefix(),
    }
    for name, compare in compares.items():
        succeeded = [TxnOp.put(b"t", name.encode()), TxnOp.get(b"t")]
        txn = Txn().when([compare]).and_then(succeeded).or_else([TxnOp.delete(b"t")])
        reporter.report(f"txn {name}", (await client.txn(txn)).succeeded())
        await attempt(f"after {name}", client.get, b"t")
    twice = Txn().and_then([TxnOp.put(b"t", b"1"), TxnOp.put(b"t", b"2")])
    await attempt("txn twice", client.txn, twice)


async def leases(client: Any) -> None:
    """Make the lease calls. The client reports only whether they succeed."""
    await attempt("lease_grant", client.lease_grant, 60)
    for name in ("lease_time_to_live", "lease_keep_alive", "lease_revoke"):
        await attempt(name, getattr(client, name), 12345)


async def watches(client: Any) -> None:
    """Watch a key, a prefix, and a single event.

    Each watch has its own keys, because it may start on a member that lags behind the last writes.
    """
    for name, watch, key, count, is_once in (
        ("watch", client.watch, b"w1", 2, False),
        ("watch_prefix", client.watch_prefix, b"w2", 4, False),
        ("watch once", client.watch, b"w3", 1, True),
    ):
        ready = CondVar()
        events = watch(key, once=is_once, ready_event=ready)
        waiting = asyncio.create_task(first_events(events, count))
        await ready.wait()
        await client.put(key, b"123")
        await client.delete(key)
        await client.put(key + b"/child", b"hello")
        await client.delete_prefix(key)
        reporter.report(name, await waiting)


async def first_events(watch: Any, count: int) -> list[Any]:
    """Return the first `count` events of a watch."""
    events: list[Any] = []
    async with asyncio.timeout(DEADLINE_S):
        async for event in watch:
            events.append([str(event.event), shown(event.key), shown(event.value)])
            if len(events) == count:
                break
    return events


async def main() -> None:
    """Make all calls twice, before and after the loss of a member."""
    options = ConnectOptions().with_timeout(DEADLINE_S).with_connect_timeout(DEADLINE_S)
    async with Client(sys.argv[1:], options).connect() as client:
        for is_last in (False, True):
            await retry(client.delete_prefix, b"")
            for part in (keys, transactions, leases, watches):
                await part(client)
            if not is_last:
                await asyncio.to_thread(order, "kill")
                await asyncio.to_thread(order, "start")
    reporter.report("end", GRPCStatusError.__name__)


if __name__ == "__main__":
    asyncio.run(main())
