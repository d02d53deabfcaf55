"""If only one of two members can dial the other, its stream carries messages both ways."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from etcdpy.cluster.peers.protocol import Cause
from etcdpy.cluster.peers.stream import OutgoingStream
from tests.http.peering import (
    Node,
    append,
    closed_port_url,
    faster,
    heartbeat,
    run,
    stop_all,
    until,
)


@asynccontextmanager
async def one_way_pair(**changes: object) -> AsyncIterator[tuple[Node, Node]]:
    """Yield the connected members 1 and 2. Member 1 has a wrong URL for member 2."""
    one = Node(1, faster(**changes))
    two = Node(2, faster(**changes))
    two.transport.update_self([closed_port_url()])
    one.transport.add_peer(2, [closed_port_url()])
    two.knows(one)
    try:
        await one.start()
        await two.start()
        await until(lambda: one.has(two) and two.has(one), "connected")
        yield one, two
    finally:
        await stop_all([one, two])


def test_messages_arrive_in_order_in_both_directions() -> None:
    async def test() -> None:
        async with one_way_pair() as (one, two):
            for i in range(200):
                one.send(heartbeat(1, 2, i), heartbeat(1, 2, i + 1000))
                two.send(heartbeat(2, 1, i))
                await asyncio.sleep(0)
            await until(lambda: len(two.driver.messages) == 400, "member 1's messages have arrived")
            await until(lambda: len(one.driver.messages) == 200, "member 2's messages have arrived")
            assert one.driver.contexts == list(range(200))
            assert two.driver.contexts == [i + k for i in range(200) for k in (0, 1000)]
            assert one.driver.unreachable == []
            assert two.driver.unreachable == []

    run(test)


def test_large_batches_go_both_ways_at_once() -> None:
    """The batches exceed the buffers, so each side must wait for the other to read."""

    async def test() -> None:
        async with one_way_pair(write_bytes_max=64 << 10, queue_bytes_max=64 << 20) as (one, two):
            for i in range(200):
                one.send(append(1, 2, i + 1, bytes(100_000)))
                two.send(append(2, 1, i + 1, bytes(100_000)))
            await until(lambda: len(two.driver.messages) == 200, "member 1's messages have arrived")
            await until(lambda: len(one.driver.messages) == 200, "member 2's messages have arrived")
            assert [m.index for m in one.driver.messages] == list(range(200))
            assert [m.index for m in two.driver.messages] == list(range(200))

    run(test)


def test_messages_queued_before_the_stream_exists_are_sent_on_it() -> None:
    async def test() -> None:
        one = Node(1)
        two = Node(2)
        one.transport.add_peer(2, [closed_port_url()])
        two.knows(one)
        one.send(heartbeat(1, 2, 1))  # neither has dialled yet
        try:
            await two.start()
            peer = two.find_peer(1)
            assert peer is not None
            await one.start()
            await until(lambda: one.has(two), "connected")
            one.send(heartbeat(1, 2, 2))
            await until(lambda: two.driver.contexts[-1:] == [2], "the message has arrived")
        finally:
            await stop_all([one, two])

    run(test)


def test_a_member_uses_its_own_stream_once_it_has_one() -> None:
    async def test() -> None:
        async with one_way_pair() as (one, two):
            peer = two.find_peer(1)
            assert peer is not None
            assert peer.counters.streams_accepted == 0
            one.transport.add_peer(2, [two.url])
            await until(lambda: one.has_dialled(two), "found")
            outbox = one.find_peer(2).outbox
            await until(lambda: isinstance(outbox.stream, OutgoingStream), "used")
            one.send(heartbeat(1, 2, 1))
            await until(lambda: two.driver.contexts == [1], "the message has arrived")
            outgoing = two.find_peer(1)
            assert outgoing is peer
            assert peer.incoming is not None
            peer.incoming.abort()  # and falls back to the peer's stream when its own is lost
            await until(lambda: 2 in one.driver.unreachable, "the lost messages are reported")
            assert one.has(two)
            one.send(heartbeat(1, 2, 2))
            await until(lambda: two.driver.contexts == [1, 2], "the next message has arrived")

    run(test)


def test_both_sides_lose_the_peer_when_the_only_stream_ends() -> None:
    async def test() -> None:
        async with one_way_pair() as (one, two):
            peer = one.find_peer(2)
            assert peer is not None
            assert peer.incoming is not None
            peer.incoming.abort()
            await until(lambda: one.lost == [2] and two.lost == [1], "missed")
            await until(
                lambda: 2 in one.driver.unreachable and 1 in two.driver.unreachable,
                "the notification",
            )
            await until(lambda: one.has(two) and two.has(one), "connected again")

    run(test)


def test_failed_dials_are_counted_and_retried() -> None:
    async def test() -> None:
        async with one_way_pair() as (one, _):
            failed = one.transport.counters.failed
            await until(lambda: failed[Cause.UNREACHABLE] >= 3, "dialled again and again")
            assert one.driver.unreachable == []

    run(test)


def test_a_removed_peer_is_notified_on_the_stream_that_it_dialled() -> None:
    async def test() -> None:
        async with one_way_pair() as (one, two):
            one.removed.add(2)
            one.send(heartbeat(1, 2, 1))
            one.transport.remove_peer(2)
            await until(lambda: 1 in two.removed_by, "the notification")
            assert two.driver.contexts == [1]

    run(test)


def test_a_corrected_address_is_dialled_once() -> None:
    async def test() -> None:
        async with one_way_pair() as (one, two):
            one.transport.add_peer(2, [two.url])
            await until(lambda: one.has_dialled(two), "found")
            peer = one.find_peer(2)
            await asyncio.sleep(2 * peer.limits.backoff_max_s)
            assert peer.counters.streams_opened == 1

    run(test)
