"""How the transport delivers messages to peers, and what it reports to the driver."""

import asyncio

import pytest

from etcdpy.cluster.peers.peer import Peer
from etcdpy.cluster.peers.protocol import Cause, PeerConnectionError
from etcdpy.cluster.peers.stream import OutgoingStream
from etcdpy.consensus.messages import Message, MessageKind, SnapshotRequest
from tests.harness.deadlines import DEADLINE_S
from tests.http.peering import (
    LIMITS,
    SNAPSHOT,
    Node,
    append,
    closed_port_url,
    cluster,
    faster,
    heartbeat,
    run,
    stop_all,
    until,
)


def test_every_kind_of_message_arrives_as_it_was_sent() -> None:
    sent = [
        append(1, 2, count=3),
        heartbeat(1, 2, 5),
        Message(MessageKind.VOTE, 2, 1, 4, 9, 3, hint=1),
        Message(MessageKind.APPEND_RESPONSE, 2, 1, 4, 9, is_rejected=True, hint=2**64 - 1),
        Message(MessageKind.REMOVED, 2, 1),
    ]

    async def test() -> None:
        async with cluster(1, 2) as (one, two):
            one.send(*sent)
            await until(lambda: len(two.driver.messages) == len(sent), "all arrived")
            assert two.driver.messages == sent

    run(test)


def test_messages_reach_their_recipients_in_order() -> None:
    async def test() -> None:
        async with cluster(1, 2, 3) as (one, two, three):
            for i in range(0, 300, 3):
                one.send(heartbeat(1, 2, i), heartbeat(1, 3, i + 1), heartbeat(1, 2, i + 2))
                await asyncio.sleep(0)
            await until(lambda: len(three.driver.messages) == 100, "all arrived at 3")
            await until(lambda: len(two.driver.messages) == 200, "all arrived at 2")
            assert two.driver.contexts == [i for i in range(300) if i % 3 != 1]
            assert three.driver.contexts == list(range(1, 300, 3))

    run(test)


def test_a_batch_is_one_frame() -> None:
    async def test() -> None:
        async with cluster(1, 2) as (one, two):
            one.send(*(heartbeat(1, 2, i) for i in range(50)))
            await until(lambda: len(two.driver.messages) == 50, "all arrived")
            sent = one.find_peer(2)
            received = two.find_peer(1)
            assert sent is not None
            assert received is not None
            assert (sent.counters.sent_frames, sent.counters.sent_messages) == (1, 50)
            assert received.counters.received_frames == 1
            assert received.counters.received_bytes == sent.counters.sent_bytes

    run(test)


def test_a_batch_too_large_for_one_frame_is_split() -> None:
    async def test() -> None:
        limits = faster(batch_bytes_max=64 << 10, frame_bytes_max=128 << 10)
        async with cluster(1, 2, limits=limits) as (one, two):
            one.send(*(append(1, 2, i, bytes(50_000)) for i in range(1, 8)))
            await until(lambda: len(two.driver.messages) == 7, "all arrived")
            assert [m.index for m in two.driver.messages] == list(range(7))

    run(test)


def test_messages_sent_before_the_first_connection_are_queued() -> None:
    async def test() -> None:
        async with cluster(1, 2, is_joined=False) as (one, two):
            one.send(heartbeat(1, 2, 1))
            await until(lambda: two.driver.contexts == [1], "arrived")
            assert one.driver.unreachable == []

    run(test)


def test_messages_to_an_unknown_member_are_dropped_silently() -> None:
    async def test() -> None:
        async with cluster(1, 2) as (one, two):
            one.send(heartbeat(1, 9))
            one.send(heartbeat(1, 9), heartbeat(1, 2, 1))
            await until(lambda: two.driver.contexts == [1], "arrived")
            assert one.driver.unreachable == []

    run(test)


# Disconnecting and reconnecting


