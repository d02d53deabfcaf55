"""A failing target or disk never harms the member, and the backup recovers by itself."""

import os
import shutil
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdpy import Client, Server
from etcdpy.server.backup.directory import DirectoryTarget
from etcdpy.server.backup.shipping import checkpoints, session, shipper
from etcdpy.tree.timeline import find_lineage, set_lineage
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Launcher, wait_until
from tests.server.backup.shipping.helpers import Backup, metric, put, served, start, wait_shipped

pytest_plugins = ("tests.harness.plugin",)

MANY_SNAPSHOTS = ("--snapshot-count=20", "--snapshot-catchup-entries=1")


@pytest.mark.slow
def test_an_outage_is_reported_once_and_leaves_no_gap(
    launch_etcdpy: Launcher, backup: Backup
) -> None:
    member = launch_etcdpy(*backup.flags, *MANY_SNAPSHOTS)
    start(member, reading__SEGMENT_ENTRIES_MAX=7, reporting__WARNING_INTERVAL_S=3600)
    wait_shipped(member)
    with backup.broken():
        put(member, "a", 60)
        wait_until(lambda: metric(member, "errors_total", "log") >= 3, DEADLINE_S, "errors")
        member.wait_for_log("saved snapshot", 2)
        member.wait_for_log("entries behind: cannot ")  # write, or list after the first checkpoint
        assert metric(member, "lag_entries") == 60
        assert metric(member, "lag_seconds") > 0
    member.wait_for_log("has caught up", deadline_s=DEADLINE_S)
    wait_shipped(member)
    assert member.log_text().count("entries behind") == 1
    assert backup.restored() == served(member)
    assert len(backup.catalog().ranges()) == 1
    assert max(one.last - one.first + 1 for one in backup.catalog().segments) == 7


@pytest.mark.soak
def test_an_oversized_backlog_is_compacted_and_the_backup_resumes_from_a_checkpoint(
    launch_etcdpy: Launcher, backup: Backup
) -> None:
    member = launch_etcdpy(*backup.flags, *MANY_SNAPSHOTS)
    start(member, shipper__HELD_BYTES_MAX=100_000)
    wait_shipped(member)
    with backup.broken():
        put(member, "a", 60, 50_000)
        wait_until(lambda: metric(member, "gaps_total") >= 1, DEADLINE_S, "a gap")
        assert metric(member, "revision") == 1
    wait_shipped(member)
    assert backup.restored() == served(member)
    assert len(backup.catalog().ranges()) == 2
    member.wait_for_log("has a gap")


@pytest.mark.soak
@pytest.mark.parametrize("is_damaged", [False, True])
def test_a_backlog_is_read_from_the_disk(
    launch_etcdpy: Launcher, backup: Backup, is_damaged: bool
) -> None:
    member = start(launch_etcdpy(*backup.flags))
    wait_shipped(member)
    with backup.broken():
        put(member, "a", 45, 1_000_000)  # more than the log keeps in memory
        if is_damaged:
            damage(min(member.data_dir.glob("member/log/*.segment")), 500_000)
            member.wait_for_log("cannot be read from this member's log", deadline_s=DEADLINE_S)
    wait_shipped(member)
    assert backup.restored() == served(member)
    assert metric(member, "gaps_total") == is_damaged
    assert max(one.size_bytes for one in backup.catalog().segments) < 6_000_000


def damage(path: Path, offset: int) -> None:
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(b"damage")


@pytest.mark.soak
@pytest.mark.parametrize("lost", ["*", "*/chunks", "*/log"])
def test_losing_backup_objects_triggers_a_new_checkpoint(
    launch_etcdpy: Launcher, backup: Backup, lost: str
) -> None:
    member = start(launch_etcdpy(*backup.flags), session__UPKEEP_INTERVAL_S=0.2)
    put(member, "a", 10)
    wait_shipped(member)
    shutil.rmtree(next(backup.path.glob(lost)))
    wait_until(lambda: metric(member, "checkpoints_total") >= 2, DEADLINE_S, "a checkpoint")
    wait_shipped(member)
    catalog = backup.catalog()
    assert catalog.checkpoints[-1].revision == 11
    for info in catalog.checkpoints[:-1]:
        (backup.path / info.name).unlink()
    assert backup.restored() == served(member)


@pytest.mark.slow
@pytest.mark.parametrize("is_repairable", [True, False])
def test_a_damaged_version_file_is_repaired_or_not_uploaded(
    launch_etcdpy: Launcher, backup: Backup, is_repairable: bool
) -> None:
    member = launch_etcdpy(*MANY_SNAPSHOTS).start()
    put(member, "a", 30, 1000)
    member.wait_for_log("saved snapshot")
    member.stop()
    path = min(member.data_dir.rglob("*.versions"))
    # Repair finds a value in the log by its checksum, so damage at offset 0, which destroys
    # the checksum, cannot be repaired.
    damage(path, 500 if is_repairable else 0)
    member.options += backup.flags
    if is_repairable:
        wait_shipped(start(member))
        member.wait_for_log(f"repaired {path}")
        assert backup.restored() == served(member)
    else:
        start(member, checkpoints__RENEWAL_S=0, session__RETRY_MAX_S=0.1)
        member.wait_for_log(f"{path.name} is damaged", 2, DEADLINE_S)
        assert not any("/checkpoints/" in name for name in backup.names())
        with Client(member.client_url) as client:  # the documented remedy
            client.delete("a0")
            client.put("b", "1")
            client.compact(33, physical=True)
        wait_shipped(member)
        assert backup.restored() == served(member)


