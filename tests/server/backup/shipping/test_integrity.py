"""If the metrics say healthy, the newest state restores: damage, keys, clocks and shared URLs."""

import shutil
import time
from pathlib import Path

import pytest

from etcdpy.server.backup.shipping.retention import Horizon
from etcdpy.server.restore.continuous.choosing import Axis, Point
from etcdpy.server.restore.continuous.restoring import RestoreGoal
from tests.cli.verify.checking import verify
from tests.harness.clock import write_offset
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Launcher, Member, run_to_end, wait_until
from tests.harness.releases import PREVIOUS, unpack_release
from tests.harness.shipping import key_flag
from tests.server.backup.shipping.helpers import Backup, metric, put, served, start, wait_shipped
from tests.server.restore.continuous.backups import Source, damage, restored_index

pytest_plugins = ("tests.harness.plugin",)

YEAR_S = 365 * 86400
CHECKING = {
    "session__PROBE_S": 0.1,
    "session__INSPECTION_PAUSE_FACTOR": 0,
    "verifying__PAUSE_MAX_S": 0.1,
}


def wait_verified(member: Member) -> None:
    now_s = time.time()
    wait_until(lambda: metric(member, "verified_timestamp_seconds") > now_s, DEADLINE_S, "verified")


def keep_only_the_newest_checkpoint(backup: Backup) -> None:
    for info in backup.catalog().checkpoints[:-1]:
        (backup.path / info.name).unlink()


@pytest.mark.slow
@pytest.mark.parametrize(
    "kinds", [["flipped"], pytest.param(["truncated", "removed"], marks=pytest.mark.soak)]
)
def test_damage_to_any_needed_object_is_counted_and_healed(
    launch_etcdpy: Launcher, backup: Backup, kinds: list[str]
) -> None:
    member = start(launch_etcdpy(*backup.flags), **CHECKING)
    for folder in ("log", "chunks", "checkpoints"):
        for kind in kinds:
            if folder == "log":  # the other faults hit an idle cluster
                put(member, kind, 3, 1000)
            wait_shipped(member)
            wait_verified(member)
            catalog = backup.catalog()
            count = metric(member, "damage_total")
            newest = catalog.checkpoints[-1]
            chunk = backup.archive.get_checkpoint(newest).files[-1].chunks[0]
            names = {"log": catalog.segments[-1].name, "checkpoints": newest.name}
            damage(backup.path / names.get(folder, f"{catalog.timeline}/chunks/{chunk}"), kind)
            wait_until(lambda n=count: metric(member, "damage_total") > n, DEADLINE_S, "damage")
            wait_verified(member)
            wait_shipped(member)
            if folder == "chunks":
                backup.archive.get_chunk(catalog.timeline, chunk)  # older checkpoints need it
            keep_only_the_newest_checkpoint(backup)
            assert backup.restored() == served(member), (folder, kind)


@pytest.mark.slow
def test_a_wiped_target_is_healed_without_waiting_for_an_inspection(
    launch_etcdpy: Launcher, backup: Backup
) -> None:
    member = start(
        launch_etcdpy(*backup.flags), session__PROBE_S=0.1, session__INSPECTION_PAUSE_FACTOR=1e9
    )
    put(member, "a", 5)
    wait_shipped(member)
    (backup.path / backup.catalog().timeline).rename(backup.path / "hidden")
    wait_until(lambda: metric(member, "checkpoints_total") >= 2, DEADLINE_S, "a checkpoint")
    wait_shipped(member)
    assert metric(member, "damage_total") >= 1
    assert backup.restored() == served(member)


@pytest.mark.slow
def test_retention_verifies_the_checkpoint_that_it_keeps(
    launch_etcdpy: Launcher, backup: Backup
) -> None:
    member = start(launch_etcdpy(*backup.flags), checkpoints__AGE_MAX_S=0.001)
    put(member, "a", 5, 1000)
    wait_shipped(member)
    wait_until(lambda: backup.catalog().checkpoints[-1].revision == 6, DEADLINE_S, "a checkpoint")
    member.stop()
    *older, newest = backup.catalog().checkpoints
    for info in older[1:]:
        (backup.path / info.name).unlink()
    (chunk,) = backup.archive.get_checkpoint(newest).snapshot.chunks
    damage(backup.path / backup.catalog().timeline / "chunks" / chunk)
    member.options += ("--backup-retention=100ms",)
    start(member, session__POLL_S=0.05, checkpoints__SNAPSHOT_POLL_S=3600, shipper__FLUSH_S=0)
    # The regular verification pauses until the damage is healed, so the rest are from retention.
    wait_until(lambda: metric(member, "damage_total") >= 8, DEADLINE_S, "several attempts")
    assert older[0] in backup.catalog().checkpoints


