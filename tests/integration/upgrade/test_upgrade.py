"""A cluster under load can return to the previous release at any time."""

from functools import partial
from pathlib import Path

import pytest

from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import ROOT, wait_until
from tests.harness.releases import PREVIOUS, PREVIOUS_LEVEL, unpack_release
from tests.integration.campaign import Clients, Round
from tests.integration.upgrades import (
    PLAN,
    await_format,
    formats,
    has_enough_history,
    make_cluster,
    restart_with,
    wait_for_logs,
)

pytestmark = pytest.mark.slow


def test_a_rolling_upgrade_and_downgrade_under_load(tmp_path: Path) -> None:
    previous = unpack_release(PREVIOUS)
    with Clients() as clients, make_cluster(tmp_path, previous) as cluster:
        await_format(cluster.start(), PREVIOUS_LEVEL)
        load = Round(cluster, PLAN, clients)
        load.begin()
        for sources in (ROOT, previous, ROOT):
            assert formats(cluster) == {PREVIOUS_LEVEL}
            for member in cluster.members:
                restart_with(sources, member)
            wait_for_logs("saved snapshot at index", cluster.members)
        wait_until(partial(has_enough_history, clients), DEADLINE_S, "both APIs make progress")
        load.end()
