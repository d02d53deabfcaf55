"""`etcdpy verify` on snapshot files, etcd's data directories and continuous backups."""

import errno
import hashlib
import os
import random
import shutil
import subprocess
import tempfile
from contextlib import closing

import pytest

from etcdpy import Client
from etcdpy.base.errors import FatalError
from etcdpy.cli.verify.files import ScratchVersions
from etcdpy.cli.verify.report import CannotCheckError
from tests.cli.etcdctl.cluster import KINDS, LEAVES_SOCKETS, Etcdctl
from tests.cli.verify.checking import fill, flip, verify
from tests.harness import commands
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, wait_until

pytestmark = LEAVES_SOCKETS


NEEDS_ETCD = pytest.mark.skipif(not Kind.ETCD.is_present(), reason="etcd is not on PATH")
SAVERS = [Kind.ETCDPY, pytest.param(Kind.ETCD, marks=[NEEDS_ETCD, pytest.mark.soak])]


@pytest.fixture(scope="module", params=SAVERS)
def saved(request, tmp_path_factory):
    """A killed member, the snapshot file that it saved last, and its totals."""
    flags = ("--enable-v2", "--snapshot-count=50")
    with Member(request.param, tmp_path_factory.mktemp("member"), *flags) as member:
        totals = fill(member.start())
        Etcdctl(member)("snapshot", "save", str(member.directory / "saved.db"))
        assert verify(member.directory / "saved.db").code == 0
        member.kill()
    return member, member.directory / "saved.db", totals


@pytest.fixture
def file(saved, tmp_path):
    return shutil.copy(saved[1], tmp_path / "copy.db")


def rehash(file):
    """Make the hash match again, as if the member had saved damaged data."""
    data = file.read_bytes()[:-32]
    file.write_bytes(data + hashlib.sha256(data).digest())


def test_a_snapshot_file_has_the_members_totals(saved, file):
    result = verify(file)
    assert (result.code, result.err, result.totals) == (0, "", saved[2])
    assert f"v2 nodes: {7 if saved[0].kind is Kind.ETCDPY else 0}\n" in result.out


@pytest.mark.parametrize("seeds", [12, pytest.param(400, marks=pytest.mark.soak)])
def test_any_change_of_a_snapshot_file_is_a_problem(file, seeds):
    data = file.read_bytes()
    for seed in range(seeds):
        rng = random.Random(seed)
        offset = rng.randrange(len(data)) if seed else 0
        if seed % 4:
            # Page and item headers are what the parser depends on.
            flip(file, offset // 4096 * 4096 + offset % 32, 1 << rng.randrange(8))
        else:
            file.write_bytes(data[:offset])
        code, out, err = verify(file, "--quiet")
        assert (code, out, err.startswith(f"Problem: {file}: ")) == (1, "", True), seed
        file.write_bytes(data)


def test_a_file_without_a_hash_needs_a_flag(saved, file):
    file.write_bytes(file.read_bytes()[:-32])
    assert "--skip-hash-check" in verify(file).err
    assert verify(file, "--skip-hash-check").totals == saved[2]
    file.write_bytes(file.read_bytes()[:20480])
    assert verify(file, "--skip-hash-check").code == 1


def test_damaged_content_behind_a_valid_hash_is_found(file):
    file.write_bytes(file.read_bytes().replace(b"\n\x07/leased", b"\x0f\x07/leased"))
    rehash(file)
    code, _, err = verify(file)
    assert (code, 'bucket "key": the entry of revision 54 cannot' in err) == (1, True), err


def test_damaged_v2_data_behind_a_valid_hash_is_found(saved, file):
    if saved[0].kind is Kind.ETCD:
        pytest.skip("etcd's snapshots have no v2 data")
    flip(file, file.read_bytes().rindex(b"/dir/100") + 6, 1)
    rehash(file)
    code, _, err = verify(file)
    assert (code, "the v2 data cannot be read (bucket" in err) == (1, True), err


def test_a_killed_members_directory_has_its_totals_until_its_log_is_damaged(saved, tmp_path):
    path = shutil.copytree(saved[0].data_dir, tmp_path / "data")
    result = verify(path)
    assert (result.code, result.err, result.totals) == (0, "", saved[2])
    assert "v2 nodes: 7\n" in result.out
    segment = min([*path.rglob("*.wal"), *path.rglob("*.segment")])
    with segment.open("r+b") as file:
        file.seek(5000)
        file.write(b"damage")
    code, _, err = verify(path, "--quiet")
    assert (code, str(segment) in err, "offset" in err) == (1, True, True), err
    shutil.rmtree(path)


@pytest.mark.soak
@pytest.mark.parametrize("kind", KINDS)
def test_a_running_member_is_not_checked(kind, tmp_path):
    with Member(kind, tmp_path, "--enable-v2") as member:
        command = [*commands.ETCDPY, "verify", str(member.start().data_dir)]
        result = subprocess.run(
            command, capture_output=True, text=True, timeout=DEADLINE_S, check=False
        )
    assert (result.returncode, "stop" in result.stderr) == (2, True), result.stderr


def test_values_go_to_temporary_files_and_a_failure_there_is_not_damage(tmp_path, monkeypatch):
    file = tmp_path / "large.db"
    with Member(Kind.ETCDPY, tmp_path) as member, Client(member.start().client_url) as client:
        for number in range(6):
            client.put(f"/{number}", str(number) * 600_000)
        ctl = Etcdctl(member)
        ctl("snapshot", "save", str(file))
        expected = str(ctl.json("endpoint", "hashkv", "-w", "json")[0]["HashKV"]["hash"])
        member.kill()
    (scratch := tmp_path / "scratch").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(scratch))
    assert [verify(one).totals["hash"] for one in (file, member.data_dir)] == [expected] * 2
    scratch.rmdir()
    for source in (file, member.data_dir):
        code, _, err = verify(source)
        assert (code, "set TMPDIR" in err) == (2, True), err
    monkeypatch.setenv("TMPDIR", str(scratch))
    monkeypatch.setattr(tempfile, "gettempdir", find_no_directory)
    for source in (file, member.data_dir):
        code, _, err = verify(source)
        assert (code, "set TMPDIR" in err) == (2, True), err


