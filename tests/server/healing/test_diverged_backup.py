"""Backups rest only on members that are known to be right."""

import pytest

from etcdpy import Client
from etcdpy.client.admin.maintenance_calls import Alarm
from tests.cli.etcdctl.in_process import run as etcdctl
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import KEYS, HealingCluster, keys_of
from tests.harness.shipping import wait_until_shipped

pytestmark = pytest.mark.slow


def test_a_diverged_member_ships_no_backup_and_is_not_shown_as_voting(tmp_path):
    with HealingCluster(tmp_path, 1, f"--backup-url={tmp_path / 'backup'}") as cluster:
        (a,) = cluster.start().members
        wait_until_shipped([a], DEADLINE_S)
        a.stop()
        marker = a.data_dir / "member" / "diverged"
        marker.touch()
        a.launch()
        a.wait_for_log("ready to serve client requests", deadline_s=DEADLINE_S)
        environment = {"ETCDCTL_ENDPOINTS": a.client_url}
        _, out, _ = etcdctl(["cluster", "status", "--command-timeout=60s"], environment, b"", "/")
        assert b"  diverged  " in out
        a.wait_for_log("ships no backup", deadline_s=DEADLINE_S)
        files = {*(tmp_path / "backup").glob("2*/**/*")}
        with Client(a.client_url, timeout=DEADLINE_S) as client:
            client.maintenance.disarm(Alarm(1, "NOSPACE"))  # an entry, without a key request
        a.stop()  # a member that ships would flush its last entries now
        assert files
        assert {*(tmp_path / "backup").glob("2*/**/*")} == files
        marker.unlink()
        a.launch()
        assert keys_of(a) == KEYS
        wait_until_shipped([a], DEADLINE_S)
