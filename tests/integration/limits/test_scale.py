"""Behaviour at scale: thousands of cancelled calls, unread watches, cut streams and leases.

Source: spec/v3/lessons.md, 3, 13, 19 and 23.
"""

import asyncio
import random
import time
from collections.abc import Awaitable, Callable, Iterable
from pathlib import Path
from typing import Any

import psutil
import pytest
from google.protobuf.message import Message

from etcdpy.http.grpc.client import Client, Stream
from etcdpy.pb import rpc_pb2 as rpc
from tests.conformance.v3.player import start
from tests.harness.cluster import Cluster
from tests.harness.process import Kind, Member

pytestmark = pytest.mark.soak

AT_ONCE = 64
MB = 1 << 20
EVERYTHING = {"key": b"\0", "range_end": b"\0"}


async def checked_call(client: Client, method: str, request: Message, kind: type[Any]) -> Any:
    """Return the response to a call that must succeed."""
    response = await client.call(f"/etcdserverpb.{method}", request.SerializeToString())
    assert response.status.is_ok, response.status
    return kind.FromString(response.message)


async def run_concurrently(
    numbers: Iterable[int], work: Callable[[int], Awaitable[object]]
) -> None:
    """Run `work` for each number, with limited concurrency."""
    left = iter(numbers)

    async def worker() -> None:
        for number in left:
            await work(number)

    await asyncio.gather(*(worker() for _ in range(AT_ONCE)))


async def put(client: Client, key: str, value: bytes = b"", lease: int = 0) -> int:
    request = rpc.PutRequest(key=key.encode(), value=value, lease=lease)
    return (await checked_call(client, "KV/Put", request, rpc.PutResponse)).header.revision


async def watch(client: Client, since: int) -> Stream:
    stream = await client.open("/etcdserverpb.Watch/Watch")
    create = rpc.WatchCreateRequest(**EVERYTHING, start_revision=since)
    stream.send(rpc.WatchRequest(create_request=create).SerializeToString())
    return stream


def test_cancelled_calls_do_not_make_members_diverge(tmp_path: Path) -> None:
    """Members have the same keys after thousands of calls with very short deadlines."""

    async def run(urls: list[str]) -> set[int]:
        source = random.Random(3)
        clients = [Client(url) for url in urls]
        await run_concurrently(range(500), lambda n: put(clients[0], f"k{n}", b"x" * 1000))
        puts = [
            rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=b"1")) for key in (b"a", b"b")
        ]
        reads = [rpc.RequestOp(request_range=rpc.RangeRequest(**EVERYTHING))]
        texts = [
            rpc.TxnRequest(success=part).SerializeToString() for part in (puts, reads, puts + reads)
        ]

        async def call_with_short_deadlines(number: int) -> None:
            client = clients[number % 3]
            time_s = source.random() * 0.005
            await client.call("/etcdserverpb.KV/Txn", source.choice(texts), timeout_s=time_s)
            if source.random() < 0.01:
                await client.close()  # other calls are in flight on it

        await run_concurrently(range(3000), call_with_short_deadlines)
        revision = await put(clients[0], "last")
        for client in clients:
            await checked_call(client, "KV/Range", rpc.RangeRequest(key=b"last"), rpc.RangeResponse)
        request = rpc.HashKVRequest(revision=revision)
        hashes = [
            (await checked_call(client, "Maintenance/HashKV", request, rpc.HashKVResponse)).hash
            for client in clients
        ]
        for client in clients:
            await client.close()
        return set(hashes)

    with Cluster(Kind.ETCDPY, tmp_path, 3) as cluster:
        assert len(asyncio.run(run(start(cluster).client_urls))) == 1
        assert len(cluster.running) == 3


