"""Locks. The tests with crashes and expiring leases are in test_coordination_faults.py."""

import asyncio
import os
import subprocess
from contextlib import closing
from queue import SimpleQueue

import pytest

import etcdpy
from etcdpy import Put
from tests.client.contenders import Relay, in_background, queue_of, revoke, wait_for_queue
from tests.harness.deadlines import DEADLINE_S
from tests.harness.interrupts import interrupted
from tests.harness.originals import find_original


@pytest.fixture
def name(prefix):
    return f"{prefix}lock"


@pytest.fixture
def holder(server, name):
    """The lock, held by another client."""
    with etcdpy.Client(server.client_url) as other:
        lock = other.lock(name, ttl=600)
        lock.acquire()
        yield lock


def test_the_key_token_and_guard_belong_to_one_acquisition(client, name, prefix):
    lock = client.lock(name)
    with lock:
        (key,) = queue_of(client, name)
        assert lock.key == key.key == f"{name}/{key.lease:x}".encode()
        assert lock.fencing_token == key.create_revision
        assert lock.is_held
        guard = lock.guard
        assert client.txn(compare=[guard], success=[Put(prefix, "1")]).succeeded
    assert (lock.is_held, lock.is_lost, lock.wait_lost()) == (False, False, False)
    assert key.lease not in client.list_leases()
    for use in (lock.release, lambda: lock.fencing_token, lambda: lock.guard):
        with pytest.raises(RuntimeError, match="not held"):
            use()
    with lock:
        assert lock.fencing_token > key.create_revision
        assert not client.txn(compare=[guard]).succeeded


def test_waiters_acquire_in_order_even_if_one_gives_up(client, name, holder):
    locks = [client.lock(name) for _ in range(3)]
    waits = []
    for lock in locks:
        waits.append(in_background(lock.acquire))
        queue = wait_for_queue(client, name, len(waits) + 1)
    revoke(client, queue[1].lease)
    with pytest.raises(etcdpy.LeaseLostError, match="while waiting"):
        waits[0].result(DEADLINE_S)
    assert not locks[0].is_held
    assert not client.lock(name).acquire(blocking=False)
    assert not waits[1].done()
    holder.release()
    assert waits[1].result(DEADLINE_S)
    assert not waits[2].done()
    locks[1].release()
    assert waits[2].result(DEADLINE_S)


def test_a_waiter_whose_key_is_deleted_with_the_holders_does_not_acquire(client, name, holder):
    waiting = in_background(client.lock(name).acquire)
    wait_for_queue(client, name, 2)
    client.delete_prefix(f"{name}/")
    with pytest.raises(etcdpy.LeaseLostError):
        waiting.result(DEADLINE_S)


def test_a_waiter_stops_waiting_when_its_lease_ends(client, name, holder):
    waiting = in_background(client.lock(name, ttl=600).acquire)
    wait_for_queue(client, name, 2)
    revoke(client, next(one.lease for one in queue_of(client, name) if one.key != holder.key))
    with pytest.raises(etcdpy.LeaseLostError, match="while waiting"):
        waiting.result(DEADLINE_S)


def test_a_failed_attempt_leaves_no_key_or_lease(client, name, holder):
    leases = set(client.list_leases())
    lock = client.lock(name, timeout=0.05)
    assert lock.acquire(blocking=False) is False
    with pytest.raises(etcdpy.LockTimeoutError, match=r"0\.05 s"), lock:
        pass
    with pytest.raises(etcdpy.LockTimeoutError, match=" 0 s"):
        lock.acquire(timeout=0)
    assert [one.key for one in queue_of(client, name)] == [holder.key]
    assert set(client.list_leases()) <= leases
    holder.release()
    assert lock.acquire(timeout=0)


def test_keyboard_interrupt_leaves_no_key(server, name, holder):
    with etcdpy.Client(server.client_url) as client:
        lock = client.lock(name)
        with interrupted(lambda: wait_for_queue(client, name, 2)):
            lock.acquire()
        assert len(queue_of(client, name)) == 1
        holder.release()
        assert lock.acquire(blocking=False)


