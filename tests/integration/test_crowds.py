"""What only shows in a crowd: thousands of calls given up, watches not read, streams cut, leases.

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

pytestmark = [pytest.mark.soak, pytest.mark.timeout(900)]

AT_ONCE = 64
MB = 1 << 20
EVERYTHING = {"key": b"\0", "range_end": b"\0"}


async def ask(client: Client, method: str, request: Message, kind: type[Any]) -> Any:
    """Return the answer to a call that has to succeed."""
    answer = await client.call(f"/etcdserverpb.{method}", request.SerializeToString())
    assert answer.status.is_ok, answer.status
    return kind.FromString(answer.message)


async def each(numbers: Iterable[int], work: Callable[[int], Awaitable[object]]) -> None:
    """Do the same for each number, some at once."""
    left = iter(numbers)

    async def go_on() -> None:
        for number in left:
            await work(number)

    await asyncio.gather(*(go_on() for _ in range(AT_ONCE)))


async def put(client: Client, key: str, value: bytes = b"", lease: int = 0) -> int:
    request = rpc.PutRequest(key=key.encode(), value=value, lease=lease)
    return (await ask(client, "KV/Put", request, rpc.PutResponse)).header.revision


async def watch(client: Client, since: int) -> Stream:
    stream = await client.open("/etcdserverpb.Watch/Watch")
    create = rpc.WatchCreateRequest(**EVERYTHING, start_revision=since)
    stream.send(rpc.WatchRequest(create_request=create).SerializeToString())
    return stream


def test_calls_that_are_given_up_harm_nobody(tmp_path: Path) -> None:
    """Members have the same keys after thousands of calls that had hardly any time."""

    async def run(urls: list[str]) -> set[int]:
        source = random.Random(3)
        clients = [Client(url) for url in urls]
        await each(range(500), lambda n: put(clients[0], f"k{n}", b"x" * 1000))
        puts = [
            rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=b"1")) for key in (b"a", b"b")
        ]
        reads = [rpc.RequestOp(request_range=rpc.RangeRequest(**EVERYTHING))]
        texts = [
            rpc.TxnRequest(success=part).SerializeToString() for part in (puts, reads, puts + reads)
        ]

        async def hurry(number: int) -> None:
            client = clients[number % 3]
            time_s = source.random() * 0.005
            await client.call("/etcdserverpb.KV/Txn", source.choice(texts), timeout_s=time_s)
            if source.random() < 0.01:
                await client.close()  # with the calls of others on it

        await each(range(3000), hurry)
        revision = await put(clients[0], "last")
        for client in clients:
            await ask(client, "KV/Range", rpc.RangeRequest(key=b"last"), rpc.RangeResponse)
        request = rpc.HashKVRequest(revision=revision)
        hashes = [
            (await ask(client, "Maintenance/HashKV", request, rpc.HashKVResponse)).hash
            for client in clients
        ]
        for client in clients:
            await client.close()
        return set(hashes)

    with Cluster(Kind.ETCDPY, tmp_path, 3) as cluster:
        assert len(asyncio.run(run(start(cluster).client_urls))) == 1
        assert len(cluster.running) == 3


def test_watches_that_are_not_read_hold_nobody_and_miss_nothing(
    tmp_path: Path, record_property: Callable[[str, object], None]
) -> None:
    """A thousand of them are a position each: they hear everything later, or that it is gone."""
    writes, streams, per_client = 50_000, 1000, 50

    async def hear(stream: Stream, last: int) -> None:
        """Take the events up to `last` in order, or the notice that they are gone."""
        expected = 0
        while (message := await stream.receive()) is not None:
            told = rpc.WatchResponse.FromString(message)
            if told.canceled:
                assert told.compact_revision > expected
                return
            for event in told.events:
                assert event.kv.mod_revision == (expected or event.kv.mod_revision)
                expected = event.kv.mod_revision + 1
            if expected > last:
                return
        raise AssertionError(f"ended at {expected}: {stream.status}")

    async def run(member: Member) -> None:
        process, writer = psutil.Process(member.pid), Client(member.client_url)
        clients = [Client(member.client_url) for _ in range(streams // per_client)]
        first = await put(writer, "k")
        watching = [await watch(client, first) for client in clients for _ in range(per_client)]
        before = process.memory_info().rss
        begin_s = time.monotonic()
        await each(range(writes), lambda n: put(writer, f"k{n % 100}", b"x" * 50))
        took_s = time.monotonic() - begin_s
        grown = (process.memory_info().rss - before) / MB
        record_property("tally", f"{writes / took_s:.0f} writes a second, {grown:.0f} MB more")
        assert grown < 150
        last = await put(writer, "k")
        compaction = rpc.CompactionRequest(revision=last - 1000)
        await ask(writer, "KV/Compact", compaction, rpc.CompactionResponse)
        await asyncio.gather(*(hear(stream, last) for stream in watching))
        for client in (writer, *clients):
            await client.close()

    with Member(Kind.ETCDPY, tmp_path) as member:
        asyncio.run(run(member.start()))


def test_nothing_is_left_of_streams_that_were_cut(tmp_path: Path) -> None:
    """Ten thousand watches end with their connections, at any moment."""

    async def run(member: Member) -> None:
        process, source = psutil.Process(member.pid), random.Random(19)

        async def cut(_: int) -> None:
            client = Client(member.client_url)
            for _ in range(10):
                await watch(client, source.choice([0, 1]))
            await asyncio.sleep(source.random() * 0.02)
            await client.close()

        sizes, files = [], []
        for _ in range(3):
            await each(range(350), cut)
            await asyncio.sleep(1.0)
            sizes.append(process.memory_info().rss / MB)
            files.append(process.num_fds())
        assert files[0] == files[1] == files[2]
        assert sizes[2] - sizes[0] < 10, sizes

    with Member(Kind.ETCDPY, tmp_path) as member:
        asyncio.run(run(member.start()))


def test_a_wave_of_leases_that_end_holds_nobody(
    tmp_path: Path, record_property: Callable[[str, object], None]
) -> None:
    """They all begin anew with a new leader, end together, and writes go on meanwhile."""
    count, ttl_s = 50_000, 60

    async def run(cluster: Cluster) -> None:
        client = Client(cluster.client_urls[0])

        async def grant(number: int) -> None:
            request = rpc.LeaseGrantRequest(ID=number + 1, TTL=ttl_s)
            await ask(client, "Lease/LeaseGrant", request, rpc.LeaseGrantResponse)
            await put(client, f"k{number}", lease=number + 1)

        await each(range(count), grant)
        leader = await asyncio.to_thread(cluster.leader)
        await asyncio.to_thread(leader.kill)
        await client.close()
        await asyncio.to_thread(cluster.leader)
        client = Client(cluster.running[0].client_url)
        begin_s, slowest_s, left = time.monotonic(), 0.0, count
        while left:
            asked_s = time.monotonic()
            await put(client, "beside")
            slowest_s = max(slowest_s, time.monotonic() - asked_s)
            request = rpc.RangeRequest(key=b"k", range_end=b"l", count_only=True)
            left = (await ask(client, "KV/Range", request, rpc.RangeResponse)).count
            assert time.monotonic() < begin_s + ttl_s + 240
            await asyncio.sleep(0.05)
        took_s = time.monotonic() - begin_s - ttl_s
        record_property("tally", f"gone in {took_s:.0f} s, slowest write {slowest_s:.2f} s")
        assert slowest_s < 2
        await client.close()

    with Cluster(Kind.ETCDPY, tmp_path, 3) as cluster:
        asyncio.run(run(start(cluster)))
