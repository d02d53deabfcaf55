"""What former releases have written opens whole: every key, index, user, role and member."""

from pathlib import Path

import pytest

from tests.cluster.stored import EMPTY, LOGINS, kill, start, unpack

NEW = "/v2/keys/apps/new"


SIZES = {"one": 1, "three": 3}
ARCHIVES = [(f"format{n}-{name}", size) for n in (1, 2, 4) for name, size in SIZES.items()]


@pytest.mark.parametrize(("name", "size"), ARCHIVES)
def test_members_of_a_former_release_go_on(tmp_path: Path, name: str, size: int) -> None:
    known = unpack(name, tmp_path)
    v3 = known.pop("v3", EMPTY)
    # Each start adds one to the index: the member publishes its name anew.  One more is for the
    # cluster's version, where it is higher than the one that is stored.
    known["index"] += size + (not name.startswith("format4"))
    members = start(tmp_path, size)
    try:
        for member in members:
            assert member.answers() == known
            assert member.v3_answers() == v3
        for number, member in enumerate(members):
            written = member.ask("PUT", f"{NEW}{number}", {"value": "v"}, LOGINS[0])
            assert written.json()["node"]["createdIndex"] == known["index"] + number + 1
            assert member.ask("PUT", NEW, {"value": "v"}, LOGINS[1]).status == 401
    finally:
        kill(members)
    members = start(tmp_path, size)
    try:
        for number, member in enumerate(members):
            assert member.ask("GET", f"{NEW}{number}").json()["node"]["value"] == "v"
    finally:
        kill(members)
