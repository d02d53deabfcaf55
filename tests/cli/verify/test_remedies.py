"""`etcdpy verify` names each damaged value, and its remedy agrees with what a member does."""

import os
import re
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.cli.salvage import workload
from tests.cli.salvage.checking import DEADLINE_S, Contents
from tests.cli.salvage.workload import Original, flip_in, split_log
from tests.cli.verify.checking import flip, verify
from tests.harness.process import Kind, Member

HARMLESS = "the damage is harmless"
LOST = "has lost values"
STOPPED = "the member cannot start"


@pytest.fixture(scope="module")
def scripted(tmp_path_factory: pytest.TempPathFactory) -> Original:
    return workload.create_scripted(tmp_path_factory.mktemp("scripted"))


def test_every_damaged_value_is_named(scripted: Original, tmp_path: Path) -> None:
    directory = scripted.copy(tmp_path)
    split_log(directory, keeps_all=False)
    for marker in (b"<first>", b"<only>", b"alive"):
        flip_in(directory, "*.versions", marker)
    code, out, err = verify(directory)
    assert re.findall(r"\((key .*)\) .*; (.*)", err) == [
        ('key "twice", revision 2', "the value is lost"),
        ('key "once", revision 4', "the value is lost"),
        ('key "doomed", revision 9', "harmless: the member has another copy"),
    ]
    assert (code, LOST in out, f"etcdpy salvage {directory} FILE" in out) == (1, True, True)


def last(directory: Path, pattern: str) -> Path:
    return max(directory.rglob(pattern))


CASES: dict[str, tuple[Callable[[Path], object], bool, str]] = {
    "value in the log": (lambda path: flip_in(path, "*.versions", b"<only>"), True, HARMLESS),
    "covered record": (lambda path: flip_in(path, "*.segment", b"<only>"), True, HARMLESS),
    "missing index": (lambda path: min(path.rglob("*.index")).unlink(), False, HARMLESS),
    "newest snapshot": (lambda path: flip(last(path, "*.snapshot"), 99), False, HARMLESS),
    "missing values": (lambda path: min(path.rglob("*.versions")).unlink(), False, STOPPED),
    "last record": (lambda path: flip_in(path, "*.segment", b"<last>"), False, STOPPED),
    "cut log": (lambda path: os.truncate(last(path, "*.segment"), 200), False, STOPPED),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", CASES)
def test_the_remedy_says_whether_the_member_starts(
    scripted: Original, tmp_path: Path, name: str
) -> None:
    damage, keeps_all, remedy = CASES[name]
    directory = scripted.copy(tmp_path)
    split_log(directory, keeps_all=keeps_all)
    damage(directory)
    code, out, _ = verify(directory)
    assert (code, remedy in out, "etcdpy salvage" in out) == (1, True, remedy == STOPPED), out
    with Member(Kind.ETCDPY, tmp_path, data_dir=directory) as member:
        member.launch()
        if remedy == STOPPED:
            assert member.wait_exit(DEADLINE_S) == 1
            return
        member.wait_ready(DEADLINE_S)
        assert Contents.read(member) == scripted.contents
        member.stop()
    assert verify(directory).code == 0
