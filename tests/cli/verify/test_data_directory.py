"""`etcdpy verify` on data directories: intact, damaged in every kind of file, and unusable."""

import errno
import os
import random
import re
import shutil
import subprocess
import tempfile
from contextlib import closing
from functools import partial

import pytest

from etcdpy.consensus.messages import Entry, EntryKind
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.directory.marks import mark_incomplete
from etcdpy.store.disk.files import OsFiles, UnsyncedFiles
from etcdpy.store.disk.read_only_files import ReadOnlyFiles
from etcdpy.store.storage import Storage
from etcdpy.store.wal.writer import Limits
from tests.cli.etcdctl.cluster import LEAVES_SOCKETS
from tests.cli.verify.checking import fill, flip, verify
from tests.harness import commands
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, wait_until
from tests.integration.archives import unpack
from tests.integration.storage.members import set_file_bytes

pytestmark = LEAVES_SOCKETS

#: `fill` then leaves three version files, and writes in the log after the newest snapshot.
SNAPSHOT_COUNT = 32


def append(path, *datas):
    """Append entries to the log, one record each, in segments of a few records."""
    with closing(DataDir.open(UnsyncedFiles(), str(path))) as data_dir:
        limits = Limits(segment_bytes=300, ahead_bytes=0)
        with closing(Storage.recover(data_dir, limits).storage) as storage:
            for data in datas:
                last = storage.last_index()
                entries = [Entry(storage.term(last), last + 1, EntryKind.NORMAL, data)]
                storage.write(None, entries)
                storage.mark_persisted(None, entries)


def wait_for_due_snapshot(member, client):
    """Keep the writes from overtaking the snapshots, each of which adds a version file.

    A member takes one snapshot at a time, and only a later write starts the next.
    """
    index = client.maintenance.status().raft_index

    def is_saved():
        saved = re.findall(r"saved snapshot at index (\d+)", member.log_text())
        return index - max(map(int, saved), default=0) <= SNAPSHOT_COUNT

    wait_until(is_saved, DEADLINE_S, "the snapshot that is due")


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    """A killed member's directory with several files of each kind, and the member's totals."""
    flags = (f"--snapshot-count={SNAPSHOT_COUNT}", "--max-snapshots=2")
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("member"), *flags) as member:
        set_file_bytes(member, 10_000)
        totals = fill(member.start(), partial(wait_for_due_snapshot, member))
        wait_until(
            lambda: len(files_of(member.data_dir, ".snapshot")) == 2, DEADLINE_S, "two snapshots"
        )
        member.kill()
    append(member.data_dir, *[b""] * 16)
    return member.data_dir, totals


@pytest.fixture
def path(original, tmp_path):
    return shutil.copytree(original[0], tmp_path / "data")


def files_of(path, suffix):
    return sorted(path.rglob(f"*{suffix}"))


def test_an_intact_directory_has_the_members_totals(original, path):
    result = verify(path)
    assert (result.code, result.err, result.totals) == (0, "", original[1])
    assert "v2 nodes: 7\n" in result.out
    assert verify(path, "--quiet") == (0, "", "")
    assert len(files_of(path, ".segment")) >= 3


@pytest.mark.parametrize("suffix", [".segment", ".snapshot", ".index", ".versions"])
@pytest.mark.parametrize("seeds", [6, pytest.param(150, marks=pytest.mark.soak)])
def test_a_flipped_byte_or_a_truncation_names_the_file(path, suffix, seeds):
    # The end of the log may be torn, and the newest versions may be in no snapshot yet.
    candidates = files_of(path, suffix)[: None if suffix == ".snapshot" else -1]
    for seed in range(seeds):
        rng = random.Random(seed)
        file = rng.choice(candidates)
        data = file.read_bytes()
        offset = rng.randrange(len(data.rstrip(b"\0")))
        if seed % 3:
            flip(file, offset, 1 << rng.randrange(8))
        else:
            os.truncate(file, offset)
        code, out, err = verify(path, "-q")
        if not code and suffix == ".versions":  # only a compacted value is damaged
            err = next(line for line in verify(path).out.splitlines() if "not needed" in line)
        else:
            assert (code, out) == (1, ""), (seed, file, offset)
        assert str(file) in err, (seed, offset)
        assert "offset" in err, (seed, offset)
        file.write_bytes(data)


def test_all_damaged_files_are_reported(path):
    damaged = [*files_of(path, ".segment")[:2], *files_of(path, ".index")[:2]]
    damaged.append(files_of(path, ".snapshot")[0])
    for file in damaged:
        flip(file, 30)
    code, out, err = verify(path)
    assert (code, out.splitlines()[-1]) == (1, "result: damaged (5 problems)")
    assert [file for file in damaged if str(file) not in err] == []


@pytest.mark.parametrize(
    ("suffix", "removed", "text"),
    [
        (".segment", slice(1, 2), "is missing between"),
        (".segment", slice(0, 2), "no usable snapshot"),
        (".segment", slice(None), "--wal-dir"),
        (".index", slice(0, 1), ".index is damaged: the file is missing"),
        (".versions", slice(0, 1), ".versions is damaged: the file is missing"),
        ("etcdpy.store", slice(None), "etcdpy.store"),
    ],
)
def test_a_missing_file_is_a_problem(path, suffix, removed, text):
    for file in files_of(path, suffix)[removed]:
        file.unlink()
    code, _, err = verify(path)
    assert (code, text in err) == (1, True), err


