"""A member that waits without data notices when its disk is mounted late."""

import pytest

from tests.harness.healing import KEYS, HealingCluster, keys_of, wait_for_reason

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("size", [2, 0], ids=["without a store", "with an empty store"])
def test_a_waiting_member_uses_the_store_that_appears(tmp_path, size):
    with HealingCluster(tmp_path, 2, size=size) as cluster:
        late, other = cluster.start().members
        for member in cluster.members:
            member.kill()
        disk = late.data_dir.rename(tmp_path / "disk")
        late.launch()
        wait_for_reason(late, "needs all listed members" if size else "too few other members")

        # As with a mount, the path then leads to another directory.
        late.data_dir.rename(tmp_path / "hidden")
        disk.rename(late.data_dir)
        late.wait_for_log("store has appeared in")
        if not size:
            assert late.wait_exit() == 1
        cluster.restart()
        assert keys_of(late) == keys_of(other) == KEYS
        assert "set-aside" not in late.log_text()
