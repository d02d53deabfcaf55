"""Elections. Candidates wait with the same code as lock waiters."""

import pytest

import etcdpy
from tests.client.contenders import in_background, revoke, wait_for_queue
from tests.harness.deadlines import DEADLINE_S


def test_an_observer_sees_every_leader_and_value(client, prefix):
    first = client.election(prefix)
    second = client.election(prefix)
    changes = first.observe(timeout=DEADLINE_S)
    assert first.leader() is next(changes) is None
    with first:
        assert first.campaign("a")
        assert not second.campaign("b", blocking=False)
        waiting = in_background(second.campaign, b"b")
        wait_for_queue(client, prefix, 2)
        first.proclaim("a2")
        leader = second.leader()
        assert (leader.key, leader.create_revision) == (first.key, first.fencing_token)
        assert (first.is_leader, second.is_leader) == (True, False)
    assert waiting.result(DEADLINE_S)
    assert (first.is_leader, second.is_leader) == (False, True)
    second.resign()
    second.resign()
    seen = [next(changes) for _ in range(4)]
    assert [one and one.value for one in seen] == [b"a", b"a2", b"b", None]
    assert seen[1] == leader


def test_keys_deleted_together_give_no_leader_in_between(client, prefix):
    for key in "ab":
        client.put(f"{prefix}/{key}", key)
    changes = client.election(prefix).observe(timeout=DEADLINE_S)
    assert next(changes).value == b"a"
    client.delete_prefix(prefix)
    assert next(changes) is None


def test_an_observer_continues_after_a_compaction(client, prefix):
    election = client.election(prefix)
    changes = election.observe(timeout=DEADLINE_S)
    assert next(changes) is None
    election.campaign("a")
    election.proclaim("b")
    client.compact(client.put(prefix, "").revision, physical=True)
    assert next(changes).value == b"b"


def test_an_observer_ends_at_its_timeout_and_with_its_client(client, prefix):
    election = client.election(prefix)
    with pytest.raises(etcdpy.DeadlineExceededError):
        list(election.observe(timeout=0.02))
    changes = election.observe()
    next(changes)
    waiting = in_background(next, changes)
    client.close()
    with pytest.raises(etcdpy.ClientClosedError):
        waiting.result(DEADLINE_S)


def test_only_the_current_leader_can_proclaim(client, prefix):
    election = client.election(prefix)
    with pytest.raises(RuntimeError, match="not held"):
        election.proclaim("a")
    election.campaign("a")
    revoke(client, election.leader().lease)
    with pytest.raises(etcdpy.LeaseLostError):
        election.proclaim("b")
    assert (election.leader(), election.is_leader, election.wait_lost()) == (None, False, True)
    with pytest.raises(etcdpy.LeaseLostError):
        election.resign()
    assert election.campaign("c")
