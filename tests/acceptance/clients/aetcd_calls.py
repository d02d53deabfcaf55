"""Calls with aetcd. It connects to a single member, the last in the list."""

import asyncio
import sys
from collections.abc import Awaitable, Callable
from typing import Any

import aetcd

from tests.acceptance.clients.reporting import RETRY_DEADLINE_S, Reporter, order

DEADLINE_S = 10
LOSS_COUNT = 30
reporter = Reporter()


async def attempt(
    name: str, call: Callable[..., Awaitable[Any]], *arguments: Any, **named: Any
) -> None:
    """Make a call, and report its result or its exception."""
    try:
        reporter.report(name, await call(*arguments, **named))
    except Exception as error:
        reporter.report_error(name, error)


async def retry(call: Callable[..., Awaitable[Any]], *arguments: Any) -> Any:
    """Retry a call until it succeeds."""
    async with asyncio.timeout(RETRY_DEADLINE_S):
        while True:
            try:
                return await call(*arguments)
            except aetcd.ClientError:
                await asyncio.sleep(0.05)


async def keys(client: Any) -> None:
    """Put, get and delete single keys and ranges."""
    await attempt("get absent", client.get, b"a")
    for key, value in ((b"a", b"1"), (b"b", b"3"), (b"c", b"2"), (b"d/x", b"\0\xff")):
        await attempt(f"put {key!r}", client.put, key, value)
    await attempt("put prev_kv", client.put, b"a", b"11", prev_kv=True)
    await attempt("get", client.get, b"a")
    await attempt("get serializable", client.get, b"d/x", serializable=True)
    await attempt("get_prefix", client.get_prefix, b"d/")
    await attempt("get_range", client.get_range, b"a", b"c")
    for target in ("key", "version", "create", "mod", "value"):
        await attempt(f"sort {target}", client.get_all, sort_order="descend", sort_target=target)
    await attempt("keys_only", client.get_all, keys_only=True)
    await attempt("replace", client.replace, b"a", b"11", b"12")
    await attempt("replace other", client.replace, b"a", b"11", b"12")
    await attempt("delete", client.delete, b"c", prev_kv=True)
    await attempt("delete absent", client.delete, b"c")
    await attempt("delete_range", client.delete_range, b"b", b"c", prev_kv=True)
    await attempt("delete_prefix", client.delete_prefix, b"d/", prev_kv=True)
    await attempt("put empty key", client.put, b"", b"x")


async def transactions(client: Any) -> None:
    """Run both branches of a transaction, and one that is rejected."""
    parts = client.transactions
    compare = [parts.value(b"a") == b"12", parts.version(b"a") > 1, parts.create(b"absent") == 0]
    success = [parts.put(b"t", b"1"), parts.get(b"a"), parts.delete(b"a", prev_kv=True)]
    await attempt("txn", client.transaction, compare, success, [])
    await attempt("txn else", client.transaction, compare, success, [parts.get(b"t")])
    twice = [parts.put(b"t", b"1"), parts.put(b"t", b"2")]
    await attempt("txn twice", client.transaction, [], twice, [])


async def leases(client: Any) -> None:
    """Revoke a lease, refresh one, request a duplicate ID, and let one expire."""
    lease = await client.lease(60, lease_id=77)
    reporter.report("lease", [lease.id, lease.ttl])
    await attempt("lease again", client.lease, 60, lease_id=77)
    await client.put(b"leased", b"1", lease=lease)
    reporter.report("granted, keys", [await lease.granted_ttl(), list(await lease.keys())])
    reporter.report("refresh", (await lease.refresh()).TTL)
    await attempt("revoke", lease.revoke)
    await attempt("revoked", client.get, b"leased")
    await attempt("revoke again", lease.revoke)
    await attempt("unknown lease", client.put, b"leased", b"1", lease=12345)
    short = await client.lease(2)
    await client.put(b"short", b"1", lease=short)
    await attempt("expired", client.watch_once, b"short", timeout=DEADLINE_S)


