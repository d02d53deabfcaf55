"""A `--data-dir` that is one level too high or too low must not start an empty cluster."""

import shutil
from pathlib import Path

import pytest

from etcdpy import Server, exceptions
from etcdpy.base.errors import ConfigError
from etcdpy.server.bootstrap.nesting import check_nesting
from etcdpy.server.settings.config import Config
from tests.cli.importing.etcd_files import put, save_directory
from tests.harness.process import Kind, Member
from tests.store.saved import Saved, check_data, etcdpy, failed_start


def test_a_new_member_does_not_start_inside_a_data_directory(saved: Saved, tmp_path: Path) -> None:
    outer = tmp_path / "etcdpy"
    etcdpy(tmp_path, "import", saved.snapshot, "--data-dir", outer)
    before = list(outer.iterdir())
    with Member(Kind.ETCDPY, tmp_path, data_dir=outer / "data") as member:
        assert f"is inside the data directory {outer}" in failed_start(member)
        assert list(outer.iterdir()) == before
        member.data_dir.mkdir()
        for path in before:
            path.rename(member.data_dir / path.name)
        check_data(member.start())


def test_a_new_member_does_not_start_above_the_data(saved: Saved, tmp_path: Path) -> None:
    inner = shutil.copytree(saved.data_dir, tmp_path / "etcdpy/data")
    with Member(Kind.ETCDPY, tmp_path, data_dir=inner.parent) as member:
        assert f"start with --data-dir {inner}" in failed_start(member)
        assert list(inner.parent.iterdir()) == [inner]
        member.data_dir = inner
        check_data(member.start())


def test_a_new_cluster_does_not_start_on_a_volume_of_etcd(tmp_path: Path) -> None:
    volume = save_directory(tmp_path / "etcd", [put(b"kept", b"value")])
    check_nesting(Config(data_dir=f"{volume}/data", initial_cluster_state="existing"))
    with Member(Kind.ETCDPY, tmp_path, data_dir=volume / "data") as member:
        etcdpy(tmp_path, *failed_start(member).rpartition("run: etcdpy ")[2].split())
        check_data(member.start())


def test_etcds_member_directory_is_not_imported_into_itself(tmp_path: Path) -> None:
    volume = save_directory(tmp_path / "etcd", [put(b"kept", b"value")])
    with pytest.raises(ConfigError, match=r"is a data directory of etcd .* --data-dir NEW_DIR"):
        check_nesting(Config(data_dir=str(volume / "member")))


def test_an_embedded_member_is_rejected_too(saved: Saved, tmp_path: Path) -> None:
    outer = shutil.copytree(saved.data_dir, tmp_path / "outer")
    with (
        pytest.raises(exceptions.ConfigError, match="is inside the data directory"),
        Server(data_dir=outer / "a"),
    ):
        pytest.fail("it started")


@pytest.mark.parametrize("name", ["data", "data/", "member", "a/b/c", "a/../b", "link"])
def test_every_spelling_and_depth_is_rejected(
    saved: Saved, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    monkeypatch.chdir(shutil.copytree(saved.data_dir, tmp_path / "outer"))
    Path("link").symlink_to(tmp_path / "another disk")
    with pytest.raises(ConfigError, match="is inside the data directory"):
        check_nesting(Config(data_dir=name))


@pytest.mark.parametrize(
    ("others", "own", "warning"),
    [
        (["outer", "outer/data"], "outer/data", "is inside the data directory"),
        (["outer", "outer/data"], "outer", "contains the data directory"),
        (["outer/old"], "outer", "contains the data directory"),
        (["outer/data.old"], "outer/data", ""),
    ],
)
def test_existing_members_and_kept_copies_get_at_most_a_warning(
    saved: Saved,
    tmp_path: Path,
    caplog: pytest.LogCaptureFixture,
    *,
    others: list[str],
    own: str,
    warning: str,
) -> None:
    for name in others:
        shutil.copytree(saved.data_dir, tmp_path / name)
    check_nesting(Config(data_dir=str(tmp_path / own)))
    assert [warning in message for message in caplog.messages] == [True] * bool(warning)


def test_files_in_a_shared_temporary_directory_block_no_member(
    saved: Saved, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    shutil.copytree(saved.data_dir, tmp_path / "tmp").chmod(0o1777)
    check_nesting(Config(data_dir=str(tmp_path / "tmp/new")))
    assert caplog.messages == []


def test_a_restore_above_the_data_warns(saved: Saved, tmp_path: Path) -> None:
    shutil.copytree(saved.data_dir, tmp_path / "etcdpy/data")
    output = etcdpy(tmp_path, "restore", saved.backup, "--data-dir=etcdpy")
    assert "contains the data directory" in output
