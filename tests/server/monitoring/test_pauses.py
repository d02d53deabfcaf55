"""Measuring event loop lag and garbage collection pauses."""

import asyncio
import gc

import pytest

from etcdpy.server.monitoring.pauses import GcMonitor, LoopMonitor
from tests.harness.virtual_time import run_virtual


def test_loop_lag_is_sampled_once_per_interval() -> None:
    watch = LoopMonitor()
    sample_count = []

    async def main() -> None:
        watch.start(0.1, lambda: sample_count.append(asyncio.get_running_loop().time()))
        await asyncio.sleep(1.05)
        watch.stop()
        await asyncio.sleep(1)

    run_virtual(main)
    assert len(sample_count) == 10
    assert sum(watch.lags.counts) == 10


def test_a_stall_of_two_intervals_is_logged(
    caplog: pytest.LogCaptureFixture,
) -> None:
    watch = LoopMonitor()

    async def main() -> None:
        watch.start(0.1, lambda: None)
        watch.record_lag(200_000_000)
        assert watch.stalls_count == 0
        watch.record_lag(1_500_000_000)
        watch.stop()

    run_virtual(main)
    assert watch.stalls_count == 1
    assert caplog.messages == [
        "the event loop stood still for 1.5s, expected less than 200ms",
    ]


def test_stopping_before_the_start_is_harmless() -> None:
    LoopMonitor().stop()
    GcMonitor().stop()


def test_each_garbage_collection_is_measured_until_the_stop() -> None:
    watch = GcMonitor()
    watch.start()
    try:
        gc.collect()
    finally:
        watch.stop()
    measured = sum(watch.pauses.counts)
    gc.collect()
    assert measured >= 1
    assert watch.pauses.total > 0
    assert sum(watch.pauses.counts) == measured
