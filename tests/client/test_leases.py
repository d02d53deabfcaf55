"""Leases. The tests that wait for a TTL to pass are in test_coordination_faults.py."""

import asyncio
import threading
from queue import SimpleQueue

import pytest

import etcdpy
from etcdpy.client.coordination import lease_state
from etcdpy.client.core.leases import LeaseTimer
from etcdpy.client.runtime import Latch
from tests.client.contenders import in_background, revoke
from tests.harness.deadlines import DEADLINE_S


def test_leaving_the_block_revokes_the_lease_without_a_callback(client, prefix):
    calls = []
    with client.lease(99.5, on_lost=calls.append) as lease:
        client.put(prefix, "", lease=lease)
        info = lease.time_to_live(keys=True)
        assert (info.id, info.granted_ttl, info.keys) == (lease.id, 100, (prefix.encode(),))
        assert 0 < info.ttl <= lease.ttl == 100
        assert lease.id in client.list_leases()
        lease.refresh()
        assert not lease.wait_lost(0)
    assert client.get(prefix) is None
    assert lease.is_lost
    lease.revoke()
    client.close()
    assert calls == []


@pytest.mark.parametrize(
    ("method", "error"),
    [("refresh", etcdpy.LeaseLostError), ("time_to_live", etcdpy.LeaseNotFoundError)],
)
def test_a_revocation_wakes_waiters_and_calls_back(client, method, error):
    lost = SimpleQueue()
    lease = client.lease(600, on_lost=lambda one: lost.put(one.id))
    waiting = in_background(lease.wait_lost)
    revoke(client, lease.id)
    with pytest.raises(error):
        getattr(lease, method)()
    assert waiting.result(DEADLINE_S)
    assert lost.get(timeout=DEADLINE_S) == lease.id


def test_a_failing_callback_is_logged_and_the_next_one_runs(client, caplog):
    called = threading.Event()
    for callback in (lambda _: 1 / 0, lambda _: called.set()):
        lease = client.lease(600, on_lost=callback)
        revoke(client, lease.id)
        with pytest.raises(etcdpy.LeaseLostError):
            lease.refresh()
    assert called.wait(DEADLINE_S)
    assert "ZeroDivisionError" in caplog.text


def test_closing_the_client_leaves_the_lease_for_another_to_attach(server, connect, prefix):
    first = connect(server.client_url)
    second = connect(server.client_url)
    lease = first.lease(600, on_lost=print)
    first.put(prefix, "", lease=lease)
    waiting = in_background(lease.wait_lost)
    first.close()
    assert waiting.result(DEADLINE_S)
    assert not [one for one in threading.enumerate() if one.name.startswith("etcdpy lease")]
    for use in (lease.refresh, lease.revoke, lambda: first.lease(5), lambda: first.lock("a")):
        with pytest.raises(etcdpy.ClientClosedError):
            use()
    with second.attach_lease(lease.id) as attached:
        assert (attached.ttl, attached.is_lost) == (600, False)
        assert second.get(prefix).lease == lease.id
    for keep_alive in (True, False):
        with pytest.raises(etcdpy.LeaseNotFoundError):
            second.attach_lease(lease.id, keep_alive=keep_alive)


def test_wrong_arguments_are_named(client):
    for ttl in (0, -1, float("inf"), float("nan")):
        with pytest.raises(ValueError, match="ttl"):
            client.lease(ttl)
    with pytest.raises(TypeError, match="ttl"):
        client.lease("5")
    with pytest.raises(TypeError, match="on_lost"):
        client.lease(5, on_lost=True)
    with pytest.raises(ValueError, match="no lease"):
        client.attach_lease(0)


def test_an_async_callback_is_awaited_and_can_close_the_client(server):
    async def main():
        client = etcdpy.AsyncClient(server.client_url)
        closed = asyncio.Event()

        async def on_lost(_):
            await client.close()
            closed.set()

        pending = client.lease(600, on_lost=on_lost)
        with pytest.raises(RuntimeError, match="await"):
            _ = pending.id
        lease = await pending
        await (await client.attach_lease(lease.id)).revoke()
        with pytest.raises(etcdpy.LeaseLostError):
            await lease.refresh()
        await asyncio.wait_for(closed.wait(), DEADLINE_S)

    asyncio.run(main())


def test_a_late_renewal_does_not_revive_a_lease(monkeypatch):
    now_s = 9.0
    monkeypatch.setattr(lease_state, "lease_clock_s", lambda: now_s)
    lease = lease_state.LeaseState(1, LeaseTimer(0.0, 10), Latch())
    lease.on_renewal(5.0, 10)
    now_s = 14.9
    assert not lease.is_lost
    now_s = 15.0  # the TTL counts from when the renewal was sent
    assert lease.is_lost
    lease.on_renewal(14.0, 10)
    assert lease.is_lost
