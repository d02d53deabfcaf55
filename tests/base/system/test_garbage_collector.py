"""Loaded data is hidden from the garbage collector, but earlier garbage is still collected."""

import gc
import sys
import weakref
from collections.abc import Iterator

import pytest

from etcdpy.base.system.garbage_collector import gc_paused, tune_gc
from etcdpy.mvcc.encoded_kv import new_tombstone
from etcdpy.mvcc.key_index import KeyIndex


class Node:
    """An object that the garbage collector tracks."""

    def __init__(self) -> None:
        self.itself: Node | None = None


@pytest.fixture(autouse=True)
def _claimed_collector(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setattr("etcdpy.base.system.garbage_collector._Collector.is_claimed", True)
    monkeypatch.setattr("etcdpy.base.system.garbage_collector._Collector.untrack", None)
    yield
    gc.enable()


def test_loaded_objects_are_not_scanned_again() -> None:
    with gc_paused():
        assert not gc.isenabled()
        loaded = [Node() for _ in range(1000)]
    assert gc.isenabled()
    known = {id(thing) for thing in gc.get_objects()}
    assert not any(id(node) in known for node in loaded)


def test_earlier_garbage_is_still_collected() -> None:
    garbage = Node()
    garbage.itself = garbage
    seen = weakref.ref(garbage)
    del garbage
    with gc_paused():
        assert seen() is None


def test_collection_resumes_after_a_failed_load() -> None:
    with pytest.raises(ValueError, match="damaged"), gc_paused():
        raise ValueError("damaged")
    assert gc.isenabled()


def test_a_server_still_collects_occasionally() -> None:
    before = gc.get_threshold()
    try:
        tune_gc()
        assert gc.get_threshold()[0] > before[0] > 0
        assert gc.get_threshold()[1] < before[1]  # survivors soon move to the oldest generation
    finally:
        gc.set_threshold(*before)


@pytest.mark.parametrize(
    ("version", "is_incremental"),
    [((3, 13, 9), False), ((3, 14, 0), True), ((3, 14, 4), True), ((3, 14, 5), False)],
)
def test_the_incremental_collector_scans_few_old_objects(
    version: tuple[int, int, int], is_incremental: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It divides its work by the second threshold. Other collectors need a small one."""
    before = gc.get_threshold()
    monkeypatch.setattr(sys, "version_info", version)
    try:
        tune_gc()
        assert (gc.get_threshold()[1] > 1000) is is_incremental
    finally:
        gc.set_threshold(*before)


def test_a_server_never_scans_the_entries_of_its_key_index() -> None:
    before = gc.get_threshold()
    index = KeyIndex()
    try:
        tune_gc()
    finally:
        gc.set_threshold(*before)
    for serial, number in enumerate([*range(0, 1000, 2), *range(1, 1000, 2)], 1):
        index.put(b"%04d" % number, new_tombstone(b"%04d" % number, 7), serial)
    index.add_all([new_tombstone(b"last", 7)], 1001)
    gc.collect(0)
    assert len(index.parts()) > 8
    assert not any(map(gc.is_tracked, index.parts()))
    index.remove_first(b"", 1001)
    assert not index.parts()
