"""A loop disk loses exactly what a real one may lose, and is never left frozen or attached."""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from threading import Thread

import pytest

from tests.harness.deadlines import DEADLINE_S
from tests.harness.loop_disk import LoopDisk, LoopDiskError, open_or_skip
from tests.harness.process import ROOT, wait_until

pytestmark = pytest.mark.soak

DATA = bytes(range(256)) * 400
DIES_WHILE_FROZEN = """
import os, pathlib, sys
from tests.harness.loop_disk import LoopDisk
with LoopDisk(pathlib.Path(sys.argv[1])) as disk, disk.stalled():
    os.kill(os.getpid(), 9)
"""


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[LoopDisk]:
    with open_or_skip(tmp_path) as opened:
        yield opened


def write_synced(path: Path) -> None:
    with path.open("wb", buffering=0) as file:
        file.write(DATA)
        os.fsync(file.fileno())


def is_attached(image: Path) -> bool:
    listed = subprocess.run(["losetup", "--list"], capture_output=True, text=True, check=True)
    return str(image) in listed.stdout


def test_a_power_cut_keeps_synced_data_and_drops_the_rest(disk: LoopDisk) -> None:
    for name in ("appended", "overwritten", "renamed"):
        write_synced(disk.path / name)
    with (disk.path / "appended").open("ab") as file:
        file.write(b"unsynced")
    with (disk.path / "overwritten").open("r+b") as file:
        file.write(b"unsynced")
    (disk.path / "renamed").rename(disk.path / "moved")
    (disk.path / "created").write_bytes(DATA)
    disk.cut_power()
    found = {path.name: path.read_bytes() for path in disk.path.iterdir() if path.is_file()}
    assert found == {"appended": DATA, "overwritten": DATA, "renamed": DATA}


def test_a_full_disk_rejects_writes_until_it_is_freed(disk: LoopDisk) -> None:
    disk.fill(leave_bytes=len(DATA) * 3 // 2)
    write_synced(disk.path / "fits")
    with pytest.raises(OSError, match="No space left"):
        (disk.path / "too much").write_bytes(DATA)
    disk.free()
    (disk.path / "large").write_bytes(DATA * 10)


def test_a_stalled_disk_blocks_writes_until_the_end_of_the_stall(disk: LoopDisk) -> None:
    writer = Thread(target=write_synced, args=[disk.path / "file"])
    with disk.stalled():
        writer.start()
        writer.join(0.2)
        assert writer.is_alive()
    writer.join(DEADLINE_S)
    assert (disk.path / "file").read_bytes() == DATA


def test_closing_detaches_the_device_and_deletes_the_image(disk: LoopDisk) -> None:
    disk.cut_power()
    assert is_attached(disk.image)
    disk.close()
    wait_until(lambda: not is_attached(disk.image), DEADLINE_S, "the device is detached")
    assert not list(disk.image.parent.iterdir())


def test_the_disk_of_a_killed_process_is_thawed_and_detached(disk: LoopDisk) -> None:
    disk.close()  # it has shown that loop devices are permitted
    command = [sys.executable, "-c", DIES_WHILE_FROZEN, str(disk.image.parent)]
    assert subprocess.run(command, cwd=ROOT, check=False).returncode == -9
    # A frozen file system would keep its device attached even after it was unmounted.
    wait_until(lambda: not is_attached(disk.image), DEADLINE_S, "the device is detached")


def test_a_disk_that_is_not_mounted_leaves_the_enclosing_file_system_alone(disk: LoopDisk) -> None:
    inner = LoopDisk(disk.path)
    inner.path.mkdir()
    for fault in (inner.cut_power, inner.fill, lambda: inner.stall(0)):
        with pytest.raises(LoopDiskError, match="is not mounted"):
            fault()
    write_synced(disk.path / "still writable")


def test_a_power_cut_works_while_another_mount_namespace_holds_the_disk(disk: LoopDisk) -> None:
    write_synced(disk.path / "synced")
    command = ["unshare", "--mount", "sh", "-c", "echo; cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as other:
        other.stdout.readline()
        (disk.path / "unsynced").write_bytes(b"lost")
        disk.cut_power()
        assert [path.name for path in disk.path.glob("*synced")] == ["synced"]
        (disk.path / "file").write_bytes(b"the file system works again")