def test_a_stopped_peer_is_detected_and_reported_at_once() -> None:
    async def test() -> None:
        async with cluster(1, 2, 3) as (one, two, three):
            await two.stop()
            await until(lambda: one.lost == [2] and three.lost == [2], "missed")
            assert not one.has(two)
            assert one.has(three)
            await until(lambda: 2 in one.driver.unreachable, "the driver is notified")
            assert two.lost == []

    run(test)


def test_a_peer_is_active_from_when_both_directions_work(monkeypatch: pytest.MonkeyPatch) -> None:
    async def fail(to: int, url: str, peer: Peer) -> OutgoingStream:
        raise PeerConnectionError(Cause.UNREACHABLE, "not any more")

    async def test() -> None:
        async with cluster(1, 2) as (one, two):
            first_s = one.transport.active_for_s(2)
            assert first_s is not None
            assert 0 <= first_s < DEADLINE_S
            peer = one.find_peer(2)
            assert peer is not None
            assert peer.round_trips.total > 0
            other = two.find_peer(1)
            assert other is not None
            assert peer.incoming is not None
            assert other.incoming is not None
            for node in (one, two):
                monkeypatch.setattr(node.transport.dialer, "open_stream", fail)
            peer.incoming.abort()
            await until(lambda: other.counters.dials_failed, "the other has lost its stream")
            assert one.has(two)
            assert two.has(one)
            other.incoming.abort()
            await until(lambda: peer.counters.disconnected == 1, "seen")
            assert one.transport.active_for_s(9) is None

    run(test)


def test_a_broken_stream_is_dialled_again_and_the_loss_is_reported() -> None:
    async def test() -> None:
        async with cluster(1, 2) as (one, two):
            peer = two.find_peer(1)
            assert peer is not None
            assert peer.incoming is not None
            peer.incoming.abort()
            await until(lambda: 2 in one.driver.unreachable, "reported")
            await until(lambda: one.has(two), "connected again")
            one.send(heartbeat(1, 2, 7))
            await until(lambda: two.driver.contexts == [7], "arrived")
            assert two.lost == []  # the peer was still reachable on the other stream

    run(test)


# Changes at run time


def test_a_removed_peer_is_notified_and_rejected() -> None:
    async def test() -> None:
        async with cluster(1, 2, 3) as (one, two, three):
            one.removed.add(2)
            one.transport.remove_peer(2)
            await until(
                lambda: one.find_peer(2) is None and 1 in two.removed_by, "the notification"
            )
            await until(lambda: one.transport.counters.rejected[Cause.REMOVED], "refused again")
            assert one.has(three)
            assert one.lost == []
            one.transport.remove_peer(2)

    run(test)


def test_what_was_sent_before_a_removal_still_arrives() -> None:
    async def test() -> None:
        async with cluster(1, 2) as (one, two):
            one.send(append(1, 2, 1, bytes(500_000)), heartbeat(1, 2, 1))
            one.transport.remove_peer(2)
            await until(lambda: two.driver.contexts == [1], "arrived")

    run(test)


def test_messages_are_exchanged_with_a_member_that_is_not_known_yet() -> None:
    """A member that lacks the change that added the leader can learn it only from that leader."""

    async def test() -> None:
        one = Node(1)
        two = Node(2)
        one.knows(two)
        try:
            await one.start()
            await two.start()
            one.send(heartbeat(1, 2, 1))
            await until(lambda: two.driver.contexts == [1], "the message has arrived")
            two.send(heartbeat(2, 1, 2))
            await until(lambda: one.driver.contexts == [2], "answered")
            guest = two.find_peer(1)
            assert guest is not None
            assert guest.is_unknown
            two.knows(one)
            assert two.find_peer(1) is guest
            assert not guest.is_unknown
        finally:
            await stop_all([one, two])

    run(test)


def test_a_guest_is_dialled_at_its_advertised_url() -> None:
    async def test() -> None:
        one = Node(1)
        two = Node(2)
        moved = Node(1)
        one.knows(two)
        one.transport.update_self([moved.url])
        try:
            for node in (one, two, moved):
                await node.start()
            await until(lambda: two.has_dialled(moved), "a dial to that URL")
            two.send(heartbeat(2, 1, 2))
            await until(lambda: moved.driver.contexts == [2], "the reply has arrived")
            # Statistics show only members, not guests.
            assert two.transport.render_followers() == {}
        finally:
            await stop_all([one, two, moved])

    run(test)


