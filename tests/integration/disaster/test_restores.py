"""After faults and the loss of all disks, restores from S3 equal what the clients recorded.

ETCDPY_SEED and ETCDPY_SOAK_S work as in `tests/integration/faults/test_faults.py`.
"""

import itertools
import random
import shutil
import time
from collections.abc import Callable
from pathlib import Path
from statistics import median

import pytest

from etcdpy.server.backup.objects import CHECKPOINTS, CHUNKS, LOG
from etcdpy.server.backup.opening import open_target
from tests.harness.deadlines import scaled
from tests.harness.seaweedfs import SeaweedFS
from tests.harness.shipping import key_flag
from tests.harness.soak import SOAK_S, draw_seed, reporting_seed
from tests.integration.disaster.campaign import Campaign
from tests.integration.disaster.restores import MISSING_S_MAX, Restores, draw_revisions

#: How long one round injects faults after its S3 outages, unless ETCDPY_SOAK_S is shorter.
FAULTS_S = 120.0
#: The longest that one round may take after the time is up.
ROUND_DEADLINE_S = scaled(1800)
REVISION_COUNT = 20
TIME_COUNT = 4


def run_round(directory: Path, label: str) -> str:
    """Run a campaign, check its backup and return the statistics."""
    source = random.Random(label)
    with SeaweedFS(directory / "s3") as s3:
        url = s3.url("cluster")
        key = key_flag(directory)
        campaign = Campaign(directory / "cluster", s3, [f"--backup-url={url}", key], label)
        with campaign.cluster as cluster:
            disaster = campaign.run(min(max(SOAK_S, 2 * MISSING_S_MAX), FAULTS_S))
            restores = Restores(directory / "restored", url, key, disaster)
            last, missing_s = restores.check_latest()
            for revision in draw_revisions(disaster, last, REVISION_COUNT, source):
                restores.check_revision(revision)
            span = (disaster.reachable_s, disaster.destroyed_s - MISSING_S_MAX)
            early_s = max(restores.check_time(source.uniform(*span)) for _ in range(TIME_COUNT))
            before = stored_objects(url)
            restores.check_cluster(cluster)
            after = stored_objects(url)
    assert before.items() <= after.items(), "the restored cluster changed the old timeline"
    old, new = (
        {name.partition("/")[0] for name in names} for names in (before, after.keys() - before)
    )
    assert (len(old), len(new), old & new) == (1, 1, set()), "each cluster has its own timeline"
    checkpoint_count = sum(f"/{CHECKPOINTS}/" in name for name in before)
    assert checkpoint_count > 1, "the restores never used a later checkpoint"
    history = disaster.history
    durations_s = restores.durations_s
    return (
        f"faults: {', '.join(f'{n} {name}' for name, n in sorted(disaster.counts.items()))}\n"
        f"{history.revision} revisions, {len(history.writes)} acknowledged v3 writes, "
        f"{len(history.steps)} changes of leases, users, roles and v2 keys\n"
        f"backup: {len(before)} objects, {sum(before.values()) / 1e6:.1f} MB, "
        f"{checkpoint_count} checkpoints\n"
        f"{len(durations_s)} restores, median {median(durations_s):.1f} s, "
        f"longest {max(durations_s):.1f} s\n"
        f"lost: the last {missing_s:.2f} s ({history.revision - last} revisions); "
        f"restores to a time were at most {early_s:.2f} s early"
    )


def stored_objects(url: str) -> dict[str, int]:
    """Return the size of each object, by name."""
    target = open_target(url)
    folders = [
        f"{one}/{kind}" for one in target.list_folders() for kind in (LOG, CHECKPOINTS, CHUNKS)
    ]
    return {one.name: one.size_bytes for folder in folders for one in target.list_objects(folder)}


@pytest.mark.soak
@pytest.mark.timeout(SOAK_S + ROUND_DEADLINE_S)
def test_restores_after_the_loss_of_all_disks_equal_the_recorded_history(
    tmp_path: Path, record_property: Callable[[str, object], None]
) -> None:
    """Run the rounds `SEED.0`, `SEED.1`, ... until the time is up, or the one that SEED names."""
    seed = draw_seed()
    reports = []
    end_s = time.monotonic() + SOAK_S
    for number in itertools.count():
        label = seed if "." in seed else f"{seed}.{number}"
        with reporting_seed(label):
            reports.append(f"ETCDPY_SEED={label}\n{run_round(tmp_path / label, label)}")
        print(reports[-1], flush=True)
        shutil.rmtree(tmp_path / label)
        if label == seed or time.monotonic() > end_s:
            break
    record_property("tally", "\n".join(reports))
