"""Clients share one watch on the member, and each receives what a direct watch would.

Source: spec/v3/watch.md.
"""

import asyncio

import pytest

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.client_call import CallResult, Status
from etcdpy.http.grpc.client_connection import STREAM_WINDOW
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.pb import rpc_pb2
from etcdpy.server.credentials.simple_tokens import SimpleTokens
from etcdpy.server.proxy.grpc import shared_watches
from etcdpy.server.proxy.grpc.shared_watches import WAITING_BYTES_MAX
from etcdpy.server.v3.backend import RequestLimits, TimeSettings
from etcdpy.server.v3.watch import memory
from tests.harness.memory_connection import MemoryClient
from tests.server.proxy.grpc.proxied import Proxied, Watching, run, until
from tests.server.v3.watch.streams import check_split, compact, put

PROGRESS = rpc_pb2.WatchProgressRequest()


def test_a_hundred_watches_of_one_range_share_one_watch_on_the_member() -> None:
    async def test() -> None:
        proxied = Proxied()
        watching = [Watching(proxied.client) for _ in range(100)]
        for each in watching:
            created = await each.begin(b"a", b"b")
            assert (created.created, created.header.revision) == (True, 1)
        await proxied.put(b"a1", b"x")
        for each in watching:
            assert await each.events(1) == ["a1=x"]
        assert proxied.member.asked["Watch"] == 1
        assert (proxied.shared.watches.count, proxied.shared.watches.watchers_count) == (1, 100)
        for each in watching:
            each.stream.cancel()
        await until(lambda: proxied.shared.watches.count == 0)

    run(test)


def test_a_new_watch_receives_no_write_that_was_acknowledged_before_it() -> None:
    async def test() -> None:
        proxied = Proxied()
        first = Watching(proxied.client)
        second = Watching(proxied.client)
        await first.begin(b"a")
        revision = await proxied.put(b"a", b"1")
        assert (await second.begin(b"a")).header.revision == revision
        await proxied.put(b"a", b"2")
        assert await first.events(2) == ["a=1", "a=2"]
        assert await second.events(1) == ["a=2"]
        assert proxied.member.asked["Watch"] == 1

    run(test)


def test_filters_and_prev_kv_are_per_client() -> None:
    async def test() -> None:
        proxied = Proxied()
        await proxied.put(b"a", b"1")
        kinds = rpc_pb2.WatchCreateRequest
        plain, with_prev_kv, puts, deletions = (Watching(proxied.client) for _ in range(4))
        await plain.begin(b"a")
        await with_prev_kv.begin(b"a", prev_kv=True)
        await puts.begin(b"a", filters=[kinds.NODELETE])
        await deletions.begin(b"a", filters=[kinds.NOPUT], prev_kv=True)
        await proxied.put(b"a", b"2")
        request = rpc_pb2.DeleteRangeRequest(key=b"a")
        await proxied.call("KV/DeleteRange", request, rpc_pb2.DeleteRangeResponse)
        await proxied.put(b"a", b"3")
        received = [(await plain.receive()).events[0] for _ in range(3)]
        assert not any(event.HasField("prev_kv") for event in received)
        received = [(await with_prev_kv.receive()).events[0] for _ in range(3)]
        assert [event.prev_kv.value for event in received] == [b"1", b"2", b""]
        assert await puts.events(2) == ["a=2", "a=3"]
        (deletion,) = (await deletions.receive()).events
        assert deletion.prev_kv.value == b"2"
        assert proxied.member.asked["Watch"] == 1

    run(test)


def test_a_watch_from_an_old_revision_catches_up_and_then_shares() -> None:
    async def test() -> None:
        proxied = Proxied()
        present = Watching(proxied.client)
        past = Watching(proxied.client)
        await present.begin(b"a", b"b")
        for number in range(5):
            await proxied.put(b"a%d" % number)
        assert len(await present.events(5)) == 5
        await past.begin(b"a", b"b", start_revision=3)
        assert await past.events(4) == ["a1=", "a2=", "a3=", "a4="]
        await until(lambda: proxied.shared.watches.count == 1)
        await proxied.put(b"a9")
        assert await past.events(1) == await present.events(1) == ["a9="]
        assert proxied.member.asked["Watch"] == 2

    run(test)


