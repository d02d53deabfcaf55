"""What is loaded is out of the collector's sight, and what was garbage before is not."""

import gc
import sys
import weakref
from collections.abc import Iterator

import pytest

from etcdpy.base.system.garbage_collector import gc_paused, tune_gc


class Node:
    """Something that the collector knows of."""

    def __init__(self) -> None:
        self.itself: Node | None = None


@pytest.fixture(autouse=True)
def _claimed_collector(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setattr("etcdpy.base.system.garbage_collector._Collector.is_claimed", True)
    yield
    gc.enable()


def test_what_was_loaded_is_not_looked_at_again() -> None:
    with gc_paused():
        assert not gc.isenabled()
        loaded = [Node() for _ in range(1000)]
    assert gc.isenabled()
    known = {id(thing) for thing in gc.get_objects()}
    assert not any(id(node) in known for node in loaded)


def test_what_was_garbage_before_is_not_kept_for_ever() -> None:
    garbage = Node()
    garbage.itself = garbage
    seen = weakref.ref(garbage)
    del garbage
    with gc_paused():
        assert seen() is None


def test_the_collector_goes_on_after_a_load_that_failed() -> None:
    with pytest.raises(ValueError, match="damaged"), gc_paused():
        raise ValueError("damaged")
    assert gc.isenabled()


def test_a_server_collects_seldom_but_does() -> None:
    before = gc.get_threshold()
    try:
        tune_gc()
        assert gc.get_threshold()[0] > before[0] > 0
        assert gc.get_threshold()[1] < before[1]  # what survives is soon out of the way
    finally:
        gc.set_threshold(*before)


@pytest.mark.parametrize(
    ("version", "is_incremental"),
    [((3, 13, 9), False), ((3, 14, 0), True), ((3, 14, 4), True), ((3, 14, 5), False)],
)
def test_the_incremental_collector_looks_at_little_of_what_is_old(
    version: tuple[int, int, int], is_incremental: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """There the second number divides what is looked at; elsewhere it has to be small."""
    before = gc.get_threshold()
    monkeypatch.setattr(sys, "version_info", version)
    try:
        tune_gc()
        assert (gc.get_threshold()[1] > 1000) is is_incremental
    finally:
        gc.set_threshold(*before)
