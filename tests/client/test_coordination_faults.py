"""Leases, locks and semaphores while time passes and members crash or hang."""

import asyncio
import os
import threading
import time
from contextlib import contextmanager, suppress
from functools import partial
from itertools import count, pairwise
from queue import SimpleQueue
from typing import NamedTuple

import psutil
import pytest

import etcdpy
from etcdpy.client.coordination.held_keys import HeldKeys
from tests.client.contenders import in_background, queue_of, revoke, stopped, wait_for_queue
from tests.client.view_checker import ViewChecker
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until

pytestmark = pytest.mark.soak

#: How often the fault test repeats its sequence of faults.
ROUNDS_COUNT = int(os.environ.get("ETCDPY_CAMPAIGN_ROUNDS", "1"))


@contextmanager
def crashed(member):
    member.kill()
    yield
    member.start()


@contextmanager
def isolated(cluster, member):
    cluster.links.split([member.name], [one.name for one in cluster.members if one is not member])
    yield
    cluster.links.heal()


def test_a_thousand_leases_share_two_threads_and_one_connection(launch, connect):
    # A shared etcd would stall renewals for seconds while it expires a previous run's leases.
    client = connect(launch().start().client_url)
    client.get("a")
    threads_count = threading.active_count()
    descriptors_count = psutil.Process().num_fds()
    lost = []
    leases = [client.lease(6, on_lost=lost.append) for _ in range(1000)]
    assert not leases[-1].wait_lost(8)
    assert not lost
    assert {lease.id for lease in leases} <= set(client.list_leases())
    assert threading.active_count() <= threads_count + 2
    assert psutil.Process().num_fds() <= descriptors_count + 3  # a socket and a pipe


def test_only_a_lease_that_is_not_renewed_is_lost(client, prefix):
    lost = SimpleQueue()
    blocker = client.lease(600)
    kept = client.lease(3)
    revoked = client.lease(3, on_lost=lambda one: lost.put(one.id))
    twin = client.attach_lease(kept.id)
    idle = client.lease(3, keep_alive=False, on_lost=lambda one: lost.put(one.id))
    client.put(prefix, "", lease=idle)
    revoke(client, revoked.id)
    assert {lost.get(timeout=DEADLINE_S), lost.get(timeout=DEADLINE_S)} == {revoked.id, idle.id}
    wait_until(lambda: client.get(prefix) is None, DEADLINE_S, "the expiry")
    assert not any(lease.is_lost for lease in (kept, twin, blocker))


def test_a_blocked_callback_delays_no_renewal(server):
    with etcdpy.Client(server.client_url) as client:
        kept = client.lease(3)
        outcome = SimpleQueue()
        revoke(client, client.lease(3, on_lost=lambda _: outcome.put(kept.wait_lost(4))).id)
        assert outcome.get(timeout=DEADLINE_S) is False


def test_a_lease_is_lost_at_its_deadline_while_the_loop_is_stalled(server):
    async def main():
        async with etcdpy.AsyncClient(server.client_url) as client:
            lease = await client.lease(2)
            time.sleep(lease.ttl)  # noqa: ASYNC251 - the stall is the subject
            assert lease.is_lost

    asyncio.run(main())


def test_holder_and_waiter_learn_of_the_loss_while_the_server_hangs(launch, connect):
    member = launch().start()
    lost = threading.Event()
    client = connect(member.client_url)
    lock = client.lock("a", ttl=3, on_lost=lambda _: lost.set())
    lock.acquire()
    waiting = in_background(client.lock("a", ttl=3).acquire)
    wait_for_queue(client, "a", 2)
    with stopped(member):
        assert lock.wait_lost(DEADLINE_S)
        assert lost.wait(DEADLINE_S)
        with pytest.raises(etcdpy.LeaseLostError):
            lock.release()
        with pytest.raises(etcdpy.LeaseLostError):
            waiting.result(DEADLINE_S)
    assert lock.acquire(timeout=DEADLINE_S)