def test_unread_watches_block_no_writes_and_miss_no_events(
    tmp_path: Path, record_property: Callable[[str, object], None]
) -> None:
    """Each of a thousand watches later gets all of its events, or a compaction error."""
    writes = 50_000
    streams = 1000
    per_client = 50

    async def read_events(stream: Stream, last: int) -> None:
        """Read the events up to `last` in order, or the compaction error."""
        expected = 0
        while (message := await stream.receive()) is not None:
            received = rpc.WatchResponse.FromString(message)
            if received.canceled:
                assert received.compact_revision > expected
                return
            for event in received.events:
                assert event.kv.mod_revision == (expected or event.kv.mod_revision)
                expected = event.kv.mod_revision + 1
            if expected > last:
                return
        raise AssertionError(f"ended at {expected}: {stream.status}")

    async def run(member: Member) -> None:
        process = psutil.Process(member.pid)
        writer = Client(member.client_url)
        clients = [Client(member.client_url) for _ in range(streams // per_client)]
        first = await put(writer, "k")
        watching = [await watch(client, first) for client in clients for _ in range(per_client)]
        before = process.memory_info().rss
        start_s = time.monotonic()
        await run_concurrently(range(writes), lambda n: put(writer, f"k{n % 100}", b"x" * 50))
        took_s = time.monotonic() - start_s
        grown = (process.memory_info().rss - before) / MB
        record_property("tally", f"{writes / took_s:.0f} writes a second, {grown:.0f} MB more")
        assert grown < 150
        last = await put(writer, "k")
        compaction = rpc.CompactionRequest(revision=last - 1000)
        await checked_call(writer, "KV/Compact", compaction, rpc.CompactionResponse)
        await asyncio.gather(*(read_events(stream, last) for stream in watching))
        for client in (writer, *clients):
            await client.close()

    with Member(Kind.ETCDPY, tmp_path) as member:
        asyncio.run(run(member.start()))


def test_cut_streams_leave_nothing_behind(tmp_path: Path) -> None:
    """Ten thousand watches are closed with their connections, at random moments."""

    async def run(member: Member) -> None:
        process = psutil.Process(member.pid)
        source = random.Random(19)

        async def cut(_: int) -> None:
            client = Client(member.client_url)
            for _ in range(10):
                await watch(client, source.choice([0, 1]))
            await asyncio.sleep(source.random() * 0.02)
            await client.close()

        sizes = []
        files = []
        for _ in range(3):
            await run_concurrently(range(350), cut)
            await asyncio.sleep(1.0)
            sizes.append(process.memory_info().rss / MB)
            files.append(process.num_fds())
        assert files[0] == files[1] == files[2]
        assert sizes[2] - sizes[0] < 10, sizes

    with Member(Kind.ETCDPY, tmp_path) as member:
        asyncio.run(run(member.start()))


def test_a_mass_expiry_of_leases_does_not_block_writes(
    tmp_path: Path, record_property: Callable[[str, object], None]
) -> None:
    """A new leader renews all leases at once, so they expire together while writes continue."""
    count = 50_000
    ttl_s = 60

    async def run(cluster: Cluster) -> None:
        client = Client(cluster.client_urls[0])

        async def grant(number: int) -> None:
            request = rpc.LeaseGrantRequest(ID=number + 1, TTL=ttl_s)
            await checked_call(client, "Lease/LeaseGrant", request, rpc.LeaseGrantResponse)
            await put(client, f"k{number}", lease=number + 1)

        await run_concurrently(range(count), grant)
        leader = await asyncio.to_thread(cluster.leader)
        await asyncio.to_thread(leader.kill)
        await client.close()
        await asyncio.to_thread(cluster.leader)
        client = Client(cluster.running[0].client_url)
        start_s = time.monotonic()
        slowest_s = 0.0
        left = count
        while left:
            requested_s = time.monotonic()
            await put(client, "beside")
            slowest_s = max(slowest_s, time.monotonic() - requested_s)
            request = rpc.RangeRequest(key=b"k", range_end=b"l", count_only=True)
            left = (await checked_call(client, "KV/Range", request, rpc.RangeResponse)).count
            assert time.monotonic() < start_s + ttl_s + 240
            await asyncio.sleep(0.05)
        took_s = time.monotonic() - start_s - ttl_s
        record_property("tally", f"gone in {took_s:.0f} s, slowest write {slowest_s:.2f} s")
        assert slowest_s < 2
        await client.close()

    with Cluster(Kind.ETCDPY, tmp_path, 3) as cluster:
        asyncio.run(run(start(cluster)))
