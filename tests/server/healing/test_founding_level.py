"""A cluster that --join has founded can repair a founder from its first moment."""

import pytest

from tests.harness.healing import (
    HealingCluster,
    check_replaced,
    wait_for_reason,
    wipe,
    write_keys,
)
from tests.harness.process import LISTEN_MS

pytestmark = pytest.mark.slow

HOUR_S = 3600
#: The member responds to the other founders, but does not get as far as starting.
STALLED = {
    LISTEN_MS: 1000 * HOUR_S,
    "etcdpy.server.start.waiting.RETRY_MIN_S": HOUR_S,
    "etcdpy.server.start.waiting.RETRY_MAX_S": HOUR_S,
}


def test_a_late_founder_that_is_wiped_at_once_is_replaced(tmp_path):
    with HealingCluster(tmp_path, 3, size=3) as cluster:
        *early, late = sorted(cluster.members, key=lambda member: member.peer_url)
        for member in early:
            member.launch()
        for member in early:
            wait_for_reason(member, f"needs all listed members ({late.peer_url}")
        usual, late.constants = late.constants, late.constants | STALLED
        late.launch()
        for member in early:
            member.wait_ready()
        write_keys(early[0])

        late.kill()
        late.constants = usual
        cluster.restart()
        cluster.identify()
        wipe(late)
        late.launch()
        check_replaced(cluster, late)
