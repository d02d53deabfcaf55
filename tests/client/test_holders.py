"""How a holder learns that it has lost its key, who may resign, and what a timeout reports."""

import asyncio
import threading
from queue import SimpleQueue

import pytest

import etcdpy
from tests.client.contenders import in_background, revoke, wait_for_queue
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until


def test_a_leader_whose_key_is_deleted_steps_down(client, prefix):
    lost = SimpleQueue()
    first = client.election(prefix, ttl=600, on_lost=lambda one: lost.put(one.is_leader))
    second = client.election(prefix, ttl=600)
    first.campaign("a")
    waiting = in_background(second.campaign, "b")
    leader, _ = wait_for_queue(client, prefix, 2)
    client.put(prefix, "attached", lease=leader.lease)
    client.delete(first.key)
    assert waiting.result(DEADLINE_S)
    assert first.wait_lost(DEADLINE_S)
    assert lost.get(timeout=DEADLINE_S) is False
    wait_until(lambda: client.get(prefix) is None, DEADLINE_S, "the deletion of the attached key")
    with pytest.raises(etcdpy.LeaseLostError, match=f"{leader.lease:x}"):
        first.resign()
    assert second.is_leader
    client.close()
    assert lost.empty()


def test_each_of_many_holders_learns_of_its_own_loss_despite_a_compaction(client, prefix):
    locks = [client.lock(f"{prefix}{number}", ttl=600) for number in range(4)]
    for lock in locks[:3]:
        lock.acquire()
    client.delete(locks[0].key)
    client.compact(max(client.put(prefix, "").revision for _ in range(2)), physical=True)
    assert locks[0].wait_lost(DEADLINE_S)
    locks[3].acquire()
    locks[1].release()
    revoke(client, client.get(locks[3].key).lease)
    assert locks[3].wait_lost(DEADLINE_S)
    assert [lock.is_lost for lock in locks] == [True, False, False, True]


@pytest.mark.parametrize("is_noticed", [True, False])
def test_closing_the_client_reports_each_earlier_loss_once(client, prefix, is_noticed):
    lost = []
    locks = [client.lock(f"{prefix}{n}", on_lost=lambda _, n=n: lost.append(n)) for n in range(4)]
    for lock in locks:
        lock.acquire()
    for lock in locks[:3]:
        client.delete(lock.key)
        if is_noticed:
            with pytest.raises(etcdpy.LeaseLostError):
                lock.release()
    client.close()
    assert sorted(lost) == [0, 1, 2]


def test_closing_the_client_waits_for_the_callbacks_that_are_due(server):
    async def main():
        lost = []

        async def on_lost(lease):
            await lease.wait_lost()
            await kept.wait_lost()  # until the client is being closed
            await asyncio.sleep(0.01)
            lost.append(lease)

        async with etcdpy.AsyncClient(server.client_url) as client:
            kept = await client.lease(600)
            leases = {await client.lease(600, on_lost=on_lost) for _ in range(2)}
            for lease in leases:
                await (await client.attach_lease(lease.id)).revoke()
                with pytest.raises(etcdpy.LeaseLostError):
                    await lease.refresh()
        assert (len(lost), set(lost)) == (2, leases)

    asyncio.run(main())


def test_only_the_winning_thread_resigns(server, prefix):
    def lose():
        with election:
            assert not election.campaign("b", blocking=False)
        election.resign()

    def look():
        with election:
            return election.leader().value

    with etcdpy.Client(server.client_url) as client:
        with client.election(prefix) as election:
            election.campaign("a")
            assert in_background(look).result(DEADLINE_S) == b"a"
            in_background(lose).result(DEADLINE_S)
            assert election.is_leader
        assert election.leader() is None
        election.campaign("a")  # outside a block
        in_background(lose).result(DEADLINE_S)
        assert election.is_leader
        in_background(election.resign).result(DEADLINE_S)  # a thread that is no rival may resign
        assert election.leader() is None


def test_only_the_winning_block_resigns_even_if_it_campaigns_in_another_task(server, prefix):
    async def lose(election):
        async with election:
            assert not await asyncio.create_task(election.campaign("b", blocking=False))

    async def main():
        async with etcdpy.AsyncClient(server.client_url) as client:
            async with client.election(prefix) as election:
                await asyncio.create_task(election.campaign("a"))
                await asyncio.create_task(lose(election))
                assert election.is_leader
            assert await election.leader() is None

    asyncio.run(main())


def test_a_timeout_names_the_key_that_is_in_the_way(client, prefix, caplog):
    holder = client.lock(prefix)
    lock = client.lock(prefix, timeout=0.02)
    holder.acquire()
    with pytest.raises(etcdpy.LockTimeoutError, match=f"held by another .*{holder.key.decode()}"):
        lock.acquire()
    assert not caplog.text
    client.put(f"{prefix}/settings", "")
    holder.release()
    for _ in range(2):
        with pytest.raises(etcdpy.LockTimeoutError, match=f"'{prefix}/settings'") as caught:
            lock.acquire()
    assert "held by another" not in str(caught.value)
    assert caplog.text.count(f"'{prefix}/settings'") == 1
    assert not client.election(prefix).campaign("a", blocking=False)
    assert caplog.text.count(f"'{prefix}/settings'") == 2
    client.delete(f"{prefix}/settings")
    assert lock.acquire()
    with pytest.raises(etcdpy.LockTimeoutError, match="shares this object"):
        in_background(lock.acquire).result(DEADLINE_S)


def test_keys_attached_to_the_lease_end_with_the_acquisition(client, prefix):
    lock = client.lock(f"{prefix}a", ttl=50)
    election = client.election(f"{prefix}b")
    with lock, election:
        election.campaign("a")
        client.put(f"{prefix}1", "", lease=lock.lease)
        client.put(f"{prefix}2", "", lease=election.lease)
        assert (lock.lease.id, lock.lease.ttl) == (client.get(lock.key).lease, 50)
        assert lock.lease.time_to_live(keys=True).keys == (f"{prefix}1".encode(), lock.key)
    assert client.count_prefix(prefix) == 0
    with pytest.raises(RuntimeError, match="not held"):
        _ = lock.lease


def test_held_locks_share_one_thread(server, prefix):
    with etcdpy.Client(server.client_url) as client:
        before = set(threading.enumerate())
        for number in range(10):
            client.lock(f"{prefix}{number}").acquire()
        started = set(threading.enumerate()) - before
        assert len(started) == 2  # renewals and the watch
    assert not any(thread.is_alive() for thread in started)


def test_a_holder_in_a_namespace_learns_of_its_loss(server, connect, client, prefix):
    inner = connect(server.client_url, namespace=prefix)
    lock = inner.lock("a", ttl=600)
    lock.acquire()
    with pytest.raises(etcdpy.LockTimeoutError, match="held by another"):
        inner.lock("a").acquire(timeout=0)
    assert client.delete(prefix.encode() + lock.key).deleted == 1
    assert lock.wait_lost(DEADLINE_S)
