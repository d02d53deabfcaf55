"""A member whose store has always been alone exits if the flags make it part of another cluster."""

import pytest

from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import (
    KEYS,
    keys_of,
    restore,
    save_snapshot,
    wait_for_reason,
    wipe,
    write_keys,
)
from tests.harness.ports import free_port
from tests.harness.process import Kind
from tests.harness.releases import PREVIOUS, unpack_release
from tests.harness.shipping import wait_until_shipped

ALONE = "holds a cluster that has only ever had this member"
WARNING = "--initial-cluster has no effect"


def list_another(member):
    member.stop()
    member.peers = [f"{member.name}={member.peer_url}", f"other=http://127.0.0.1:{free_port()}"]


def check_exits(member):
    member.launch()
    assert member.wait_exit(DEADLINE_S) == 1
    assert ALONE in member.log_text()


def check_starts(member):
    list_another(member)
    assert keys_of(member.start()) == KEYS
    member.wait_for_log(WARNING)


@pytest.mark.slow
@pytest.mark.parametrize(
    "options", [(), ("--auto-repair", "--snapshot-count=1")], ids=["log", "snapshot"]
)
def test_three_members_that_ran_alone_exit_and_then_form_one_cluster(tmp_path, options):
    with Cluster(Kind.ETCDPY, tmp_path, 3, *options) as cluster:
        first, *others = cluster.members
        sources = first.sources
        first.sources = unpack_release(PREVIOUS)
        for member in cluster.members:
            member.peers = [f"{member.name}={member.peer_url}"]
        cluster.restart()
        write_keys(first)
        first.sources = sources
        for member in cluster.members:
            member.stop()
            member.peers = [f"{one.name}={one.peer_url}" for one in cluster.members]
            check_exits(member)

        first.peers = [f"{first.name}={first.peer_url}"]
        cluster.members = [first]
        cluster.removed = others
        cluster.restart()
        cluster.identify()
        cluster.restart([cluster.add()])
        assert [keys_of(member) for member in cluster.members] == 2 * [KEYS]


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("--auto-repair",)], ids=["plain", "auto-repair"])
def test_a_single_member_grows_after_a_restart_with_the_final_list(tmp_path, options):
    with Cluster(Kind.ETCDPY, tmp_path, 1, *options) as cluster:
        (first,) = cluster.start().members
        write_keys(first)
        first.state = "existing"
        check_starts(first)

        second = cluster.add()
        first.stop()
        first.peers = second.peers
        cluster.restart()
        assert [keys_of(member) for member in cluster.members] == 2 * [KEYS]


@pytest.mark.slow
def test_an_added_member_does_not_serve_the_store_of_its_first_try(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 1) as cluster:
        (first,) = cluster.start().members
        write_keys(first)
        second = cluster.add()
        peers = second.peers
        second.peers = [f"{second.name}={second.peer_url}"]
        second.state = "new"
        second.launch()
        second.wait_ready()
        second.stop()

        second.peers = peers
        second.state = "existing"
        check_exits(second)
        assert f"{first.peer_url} belongs to another cluster" in second.log_text()
        wipe(second)
        cluster.restart()
        assert keys_of(second) == KEYS


def test_only_one_lone_store_serves_if_all_have_the_state_existing(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 2) as cluster:
        first, second = cluster.members
        for member in cluster.members:
            member.peers = [f"{member.name}={member.peer_url}"]
        cluster.restart()
        write_keys(first)
        for member in cluster.members:
            member.stop()
            member.peers = [f"{one.name}={one.peer_url}" for one in cluster.members]
            member.state = "existing"

        assert keys_of(first.start()) == KEYS
        check_exits(second)
        assert f"{first.peer_url} belongs to another cluster" in second.log_text()


def test_a_single_member_starts_beside_an_empty_one_that_waits_to_found_a_cluster(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 2) as cluster:
        first, second = cluster.members
        first.peers = [f"{first.name}={first.peer_url}"]
        write_keys(first.start())
        first.stop()
        for member in cluster.members:
            member.peers = [f"{one.name}={one.peer_url}" for one in cluster.members]
        second.launch()
        wait_for_reason(second, "too few other")

        first.state = "existing"
        assert keys_of(first.start()) == KEYS


def test_a_forced_store_starts(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 1) as cluster:
        (member,) = cluster.start().members
        write_keys(member)
        list_another(member)
        check_exits(member)
        member.options += ("--force-new-cluster",)
        member.start()
        member.options = cluster.options
        check_starts(member)


@pytest.mark.slow
@pytest.mark.parametrize("is_automatic", [False, True])
def test_a_restored_store_starts(tmp_path, is_automatic):
    with Cluster(Kind.ETCDPY, tmp_path, 1, f"--backup-url={tmp_path / 'backup'}") as cluster:
        (member,) = cluster.start().members
        write_keys(member)
        if is_automatic:
            wait_until_shipped([member], DEADLINE_S)
            wipe(member)
            member.options += ("--if-empty=restore",)
        else:
            restore(member, save_snapshot(member, tmp_path / "snapshot"))
        member.start()
        member.options = cluster.options
        check_starts(member)


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("--snapshot-count=1",)], ids=["log", "snapshot"])
def test_a_shrunk_store_starts(tmp_path, options):
    with Cluster(Kind.ETCDPY, tmp_path, 1, *options) as cluster:
        (member,) = cluster.start().members
        cluster.restart([second := cluster.add()])
        cluster.remove(second, through=[member])
        write_keys(member)
        check_starts(member)