def test_a_waiter_survives_a_restart_and_a_compaction(launch, connect):
    member = launch().start()
    client = connect(member.client_url)
    first = client.lock("a")
    second = client.lock("a")
    first.acquire()
    waiting = in_background(second.acquire)
    wait_for_queue(client, "a", 2)
    client.compact(max(client.put("b", "").revision for _ in range(3)), physical=True)
    member.kill()
    member.start()
    assert len(queue_of(client, "a")) == 2
    assert not waiting.done()
    first.release()
    assert waiting.result(DEADLINE_S)


@pytest.mark.parametrize("fault", [crashed, stopped])
def test_holder_and_waiter_survive_the_loss_of_the_leader(kind, connect, tmp_path, fault):
    with Cluster(kind, tmp_path, 3, steady=False) as cluster:
        leader = cluster.start().leader()
        client = connect([one.client_url for one in (leader, *cluster.followers())])
        first = client.lock("a", ttl=15)
        second = client.lock("a", ttl=15)
        first.acquire()
        waiting = in_background(second.acquire)
        wait_for_queue(client, "a", 2)
        with fault(leader):
            assert not first.wait_lost(16)
            assert not waiting.done()
            first.release()
            assert waiting.result(DEADLINE_S)
            second.release()


def test_a_rejected_renewal_does_not_harm_other_leases(launch, connect):
    url = launch("--bcrypt-cost=4").start().client_url
    auth = connect(url).auth
    for name in ("root", "app"):
        auth.add_user(name, "secret")
        auth.add_role(name)
        auth.grant_role(name, name)
    auth.enable()
    root, app = (connect(url, user=name, password="secret") for name in ("root", "app"))
    leases = [app.lease(3) for _ in range(9)]
    root.put("forbidden", "", lease=leases.pop(0).id)  # etcd 3.5.28 checks this on renewal
    assert not leases[0].wait_lost(2)
    root.auth.change_password("app", "secret")  # this invalidates the stream's token
    assert not leases[0].wait_lost(4)
    assert not any(lease.is_lost for lease in leases)


def test_a_release_during_an_outage_is_completed_afterwards(launch, connect):
    member = launch().start()
    lock = connect(member.client_url, timeout=2).lock("a", ttl=600)
    lock.acquire()
    member.kill()
    with pytest.raises(etcdpy.UnavailableError):
        lock.release()
    assert not lock.is_held
    member.start()
    assert lock.acquire(timeout=DEADLINE_S)


def test_a_holder_learns_of_a_deletion_that_its_watch_misses(client, prefix, monkeypatch):
    monkeypatch.setattr(HeldKeys, "_handle", lambda *_: True)
    lock = client.lock(prefix, ttl=6)
    lock.acquire()
    client.delete(lock.key)
    assert lock.wait_lost(DEADLINE_S)


class Write(NamedTuple):
    """A guarded write that has succeeded."""

    token: int
    revision: int
    #: The token of the write before it.
    previous: int


