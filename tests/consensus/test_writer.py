"""When the log is written on the event loop instead of the writer thread, and what follows."""

import asyncio
import threading

import pytest

from etcdpy.base.errors import FatalError
from etcdpy.consensus.messages import Message, MessageKind
from etcdpy.consensus.writer import WriteTiming
from tests.consensus.driver_fixture import DriverFixture, run
from tests.consensus.harness import bootstrapped, with_log
from tests.harness.deadlines import DEADLINE_S

MAX_S = 0.001


def quick() -> WriteTiming:
    """Return a `WriteTiming` that has seen only quick writes."""
    timing = WriteTiming(MAX_S)
    for _ in range(8):
        timing.wrote(MAX_S / 10)
    return timing


def test_the_thread_writes_until_the_disk_is_known_to_be_quick() -> None:
    timing = WriteTiming(MAX_S)
    assert not timing.is_quick
    timing.wrote(MAX_S / 10)
    assert not timing.is_quick
    assert quick().is_quick


def test_after_a_slow_write_the_thread_writes_until_enough_writes_were_quick() -> None:
    timing = quick()
    timing.wrote(10 * MAX_S)
    count = 0
    while not timing.is_quick:
        timing.wrote(MAX_S / 10)
        count += 1
    assert count == 22  # 0.9 ** 22 is below a tenth


def test_the_loop_never_writes_to_a_slow_disk() -> None:
    timing = quick()
    for _ in range(100):
        timing.wrote(2 * MAX_S)
        assert not timing.is_quick


def test_the_loop_writes_only_while_it_has_idle_time() -> None:
    timing = quick()
    assert timing.has_idle_time(10.0, 1.0)
    assert not timing.has_idle_time(10.1, 1.095)  # busy for 95 of 100 ms
    assert not timing.has_idle_time(10.11, 1.095)  # too soon for a new measurement
    assert timing.has_idle_time(10.2, 1.175)  # busy for 80 of 100 ms
    assert timing.has_idle_time(10.21, 1.185)


def test_with_a_limit_of_zero_the_loop_never_writes() -> None:
    timing = WriteTiming(0.0)
    timing.wrote(0.0)
    assert not timing.is_quick


class AlwaysOnLoop(WriteTiming):
    """Writes on the event loop whenever the thread has no job."""

    def __init__(self) -> None:
        super().__init__(float("inf"), is_quick=True)

    def has_idle_time(self, now_s: float, busy_s: float) -> bool:
        return True


@pytest.mark.interpreted
def test_a_write_on_the_loop_is_finished_and_applied_in_the_same_iteration() -> None:
    async def main() -> None:
        fixture = await DriverFixture(bootstrapped([1]), timing=AlwaysOnLoop()).started()
        fixture.driver.propose(b"a")
        await asyncio.sleep(0)
        assert fixture.collector.datas == [b"a"]
        assert fixture.storage.threads == {threading.get_ident()}
        await fixture.driver.stop()

    run(main)


@pytest.mark.interpreted
def test_messages_that_need_no_write_are_sent_before_the_loop_writes() -> None:
    async def main() -> None:
        fixture = DriverFixture(with_log([2], (1, 2), term=3, vote=1), timing=AlwaysOnLoop())
        fixture.driver.start()
        fixture.driver.campaign()
        await fixture.until(lambda: fixture.collector.of_kind(MessageKind.PRE_VOTE))
        fixture.driver.step(Message(MessageKind.PRE_VOTE_RESPONSE, 1, 2, 4))
        await fixture.until(lambda: fixture.collector.of_kind(MessageKind.VOTE))
        fixture.driver.step(Message(MessageKind.VOTE_RESPONSE, 1, 2, 4))
        await fixture.until(lambda: fixture.collector.of_kind(MessageKind.APPEND))
        fixture.driver.step(Message(MessageKind.APPEND_RESPONSE, 1, 2, 4, 3))
        await fixture.until(lambda: fixture.driver.status.applied == 3)
        frames = len(fixture.storage.frames)
        fixture.driver.propose(b"a")
        await asyncio.sleep(0)
        assert [e.data for m in fixture.collector.messages for e in m.entries][-1] == b"a"
        assert len(fixture.storage.frames) == frames  # the write follows in the next iteration
        await asyncio.sleep(0)
        assert len(fixture.storage.frames) == frames + 1
        await fixture.driver.stop()

    run(main)


@pytest.mark.interpreted
def test_the_loop_writes_nothing_while_the_thread_has_a_job() -> None:
    async def main() -> None:
        fixture = await DriverFixture(bootstrapped([1]), timing=AlwaysOnLoop()).started()
        fixture.storage.threads.clear()
        gate = threading.Event()
        job = fixture.driver.run_in_writer(lambda: assert_set(gate))
        fixture.driver.propose(b"a")
        for _ in range(3):
            await asyncio.sleep(0)
        assert fixture.collector.datas == []
        gate.set()
        await job
        await fixture.until_applied(1)
        assert threading.get_ident() not in fixture.storage.threads
        await fixture.driver.stop()

    run(main)


@pytest.mark.interpreted
def test_a_failed_write_on_the_loop_is_fatal() -> None:
    async def main() -> None:
        fixture = await DriverFixture(bootstrapped([1]), timing=AlwaysOnLoop()).started()
        fixture.storage.error = FatalError("no space left on device")
        fixture.driver.propose(b"a")
        await asyncio.sleep(0)
        assert [str(error) for error in fixture.fatal] == ["no space left on device"]
        assert fixture.collector.datas == []
        await fixture.driver.stop()

    run(main)


def assert_set(gate: threading.Event) -> None:
    assert gate.wait(DEADLINE_S)