def test_cancellation_at_any_step_leaves_no_key(server, name):
    async def hold(lock):
        async with lock:
            await asyncio.Event().wait()

    async def cancel_after(client, lock, steps_count):
        task = asyncio.create_task(hold(lock))
        await asyncio.sleep(0)
        for _ in range(steps_count):  # each call takes about as long as a step of the task
            await client.put(name, "")
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        return await client.count_prefix(f"{name}/")

    async def main():
        async with etcdpy.AsyncClient(server.client_url) as client:
            lock = client.lock(name)
            assert [await cancel_after(client, lock, count) for count in range(5)] == [0] * 5
            async with client.lock(name):
                assert [await cancel_after(client, lock, count) for count in range(6)] == [1] * 6

    asyncio.run(main())


def test_repeated_cancellation_leaves_no_key(server, name, holder):
    """An AnyIO scope cancels every await of its task, including those that clean up."""

    async def main():
        async with (
            etcdpy.AsyncClient(server.client_url, user="a", password="b") as client,
            asyncio.timeout(DEADLINE_S),
        ):
            task = asyncio.create_task(client.lock(name, ttl=600).acquire())
            while await client.count_prefix(f"{name}/") < 2:
                pass
            client._settings.credentials.needs_login = True  # the revocation cannot be sent at once
            while task.cancel():  # noqa: ASYNC110 - once per iteration of the loop
                await asyncio.sleep(0)
            while await client.count_prefix(f"{name}/") > 1:
                pass

    asyncio.run(main())


@pytest.mark.parametrize("damage", ["revoke", "delete"])
def test_leaving_the_block_reports_a_loss_but_hides_no_exception(client, name, damage):
    def lose():
        (key,) = queue_of(client, name)
        revoke(client, key.lease) if damage == "revoke" else client.delete(key.key)

    lost = SimpleQueue()
    lock = client.lock(name, on_lost=lambda one: lost.put(one.is_lost))
    with pytest.raises(etcdpy.LeaseLostError, match="while it was held"), lock:
        lose()
    assert lock.is_lost
    assert lost.get(timeout=DEADLINE_S)
    with pytest.raises(KeyError) as caught, lock:  # noqa: PT012 - the block's exception is the subject
        assert not lock.is_lost
        lose()
        raise KeyError
    assert "was lost" in caught.value.__notes__[0]


def test_threads_or_tasks_that_share_an_object_take_turns(client, name):
    lock = client.lock(name)
    tokens = []

    def work():
        for _ in range(3):
            with lock:
                tokens.append(lock.fencing_token)
                assert len(queue_of(client, name)) == 1
                assert tokens[-1] == lock.fencing_token

    for worker in [in_background(work) for _ in range(3)]:
        worker.result(DEADLINE_S)
    assert tokens == sorted(set(tokens))


def test_acquiring_again_is_an_error_instead_of_a_deadlock(server, name):
    async def main():
        async with etcdpy.AsyncClient(server.client_url) as client, client.lock(name) as lock:
            with pytest.raises(RuntimeError, match="not reentrant"):
                await lock.acquire()

    asyncio.run(main())
    with etcdpy.Client(server.client_url) as client, client.lock(name) as lock:
        assert not lock.acquire(blocking=False)
        with pytest.raises(RuntimeError, match="not reentrant"):
            lock.acquire()
        assert lock.is_held


def test_closing_the_client_releases_locks_and_ends_waits(server, connect, client, name):
    closed = connect(server.client_url)
    lock = closed.lock(name, ttl=600)
    lock.acquire()
    waits = [in_background(lock.acquire), in_background(closed.lock(name, ttl=600).acquire)]
    wait_for_queue(client, name, 2)
    closed.close()
    assert queue_of(client, name) == []
    for waiting in waits:
        with pytest.raises(etcdpy.ClientClosedError):
            waiting.result(DEADLINE_S)
    with pytest.raises(etcdpy.LeaseLostError, match="client was closed"):
        lock.release()


