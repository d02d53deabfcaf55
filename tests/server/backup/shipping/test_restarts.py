"""A restart keeps the entries that a snapshot covers but the backup lacks."""

import pytest

from tests.harness.process import Launcher
from tests.server.backup.shipping.helpers import Backup, metric, put, served, start, wait_shipped

pytestmark = pytest.mark.slow

pytest_plugins = ("tests.harness.plugin",)


def test_a_kill_after_a_snapshot_leaves_no_gap(launch_etcdpy: Launcher, backup: Backup) -> None:
    member = start(launch_etcdpy(*backup.flags, "--snapshot-count=10"))
    wait_shipped(member)
    member.kill()
    start(member, session__SEGMENT_INTERVAL_S=3600)
    wait_shipped(member)
    put(member, "a", 30)
    member.wait_for_log("saved snapshot")
    member.kill()
    start(member)
    wait_shipped(member)
    assert metric(member, "gaps_total") == 0
    assert len(backup.catalog().ranges()) == 1
    assert backup.restored() == served(member)