class Holders:
    """The workers of a lock (one slot) or a semaphore, and what they have seen."""

    def __init__(self, name, slots_count, is_over):
        self.name = name
        self.slots_count = slots_count
        self.is_over = is_over
        self.writes, self.deleted, self.excesses = [], set(), []
        self.current, self.all = {}, {}  # by token; `all` also has the calls of `on_lost`

    def work(self, client):
        for number in count():
            if self.is_over.is_set():
                return
            with suppress(etcdpy.RequestError, etcdpy.LeaseLostError, etcdpy.LockTimeoutError):
                self._hold(client, 0.05 if number % 4 else 0.4)  # long enough to be watched

    def delete_a_holder(self, client):
        """Delete the key of the newest holder without its knowledge."""
        with suppress(etcdpy.RequestError):
            for key in queue_of(client, self.name)[: self.slots_count][-1:]:
                self.deleted.add(key.create_revision)
                client.delete(key.key)

    def verify(self):
        """Check the records after the clients are closed, and return a summary."""
        assert not self.excesses
        writes = sorted(self.writes, key=lambda write: write.revision)
        last = {write.token: write.revision for write in writes}
        valid = set()
        peak = 0
        for write in writes:  # a token is valid from its first guarded write to its last
            valid = {token for token in valid | {write.token} if last[token] >= write.revision}
            peak = max(peak, len(valid))
        assert peak == self.slots_count
        if self.slots_count == 1:
            assert all(write.previous <= write.token for write in writes)
            assert all(earlier.token <= later.previous for earlier, later in pairwise(writes))
        lost = {token for token, (holder, _) in self.all.items() if holder.is_lost}
        assert all(len(calls) == (token in lost) for token, (_, calls) in self.all.items())
        assert self.deleted & lost
        return f"{self.name}: {len(last)} holders, {len(lost)} losses"

    def _hold(self, client, hold_s):
        calls = []
        options = {"ttl": 3, "timeout": 5, "on_lost": calls.append}
        if self.slots_count == 1:
            holder = client.lock(self.name, **options)
        else:
            holder = client.semaphore(self.name, self.slots_count, **options)
        with holder:
            token = holder.fencing_token
            self.current[token] = holder
            self.all[token] = (holder, calls)
            try:
                self._check_beliefs()
                self._write(client, holder)
                holder.wait_lost(hold_s)
                self._write(client, holder)
            finally:
                del self.current[token]

    def _check_beliefs(self):
        """Only a holder whose key was deleted may learn too late that it has lost."""
        holders = self.current.copy()
        for _ in range(2):  # holders that are seen in both passes all held at the same time
            holders = {token: one for token, one in holders.items() if one.is_held}
        if len(holders.keys() - self.deleted) > self.slots_count:
            self.excesses.append(sorted(holders))

    def _write(self, client, holder):
        token = holder.fencing_token
        key = f"{self.name}-token"
        previous = int(found.value) if (found := client.get(key)) else 0
        requests = [etcdpy.Get.prefix(f"{self.name}/"), etcdpy.Put(key, str(token))]
        if result := client.txn(compare=[holder.guard], success=requests):
            self.writes.append(Write(token, result.revision, previous))
            older = [one.create_revision for one in result.kvs if one.create_revision < token]
            if len(older) >= self.slots_count:
                self.excesses.append([*older, token])


def test_holders_never_exceed_their_count_under_faults(kind, connect, tmp_path, record_property):
    """A lock, a semaphore and a view of their keys, while members fail and keys are deleted."""
    is_over = threading.Event()
    groups = [Holders("/held/lock", 1, is_over), Holders("/held/semaphore", 3, is_over)]

    def delete_keys(client):
        while not is_over.wait(0.3):
            for group in groups:
                group.delete_a_holder(client)

    def wait_for_progress():
        goals = [(group.writes, len(group.writes) + 10) for group in groups]
        wait_until(
            lambda: all(len(one) >= goal for one, goal in goals), 2 * DEADLINE_S, "more writes"
        )

    with Cluster(kind, tmp_path, 3, links=True, steady=False) as cluster:
        urls = cluster.start().client_urls
        clients = [connect(one, timeout=2) for one in (*urls, urls, urls[::-1])]
        with ViewChecker(connect(urls), "/held/"):
            workers = [in_background(group.work, one) for group in groups for one in clients]
            workers.append(in_background(delete_keys, connect(urls, timeout=2)))
            try:
                for fault in (crashed, stopped, partial(isolated, cluster)) * ROUNDS_COUNT:
                    wait_for_progress()
                    with fault(cluster.leader()):
                        wait_for_progress()
                wait_for_progress()
            finally:
                is_over.set()
            for worker in workers:
                worker.result(DEADLINE_S)
            for client in clients:
                client.close()
    record_property("tally", "; ".join(group.verify() for group in groups))