def test_guests_are_limited_and_leave_nothing_behind() -> None:
    async def test() -> None:
        host = Node(1, faster(unknown_peers_max=1))
        guests = [Node(2), Node(3)]
        try:
            await host.start()
            for guest in guests:
                guest.knows(host)
                await guest.start()
            refused = host.transport.counters.rejected
            await until(lambda: refused[Cause.UNKNOWN], "one guest is rejected")
            assert len(host.transport.peers) == 1
            await stop_all(guests)
            await until(lambda: host.transport.peers == [], "both guests are gone")
        finally:
            await stop_all([host, *guests])

    run(test)


# Statistics


def test_appends_are_counted_and_their_responses_timed() -> None:
    async def test() -> None:
        async with cluster(1, 2) as (one, two):
            one.send(append(1, 2, 1, count=2))
            one.send(append(1, 2, 3), heartbeat(1, 2))
            await until(lambda: len(two.driver.messages) == 3, "arrived")
            two.send(Message(MessageKind.APPEND_RESPONSE, 1, 2, 3, 3))
            await until(lambda: one.driver.messages, "answered")
            follower = one.find_peer(2)
            assert follower is not None
            shown = follower.latency.render()
            assert shown["counts"] == {"fail": 0, "success": 2}
            assert 0 < shown["latency"]["minimum"] <= shown["latency"]["maximum"] < 10_000
            assert list(one.transport.render_followers()) == ["2"]
            assert one.transport.render_followers()["2"] == shown
            assert one.transport.render_appends()["sendAppendRequestCnt"] == 2
            assert two.transport.render_appends()["recvAppendRequestCnt"] == 2

    run(test)


def test_appends_that_could_not_be_sent_are_failures() -> None:
    async def test() -> None:
        one = Node(1)
        one.transport.add_peer(2, [closed_port_url()])
        await one.start()
        peer = one.find_peer(2)
        assert peer is not None
        one.send(append(1, 2))
        await until(lambda: peer.latency.failed_count == 1, "counted")
        await one.stop()

    run(test)


# Shutdown and limits


def test_stop_flushes_written_messages() -> None:
    """The last message of a leader that transfers leadership must arrive."""

    async def test() -> None:
        async with cluster(1, 2) as (one, two):
            one.send(append(1, 2, 1, bytes(300_000)), Message(MessageKind.TIMEOUT_NOW, 2, 1, 3))
            await one.stop()
            await until(lambda: len(two.driver.messages) == 2, "arrived")

    run(test)


def test_nothing_is_sent_or_received_after_stop() -> None:
    async def test() -> None:
        async with cluster(1, 2) as (one, _):
            await one.transport.stop()
            one.send(heartbeat(1, 2, 1))
            one.transport.send_snapshot(
                SnapshotRequest(2, Message(MessageKind.SNAPSHOT, 2, 1, 3, snapshot=SNAPSHOT))
            )
            assert one.driver.reports == [(2, False)]
            assert one.driver.messages == []

    run(test)


def test_a_message_too_large_for_any_frame_is_dropped_and_reported() -> None:
    async def test() -> None:
        limits = faster(batch_bytes_max=1 << 10, frame_bytes_max=64 << 10)
        async with cluster(1, 2, limits=limits) as (one, two):
            one.send(append(1, 2, 1, bytes(100_000)))
            one.send(heartbeat(1, 2, 1))
            await until(lambda: two.driver.contexts == [1], "the next arrives")
            assert one.driver.unreachable == [2]
            assert len(two.driver.messages) == 1

    run(test)


def test_the_limits_are_consistent() -> None:
    assert LIMITS.ping_interval_s < LIMITS.read_timeout_s
    with pytest.raises(AssertionError):
        faster(ping_interval_s=3.0)
