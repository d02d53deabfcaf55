"""Every reference cycle is freed in the end, and a long pause needs a reason."""

import asyncio
import gc
import weakref
from itertools import count
from types import SimpleNamespace

import pytest

from etcdpy.base.system import garbage_collector
from etcdpy.cli.serve import memory_keeper
from etcdpy.cli.serve.heap_trimming import STEP_BYTES
from etcdpy.cli.serve.memory_keeper import COLLECT_S, GROWTH_S, REPEAT_S, MemoryKeeper

MIB = 1024 * 1024


class Cycle:
    def __init__(self):
        self.itself = self


class Process:
    """A keeper with a clock, a size and a member that the test controls."""

    def __init__(self, monkeypatch):
        self.now_s = 0.0
        self.resident = 100 * MIB
        self.data = 0
        self.is_ready = True
        self.garbage_count = 0
        self.has_frozen = True
        self.trims = []
        self.unfrozen_count = 0
        self.full_count = 0
        self.young_count = 0
        self.is_enabled = True
        collector = SimpleNamespace(
            may_collect=lambda: self.is_enabled,
            count_collections=lambda: self.young_count,
            has_frozen_since_full=lambda: self.has_frozen,
            estimate_full_pause_s=lambda untracked_count: 0.7,
            freeze_baseline=lambda: None,
            collect_unfrozen=self._collect_unfrozen,
            collect_all=self._collect_all,
        )
        monkeypatch.setattr(memory_keeper, "garbage_collector", collector)
        trimmer = SimpleNamespace(note_freed=self.trims.append)
        self.keeper = MemoryKeeper(trimmer, lambda: self.resident, lambda: self.now_s)
        self.keeper.attach(self)
        self.pass_time(1)

    def _collect_unfrozen(self, _clock):
        self.unfrozen_count += 1

    def _collect_all(self):
        self.full_count += 1
        return self.garbage_count

    def estimate_data_bytes(self):
        return self.data

    def count_untracked_objects(self):
        return 0

    async def prepare_pause(self, pause_s):
        assert pause_s == 0.7
        return self.is_ready

    def pass_time(self, time_s):
        async def main():
            for _ in range(int(time_s)):
                self.now_s += 1
                await self.keeper.check()

        asyncio.run(main())


@pytest.fixture
def process(monkeypatch):
    return Process(monkeypatch)


def test_unfrozen_objects_are_collected_regularly_and_when_many_are_new(process):
    process.pass_time(3 * COLLECT_S)
    assert process.unfrozen_count == 3
    process.young_count += memory_keeper.YOUNG_COLLECTIONS_MAX
    process.pass_time(2)
    assert (process.unfrozen_count, process.full_count, process.trims) == (4, 0, [])


def test_nothing_is_collected_while_data_is_loaded(process):
    process.is_enabled, process.resident = False, 1000 * MIB
    process.pass_time(3 * GROWTH_S)
    assert process.unfrozen_count == process.full_count == 0


@pytest.mark.parametrize(
    ("data_mib", "growth_mib", "is_collected"),
    [(0, 63, False), (0, 64, True), (900, 0, False), (900, 249, False), (900, 250, True)],
)
def test_only_growth_that_the_data_does_not_explain_is_collected(
    process, data_mib, growth_mib, is_collected
):
    process.data = data_mib * MIB
    process.resident += (data_mib + growth_mib) * MIB
    process.pass_time(GROWTH_S)
    assert not process.full_count
    process.pass_time(1)
    assert (process.full_count, len(process.trims)) == (is_collected, 2 * is_collected)
    process.pass_time(2 * REPEAT_S)
    assert process.full_count == is_collected


def test_a_short_peak_is_not_collected(process):
    for _ in range(5):
        process.resident = 400 * MIB
        process.pass_time(GROWTH_S - 1)
        process.resident = 100 * MIB
        process.pass_time(1)
    assert not process.full_count


def test_a_size_is_not_usual_while_garbage_keeps_being_frozen(process):
    process.resident = 200 * MIB
    process.garbage_count = memory_keeper.GARBAGE_COUNT_MIN
    process.pass_time(GROWTH_S + 1 + 2 * REPEAT_S)
    assert process.full_count == 3
    process.has_frozen = False
    process.pass_time(REPEAT_S + 1)
    process.has_frozen = True
    process.pass_time(2 * REPEAT_S)
    assert process.full_count == 3


def test_a_full_collection_waits_until_the_member_is_ready(process):
    process.resident = 200 * MIB
    process.is_ready = False
    process.pass_time(3 * GROWTH_S)
    assert not process.full_count
    process.is_ready = True
    process.pass_time(1)
    assert process.full_count == 1


def test_the_heap_is_trimmed_when_the_data_shrinks(process):
    for data in (150 * MIB, 140 * MIB, 150 * MIB, 150 * MIB - STEP_BYTES, 100 * MIB, 0):
        process.data = data
        process.resident = 100 * MIB + data
        process.pass_time(1)
    assert process.trims == [STEP_BYTES, 150 * MIB - STEP_BYTES]


@pytest.mark.slow
@pytest.mark.parametrize("is_slow", [False, True])
def test_only_a_slow_collection_freezes_and_a_full_one_frees_that_too(monkeypatch, is_slow):
    monkeypatch.setattr(garbage_collector._Collector, "has_frozen", False)
    cycle = Cycle()
    seen = weakref.ref(cycle)
    garbage_collector.collect_unfrozen(count(0, 0.011 if is_slow else 0.009).__next__)
    del cycle
    garbage_collector.collect_unfrozen(count(0, 0.011 if is_slow else 0.009).__next__)
    assert (seen() is not None) == garbage_collector.has_frozen_since_full() == is_slow
    if is_slow:
        assert garbage_collector.collect_all() > 0
        assert (seen(), garbage_collector.has_frozen_since_full()) == (None, False)
        assert gc.get_freeze_count()
