"""A member process on a full disk, or with truncated or corrupted files.

The fatal log line names the file, and no acknowledged write is missing once the disk is repaired.
tests/store covers each byte and each operation. These tests check that the whole process reports
the failure, exits with 1 and recovers.
"""

import contextlib
import http.client
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdpy.store.wal.record import FILE_HEADER, header_crc
from tests.harness.client import Connection, NotSentError
from tests.harness.process import Launcher, Limits, Member, ServerError
from tests.integration.durability_checker import Tree, read_tree
from tests.integration.storage.full_disks import QUICK, assert_writes_resume, assert_writes_stop

pytest_plugins = ("tests.harness.plugin",)

BIG_VALUE = "v" * 50_000
LIMIT_BYTES = 2_000_000


def fill(member: Member) -> dict[str, int]:
    """Write until the member exits; return the index of each acknowledged key."""
    acked: dict[str, int] = {}
    with (
        Connection(member.client_url) as connection,
        contextlib.suppress(NotSentError, OSError, http.client.HTTPException),
    ):
        for i in range(10 * LIMIT_BYTES // len(BIG_VALUE)):
            response = connection.request("PUT", f"/v2/keys/k{i}", {"value": BIG_VALUE})
            if response.status != 201:
                break
            acked[f"/k{i}"] = response.index
    return acked


def critical_line(member: Member) -> str:
    """Return the fatal log line, and check that there is only one."""
    assert member.wait_exit() == 1
    log = member.log_text()
    assert "Traceback" not in log
    lines = [line for line in log.splitlines() if " C | " in line]
    assert len(lines) == 1, log
    return lines[0]


def start_failure(member: Member) -> str:
    """Start a member that must fail to start, and return its fatal log line."""
    with pytest.raises(ServerError):
        member.start()
    return critical_line(member)


def assert_all_there(member: Member, acked: dict[str, int]) -> None:
    """Check that every acknowledged key exists. One unacknowledged key may exist too."""
    files = read_tree(member.client_url).files
    assert {key: files[key].modified for key in acked} == acked
    assert len(files) <= len(acked) + 1


def test_a_failed_write_stops_the_member_and_loses_nothing(launch_etcdpy: Launcher) -> None:
    member = launch_etcdpy(limits=Limits(file_size_bytes=LIMIT_BYTES)).start()
    acked = fill(member)
    assert acked
    assert str(member.data_dir) in critical_line(member)
    member.limits = Limits()
    assert_all_there(member.start(), acked)
    assert member.request("PUT", "/v2/keys/after", {"value": "1"}).status == 201


@pytest.fixture
def tiny_disk(tmp_path: Path) -> Iterator[Path]:
    """A file system of 2 MB. Skips the test if this process may not mount one."""
    place = tmp_path / "disk"
    place.mkdir()
    mount = ["mount", "-t", "tmpfs", "-o", f"size={LIMIT_BYTES}", "tmpfs", str(place)]
    if shutil.which("mount") is None or subprocess.run(mount, check=False).returncode != 0:
        pytest.skip("this user may not mount a small file system")
    yield place
    subprocess.run(["umount", "--lazy", str(place)], check=True)


def test_a_disk_smaller_than_the_reserve_rejects_writes_until_it_grows(
    launch_etcdpy: Launcher, tiny_disk: Path
) -> None:
    member = launch_etcdpy(data_dir=tiny_disk / "data")
    member.constants = QUICK
    assert_writes_stop(member.start())
    subprocess.run(["mount", "-o", "remount,size=16m", str(tiny_disk)], check=True)
    assert_writes_resume(member)


def test_a_member_does_not_start_on_a_disk_without_room(
    launch_etcdpy: Launcher, tiny_disk: Path
) -> None:
    (tiny_disk / "ballast").write_bytes(bytes(LIMIT_BYTES - 20 * 4096))
    with contextlib.suppress(OSError), (tiny_disk / "rest").open("wb", buffering=0) as rest:
        while True:
            rest.write(bytes(512))
    member = launch_etcdpy(data_dir=tiny_disk / "data")
    assert "no space left on device" in start_failure(member)
    (tiny_disk / "ballast").unlink()
    member.start()


@pytest.fixture
def stopped(launch_etcdpy: Launcher) -> tuple[Member, Tree]:
    """A member that was killed after some writes, and its data."""
    member = launch_etcdpy().start()
    for i in range(40):
        member.request("PUT", f"/v2/keys/k{i}", {"value": str(i) * 50})
    tree = read_tree(member.client_url)
    member.kill()
    return member, tree


def last_segment(member: Member) -> Path:
    return max(member.data_dir.rglob("*.segment"))


def written(path: Path) -> bytes:
    """Return a segment's content without the preallocated zeros."""
    return path.read_bytes().rstrip(b"\0")


@pytest.mark.slow
def test_a_damaged_byte_prevents_startup_with_file_and_offset(stopped: tuple[Member, Tree]) -> None:
    """No snapshot covers this log, and a header survives only one flipped bit."""
    member, tree = stopped
    path = last_segment(member)
    whole = path.read_bytes()
    size = len(written(path))
    for place in (0.0, 0.01, 0.4, 0.75):
        offset = int(size * place)
        path.write_bytes(whole[:offset] + bytes([whole[offset] ^ 0x11]) + whole[offset + 1 :])
        line = start_failure(member)
        assert str(path) in line, place
        assert "offset" in line, place
    path.write_bytes(whole)
    assert read_tree(member.start().client_url) == Tree(tree.index + 1, tree.files)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("cut_bytes", "has_zeros"),
    [(1, True), pytest.param(20, True, marks=pytest.mark.soak), (60, False)],
)
def test_a_torn_end_is_truncated_and_logged(
    stopped: tuple[Member, Tree], cut_bytes: int, has_zeros: bool
) -> None:
    member, tree = stopped
    path = last_segment(member)
    path.with_name("log.end").unlink()  # a write that is torn was never recorded as durable
    rest = written(path)[:-cut_bytes]
    path.write_bytes(rest.ljust(path.stat().st_size, b"\0") if has_zeros else rest)
    found = read_tree(member.start().client_url)
    assert str(path) in member.wait_for_log("torn")
    assert {**tree.files, **found.files} == tree.files
    assert len(tree.files) - 1 <= len(found.files)
    member.request("PUT", "/v2/keys/after", {"value": "1"})
    member.kill()
    after = read_tree(member.start().client_url)
    assert set(after.files) == {*found.files, "/after"}