@pytest.mark.slow
def test_a_member_without_the_key_uploads_only_with_the_flag(
    launch_etcdpy: Launcher, backup: Backup, tmp_path: Path
) -> None:
    key = key_flag(tmp_path)
    member = start(launch_etcdpy(*backup.flags, key))
    wait_shipped(member)
    member.stop()
    names = backup.names()
    for flags in ((), ("--force-new-cluster",)):
        member.options = (*backup.flags, *flags)
        member.start().wait_for_log("this member has no --backup-key-file", deadline_s=DEADLINE_S)
        assert metric(member, "errors_total", "log") >= 1
        assert metric(member, "key_mismatch") == (not flags)
        member.stop()
        assert backup.names() == names
    for flag in ("--backup-allow-unencrypted", key):
        member.options = (*backup.flags, flag)
        wait_shipped(member.start())
        member.stop()
    checked = verify(backup.path, key, "--quiet")
    assert (len(backup.archive.list_timelines()), checked.code) == (3, 1)
    assert "is not encrypted" in checked.err


def test_a_clock_that_was_ahead_removes_nothing_and_stops_no_checkpoints(
    launch_etcdpy: Launcher, backup: Backup, tmp_path: Path
) -> None:
    member = launch_etcdpy(*backup.flags)
    member.clock = tmp_path / "clock"
    write_offset(member.clock, 0)
    start(member, checkpoints__AGE_MAX_S=0.05, session__UPKEEP_INTERVAL_S=0.01, **CHECKING)
    wait_shipped(member)
    first = backup.catalog().checkpoints[0]
    for revision, offset_s in enumerate((0, 0, YEAR_S, YEAR_S, YEAR_S, 0), 2):
        write_offset(member.clock, offset_s)
        put(member, "a", 1)
        wait_until(
            lambda r=revision: backup.catalog().checkpoints[-1].revision == r, DEADLINE_S, "shipped"
        )
    assert backup.catalog().checkpoints[0] == first
    assert 0 < metric(member, "verified_timestamp_seconds") < time.time() + 60


def test_a_forward_clock_step_affects_retention_only_after_a_whole_period() -> None:
    horizon = Horizon(100, 1000, 0)
    readings = ((1010, 10), (9020, 20), (1030, 30), (9040, 40), (9139, 139), (9140, 140))
    assert [horizon.cutoff_ms(*one) for one in readings] == [910, 920, 930, 940, 1039, 9040]


@pytest.mark.parametrize("error_s", [YEAR_S, -YEAR_S])
def test_a_restore_to_a_time_ignores_a_wrong_clock(error_s: int, tmp_path: Path) -> None:
    source = Source(tmp_path)
    source.write(1)
    source.checkpoint()
    for late_s in (0, error_s, 0, 0):
        source.write(10)
        source.ship(late_ms=1000 * late_s)
    for index in (5, 25, 35, 41):
        assert restored_index(source, RestoreGoal(Point(Axis.TIME, source.time_ms(index)))) == index


@pytest.mark.slow
def test_a_cluster_prunes_its_ancestor_but_not_another_cluster(
    launch_etcdpy: Launcher, backup: Backup, tmp_path: Path
) -> None:
    timelines: list[str] = []
    member = launch_etcdpy(*backup.flags, "--if-empty=new")
    for _ in range(2):
        start(member, checkpoints__AGE_MAX_S=0.001)
        put(member, "a", 3)
        wait_until(lambda: metric(member, "checkpoints_total") >= 2, DEADLINE_S, "checkpoints")
        wait_shipped(member)
        member.stop()
        shutil.rmtree(member.data_dir)
        timelines += set(backup.archive.list_timelines()) - set(timelines)
    stranger, ancestor = timelines
    names = {name for name in backup.names() if name.startswith(stranger)}
    flags = (f"--timeline={ancestor}", *member.arguments()[len(Kind.ETCDPY.command()) :])
    code, lines = run_to_end(Kind.ETCDPY, tmp_path, "restore", str(backup.path), *flags)
    assert code == 0, lines
    member.options += ("--backup-retention=100ms",)
    member.start().wait_for_log(f"objects from backup timeline {ancestor}", deadline_s=DEADLINE_S)
    member.stop()
    assert names <= backup.names()


@pytest.mark.slow
def test_an_unencrypted_backup_of_an_earlier_release_is_continued(
    launch_etcdpy: Launcher, backup: Backup
) -> None:
    member = launch_etcdpy(*backup.flags)
    today, member.sources = member.sources, unpack_release(PREVIOUS)
    put(member.start(), "a", 20, 1000)
    wait_shipped(member)
    member.stop()
    member.sources = today
    put(start(member, **CHECKING), "b", 5)
    wait_shipped(member)
    wait_verified(member)
    assert metric(member, "damage_total") == 0
    assert backup.restored() == served(member)
    assert len(backup.catalog().ranges()) == 1