async def locks(client: Any, other: Any) -> None:
    """Hold a lock, and pass it to a waiting client."""
    async with client.lock(b"door", ttl=20) as lock:
        reporter.report("held", await lock.is_acquired())
        next_one = other.lock(b"door", ttl=20)
        reporter.report("held by another", await next_one.acquire(timeout=0))
        reporter.report("lock's refresh", (await lock.refresh()).TTL)
        waiting = asyncio.create_task(next_one.acquire(timeout=DEADLINE_S))
        await asyncio.sleep(0.2)
        reporter.report("waiting", waiting.done())
    reporter.report("held after", await lock.is_acquired())
    reporter.report("free", [await waiting, await next_one.is_acquired(), await next_one.release()])


async def watches(client: Any) -> None:
    """Watch from the current, a past and a compacted revision, with a filter, and cancel."""
    begin = (await client.put(b"w/a", b"1")).header.revision
    watch = await client.watch_prefix(b"w/", prev_kv=True)
    await client.put(b"w/a", b"2")
    await client.put(b"w/b", b"1")
    await client.delete_prefix(b"w/")
    reporter.report("watch", await first_events(watch, 4))
    await watch.cancel()
    reporter.report("after cancel", await first_events(watch, 1))
    past = await client.watch_prefix(b"w/", start_revision=begin)
    reporter.report("watch the past", await first_events(past, 5))
    removals = await client.watch_prefix(
        b"w/", start_revision=begin, kind=aetcd.rtypes.EventKind.DELETE
    )
    reporter.report("watch removals", await first_events(removals, 2))
    await attempt("nothing to see", client.watch_once, b"w/a", timeout=0.2)
    await attempt("compact", client.compact, begin + 2, physical=True)
    await attempt("compact again", client.compact, begin + 2)
    await attempt("compact the future", client.compact, begin + 1000)
    try:
        await first_events(await client.watch_prefix(b"w/", start_revision=begin), 1)
    except aetcd.RevisionCompactedError as error:
        reporter.report("watch what is compacted", error.compacted_revision - reporter.base)


async def first_events(watch: Any, count: int) -> list[Any]:
    """Return the first `count` events of a watch, or fewer if it ends."""
    events: list[Any] = []
    async with asyncio.timeout(DEADLINE_S):
        async for event in watch:
            events.append(event)
            if len(events) == count:
                break
    return events


async def cluster(client: Any) -> None:
    names = [member.name async for member in client.members()]
    reporter.report("members", sorted(names))
    status = await client.status()
    reporter.report("status", [bool(status.leader), status.raft_index > 0, status.raft_term > 0])


async def leader_loss(client: Any) -> None:
    """Kill and restart the leader, while writes and watches continue."""
    watch = await client.watch_prefix(b"loss/")
    lease = await client.lease(30)
    await client.put(b"kept", b"1", lease=lease)
    for count in range(LOSS_COUNT):
        if count == LOSS_COUNT // 3:
            await asyncio.to_thread(order, "kill")
        if count == 2 * LOSS_COUNT // 3:
            await asyncio.to_thread(order, "start")
        await retry(client.put, b"loss/%02d" % count, b"x")
    reporter.report("written", [kv.key for kv in await client.get_prefix(b"loss/")])
    reporter.report("kept", [(await client.get(b"kept")).value, (await lease.refresh()).TTL])
    received: dict[bytes, None] = {}
    try:
        async for event in watch:
            received[event.kv.key] = None
            if len(received) == LOSS_COUNT:
                break
    except aetcd.ClientError as error:
        reporter.report("watch has ended", type(error).__name__)
    reporter.report("received", list(received))


async def main() -> None:
    """Make all calls twice, before and after the loss of a member."""
    port = int(sys.argv[-1].rpartition(":")[2])
    async with (
        aetcd.Client("127.0.0.1", port, timeout=DEADLINE_S) as client,
        aetcd.Client("127.0.0.1", port, timeout=DEADLINE_S) as other,
    ):
        for is_last in (False, True):
            await retry(client.delete_range, b"\0", b"\0")
            reporter.base = (await client.put(b"begin", b"x")).header.revision
            for part in (keys, transactions, leases, watches, cluster):
                await part(client)
            await locks(client, other)
            if not is_last:
                await leader_loss(client)
    reporter.report("end", None)


if __name__ == "__main__":
    asyncio.run(main())
