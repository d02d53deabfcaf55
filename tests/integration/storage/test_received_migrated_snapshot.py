"""A lagging member of this release or the previous one accepts a migrated snapshot."""

from pathlib import Path

import pytest

from etcdpy.base.levels import V3_ALARMS
from tests.harness.cluster import Cluster
from tests.harness.healing import keys_of, write_keys
from tests.harness.old_directories import SAVED, at_level_4
from tests.harness.process import Kind
from tests.harness.releases import PREVIOUS, unpack_release
from tests.integration.nemesis import INSTALLED
from tests.integration.upgrades import SHORT_TAIL

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("release", ["this", "previous"])
def test_a_received_migrated_snapshot_is_accepted(tmp_path: Path, release: str) -> None:
    keys = [f"/key/{number:02}" for number in range(50)]
    with Cluster(Kind.ETCDPY, tmp_path, 3, *SHORT_TAIL, steady=False) as cluster:
        ahead, _, lagging = cluster.members
        with at_level_4(*cluster.members, options=("--snapshot-count=20",)):
            cluster.start()
            ahead.wait_for_log(f" to {V3_ALARMS}\n")
            lagging.stop()
            cluster.leader()
            write_keys(ahead, keys)
            ahead.wait_for_log(SAVED, 2)

        if release == "previous":
            lagging.sources = unpack_release(PREVIOUS)
        # The quorum needs the lagging member, so the leader has only the migrated snapshot to send.
        cluster.restart([ahead, lagging])
        lagging.wait_for_log(INSTALLED)
        assert keys_of(lagging) == keys
        lagging.kill()
        cluster.restart([lagging])
        assert keys_of(lagging) == keys
