"""Setting a store aside loses no file, in any layout and wherever it is interrupted."""

import errno
import os
from collections import Counter
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import NamedTuple

import pytest

from etcdpy.base.levels import V3_ALARMS, V3_ENGINE
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.directory.layout import Layout
from etcdpy.store.disk.files import UnsyncedFiles, make_dirs
from etcdpy.store.repair import set_aside
from etcdpy.store.storage import Storage
from tests.store.helpers import (
    DATA,
    open_store,
    simulated,
    state_of,
)
from tests.store.interruptions import interrupted
from tests.store.repair.complete_store import ENTRIES, create
from tests.store.simulated_files import SimulatedFiles


class Case(NamedTuple):
    version: int
    wal_dir: str = ""
    mount: str = ""  # a directory on another volume


CASES = [
    Case(V3_ENGINE),
    Case(V3_ALARMS),
    Case(V3_ENGINE, "/wal", mount="/wal"),
    Case(V3_ENGINE, mount=f"{DATA}/member"),
    pytest.param(Case(V3_ENGINE, "/wal"), marks=pytest.mark.soak),
    pytest.param(Case(V3_ENGINE, DATA), marks=pytest.mark.soak),
    pytest.param(Case(V3_ALARMS, "/wal", mount="/wal"), marks=pytest.mark.soak),
    pytest.param(Case(V3_ALARMS, mount=f"{DATA}/member"), marks=pytest.mark.soak),
]


def mount(monkeypatch: pytest.MonkeyPatch, path: str) -> None:
    """Make every simulated disk refuse renames into and out of `path`."""
    rename = SimulatedFiles.rename

    def can_move(_: SimulatedFiles, source: str, target: str) -> bool:
        return f"{source}/".startswith(f"{path}/") == f"{target}/".startswith(f"{path}/")

    def rename_within(files: SimulatedFiles, source: str, target: str) -> None:
        if not can_move(files, source, target):
            raise OSError(errno.EXDEV, os.strerror(errno.EXDEV))
        rename(files, source, target)

    monkeypatch.setattr(SimulatedFiles, "can_move", can_move)
    monkeypatch.setattr(SimulatedFiles, "rename", rename_within)


def data_of(files: SimulatedFiles, *, is_aside: bool) -> Counter[tuple[str, bytes]]:
    return Counter(
        (os.path.basename(path), data)
        for path, data in files.contents().items()
        if ("/set-aside/" in path) == is_aside and data and not path.endswith(".tmp")
    )


@pytest.mark.slow
@pytest.mark.parametrize("case", CASES, ids=str)
def test_an_interruption_leaves_the_whole_store_or_a_marker(
    case: Case, monkeypatch: pytest.MonkeyPatch
) -> None:
    disk = simulated(page_bytes=4096)
    layout = Layout(DATA, case.wal_dir)
    if case.mount:
        make_dirs(disk, case.mount)
        mount(monkeypatch, case.mount)
    create(disk, layout, case.version)
    before = data_of(disk, is_aside=False)
    action = partial(set_aside.set_aside, layout=layout)
    for fault, files in interrupted(lambda: disk.crash(1.0), action):
        if set_aside.is_unfinished(files, layout) or data_of(files, is_aside=False) == before:
            action(files)
        after = files.crash(0.0)
        assert data_of(after, is_aside=True) == before, fault
        assert not data_of(after, is_aside=False), fault
        assert set_aside.has_set_aside(after, layout), fault

    # What was set aside is a data directory, and the original one can be used again.
    aside = f"{DATA}/member/set-aside/1"
    if not case.mount:
        with closing(DataDir.open(after, aside, is_read_only=True)) as data_dir:
            assert state_of(Storage.recover(data_dir)).entries == ENTRIES
    create(after, layout)
    new = data_of(after, is_aside=False)
    delete = partial(set_aside.delete_set_aside, layout=layout)
    for fault, files in interrupted(lambda: after.crash(1.0), delete, 3):
        if set_aside.list_stores(files, layout):  # a part of a store could not be compared
            assert len(data_of(files, is_aside=True)) == len(before), fault
        if set_aside.has_set_aside(files, layout):
            delete(files)
        assert not data_of(files, is_aside=True), fault
        assert data_of(files, is_aside=False) == new, fault
    assert state_of(open_store(files, wal_path=case.wal_dir)[1]).entries == ENTRIES


def test_a_stale_log_does_not_overwrite_the_one_in_the_wal_directory() -> None:
    files = simulated()
    layout = Layout(DATA, "/wal")
    create(files, layout)
    make_dirs(files, f"{DATA}/member/log")
    for name in files.names("/wal"):
        files.close(files.create(f"{DATA}/member/log/{name}"))
        files.poke(f"{DATA}/member/log/{name}", b"" if name.endswith("LOCK") else b"stale")
    before = data_of(files, is_aside=False)
    set_aside.set_aside(files, layout)
    assert data_of(files, is_aside=True) == before


def test_each_store_gets_its_own_place_and_foreign_files_stay(tmp_path: Path) -> None:
    files = UnsyncedFiles()
    layout = Layout(str(tmp_path / "data"), "")
    outside = tmp_path / "outside"
    outside.mkdir()
    (outside / "file").touch()
    for number in (1, 2):
        create(files, layout)
        (tmp_path / "data/member/log/notes.txt").touch()
        assert set_aside.set_aside(files, layout) == f"{layout.path}/member/set-aside/{number}"
    (tmp_path / "data/member/set-aside/1/link").symlink_to(outside)
    set_aside.delete_set_aside(files, layout)
    left = {path.name for path in tmp_path.rglob("*") if path.is_file()}
    assert left == {"LOCK", "log.LOCK", "notes.txt", "file"}


def test_the_ids_of_the_stores_are_known_wherever_a_move_is_interrupted() -> None:
    disk = simulated(page_bytes=4096)
    layout = Layout(DATA, "")
    assert set_aside.read_store_id(disk, layout) == b""
    create(disk, layout)
    first = set_aside.read_store_id(disk, layout)
    set_aside.set_aside(disk, layout)
    create(disk, layout)
    both = {first, set_aside.read_store_id(disk, layout)}
    assert len(both - {b""}) == 2
    action = partial(set_aside.set_aside, layout=layout)
    for fault, files in interrupted(lambda: disk.crash(1.0), action, 3):
        found = set_aside.read_store_ids(files, layout)
        if set_aside.is_unfinished(files, layout):
            assert set(found) == both, fault
        else:
            assert {*found, set_aside.read_store_id(files, layout)} - {b""} == both, fault