@pytest.mark.soak
def test_a_process_starts_and_exits_while_a_system_call_hangs(
    launch_etcdpy: Launcher, backup: Backup
) -> None:
    member = start(launch_etcdpy(*backup.flags), reporting__LAG_MAX_S=0.2)
    wait_shipped(member)
    member.stop()
    last = backup.path / backup.catalog().segments[-1].name
    last.unlink()
    os.mkfifo(last)  # opening it blocks
    member.start()
    put(member, "a", 5)
    member.wait_for_log("behind: the target has not responded yet", deadline_s=DEADLINE_S)
    member.stop()
    assert "entries that are not backed up" in member.log_text()


class Hanging:
    """Blocks the writes whose names contain `part`, until it is released."""

    def __init__(self) -> None:
        self.part = "nothing"
        self.is_reached = threading.Event()
        self.is_released = threading.Event()


@pytest.fixture
def hanging(monkeypatch: pytest.MonkeyPatch) -> Iterator[Hanging]:
    hanging = Hanging()
    put_object = DirectoryTarget.put

    def blocked_put(target: DirectoryTarget, name: str, data: bytes) -> None:
        if hanging.part in name:
            hanging.is_reached.set()
            hanging.is_released.wait()
        put_object(target, name, data)

    monkeypatch.setattr(DirectoryTarget, "put", blocked_put)
    monkeypatch.setattr(session, "SEGMENT_INTERVAL_S", 0.05)
    monkeypatch.setattr(session, "POLL_S", 0.05)
    yield hanging
    hanging.is_released.set()
    for thread in threading.enumerate():
        if thread.name.startswith("backup-"):
            thread.join(DEADLINE_S)
            assert not thread.is_alive()


def test_a_hung_target_blocks_neither_clients_nor_the_shutdown(
    hanging: Hanging,
    backup: Backup,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    monkeypatch.setattr(shipper, "FLUSH_S", 0.05)
    hanging.part = "/"
    with Server(backup_url=backup.path) as server:
        assert hanging.is_reached.wait(DEADLINE_S)
        put(server, "a", 20)
        assert metric(server, "lag_entries") > 20
    assert "entries that are not backed up: a checkpoint is still being uploaded" in caplog.text


def test_an_entry_that_arrives_during_the_last_upload_causes_no_warning(
    backup: Backup, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(shipper, "FLUSH_S", DEADLINE_S)
    wait = session.Session.wait

    async def wait_and_write(ending: session.Session) -> None:
        await wait(ending)
        replica = ending._context.replica
        await ending._context.propose(set_lineage(find_lineage(replica.tree), 0))

    with Server(backup_url=backup.path) as server:
        put(server, "a", 1)
        wait_shipped(server)
        monkeypatch.setattr(session.Session, "wait", wait_and_write)
    assert "not backed up" not in caplog.text


@pytest.mark.soak
def test_a_hung_checkpoint_releases_its_files_and_does_not_delay_the_log(
    hanging: Hanging, backup: Backup, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(checkpoints, "STALL_S", 0.5)
    with Server(backup_url=backup.path, data_dir=tmp_path / "data") as server:
        put(server, "a", 30, 100_000)
        wait_shipped(server)
        hanging.part = "/chunks/"
        monkeypatch.setattr(checkpoints, "AGE_MAX_S", 0.001)
        assert hanging.is_reached.wait(DEADLINE_S)
        (held,) = server.data_dir.rglob("*.versions")
        with Client(server.client_url) as client:
            client.delete_prefix("a")
            client.put("b", "1")
            client.compact(33, physical=True)
        wait_until(lambda: not held.exists(), DEADLINE_S, "the file is removed")
        wait_shipped(server)
        wait_until(lambda: metric(server, "errors_total", "checkpoint") >= 1, DEADLINE_S, "errors")
        hanging.is_released.set()
        wait_until(lambda: metric(server, "checkpoints_total") >= 2, DEADLINE_S, "a checkpoint")
        expected = served(server)
    assert backup.restored() == expected


@pytest.mark.slow
def test_old_objects_expire_and_the_rest_stays_restorable(
    launch_etcdpy: Launcher, backup: Backup
) -> None:
    member = start(launch_etcdpy(*backup.flags, "--backup-retention=300ms"))
    for prefix in "abc":
        put(member, prefix, 10, 1000)
        wait_shipped(member)

    def is_minimal() -> bool:
        catalog = backup.catalog()
        if catalog.segments or len(catalog.checkpoints) != 1:
            return False
        files = backup.archive.get_checkpoint(catalog.checkpoints[0]).files
        listed = {chunk for file in files for chunk in file.chunks}
        return set(backup.archive.list_chunks(catalog.timeline)) == listed

    wait_until(is_minimal, DEADLINE_S, "only the last state is left")
    assert backup.restored() == served(member)
