"""Detecting a snapshot in progress from the log of etcd or etcdpy."""

from pathlib import Path

import pytest

from benchmarks.settling import BEGUN as BEGIN
from benchmarks.settling import is_taking_one
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, wait_until

pytestmark = pytest.mark.soak

BEGUN = "I | etcdserver: start to snapshot (applied: 20, lastsnap: 9)\n"


@pytest.mark.parametrize(
    ("log", "expected"),
    [
        ("", False),
        (BEGUN, True),
        (BEGUN + "I | etcdserver: saved snapshot at index 20\n", False),
        (BEGUN + "I | etcdserver: gave up the snapshot: a newer one was received\n", False),
        (BEGUN + "I | etcdserver: saved snapshot at index 20\n" + BEGUN, True),
        (BEGUN + BEGUN + "I | etcdserver: saved snapshot at index 20\n", False),
    ],
)
def test_a_snapshot_is_in_progress_between_its_start_and_end_lines(
    log: str, expected: bool
) -> None:
    assert is_taking_one(log) is expected


@pytest.mark.parametrize("kind", list(Kind))
def test_both_servers_log_their_snapshots(kind: Kind, tmp_path: Path) -> None:
    with Member(kind, tmp_path, "--snapshot-count", "10").start() as member:
        for number in range(20):
            assert member.request("PUT", f"/v2/keys/{number}", {"value": "v"}).status == 201
        wait_until(
            lambda: bool(BEGIN.search(member.log_text())), DEADLINE_S, "the start of a snapshot"
        )
        wait_until(
            lambda: not is_taking_one(member.log_text()), DEADLINE_S, "the end of a snapshot"
        )
