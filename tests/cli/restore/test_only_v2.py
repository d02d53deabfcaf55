"""With only v2 data, `verify`, `backup list` and `restore` show what v2 has."""

import io
import json
from contextlib import redirect_stdout
from pathlib import Path

import pytest

from etcdpy.cli.common import command
from etcdpy.cli.restore import continuous_command, list_command
from etcdpy.cli.verify import command as verify_command
from etcdpy.mvcc.command import DELETE_RANGE
from etcdpy.pb.rpc_pb2 import DeleteRangeRequest
from etcdpy.server.settings.config import Config
from etcdpy.tree import command as tree_command
from etcdpy.tree import machine as tree_machine
from tests.harness.restore_commands import etcdpy
from tests.server.restore.continuous.backups import FIRST, Source

COMMANDS = {
    "backup": list_command.COMMAND,
    "restore": continuous_command.COMMAND,
    "verify": verify_command.COMMAND,
}
BEGIN = "2026-03-01T00:00:01Z"
END = "2026-03-01T00:00:02Z"


@pytest.fixture(autouse=True)
def source(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Source:
    monkeypatch.chdir(tmp_path)
    source = Source(tmp_path / "backup")
    for path, store in ((b"/1/a", source.checkpoint), (b"/1/b", source.ship)):
        change = tree_command.Command(tree_command.CommandKind.SET, 0, path, b"value")
        source.apply(tree_machine.NUMBER, tree_command.encode(change))
        store()
    return source


def lines_of(text: str) -> list[str]:
    words = text.split()
    with redirect_stdout(io.StringIO()) as output:
        assert command.run(COMMANDS[words[0]], words, lambda _: Config(data_dir="new")) == 0
    return output.getvalue().splitlines()


def test_the_check_of_a_backup_begins_with_v2() -> None:
    assert lines_of("verify backup")[:2] == ["v2 nodes: 2", f"{FIRST}: {BEGIN} to {END}: replayed"]


def test_the_totals_are_those_of_v2_although_a_restore_has_raised_the_revision() -> None:
    lines_of("restore backup")
    shown = lines_of("verify new")
    assert shown[-2:] == ["v2 nodes: 2", "result: intact"]
    assert not [line for line in shown if line.startswith(("revision", "keys"))]


def test_the_listing_has_log_indexes() -> None:
    headings, row = lines_of("backup list backup")
    assert headings.split()[4] == "LOG-INDEXES"
    assert row.split()[:5] == [FIRST, "restorable", BEGIN, END, "1-2"]
    (document,) = lines_of("backup list backup -w json")
    assert json.loads(document)["timelines"][0]["ranges"][0]["to"]["revision"] == 1


@pytest.mark.parametrize(
    ("flag", "summary"),
    [
        ("", f"Restored the state at {END} into new"),
        ("--dry-run", f"Dry run: would restore the state at {END}"),
    ],
)
def test_a_restore_shows_no_revision(flag: str, summary: str) -> None:
    shown = lines_of(f"restore backup {flag}")
    assert shown[1:-2] == [summary, "v2 nodes: 2"]
    assert shown[-1] == f"  --timeline {FIRST} --to-index 2 --new-revision 2000000000"


@pytest.mark.parametrize(
    "text", ["verify backup", "backup list backup", "restore backup --dry-run"]
)
def test_the_revision_of_deleted_v3_keys_is_shown(source: Source, text: str) -> None:
    source.put(b"key", b"value")
    source.apply_v3(DELETE_RANGE, DeleteRangeRequest(key=b"key"))
    source.ship()
    shown = "\n".join(lines_of(text))
    assert "revision 3" in shown or " 1-3 " in shown


@pytest.mark.slow
@pytest.mark.parametrize("text", ["restore backup", "snapshot restore missing.db"])
def test_a_restore_mentions_only_the_variables_that_it_ignores(tmp_path: Path, text: str) -> None:
    _, output, errors = etcdpy(tmp_path, *text.split(), ETCD_DATA_DIR="new", ETCD_NAMEE="a")
    assert "unrecognized environment variable ETCD_NAMEE" in errors
    assert "ETCD_DATA_DIR" not in output + errors
    assert (tmp_path / "new").exists()


@pytest.mark.slow
def test_a_dry_run_does_not_mention_the_directory_that_it_does_not_create(tmp_path: Path) -> None:
    code, output, errors = etcdpy(tmp_path, "restore", "backup", "--dry-run")
    assert (code, errors) == (0, "")
    assert "default.etcd" not in output


@pytest.mark.slow
def test_a_restore_names_the_default_directory(tmp_path: Path) -> None:
    _, output, _ = etcdpy(tmp_path, "restore", "backup")
    assert f"Restored the state at {END} into default.etcd\n" in output
