"""Data directories of earlier releases open with every key, index, user, role and member."""

from collections.abc import Sequence
from pathlib import Path

import pytest

from etcdpy.base.levels import LATEST
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until
from tests.integration.archives import EMPTY, LOGINS, StoredMember, kill, start, unpack

pytestmark = pytest.mark.slow

NEW = "/v2/keys/apps/new"
MIGRATED = {"LOCK", "etcdpy.format", "member"}
SIZES = {"one": 1, "three": 3}
ARCHIVES = [
    *((f"format{n}-{name}", size) for n in (1, 2, *range(4, 10)) for name, size in SIZES.items()),
    *((f"format9-1781f1a9-{name}", size) for name, size in SIZES.items()),
    *((f"format9-7bc1e174-{name}", size) for name, size in SIZES.items()),
    *((f"format9-6e17725b-{name}", size) for name, size in SIZES.items()),
    *((f"format9-fcb3fe82-{name}", size) for name, size in SIZES.items()),
    *((f"format9-d16f3078-{name}", size) for name, size in SIZES.items()),
    *((f"format9-45c6bd6e-{name}", size) for name, size in SIZES.items()),
    *((f"format9-1416e5b8-{name}", size) for name, size in SIZES.items()),
    *((f"format9-91865fc5-{name}", size) for name, size in SIZES.items()),
    ("format3-one", 1),
    pytest.param("format3-three", 3, marks=pytest.mark.soak),
]


@pytest.mark.parametrize(("name", "size"), ARCHIVES)
def test_members_of_an_earlier_release_start_and_accept_writes(
    tmp_path: Path, name: str, size: int
) -> None:
    known = unpack(name, tmp_path)
    v3 = known.pop("v3", EMPTY)
    # Each start increments the index, because the member publishes its name again. Raising the
    # stored cluster version increments it once more.
    known["index"] += size + name.startswith(("format1", "format2", "format3"))
    members = start(tmp_path, size)
    try:
        for member in members:
            assert member.v2_state() == known
            assert member.v3_state() == v3
        for number, member in enumerate(members):
            written = member.request_as("PUT", f"{NEW}{number}", {"value": "v"}, LOGINS[0])
            assert written.json()["node"]["createdIndex"] == known["index"] + number + 1
            assert member.request_as("PUT", NEW, {"value": "v"}, LOGINS[1]).status == 401
        is_latest = name.startswith(f"format{LATEST}-")
        take_snapshot_after("\n" if is_latest else f" to {LATEST}\n", members)
    finally:
        kill(members)
    members = start(tmp_path, size)
    try:
        for number, member in enumerate(members):
            assert member.request_as("GET", f"{NEW}{number}").json()["node"]["value"] == "v"
            assert member.v3_state() == v3
    finally:
        kill(members)


def take_snapshot_after(line: str, members: Sequence[StoredMember]) -> None:
    """Wait until the members log `line`, and write until each has a later snapshot."""
    for member in members:
        member.wait_for_log(line, deadline_s=DEADLINE_S)
        assert {path.name for path in member.data_dir.iterdir()} == MIGRATED

    def have_snapshots() -> bool:
        for _ in range(20):
            members[0].request_as("PUT", NEW, {"value": "v"})
        since = (member.log_text().partition(line)[2] for member in members)
        return all("saved snapshot" in text.partition("start to snapshot")[2] for text in since)

    wait_until(have_snapshots, DEADLINE_S, "snapshots at the latest level")
