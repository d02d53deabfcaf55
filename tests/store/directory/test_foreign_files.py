"""Every command ignores the files that other tools add to its directories, and removes none."""

import os
import shutil
from pathlib import Path

import pytest

from etcdpy import Client
from etcdpy.server.backup.directory import DirectoryTarget
from tests.cli.etcdctl.cluster import LEAVES_SOCKETS
from tests.cli.importing.etcd_files import put, save_directory
from tests.harness.etcdutl import etcdutl
from tests.harness.process import ROOT, Kind, Member, run_to_end
from tests.harness.releases import RELEASE_1, unpack_release
from tests.store.foreign import check_untouched, litter
from tests.store.saved import SNAPSHOTS, Saved, check_data, etcdpy, write_until_snapshot

pytestmark = LEAVES_SOCKETS


def litter_empty_layout(path: Path) -> list[Path]:
    """Leave what remains of a data directory when only its own files have been deleted."""
    for name in ("wal", "snapshots", "member/log", "member/snapshots", "member/versions"):
        (path / name).mkdir(parents=True)
    return litter(path)


def test_a_member_restarts_and_is_reset(saved: Saved, tmp_path: Path) -> None:
    path = shutil.copytree(saved.data_dir, tmp_path / "data")
    own = [one for one in path.glob("member/**/*") if one.is_file()]
    added = litter(path)
    with Member(Kind.ETCDPY, tmp_path, SNAPSHOTS, "--max-snapshots=1") as member:
        check_data(member.start())
        member.wait_for_log("log/._log.end, which is not an etcdpy file: ignored")
        write_until_snapshot(member)
        member.stop()
        for one in {*own, *path.glob("member/**/*")} - {*added}:
            if one.is_file():
                one.unlink()
        with Client(member.start().client_url) as client:
            assert client.get("kept") is None
    check_untouched(added)


def test_a_new_member_starts(tmp_path: Path) -> None:
    added = litter_empty_layout(tmp_path / "data")
    with Member(Kind.ETCDPY, tmp_path, SNAPSHOTS) as member:
        write_until_snapshot(member.start())
    check_untouched(added)


def test_the_migration_moves_only_its_own_files(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path, SNAPSHOTS, "--max-feature-level=4") as member:
        member.sources = unpack_release(RELEASE_1)
        write_until_snapshot(member.start())
        member.stop()
        added = litter(member.data_dir)
        member.sources = ROOT
        member.options = ()
        member.start().wait_for_log("raised the level of the cluster")
        with Client(member.client_url) as client:
            assert client.get("filler/0") is not None
    assert any(member.data_dir.glob("member/log/*.segment"))
    check_untouched(added)


@pytest.mark.slow
def test_a_directory_is_verified_salvaged_and_copied(saved: Saved, tmp_path: Path) -> None:
    path = shutil.copytree(saved.data_dir, tmp_path / "source")
    copy = tmp_path / "data"
    report = etcdpy(tmp_path / "clean", "verify", path)
    added = litter(path)
    assert etcdpy(tmp_path / "littered", "verify", path) == report
    etcdpy(tmp_path, "salvage", path, tmp_path / "salvaged.db")
    assert etcdutl("defrag", "--data-dir", path)[0] == 0
    (copy / "lost+found").mkdir(parents=True)  # the copy has a volume of its own
    (copy / ".DS_Store").touch()
    code, _, errors = etcdutl("backup", "--data-dir", path, "--backup-dir", copy)
    assert code == 0, errors
    assert [one for one in copy.glob("member/*/*") if path / one.relative_to(copy) in added] == []
    with Member(Kind.ETCDPY, tmp_path) as member:
        check_data(member.start())
    check_untouched(added)


@pytest.mark.slow
@pytest.mark.parametrize("command", ["snapshot restore", "import", "restore"])
def test_a_failed_restore_is_repeated(saved: Saved, tmp_path: Path, command: str) -> None:
    added = litter_empty_layout(tmp_path / "data")
    source = saved.snapshot
    if command == "restore":
        source = shutil.copytree(saved.backup, tmp_path / "backup")
        added += litter(source)
        etcdpy(tmp_path, "verify", source)
    (tmp_path / "bad.db").write_bytes(b"not a snapshot")
    failing = ("snapshot", "restore", "bad.db", "--data-dir=data")
    assert run_to_end(Kind.ETCDPY, tmp_path, *failing)[0] == 1
    etcdpy(tmp_path, *command.split(), source, "--data-dir=data")
    with Member(Kind.ETCDPY, tmp_path) as member:
        check_data(member.start())
    check_untouched(added)


@pytest.mark.slow
def test_a_directory_of_etcd_is_imported(tmp_path: Path) -> None:
    source = save_directory(tmp_path / "etcd", [put(b"kept", b"value")])
    added = litter(source)
    etcdpy(tmp_path, "verify", source)
    assert "1 key at revision 2" in etcdpy(tmp_path, "import", source, "--data-dir=data")
    # Where only the copies of the segments are left, the log is elsewhere.
    (tmp_path / "wal").mkdir()
    for segment in {*source.glob("member/wal/*.wal")} - {*added}:
        segment.rename(tmp_path / "wal" / segment.name)
    _, lines = run_to_end(Kind.ETCDPY, tmp_path, "import", str(source), "--dry-run")
    assert "--source-wal-dir" in lines[-1]
    check_untouched(added)


def test_retention_removes_only_its_own_partial_files(tmp_path: Path) -> None:
    target = DirectoryTarget(str(tmp_path))
    target.put("log/object", b"")
    own, *others = (".0123456789abcdef.partial", "._.0123456789abcdef.partial", "a.9c1d.partial")
    for name in (own, *others):
        (tmp_path / "log" / name).touch()
        os.utime(tmp_path / "log" / name, (0, 0))
    target.delete(["log/object"])
    assert sorted(os.listdir(tmp_path / "log")) == others
