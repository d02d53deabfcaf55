"""A backup proves that a cluster has existed, so members without data wait or restore it."""

from contextlib import closing

import pytest

from etcdpy import Client
from etcdpy.base.errors import ConfigError
from etcdpy.server.engine.bump import BUMP_STEP
from etcdpy.server.settings.config import Config
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.disk.files import OsFiles
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import KEYS, HealingCluster, keys_of, wait_for_reason, wipe, write_keys
from tests.harness.shipping import wait_until_shipped

QUICK = {
    "etcdpy.server.start.backup.CHECK_INTERVAL_S": 1,
    "etcdpy.server.start.backup.RETRY_S": 1,
}


def lose_all_disks(cluster):
    wait_until_shipped(cluster.members, DEADLINE_S)
    for member in cluster.members:
        wipe(member)


def relaunch(cluster, *options):
    for member in cluster.members:
        member.kill()
    for member in cluster.members:
        member.options += options
        member.constants |= QUICK
        member.launch()


@pytest.mark.slow
def test_after_all_disks_are_lost_one_member_restores_with_the_operators_consent(tmp_path):
    backup = tmp_path / "backup"
    with HealingCluster(tmp_path, 3, f"--backup-url={backup}", size=3) as cluster:
        lose_all_disks(cluster.start())
        old_timelines = {path.name for path in backup.glob("2*")}
        relaunch(cluster)
        for member in cluster.members:
            wait_for_reason(member, "'etcdpy restore' for one")

        relaunch(cluster, "--if-empty=restore")
        cluster.wait_for_voters(cluster.members)
        assert [keys_of(member) for member in cluster.members] == 3 * [KEYS]
        assert sum("Restoring the" in member.log_text() for member in cluster.members) == 1
        assert cluster.count_actions("restore") == 1
        with Client(cluster.client_urls, timeout=DEADLINE_S) as client:
            assert client.get_prefix("/key/").revision > BUMP_STEP
        wait_until_shipped(cluster.members, DEADLINE_S)
        assert {path.name for path in backup.glob("2*")} > old_timelines

        # A running cluster takes precedence over the backup.
        member = cluster.members[0]
        write_keys(member, ["/key/later"])
        wipe(member)
        member.launch()
        cluster.wait_for_voters(cluster.members, but=member.id)
        assert keys_of(member) == [*KEYS, "/key/later"]
        assert "Restoring the" not in member.log_text()


@pytest.mark.soak
def test_a_single_member_waits_for_its_backup_and_resumes_a_restore(tmp_path):
    backup = tmp_path / "backup"
    away = tmp_path / "away"
    with HealingCluster(tmp_path, 1, f"--backup-url={backup}") as cluster:
        (member,) = cluster.start().members
        lose_all_disks(cluster)
        with closing(DataDir.open(OsFiles(), str(member.data_dir), is_for_restore=True)) as left:
            left.begin_restore()
        backup.rename(away)
        backup.symlink_to(backup)  # cannot be listed
        relaunch(cluster, "--if-empty=restore")
        wait_for_reason(member, "cannot check whether")

        checkpoints = {path: path.read_bytes() for path in away.glob("2*/checkpoints/*")}
        for path, data in checkpoints.items():
            path.write_bytes(bytes(len(data)))
        (tmp_path / "link").symlink_to(away)
        (tmp_path / "link").rename(backup)
        wait_for_reason(member, "is damaged")
        for path, data in checkpoints.items():
            path.write_bytes(data)
        member.wait_ready()
        assert keys_of(member) == KEYS

        lose_all_disks(cluster)
        relaunch(cluster, "--if-empty=new")
        member.wait_ready()
        assert keys_of(member) == []


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"if_empty": "never"}, "must be wait, restore or new"),
        ({"if_empty": "restore", "auto_repair": True}, "without --backup-url"),
        (
            {
                "if_empty": "restore",
                "auto_repair": True,
                "backup_url": "backup",
                "initial_cluster": "default=http://localhost:2380,b=http://localhost:2381",
            },
            "needs --join in a cluster of several members",
        ),
    ],
)
def test_settings_that_cannot_work_are_rejected(settings, message):
    with pytest.raises(ConfigError, match=message):
        Config(**settings)