def find_no_directory():
    raise FileNotFoundError(errno.ENOENT, "No usable temporary directory found")


def test_a_small_snapshot_is_intact_without_a_temporary_directory(file, monkeypatch):
    monkeypatch.setattr(tempfile, "gettempdir", find_no_directory)
    assert verify(file).code == 0


def test_a_failed_sync_of_a_temporary_file_is_not_damage(monkeypatch):
    def fail(*_):
        raise FatalError("cannot sync: no space left on device")

    monkeypatch.setattr("etcdpy.cli.verify.files.write_queue", fail)
    with closing(ScratchVersions()) as scratch, pytest.raises(CannotCheckError, match="TMPDIR"):
        scratch.write_versions(scratch.new_engine())


@pytest.mark.soak
def test_a_bumped_restore_and_its_snapshot_have_the_members_hash(file, tmp_path):
    member = Member(Kind.ETCDPY, tmp_path)
    ctl = Etcdctl(member)
    peer = member.peer_url
    flags = ["--name=m1", f"--initial-cluster=m1={peer}", f"--initial-advertise-peer-urls={peer}"]
    flags += [f"--data-dir={member.data_dir}", "--bump-revision=1000", "--mark-compacted"]
    ctl("snapshot", "restore", str(file), *flags)
    with member:
        member.start()
        ctl("put", "after", "v")
        ctl("snapshot", "save", str(tmp_path / "second.db"))
        expected = str(ctl.json("endpoint", "hashkv", "-w", "json")[0]["HashKV"]["hash"])
        member.stop()
    found = [verify(one).totals["hash"] for one in (member.data_dir, tmp_path / "second.db")]
    assert found == [expected] * 2


def test_max_age_uses_the_modification_time_of_a_snapshot_file(saved, file):
    assert verify(file, "--max-age=1h", "--quiet") == (0, "", "")
    os.utime(file, (0, 0))
    code, _, err = verify(file, "--max-age=1h", "--quiet")
    assert (code, "exceeds --max-age 1h0m0s" in err) == (1, True), err
    assert verify(saved[0].data_dir, "--max-age=1h").code == 2


def test_a_continuous_backup(tmp_path):
    backup = tmp_path / "backup"
    key = tmp_path / "key"
    key.write_text(random.Random(0).randbytes(32).hex())
    flag = f"--backup-key-file={key}"
    with Member(Kind.ETCDPY, tmp_path, f"--backup-url={backup}", flag) as member:
        Etcdctl(member.start())("put", "a", "b")
        wait_until(lambda: any(backup.glob("*/checkpoints/[0-9]*")), DEADLINE_S, "a checkpoint")
        member.stop()
    assert verify(backup, flag, "--quiet") == (0, "", "")
    assert verify(f"file://{backup}", flag).out.endswith("result: intact\n")
    assert verify(backup).code == 2
    flip(chunk := min(backup.glob("*/chunks/[0-9a-f]*")), -1)
    code, _, err = verify(backup, flag, "--quiet")
    assert (code, chunk.name in err) == (1, True), err


def test_root_is_advised_to_check_an_unreadable_directory_as_its_owner(tmp_path, monkeypatch):
    """An NFS server with the default `root_squash` treats root as the user nobody."""

    def deny(_files, path):
        raise PermissionError(errno.EACCES, "Permission denied", path)

    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr("etcdpy.store.disk.read_only_files.ReadOnlyFiles.list_names", deny)
    result = verify(tmp_path)
    assert result.code == 2
    assert "runuser -u etcdpy --" in result.err
