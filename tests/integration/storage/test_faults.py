"""Power cuts, full and stalled disks and snapshot transfers lose nothing and change nothing.

ETCDPY_SEED and ETCDPY_SOAK_S work as in `tests/integration/faults/test_faults.py`.
"""

import itertools
import shutil
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.harness.deadlines import scaled
from tests.harness.process import ServerError
from tests.harness.soak import SOAK_S, draw_seed, reporting_seed
from tests.integration.campaign import FAST, RoundFailedError
from tests.integration.storage.campaign import (
    Plan,
    Strike,
    Tally,
    draw_plan,
    run_round,
    storage_options,
)
from tests.integration.storage.clients import storage_traffic
from tests.integration.storage.nemesis import Fault, Scope

pytestmark = pytest.mark.slow

STRIKE_COUNT = 12  # in one round of the campaign
#: The longest that one round may take after the time is up.
ROUND_DEADLINE_S = scaled(1200)
SHORT_FAULTS = [
    (Fault.FULL_DISK, Scope.ONE),
    (Fault.STALL, Scope.MAJORITY),
    (Fault.TRANSFER, Scope.ONE),
    (Fault.POWER_CUT, Scope.ALL),
]


def test_a_short_round_of_storage_faults_loses_nothing(tmp_path: Path) -> None:
    seed = draw_seed()
    strikes = tuple(Strike(fault, scope, 0.5, 0.2) for fault, scope in SHORT_FAULTS)
    options = (*FAST, *storage_options(snapshot_count=15, cache_bytes=100_000))
    traffic = storage_traffic(kept_revisions=10, compaction_s=0.2)
    with reporting_seed(seed):
        counts = run_round(tmp_path, Plan(seed, options, 256 << 10, traffic, strikes)).counts
        assert min(counts["v3 acknowledged"], counts["v3 events"]) > 10, counts
        assert counts["snapshots installed"] > 0, counts


@pytest.mark.soak
def test_a_round_fails_if_the_members_do_not_sync(tmp_path: Path) -> None:
    strikes = (Strike(Fault.POWER_CUT, Scope.ALL, 0.1, 2.0),)
    plan = Plan("0", (*FAST, "--unsafe-no-fsync"), None, storage_traffic(10_000), strikes)
    with pytest.raises((RoundFailedError, ServerError)):
        run_round(tmp_path, plan)
    log = (tmp_path / "m1" / "m1.log").read_text()
    assert "raised the level of the cluster" in log, "the round failed before the power cut"


@pytest.mark.soak
@pytest.mark.timeout(SOAK_S + ROUND_DEADLINE_S)
def test_a_long_campaign_of_storage_faults_loses_nothing(
    tmp_path: Path, record_property: Callable[[str, object], None]
) -> None:
    """Run the rounds `SEED.0`, `SEED.1`, ... until the time is up, or the one that SEED names."""
    seed = draw_seed()
    tally = Tally()
    end_s = time.monotonic() + SOAK_S
    for number in itertools.count():
        label = seed if "." in seed else f"{seed}.{number}"
        with reporting_seed(label):
            done = run_round(tmp_path / label, draw_plan(label, STRIKE_COUNT))
        print(f"{label}:\n{done}\n", flush=True)
        tally.add(done)
        shutil.rmtree(tmp_path / label)
        if label == seed or time.monotonic() > end_s:
            break
    assert tally.counts["version files deleted"] > 0, tally
    record_property("tally", f"ETCDPY_SEED={seed}:\n{tally}")
