"""With only v2 data, `verify`, `backup list` and `restore` hide v3, but only on a terminal."""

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


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


@pytest.fixture(autouse=True)
def source(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Source:
    monkeypatch.chdir(tmp_path)
    source = Source(tmp_path / "backup")
    for path, store in ((b"/1/a", source.checkpoint), (b"/1/b", source.ship)):
        change = tree_command.Command(tree_command.CommandKind.SET, 0, path, b"value")
        source.apply(tree_machine.NUMBER, tree_command.encode(change))
        store()
    return source


def lines_of(text: str, stream: type[io.StringIO] = io.StringIO) -> list[str]:
    words = text.split()
    with redirect_stdout(stream()) as output:
        assert command.run(COMMANDS[words[0]], words, lambda _: Config(data_dir="new")) == 0
    return output.getvalue().splitlines()


def test_the_check_of_a_backup_begins_with_v2() -> None:
    shown = lines_of("verify backup", Terminal)
    piped = lines_of("verify backup")
    assert shown[:2] == ["v2 nodes: 2", f"{FIRST}: {BEGIN} to {END}: replayed"]
    span = f"revision 1 at {BEGIN} to revision 1 at {END}"
    assert piped == [f"{FIRST}: {span}: replayed", *shown[2:]]


def test_the_totals_begin_with_v2_although_a_restore_has_raised_the_revision() -> None:
    lines_of("restore backup")
    shown = lines_of("verify new", Terminal)
    piped = lines_of("verify new")
    assert shown[-2:] == ["v2 nodes: 2", "result: intact"]
    names = ["revision", "compacted revision", "keys", "leases", "v2 nodes", "hash", "result"]
    assert [line.partition(":")[0] for line in piped[len(shown) - 2 :]] == names


def test_only_a_script_gets_the_revisions_in_the_listing() -> None:
    shown = lines_of("backup list backup", Terminal)
    piped = lines_of("backup list backup")
    assert shown[0].split() == ["TIMELINE", "STATE", "FROM", "TO", "SIZE", "ENCRYPTION"]
    assert piped[1].split() == [FIRST, "restorable", BEGIN, END, "1-1", *shown[1].split()[4:]]
    (document,) = lines_of("backup list backup -w json", Terminal)
    assert json.loads(document)["timelines"][0]["ranges"][0]["to"]["revision"] == 1


@pytest.mark.parametrize(
    ("flag", "action"), [("", "Restored"), ("--dry-run", "Dry run: would restore")]
)
def test_a_restore_shows_no_revision_on_a_terminal(flag: str, action: str) -> None:
    shown = lines_of(f"restore backup {flag}", Terminal)
    assert shown[1:-2] == [f"{action} the state at {END} into new", "v2 nodes: 2"]
    assert shown[-1] == f"  --timeline {FIRST} --to-index 2 --new-revision 2000000000"


def test_a_script_gets_every_line_of_a_restore() -> None:
    assert lines_of("restore backup")[1:-2] == [
        f"Restored revision 1 at {END} into new",
        "v3 keys: 0, leases: 0, v3 users: 0 (authentication disabled), v2 keys and directories: 2",
        "The new revision is 2000000000, and all earlier history is compacted.",
    ]


@pytest.mark.parametrize(
    "text", ["verify backup", "backup list backup", "restore backup --dry-run"]
)
def test_a_terminal_shows_the_revision_of_deleted_v3_keys(source: Source, text: str) -> None:
    source.put(b"key", b"value")
    source.apply_v3(DELETE_RANGE, DeleteRangeRequest(key=b"key"))
    source.ship()
    assert lines_of(text, Terminal) == lines_of(text)


@pytest.mark.parametrize("text", ["restore backup", "snapshot restore missing.db"])
def test_a_restore_mentions_only_the_variables_that_it_ignores(tmp_path: Path, text: str) -> None:
    _, output, errors = etcdpy(tmp_path, *text.split(), ETCD_DATA_DIR="new", ETCD_NAMEE="a")
    assert "unrecognized environment variable ETCD_NAMEE" in errors
    assert "ETCD_DATA_DIR" not in output + errors
    assert (tmp_path / "new").exists()