def test_a_lost_response_to_the_first_transaction_creates_one_key(server, connect, client, name):
    with closing(Relay(server.client_url, name)) as relay:
        relay.lost_count = 1
        with connect(relay.url).lock(name) as lock:
            (key,) = queue_of(client, name)
            assert (relay.lost_count, key.version) == (0, 1)
            assert lock.fencing_token == key.create_revision


@pytest.mark.soak
def test_a_transaction_that_arrives_after_the_failure_creates_no_key(server, connect, client, name):
    with closing(Relay(server.client_url, name)) as relay:
        relay.is_delaying, leases = True, set(client.list_leases())
        with pytest.raises(etcdpy.RequestError):
            connect(relay.url, timeout=2).lock(name, ttl=600).acquire()
        assert set(client.list_leases()) <= leases
        relay.deliver()
        assert client.lock(name).acquire(blocking=False)


@pytest.mark.soak
def test_a_forked_child_does_not_release_the_parents_lock(server, name):
    with etcdpy.Client(server.client_url) as client, client.lock(name):
        if not (child := os.fork()):
            try:
                with client.lock(f"{name}2", ttl=2) as own:
                    assert not own.wait_lost(3)
                client.close()
                os._exit(0)
            finally:
                os._exit(1)
        assert os.waitpid(child, 0)[1] == 0


def test_wrong_arguments_are_named(client):
    with pytest.raises(ValueError, match="name"):
        client.lock("")
    with pytest.raises(ValueError, match="timeout"):
        client.lock("a", timeout=-1)
    with pytest.raises(ValueError, match="blocking"):
        client.lock("a").acquire(blocking=False, timeout=1)


@pytest.mark.slow
@pytest.mark.live
@pytest.mark.parametrize("recipe", ["lock", "elect"])
@pytest.mark.needs("etcdctl")
def test_the_real_etcdctl_shares_the_queue(server, client, name, recipe):
    command = [find_original("etcdctl"), f"--endpoints={server.client_url}", recipe, name]
    first = client.lock(name)
    third = client.election(name)
    first.acquire()
    with subprocess.Popen(command + ["go"] * (recipe == "elect"), stdout=subprocess.PIPE) as second:
        try:
            output = in_background(second.stdout.readline)
            wait_for_queue(client, name, 2)
            waiting = in_background(third.campaign, "python")
            queue = wait_for_queue(client, name, 3)
            assert not output.done()
            first.release()
            assert output.result(DEADLINE_S).strip() == queue[1].key == third.leader().key
            assert not waiting.done()
        finally:
            second.terminate()
        second.stdout.read()  # closing the pipe before its last line would kill it with SIGPIPE
    assert second.returncode == 0
    assert waiting.result(DEADLINE_S)


@pytest.mark.live
@pytest.mark.soak
@pytest.mark.needs("etcdctl")
def test_the_real_etcdctl_observes_deposes_and_blocks_an_election(server, client, name, caplog):
    etcdctl = [find_original("etcdctl"), f"--endpoints={server.client_url}"]
    election = client.election(name, ttl=600)
    election.campaign("python")
    with subprocess.Popen(
        [*etcdctl, "elect", "--listen", name], stdout=subprocess.PIPE
    ) as listener:
        try:
            lines = in_background(lambda: [listener.stdout.readline().strip() for _ in range(2)])
            assert lines.result(DEADLINE_S) == [election.key, b"python"]
        finally:
            listener.terminate()
    with subprocess.Popen([*etcdctl, "elect", name, "go"], stdout=subprocess.PIPE) as rival:
        try:
            _, key = wait_for_queue(client, name, 2)
            subprocess.run([*etcdctl, "del", election.key], check=True, capture_output=True)
            assert in_background(rival.stdout.readline).result(DEADLINE_S).strip() == key.key
            assert election.wait_lost(DEADLINE_S)
            assert election.leader().value == b"go"
            with pytest.raises(etcdpy.LockTimeoutError, match=f"by another .*{key.key.decode()}"):
                client.lock(name).acquire(timeout=0)
            assert "is blocked" not in caplog.text
        finally:
            rival.terminate()
