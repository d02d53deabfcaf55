"""Semaphores. They share the code of locks, so only the count is tested here."""

import pytest

import etcdpy
from tests.client.contenders import in_background, wait_for_queue
from tests.harness.deadlines import DEADLINE_S


def test_waiters_take_any_freed_slot_in_order(client, prefix):
    slots = [client.semaphore(prefix, 3, ttl=600) for _ in range(6)]
    assert [slot.acquire(blocking=False) for slot in slots[:4]] == [True, True, True, False]
    with pytest.raises(etcdpy.LockTimeoutError, match=f"3 holders .*{slots[0].key.decode()}"):
        slots[3].acquire(timeout=0.02)
    waits = []
    for slot in slots[3:]:
        waits.append(in_background(slot.acquire))
        wait_for_queue(client, prefix, 3 + len(waits))
    slots[1].release()
    assert waits[0].result(DEADLINE_S)
    assert [slot.is_held for slot in slots] == [True, False, True, True, False, False]
    guard = slots[0].guard
    client.delete(slots[0].key)
    assert waits[1].result(DEADLINE_S)
    assert slots[0].wait_lost(DEADLINE_S)
    assert not client.txn(compare=[guard])
    assert [slot.is_held for slot in slots] == [False, False, True, True, True, False]
    slots[4].release()
    assert waits[2].result(DEADLINE_S)
    assert slots[2].fencing_token < slots[3].fencing_token < slots[5].fencing_token


def test_a_plain_key_that_takes_a_slot_is_named(client, prefix):
    with client.semaphore(prefix, 2):
        client.put(f"{prefix}/limit", "2")
        with pytest.raises(etcdpy.LockTimeoutError, match=f"'{prefix}/limit'"):
            client.semaphore(prefix, 2).acquire(timeout=0)


def test_a_wrong_count_is_named(client):
    for count, error in ((0, ValueError), (-1, ValueError), (1.5, TypeError), (None, TypeError)):
        with pytest.raises(error, match="count"):
            client.semaphore("a", count)
