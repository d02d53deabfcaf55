"""The `etcd_cluster` fixture and `EtcdCluster`: faults, and the leader after them."""

import pytest

import etcdpy
from etcdpy.server.healing.join_rules import REPAIRS_MAX
from etcdpy.testing import EtcdCluster
from tests.harness.deadlines import DEADLINE_S


def test_a_killed_leader_is_replaced_and_catches_up(etcd_cluster: EtcdCluster) -> None:
    old = etcd_cluster.leader
    urls = etcd_cluster.client_urls
    etcd_cluster.kill(old)
    assert old in etcd_cluster.followers
    etcd_cluster.client.put("/a", "1")
    etcd_cluster.restart(old)
    assert etcd_cluster.connect(member=old).get("/a").value == b"1"
    assert etcd_cluster.client_urls == urls


def test_a_leader_that_is_cut_off_does_not_count(etcd_cluster: EtcdCluster) -> None:
    old = etcd_cluster.leader
    etcd_cluster.partition(old)
    new = etcd_cluster.leader
    assert new is not old
    etcd_cluster.connect(member=new).put("/a", "1")
    assert etcd_cluster.connect(member=old).get("/a", serializable=True) is None
    etcd_cluster.heal()
    assert etcd_cluster.connect(member=old).get("/a").value == b"1"


def test_a_paused_member_responds_only_after_resume(etcd_cluster: EtcdCluster) -> None:
    member = etcd_cluster.followers[0]
    client = etcd_cluster.connect(member=member)
    client.put("/a", "1")
    etcd_cluster.pause(member)
    with pytest.raises(etcdpy.DeadlineExceededError):
        client.get("/a", serializable=True, timeout=0.05)
    etcd_cluster.resume(member)
    assert client.get("/a").value == b"1"


@pytest.mark.slow
@pytest.mark.etcd(client_certs=True, users={"alice": "a"})
def test_all_members_can_be_restarted_one_by_one(etcd_cluster: EtcdCluster) -> None:
    etcd_cluster.client.put("/a", "1")
    for member in etcd_cluster.members:
        etcd_cluster.kill(member)
    with pytest.raises(etcdpy.ServerError, match="no majority"):
        etcd_cluster.wait_for_leader()
    for member in etcd_cluster.members:
        etcd_cluster.restart(member)
    assert etcd_cluster.connect(user="alice").get("/a").value == b"1"


@pytest.mark.etcd(size=5)
def test_advance_reaches_every_member_of_the_majority(etcd_cluster: EtcdCluster) -> None:
    client = etcd_cluster.connect(member=etcd_cluster.leader)
    lease = client.lease(1000)
    client.put("/a", "1", lease=lease)
    minority = etcd_cluster.followers[:2]
    etcd_cluster.partition(minority)
    etcd_cluster.advance(1001)
    assert lease.is_lost
    for member in set(etcd_cluster.members) - set(minority):
        assert etcd_cluster.connect(member=member).get("/a", serializable=True) is None


def test_wrong_members_are_rejected(etcd_cluster: EtcdCluster) -> None:
    first = etcd_cluster.members[0]
    with pytest.raises(TypeError, match=r"members\[0\]"):
        etcd_cluster.kill(0)
    with pytest.raises(ValueError, match="not a member"):
        etcd_cluster.pause(etcdpy.Server())
    with pytest.raises(ValueError, match="only one group"):
        etcd_cluster.partition(first, [first])
    for groups in ((), (etcd_cluster.members,)):
        with pytest.raises(ValueError, match="name the members"):
            etcd_cluster.partition(*groups)


def ids_of_voters(cluster: EtcdCluster) -> dict[str, int]:
    listed = cluster.connect(member=cluster.leader).members.list()
    return {one.name: one.id for one in listed if not one.is_learner}


@pytest.mark.slow
@pytest.mark.etcd(users={"alice": "a"}, snapshot_count=5)
def test_a_wiped_leader_and_a_damaged_member_return_with_all_data_under_new_ids(
    etcd_cluster: EtcdCluster,
) -> None:
    for number in range(10):
        etcd_cluster.client.put(f"/{number}", "1")
    for fault in (etcd_cluster.wipe, etcd_cluster.damage):
        member = etcd_cluster.leader
        before = ids_of_voters(etcd_cluster)
        fault(member)
        assert etcd_cluster.leader is not member
        etcd_cluster.wait_for_repair(member)
        after = ids_of_voters(etcd_cluster)
        assert [name for name in before if before[name] != after[name]] == [member.name]
        client = etcd_cluster.connect(member=member, user="alice")
        assert len([*client.get_prefix("/")]) == 10


def test_a_repair_waits_for_a_quorum_and_other_faults_still_work(etcd_cluster: EtcdCluster) -> None:
    etcd_cluster.client.put("/a", "1")
    first, second, _ = etcd_cluster.members
    etcd_cluster.kill(second)
    for _ in range(2):  # the second time must not undo the first
        etcd_cluster.damage(first)
    with pytest.raises(etcdpy.ServerError, match="no majority"):
        etcd_cluster.wait_for_repair(first)
    etcd_cluster.partition(first)
    etcd_cluster.restart(second)
    with pytest.raises(etcdpy.ServerError, match="cut off"):
        etcd_cluster.wait_for_repair(first)
    etcd_cluster.heal()
    etcd_cluster.wait_for_repair(first)
    assert etcd_cluster.connect(member=first).get("/a").value == b"1"


@pytest.mark.etcd(strict_reconfig_check=False)  # it would reject the removal for 5 s
def test_a_member_that_ran_before_the_first_repair_can_ask_for_one(
    etcd_cluster: EtcdCluster,
) -> None:
    wiped, removed = etcd_cluster.followers
    etcd_cluster.wipe(wiped)
    etcd_cluster.wait_for_repair(wiped)
    removed_id = ids_of_voters(etcd_cluster)[removed.name]
    etcd_cluster.partition(removed)  # so it learns of its removal from a peer, and asks to return
    etcd_cluster.connect(member=wiped).members.remove(removed_id)
    etcd_cluster.heal()
    assert removed.join(DEADLINE_S)


@pytest.mark.soak
@pytest.mark.etcd(client_certs=True)
def test_one_member_can_be_repaired_more_often_than_the_daily_limit(
    etcd_cluster: EtcdCluster,
) -> None:
    member = etcd_cluster.followers[0]
    for number in range(REPAIRS_MAX + 2):
        etcd_cluster.wipe(member)
        etcd_cluster.client.put(f"/{number}", "1")
        etcd_cluster.wait_for_repair(member)
    assert len([*etcd_cluster.connect(member=member).get_prefix("/")]) == REPAIRS_MAX + 2


@pytest.mark.etcd(size=1)
def test_a_cluster_that_could_not_repair_itself_is_not_wiped(etcd_cluster: EtcdCluster) -> None:
    etcd_cluster.client.put("/a", "1")
    with pytest.raises(ValueError, match="at least 3 members"):
        etcd_cluster.wipe(etcd_cluster.leader)
    assert etcd_cluster.client.get("/a").value == b"1"
