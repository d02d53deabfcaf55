"""`etcdpy snapshot restore` extracts its own flags from any position, and passes on the rest."""

from pathlib import Path

import pytest

from etcdpy.cli.restore.snapshot_command import Backup, split
from etcdpy.server.settings.sources import UsageError


@pytest.mark.parametrize(
    ("line", "is_checked", "bump", "rest"),
    [
        ("db -name a", True, None, "-name a"),
        ("--skip-hash-check db --name=a", False, None, "--name=a"),
        ("db --skip-hash-check=false", True, None, ""),
        ("db --bump-revision 0", True, 0, ""),
        ("db --bump-revision 5 --name a --mark-compacted", True, 5, "--name a"),
        ("db --bump-revision=7 --mark-compacted", True, 7, ""),
        ("db -skip-hash-check", True, None, "-skip-hash-check"),
    ],
)
def test_the_flags_are_split(line: str, is_checked: bool, bump: int | None, rest: str) -> None:
    found = split(["snapshot", "restore", *line.split()])
    assert found == (Backup(Path("db"), is_checked, bump), rest.split())


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("--bump-revision", "takes a number"),
        ("--name a db", "requires the path"),
        ("db --bump-revision", "--bump-revision takes a number"),
        ("db --mark-compacted=x", "--mark-compacted take true or false"),
        ("db --mark-compacted", "--bump-revision and --mark-compacted must be used together"),
        (f"db --bump-revision={2**62 + 1}", "--bump-revision can be at most"),
    ],
)
def test_an_invalid_line_is_rejected(line: str, message: str) -> None:
    with pytest.raises(UsageError, match=message):
        split(["snapshot", "restore", *line.split()])