def test_losing_the_member_neither_drops_nor_repeats_an_event() -> None:
    async def test() -> None:
        proxied = Proxied()
        watching = [Watching(proxied.client) for _ in range(3)]
        for each in watching:
            await each.begin(b"a", b"b")
        for number in range(20):
            await proxied.put_directly(b"a%d" % number)
            if number % 5 == 3:
                proxied.member.lose()
                await asyncio.sleep(0.001 * number)
        for each in watching:
            assert await each.events(20) == [f"a{number}=" for number in range(20)]
        assert proxied.member.left_count > 0

    run(test)


def test_a_compaction_cancels_the_watches_that_would_miss_events() -> None:
    async def test() -> None:
        proxied = Proxied()
        for _ in range(5):
            await proxied.put(b"a")
        compaction = rpc_pb2.CompactionRequest(revision=4)
        await proxied.call("KV/Compact", compaction, rpc_pb2.CompactionResponse)
        watching = Watching(proxied.client)
        assert (await watching.begin(b"a", start_revision=2)).created
        end = await watching.receive()
        assert (end.canceled, end.compact_revision, end.watch_id) == (True, 4, 0)
        assert (await watching.begin(b"a", start_revision=4)).watch_id == 1
        assert len(await watching.events(3)) == 3

    run(test)


def test_progress_is_sent_on_request_and_when_the_member_reports_it() -> None:
    async def test() -> None:
        proxied = Proxied()
        proxied.member.backend.times = TimeSettings(progress_s=0.05)
        requesting = Watching(proxied.client)
        waiting = Watching(proxied.client)
        await requesting.begin(b"a")
        await requesting.begin(b"c")
        await waiting.begin(b"a", progress_notify=True)
        revision = 0
        for _ in range(3):
            revision = await proxied.put(b"b")
        requesting.send(progress_request=PROGRESS)
        received = await requesting.receive()
        assert (received.watch_id, received.header.revision, len(received.events)) == (
            -1,
            revision,
            0,
        )
        received = await waiting.receive()
        while (
            received.header.revision < revision
        ):  # the member also reported progress between the writes
            received = await waiting.receive()
        assert (received.watch_id, received.header.revision, len(received.events)) == (
            0,
            revision,
            0,
        )

    run(test)


def test_the_progress_notification_after_a_compaction_is_passed_on() -> None:
    async def test() -> None:
        proxied = Proxied()
        watching = Watching(proxied.client)
        await watching.begin(b"a", progress_notify=True)
        revision = await proxied.put(b"b")
        compact(proxied.member.backend, revision)
        received = await watching.receive()
        assert (received.watch_id, received.header.revision, received.events) == (0, revision, [])

    run(test)


def test_progress_is_sent_once_even_if_a_watch_ends_meanwhile() -> None:
    async def test() -> None:
        proxied = Proxied()
        watching = Watching(proxied.client)
        await watching.begin(b"a")
        await watching.begin(b"b")
        watching.send(progress_request=PROGRESS)
        watching.send(cancel_request=rpc_pb2.WatchCancelRequest(watch_id=1))
        received = [await watching.receive() for _ in range(2)]
        assert sorted((one.watch_id, one.canceled) for one in received) == [(-1, False), (1, True)]
        watching.send(progress_request=PROGRESS)
        assert (await watching.receive()).watch_id == -1
        await proxied.put(b"a")
        assert await watching.events(1) == ["a="]

    run(test)


