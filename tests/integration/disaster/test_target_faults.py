"""After each fault of the target or a clock, an alert fires or the newest state restores.

The backup must then heal by itself. ETCDPY_SEED and ETCDPY_SOAK_S work as in `test_faults.py`.
"""

import shutil
import time
from collections import Counter
from contextlib import suppress
from pathlib import Path
from random import Random

import pytest

from etcdpy.base.errors import ConfigError
from etcdpy.server.backup.target import BackupError
from etcdpy.server.restore.continuous.restoring import RestoreGoal, rehearse
from tests.harness.clock import write_offset
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.metrics import metrics
from tests.harness.process import Kind, wait_until
from tests.harness.shipping import key_flag, wait_until_shipped
from tests.harness.soak import SOAK_S, draw_seed, reporting_seed
from tests.integration.disaster.alerts import Scrape, firing
from tests.server.backup.shipping.helpers import Backup, put, served, tune
from tests.server.restore.continuous.backups import damage

FAULTS = ("flipped", "truncated", "removed", "hidden", "wiped", "clock", "leader")
FOLDERS = ("log", "chunks", "checkpoints")


class Round:
    """Three members that ship to a directory, and check it several times a second."""

    def __init__(self, directory: Path, cluster: Cluster, backup: Backup, seed: str) -> None:
        self._aside = directory / "aside"
        self._cluster = cluster
        self._backup = backup
        self._random = Random(seed)
        self.counts: Counter[str] = Counter()

    def step(self) -> None:
        fault = self._random.choice(FAULTS)
        self._write()
        self._wait_verified()
        before = self._scrape()
        self._inject(fault)
        if self._random.random() < 0.5:
            self._write()
        # A check that began after the fault has either passed or found it.
        now_s = time.time()
        alerts = set[str]()

        def is_checked() -> bool:
            is_verified = self._verified_s() > now_s
            alerts.update(firing(before, self._scrape()))
            return is_verified or bool(alerts)

        wait_until(is_checked, DEADLINE_S, f"a check after {fault}")
        assert alerts or self._restores(), f"silent failure after {fault}"
        self._wait_verified()
        assert self._restores(), f"not healed after {fault}"
        self.counts.update([fault, *(alerts or ["no alert"])])

    def _write(self) -> None:
        put(self._cluster.leader(), f"{self._random.randrange(20)}/", 3, 2000)
        wait_until_shipped(self._cluster.members, DEADLINE_S)

    def _scrape(self) -> Scrape:
        return [metrics(member.client_url) for member in self._cluster.members]

    def _verified_s(self) -> float:
        return max(one["etcdpy_backup_verified_timestamp_seconds", ""] for one in self._scrape())

    def _wait_verified(self) -> None:
        now_s = time.time()
        wait_until(lambda: self._verified_s() > now_s, DEADLINE_S, "a verified state")

    def _restores(self) -> bool:
        revision = max(revision for _, revision in served(self._cluster.leader()).values())
        with suppress(BackupError, ConfigError):
            return rehearse(self._backup.archive, RestoreGoal()).moment.revision == revision
        return False

    def _inject(self, fault: str) -> None:
        leader = self._cluster.leader()
        random = self._random
        timeline = self._backup.path / self._backup.archive.list_timelines()[-1]
        if fault == "leader":
            leader.kill()
            self._cluster.restart()
        elif fault == "clock":
            assert leader.clock is not None
            write_offset(leader.clock, random.choice([-1, 1]) * random.choice([3600, 365 * 86400]))
            self._write()
            write_offset(leader.clock, 0)
        elif fault in ("wiped", "hidden"):
            path = random.choice([timeline, *timeline.glob("*/")])
            path.rename(self._aside)
            if fault == "hidden":  # what is written meanwhile disappears when the mount returns
                self._write()
                with suppress(FileNotFoundError):
                    path.rename(self._aside.with_name("meanwhile"))
                shutil.copytree(self._aside, path, dirs_exist_ok=True)
            for name in ("aside", "meanwhile"):
                shutil.rmtree(self._aside.with_name(name), ignore_errors=True)
        else:
            paths = sorted(timeline.glob(f"{random.choice(FOLDERS)}/[!.]*"), key=_modified_s)
            for path in random.sample(paths[-3:], min(len(paths), random.randint(1, 2))):
                damage(path, fault)


def _modified_s(path: Path) -> float:
    return path.stat().st_mtime


@pytest.mark.soak
@pytest.mark.timeout(SOAK_S + 600)
def test_after_each_fault_an_alert_fires_or_the_newest_state_restores(tmp_path: Path) -> None:
    seed = draw_seed()
    end_s = time.monotonic() + SOAK_S
    key_flag(tmp_path)
    backup = Backup(tmp_path / "backup", tmp_path / "backup.key")
    with (
        reporting_seed(seed),
        Cluster(Kind.ETCDPY, tmp_path / "cluster", 3, *backup.flags) as cluster,
    ):
        for member in cluster.members:
            member.clock = tmp_path / f"{member.name}.clock"
            write_offset(member.clock, 0)
            tune(
                member,
                session__PROBE_S=0.5,
                verifying__PAUSE_MAX_S=0.3,
                checkpoints__AGE_MAX_S=5.0,
            )
        faults = Round(tmp_path, cluster.start(), backup, seed)
        while time.monotonic() < end_s:
            faults.step()
    print(f"ETCDPY_SEED={seed}: {dict(sorted(faults.counts.items()))}")