def test_the_log_alone_gives_the_same_totals_and_leaves_no_temporary_file(
    original, path, tmp_path, monkeypatch
):
    for name in ("snapshots", "versions"):
        shutil.rmtree(path / "member" / name)
    (scratch := tmp_path / "scratch").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(scratch))
    assert verify(path).totals == original[1]
    assert list(scratch.iterdir()) == []


def test_a_damaged_newest_snapshot_falls_back_but_is_a_problem(original, path):
    flip(files_of(path, ".snapshot")[-1], 100)
    result = verify(path)
    assert (result.code, result.totals) == (1, original[1])


def test_a_torn_tail_is_a_note(original, path):
    with files_of(path, ".segment")[-1].open("ab") as file:
        file.write(b"half a record")
    result = verify(path)
    assert (result.code, result.totals) == (0, original[1])
    assert "ends with an incomplete record at offset" in result.out


def test_an_entry_that_cannot_be_applied_is_a_problem(path):
    append(path, b"\xff" * 40)
    code, _, err = verify(path)
    assert (code, "can't be read" in err) == (1, True), err


@pytest.mark.parametrize("name", ["etcdpy.format", "member/etcdpy.store"])
def test_a_damaged_format_file_hides_no_other_damage(path, name):
    flip(path / name, 0)
    flip(file := files_of(path, ".index")[0], 9)
    code, _, err = verify(path)
    assert (code, str(path / name) in err, str(file) in err) == (1, True, True)


def test_a_separate_wal_directory(original, path, tmp_path):
    (path / "member/log").rename(tmp_path / "wal")
    assert verify(path, "--wal-dir", tmp_path / "wal").totals == original[1]
    assert verify(path, "--wal-dir", tmp_path / "typo").code == 2


def test_a_directory_without_its_data_is_a_failure(path, tmp_path):
    shutil.rmtree(path / "member")
    assert verify(path)[::2] == (
        1,
        f"Problem: {path}/member/etcdpy.store is missing: a member would start empty\n",
    )
    mark_incomplete(OsFiles(), str(path), b"id")
    code, _, err = verify(path)
    assert (code, "is incomplete" in err) == (1, True)


def test_a_source_that_cannot_be_checked_exits_with_2(path, tmp_path, monkeypatch):
    def check(source, text):
        code, _, err = verify(source, "--quiet")
        assert (code, text in err) == (2, True), err

    check(tmp_path / "missing", "no such file")
    check(tmp_path, "is not a data directory")
    check(files_of(path, ".snapshot")[0], "is part of a data directory")
    with closing(DataDir.open(OsFiles(), str(path))):
        check(path, "stop the member")
    opening = ReadOnlyFiles.open

    def deny(self, name):
        if name.endswith(".snapshot"):
            raise PermissionError(errno.EACCES, "Permission denied", name)
        return opening(self, name)

    with monkeypatch.context() as patched:
        patched.setattr(ReadOnlyFiles, "open", deny)
        check(path, "permission denied")
    for name in ("etcdpy.format", "member/etcdpy.store"):
        (path / name).write_text('{"version": 99}')
    check(path, "unknown format version 99")


@pytest.mark.parametrize("version", [1, 2, 3, 4])
@pytest.mark.parametrize("size", ["one", pytest.param("three", marks=pytest.mark.soak)])
def test_stored_directories_of_old_formats(tmp_path, version, size):
    unpack(f"format{version}-{size}", tmp_path)
    results = [verify(member) for member in sorted(tmp_path.glob("m?"))]
    assert [(result.code, result.err) for result in results] == [(0, "")] * len(results)
    assert f"checked: format {version}," in results[0].out
    if version == 1:  # it has only v2 data
        assert len({re.search(r"v2 nodes: [1-9].*", result.out)[0] for result in results}) == 1
    else:
        assert all(result.totals == results[0].totals for result in results)
    damaged = [files_of(tmp_path / "m1", suffix)[0] for suffix in (".segment", ".snapshot")]
    for file in damaged:
        flip(file, 500)
    code, _, err = verify(tmp_path / "m1")
    assert (code, [str(file) in err for file in damaged]) == (1, [True, True])


@pytest.mark.slow
def test_quiet_prints_only_problems_even_if_the_replay_logs(path):
    for file in files_of(path, ".snapshot")[:-1]:
        file.unlink()
    flip(files_of(path, ".index")[0], 40)
    command = [*commands.ETCDPY, "verify", "--quiet", str(path)]
    result = subprocess.run(
        command, capture_output=True, text=True, timeout=DEADLINE_S, check=False
    )
    assert (result.returncode, result.stdout, result.stderr.count("\n")) == (1, "", 1)


def test_a_log_that_ends_before_its_recorded_end_is_a_problem(path):
    data_dir = DataDir.open(UnsyncedFiles(), str(path))
    with closing(data_dir), closing(Storage.recover(data_dir).storage) as storage:
        storage.record_end()
    files_of(path, ".segment")[-1].unlink()
    code, _, err = verify(path)
    assert (code, "is missing after" in err) == (1, True), err
    flip(path / "member/log/log.end", 30)
    code, _, err = verify(path)
    assert (code, "log.end is damaged" in err) == (1, True), err