@pytest.mark.parametrize("watch_count", [2, 8])
def test_progress_is_not_older_than_an_event_that_was_sent(watch_count: int) -> None:
    async def test() -> None:
        proxied = Proxied()
        watching = Watching(proxied.client)
        keys = [b"%d" % n for n in range(watch_count)]
        for key in keys:
            await watching.begin(key)
        await until(lambda: proxied.shared.watches.opened_count >= watch_count)

        async def write(key: bytes) -> None:
            while True:
                await proxied.put_directly(key)

        writers = [asyncio.create_task(write(key)) for key in keys * 2]
        sent = 0
        reported = 0
        for _ in range(50):
            watching.send(progress_request=PROGRESS)
            while (received := await watching.receive()).events:
                assert received.events[0].kv.mod_revision > reported
                sent = max(sent, received.events[-1].kv.mod_revision)
            reported = received.header.revision
            assert reported >= sent
        for writer in writers:
            writer.cancel()

    run(test)


def test_ids_cancellation_and_rejections_match_a_members() -> None:
    async def test() -> None:
        proxied = Proxied()
        watching = Watching(proxied.client)
        assert (await watching.begin(b"a")).watch_id == 0
        assert (await watching.begin(b"b", watch_id=7)).watch_id == 7
        rejected = await watching.begin(b"c", watch_id=7)
        assert (rejected.watch_id, rejected.created, rejected.canceled) == (-1, True, True)
        assert "duplicate watch ID" in rejected.cancel_reason
        assert "range is empty" in (await watching.begin(b"c", b"b")).cancel_reason
        watching.send(cancel_request=rpc_pb2.WatchCancelRequest(watch_id=7))
        ended = await watching.receive()
        assert (ended.watch_id, ended.canceled) == (7, True)
        await proxied.put(b"b")
        await proxied.put(b"a", b"1")
        assert await watching.events(1) == ["a=1"]

    run(test)


def test_a_slow_client_leaves_the_shared_watch_and_catches_up_later() -> None:
    async def test() -> None:
        proxied = Proxied()
        slow = Watching(MemoryClient(proxied.port))
        quick = Watching(proxied.client)
        await slow.begin(b"a")
        await quick.begin(b"a")
        proxied.member.backend.limits = RequestLimits(write_bytes=1 << 20)
        value = bytes(200_000)
        count = (2 * STREAM_WINDOW + 2 * WAITING_BYTES_MAX) // len(value)
        for _ in range(count):
            await proxied.put_directly(b"a", value)
        await quick.events(count)
        assert proxied.shared.watches.watchers_count == 1
        assert len(await slow.events(count)) == count
        await until(lambda: proxied.shared.watches.watchers_count == 2)

    run(test)


