"""Copying a data directory keeps all keys, and offline `defrag` has nothing to do."""

from pathlib import Path

import pytest

from etcdpy.cli.etcdctl.commands.storage import data_dir
from etcdpy.cli.etcdctl.errors import CtlError
from tests.harness.process import Kind, Member


def test_a_copy_of_a_copy_has_the_members_keys(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The WAL moves from a separate directory into the data directory, and out again."""
    log = str(tmp_path / "log")
    copied_log = str(tmp_path / "copied-log")
    first = tmp_path / "first"
    second = tmp_path / "second"
    with Member(Kind.ETCDPY, tmp_path / "a", "--wal-dir", log) as member:
        member.start()
        member.request("PUT", "/v2/keys/a", {"value": "1"})
        with pytest.raises(CtlError, match="another etcdpy process is using"):
            data_dir.copy(str(member.data_dir), log, str(first), "")
        member.stop()
        data_dir.copy(str(member.data_dir), log, str(first), "")
        with pytest.raises(CtlError, match="is not empty"):
            data_dir.copy(str(member.data_dir), log, str(first), "")
    data_dir.defragment(str(first))
    assert "Nothing to defragment" in capsys.readouterr().out
    data_dir.copy(str(first), "", str(second), copied_log)
    data_dir.defragment(str(second))  # its log is elsewhere, and defrag has no --wal-dir
    options = ("--force-new-cluster", "--wal-dir", copied_log)
    with Member(Kind.ETCDPY, tmp_path / "b", *options, data_dir=second) as member:
        assert member.start().request("GET", "/v2/keys/a").json()["node"]["value"] == "1"


def test_defrag_checks_the_directory_before_reporting_nothing_to_do(tmp_path: Path) -> None:
    with pytest.raises(CtlError, match="not an etcdpy data directory"):
        data_dir.defragment(str(tmp_path / "none"))