def test_garbage_after_the_end_is_truncated_and_logged(stopped: tuple[Member, Tree]) -> None:
    member, tree = stopped
    path = last_segment(member)
    path.write_bytes(path.read_bytes() + b"garbage" * 100)
    assert read_tree(member.start().client_url) == Tree(tree.index + 1, tree.files)
    member.wait_for_log(str(path))


def test_a_later_format_is_rejected(stopped: tuple[Member, Tree]) -> None:
    member, _ = stopped
    path = last_segment(member)
    whole = path.read_bytes()
    magic, _, length, _ = FILE_HEADER.unpack_from(whole)
    rest = whole[FILE_HEADER.size :]
    path.write_bytes(FILE_HEADER.pack(magic, 99, length, header_crc(99, rest[:length])) + rest)
    line = start_failure(member)
    assert str(path) in line
    assert "99" in line


def test_a_missing_log_is_an_error_and_is_not_recreated(stopped: tuple[Member, Tree]) -> None:
    member, tree = stopped
    path = last_segment(member)
    whole = path.read_bytes()
    path.unlink()
    assert str(member.data_dir) in start_failure(member)
    path.write_bytes(whole)
    assert read_tree(member.start().client_url) == Tree(tree.index + 1, tree.files)


def test_a_corrupt_snapshot_is_logged_and_nothing_is_lost(launch_etcdpy: Launcher) -> None:
    """Either the log reaches back far enough to replace it, or the member does not start."""
    member = launch_etcdpy("--snapshot-count", "10").start()
    for i in range(60):
        member.request("PUT", f"/v2/keys/k{i}", {"value": str(i) * 50})
    tree = read_tree(member.client_url)
    assert member.stop() < 0
    newest = max(member.data_dir.rglob("*.snapshot"))
    whole = bytearray(newest.read_bytes())
    whole[len(whole) // 2] ^= 1
    newest.write_bytes(whole)
    member.launch()
    try:
        member.wait_ready()
    except ServerError:
        assert str(newest) in critical_line(member)
    else:
        member.wait_for_log(newest.name)
        assert read_tree(member.client_url) == Tree(tree.index + 1, tree.files)