@pytest.mark.interpreted
@pytest.mark.parametrize("is_memory_short", [False, True])
def test_the_large_responses_of_etcd_are_split(
    is_memory_short: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    if is_memory_short:
        monkeypatch.setattr(memory.StreamMemory, "is_short", True)
    # The member sends each batch as one response, as etcd does.
    monkeypatch.setattr(
        "etcdpy.server.v3.watch.subscription.Subscription._can_send_at_once", lambda *_: True
    )

    async def test() -> None:
        proxied = Proxied()
        put(proxied.member.backend, *[b"a"] * 12, b"b", value=bytes(200_000))
        client = Watching(MemoryClient(proxied.port))
        await client.begin(b"a", start_revision=2, prev_kv=True)
        responses = [await client.receive()]
        while responses[-1].events[-1].kv.mod_revision < 13:
            responses.append(await client.receive())
        check_split(responses, list(range(2, 14)))
        assert responses[-1].header.revision == 14
        assert len({(each.header.cluster_id, each.header.raft_term) for each in responses}) == 1

    run(test)


def test_a_slow_client_does_not_make_the_member_read_a_batch_again() -> None:
    async def test() -> None:
        proxied = Proxied()
        put(proxied.member.backend, *[b"a"] * 60, b"b", value=bytes(200_000))
        client = Watching(MemoryClient(proxied.port))
        await client.begin(b"a", start_revision=2)
        watches = proxied.shared.watches
        await until(lambda: watches.events_count == 60 or not watches.count)
        assert len(await client.events(60)) == 60
        assert watches.opened_count == 1

    run(test)


@pytest.mark.interpreted
def test_slow_clients_share_a_memory_limit_and_miss_nothing(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("etcdpy.server.v3.watch.memory.TOTAL_SENDING_BYTES_MAX", 4_000_000)

    async def test() -> None:
        proxied = Proxied()
        proxied.member.backend.limits = RequestLimits(write_bytes=1 << 20)
        values = [f"{number}" + "v" * 200_000 for number in range(30)]
        for value in values:
            await proxied.put_directly(b"a", value.encode())
        clients = [Watching(MemoryClient(proxied.port)) for _ in range(3)]
        for client in clients:
            await client.begin(b"a", start_revision=2)
        await until(lambda: proxied.shared.watches.memory.sending.size_bytes > 0)
        for client in clients:
            assert await client.events(30) == [f"a={value}" for value in values]
        await until(lambda: not proxied.shared.watches.memory.users)

    run(test)


@pytest.mark.interpreted
def test_requests_beyond_the_limit_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("etcdpy.server.proxy.grpc.watch.REQUESTS_MAX", 2)

    async def test() -> None:
        stream = Proxied().client.open("/etcdserverpb.Watch/Watch")
        for _ in range(10):
            stream.send(rpc_pb2.WatchRequest(create_request={"key": b"a"}).SerializeToString())
        responses = [
            rpc_pb2.WatchResponse.FromString(await stream.receive() or b"") for _ in range(10)
        ]
        assert [response.watch_id for response in responses] == list(range(10))

    run(test)


def test_a_watch_needs_the_permission_of_its_own_client() -> None:
    async def test() -> None:
        proxied = Proxied()
        tokens = await proxied.enable_auth("root", "ann")
        assert not (await Watching(proxied.client, tokens["root"]).begin(b"a")).canceled
        rejected = await Watching(proxied.client, tokens["ann"]).begin(b"a")
        assert "permission denied" in rejected.cancel_reason
        rejected = await Watching(proxied.client).begin(b"a")
        assert "user name is empty" in rejected.cancel_reason
        assert proxied.member.asked["Watch"] == 1

    run(test)


def test_clients_whose_token_has_expired_reconnect_with_a_new_one() -> None:
    """A shared watch resumes with one of its clients' tokens, which may have expired."""

    async def test() -> None:
        proxied = Proxied()
        tokens = await proxied.enable_auth("root")
        watching = [Watching(MemoryClient(proxied.port), tokens["root"]) for _ in range(2)]
        for each in watching:
            await each.begin(b"a")
        backend = proxied.member.backend
        backend.tokens = SimpleTokens(KVStateMachine(), 300, lambda: 0.0, 0)
        proxied.member.lose()
        for each in watching:
            assert await each.stream.receive() is None
            assert each.stream.status is not None
            assert each.stream.status.code == Code.UNAVAILABLE
        assert proxied.shared.watches.count == 0

    run(test)


def test_losing_all_members_ends_only_streams_that_require_a_leader(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(shared_watches, "NO_LEADER_TIMEOUT_S", 0.05)

    async def test() -> None:
        proxied = Proxied()
        tolerant = Watching(proxied.client)
        strict = Watching(proxied.client, (b"hasleader", b"true"))
        for each in (tolerant, strict):
            await each.begin(b"a")
        proxied.member.is_gone = True
        proxied.member.lose()
        assert await strict.stream.receive() is None
        assert strict.stream.status == Status(Code.UNAVAILABLE, "etcdserver: no leader")
        await proxied.put(b"a", b"1")
        proxied.member.is_gone = False
        assert await tolerant.events(1) == ["a=1"]

    run(test)


def test_progress_does_not_overtake_an_event_that_is_being_delivered(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(shared_watches, "DELIVERY_BATCH_MAX", 1)

    async def test() -> None:
        proxied = Proxied()
        crowd = Watching(proxied.client)
        last = Watching(proxied.client)
        for _ in range(100):
            await crowd.begin(b"a")
        await last.begin(b"a")
        proxied.member.is_gone = True  # so progress waits for the next watch, until that ends
        await last.begin(b"b")
        for each in (last, crowd):
            each.send(progress_request=PROGRESS)
        await crowd.receive()
        revision = await proxied.put(b"a")
        await crowd.events(1)
        last.send(cancel_request=rpc_pb2.WatchCancelRequest(watch_id=1))
        received = await last.receive()
        assert (received.watch_id, received.header.revision) == (-1, revision - 1)
        assert await last.events(1) == ["a="]

    run(test)


def test_a_watch_from_a_negative_revision_does_not_affect_other_watches() -> None:
    async def test() -> None:
        proxied = Proxied()
        revision = await proxied.put(b"a", b"1")
        unusual = Watching(proxied.client)
        past = Watching(proxied.client)
        assert (await unusual.begin(b"a", start_revision=-1)).canceled
        await past.begin(b"a", start_revision=revision)
        await proxied.put(b"a", b"2")
        assert await past.events(2) == ["a=1", "a=2"]

    run(test)


def test_progress_is_reported_on_an_idle_cluster() -> None:
    """A member would not respond if the shared watch started at a revision that is yet to come."""

    async def test() -> None:
        proxied = Proxied()
        revision = await proxied.put(b"a")
        watching = Watching(proxied.client)
        await watching.begin(b"a")
        for _ in range(2):
            watching.send(progress_request={})
            assert (await watching.receive()).header.revision == revision
            proxied.member.lose()

    run(test)


def test_a_write_just_before_the_shared_watch_opens_is_not_lost() -> None:
    async def test() -> None:
        proxied = Proxied()
        watching = Watching(proxied.client)
        await watching.begin(b"a")
        await until(lambda: proxied.shared.watches.opened_count == 1)
        proxied.member.is_gone = True
        proxied.member.lose()
        await proxied.put_directly(b"a", b"1")
        proxied.member.is_gone = False
        await proxied.put_directly(b"a", b"2")
        assert await watching.events(2) == ["a=1", "a=2"]

    run(test)


def test_a_new_watch_works_after_the_cluster_is_restored_to_an_older_revision() -> None:
    async def test() -> None:
        proxied = Proxied()
        proxied.shared.watches.observe_revision(1000)  # a watch from before the restore
        watching = Watching(proxied.client)
        assert (await watching.begin(b"a")).header.revision == 1
        await proxied.put(b"a", b"1")
        assert await watching.events(1) == ["a=1"]

    run(test)


@pytest.mark.parametrize("has_leader", [True, False])
def test_a_lagging_member_is_not_mistaken_for_a_restored_cluster(
    has_leader: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def test() -> None:
        proxied = Proxied()
        revision = await proxied.put(b"a")
        ask = proxied.member.call

        async def ask_behind(path: str, message: bytes, **_: object) -> CallResult:
            if rpc_pb2.RangeRequest.FromString(message).serializable:
                old = rpc_pb2.RangeResponse(header=rpc_pb2.ResponseHeader(revision=1))
                return CallResult(Status(Code.OK), old.SerializeToString())
            return await ask(path, message) if has_leader else CallResult(Status(Code.UNAVAILABLE))

        monkeypatch.setattr(proxied.member, "call", ask_behind)
        assert (await Watching(proxied.client).begin(b"a")).header.revision == revision

    run(test)


def test_the_watches_of_a_stream_are_closed_in_slices() -> None:
    async def test() -> None:
        proxied = Proxied()
        watching = Watching(proxied.client)
        watches = proxied.shared.watches
        for _ in range(600):
            watching.send(create_request={"key": b"a"})
        for _ in range(600):
            await watching.receive()
        watching.stream.cancel()
        while before := watches.watchers_count:
            await asyncio.sleep(0)
            assert before - watches.watchers_count <= 200

    run(test)
