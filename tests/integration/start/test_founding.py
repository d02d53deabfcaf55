"""Members without data create no cluster while a silent member or a backup may have the data."""

import pytest

from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import KEYS, keys_of, wait_for_reason, wipe, write_keys
from tests.harness.process import LISTEN_MS, Kind
from tests.harness.shipping import wait_until_shipped

REJECTED = "has already been bootstrapped"
HAS_BACKUP = "has the backup of an earlier cluster"
QUICK = {"etcdpy.server.start.backup.CHECK_INTERVAL_S": 0.2}


def introduce(cluster):
    for member in cluster.members:
        member.peers = [f"{one.name}={one.peer_url}" for one in cluster.members]


def relaunch(members, *options):
    for member in members:
        member.kill()
    for member in members:
        member.options += options
        member.launch()


def lose_all_disks(cluster):
    write_keys(cluster.members[0])
    wait_until_shipped(cluster.members, DEADLINE_S)
    for member in cluster.members:
        wipe(member)


def start_empty_and_alone(member):
    wipe(member)
    member.peers = [f"{member.name}={member.peer_url}"]
    # A slow machine must not make another member's dials seem to persist.
    member.constants["etcdpy.server.start.dials.PERSISTENCE_S"] = (600, 3600)
    member.start()


@pytest.mark.slow
def test_two_members_that_lose_their_disks_wait_for_the_third(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 3) as cluster:
        intact, *emptied = cluster.start().members
        write_keys(intact)
        assert keys_of(intact) == KEYS
        intact.stop()
        for member in emptied:
            wipe(member)
        relaunch(emptied)
        for member in emptied:
            log = member.wait_for_log("--if-empty=new")
            assert f"waits for {intact.name} ({intact.peer_url})" in log
            wait_for_reason(member, "--if-empty=new")

        intact.launch()
        for member in emptied:
            assert member.wait_exit(DEADLINE_S) == 1
            assert REJECTED in member.log_text()
        relaunch([intact], "--force-new-cluster")
        intact.wait_ready()
        assert keys_of(intact) == KEYS


@pytest.mark.slow
def test_a_majority_creates_the_cluster_on_request(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 3, f"--backup-url={tmp_path / 'backup'}") as cluster:
        introduce(cluster)
        *early, late = cluster.members
        relaunch(early)
        wait_for_reason(early[0], "--if-empty=new")
        relaunch(early, "--if-empty=new")
        cluster.wait_ready()
        write_keys(early[0])
        wait_until_shipped(early, DEADLINE_S)

        # The backup is that of their running cluster, so it holds back neither of these members.
        cluster.restart([late])
        assert keys_of(late) == KEYS
        cluster.identify()
        added = cluster.replace(late)
        assert keys_of(added) == KEYS


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("--auto-repair",)], ids=["plain", "auto-repair"])
def test_a_single_member_waits_for_a_decision_about_its_backup(tmp_path, options):
    backup = f"--backup-url={tmp_path / 'backup'}"
    with Cluster(Kind.ETCDPY, tmp_path, 1, backup, *options) as cluster:
        (member,) = cluster.start().members
        lose_all_disks(cluster)
        member.launch()
        wait_for_reason(member, "'etcdpy restore' for one")
        member.wait_for_log(HAS_BACKUP)
        assert member.request("GET", "/livez").status == 200

        relaunch([member], "--if-empty=restore")
        member.wait_ready()
        assert keys_of(member) == KEYS
        relaunch([member], "--if-empty=wait")  # a restored member has data
        member.wait_ready()
        assert keys_of(member) == KEYS

        wipe(member)
        relaunch([member], "--if-empty=new")
        member.wait_ready()
        assert keys_of(member) == []


def test_a_new_member_waits_until_it_can_list_its_backup(tmp_path):
    backup = tmp_path / "backup"
    backup.symlink_to(backup)  # cannot be listed
    with Cluster(Kind.ETCDPY, tmp_path, 1, f"--backup-url={backup}") as cluster:
        introduce(cluster)
        (member,) = cluster.members
        member.constants |= QUICK
        member.launch()
        wait_for_reason(member, "cannot check whether")
        wait_for_reason(member, "--if-empty=new")
        backup.unlink()
        member.wait_ready()
        write_keys(member)


@pytest.mark.slow
def test_a_static_cluster_that_loses_all_disks_waits(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 2, f"--backup-url={tmp_path / 'backup'}") as cluster:
        lose_all_disks(cluster.start())
        relaunch(cluster.members)
        for member in cluster.members:
            wait_for_reason(member, "run 'etcdpy restore' for each")
        relaunch(cluster.members, "--if-empty=new")
        cluster.wait_ready()


@pytest.mark.slow
def test_the_first_member_of_a_grown_cluster_restores_no_backup_beside_it(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 1, f"--backup-url={tmp_path / 'backup'}") as cluster:
        (first,) = cluster.start().members
        cluster.restart([second := cluster.add()])
        write_keys(second)
        wait_until_shipped(cluster.members, DEADLINE_S)
        wipe(first)
        first.constants[LISTEN_MS] = 600_000  # the harness skips this wait; the first dial ends it
        relaunch([first], "--if-empty=restore")
        assert first.wait_exit(DEADLINE_S) == 1
        assert REJECTED in first.log_text()
        relaunch([second], "--force-new-cluster")
        second.wait_ready()
        assert keys_of(second) == KEYS


def test_a_removed_machine_that_boots_stops_no_member_at_a_reused_address(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 3) as cluster:
        reused, kept, retired = cluster.start().members
        retired.stop()
        cluster.remove(retired, through=[kept])
        cluster.remove(reused, through=[kept])
        start_empty_and_alone(reused)
        write_keys(reused)

        kept.stop()  # so that it does not turn the retired member away before that has dialled
        retired.launch()
        reused.wait_for_log("request cluster ID mismatch")
        assert keys_of(reused) == KEYS


def test_an_empty_first_member_stops_at_once_when_two_former_peers_dial(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 3) as cluster:
        first, *others = cluster.start().members
        write_keys(first)
        for member in others:
            member.stop()
        start_empty_and_alone(first)

        relaunch(others)
        wait_for_reason(first, "members of an earlier cluster know its ID")
        assert keys_of(others[0]) == KEYS


def test_two_removed_machines_stop_no_member_that_has_restarted(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 4) as cluster:
        reused, kept, *retired = cluster.start().members
        for member in retired:
            member.stop()
            cluster.remove(member, through=[kept])
        cluster.remove(reused, through=[kept])
        start_empty_and_alone(reused)
        write_keys(reused)
        reused.stop()
        reused.start()

        kept.stop()
        for member in retired:
            member.launch()
        for member in retired:
            member.wait_for_log("cluster ID mismatch")
        assert keys_of(reused) == KEYS
