"""A real member's data, for the tests of directories that people and tools have changed."""

from pathlib import Path
from typing import NamedTuple

from etcdpy import Client
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, run_to_end
from tests.harness.shipping import wait_until_shipped

SNAPSHOTS = "--snapshot-count=4"


class Saved(NamedTuple):
    """The three kinds of backup of one member, whose data passes `check_data`."""

    data_dir: Path
    snapshot: Path
    backup: Path


def save(directory: Path) -> Saved:
    saved = Saved(directory / "data", directory / "snapshot.db", directory / "backup")
    with Member(Kind.ETCDPY, directory, SNAPSHOTS, f"--backup-url={saved.backup}") as member:
        with Client(member.start().client_url) as client:
            client.put("kept", "value")
            write_until_snapshot(member)
            client.maintenance.snapshot(saved.snapshot)
        wait_until_shipped([member], DEADLINE_S)
        member.stop()
    return saved


def write_until_snapshot(member: Member) -> None:
    """Write to a member that runs with `SNAPSHOTS`."""
    with Client(member.client_url) as client:
        for number in range(10):
            client.put(f"filler/{number}", "x" * 2000)
    member.wait_for_log("saved snapshot at index")


def check_data(member: Member) -> None:
    with Client(member.client_url) as client:
        assert client.get("kept").value == b"value"


def etcdpy(directory: Path, *words: object) -> str:
    """Run a command that must succeed, and return its output."""
    code, lines = run_to_end(Kind.ETCDPY, directory, *map(str, words))
    assert code == 0, lines
    return "\n".join(lines)


def failed_start(member: Member) -> str:
    """Start a member that must exit, and return its log."""
    member.launch()
    assert member.wait_exit() == 1, member.log_tail()
    return member.log_text()
