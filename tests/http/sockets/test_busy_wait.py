"""How long the loop polls for a client's next request, and when it stops polling."""

import asyncio
from collections.abc import Callable
from typing import Any, cast

import pytest

from etcdpy.base.idle_time import IdleTime
from etcdpy.http.sockets.busy_wait import MISSES_MAX, POLL_S, BusyWait


class FakeLoop:
    """An event loop and a clock that the test advances one iteration at a time."""

    def __init__(self) -> None:
        self.now_s = 0.0
        self.due: list[Callable[[], Any]] = []

    def call_soon(self, callback: Callable[[], Any]) -> None:
        self.due.append(callback)

    def clock(self) -> float:
        return self.now_s

    def run(self, turn_s: float) -> None:
        self.now_s += turn_s
        due, self.due = self.due, []
        for callback in due:
            callback()


def new_busy_wait(idle_time: IdleTime | None = None) -> tuple[FakeLoop, BusyWait]:
    fake_loop = FakeLoop()
    loop = cast(asyncio.AbstractEventLoop, fake_loop)
    return fake_loop, BusyWait(loop, idle_time or IdleTime(), fake_loop.clock)


def count_polls(fake_loop: FakeLoop, busy_wait: BusyWait, response_count: int) -> int:
    """Simulate responses that no request follows, and return after how many the loop polls."""
    count = 0
    for _ in range(response_count):
        busy_wait.begin()
        count += len(fake_loop.due)
        while fake_loop.due:
            fake_loop.run(POLL_S)
    return count


def test_the_loop_polls_until_a_request_arrives() -> None:
    fake_loop, busy_wait = new_busy_wait()
    busy_wait.begin()
    for _ in range(3):
        fake_loop.run(POLL_S / 10)
        assert fake_loop.due
    busy_wait.arrivals += 1
    fake_loop.run(POLL_S / 10)
    assert not fake_loop.due


def test_polling_counts_as_idle_time() -> None:
    idle_time = IdleTime()
    fake_loop, busy_wait = new_busy_wait(idle_time)
    busy_wait.begin()
    fake_loop.run(POLL_S / 4)
    busy_wait.arrivals += 1
    fake_loop.run(POLL_S / 4)
    assert idle_time.total_s == pytest.approx(POLL_S / 2)
    assert count_polls(fake_loop, busy_wait, 1) == 1
    assert idle_time.total_s == pytest.approx(POLL_S * 3 / 2)


def test_the_loop_does_not_poll_during_a_flush() -> None:
    idle_time = IdleTime()
    fake_loop, busy_wait = new_busy_wait(idle_time)
    idle_time.is_flushing = True
    assert count_polls(fake_loop, busy_wait, 10) == 0
    idle_time.is_flushing = False
    assert count_polls(fake_loop, busy_wait, 1) == 1


def test_the_loop_sleeps_when_nothing_arrives() -> None:
    fake_loop, busy_wait = new_busy_wait()
    busy_wait.begin()
    fake_loop.run(POLL_S / 2)
    assert fake_loop.due
    fake_loop.run(POLL_S)
    assert not fake_loop.due


def test_unsuccessful_polling_becomes_less_and_less_frequent() -> None:
    fake_loop, busy_wait = new_busy_wait()
    assert count_polls(fake_loop, busy_wait, 1 + 2 + 4 + 8) == 4
    assert count_polls(fake_loop, busy_wait, 2 ** (MISSES_MAX + 3)) <= MISSES_MAX + 8


def test_after_a_successful_poll_the_loop_polls_after_every_response_again() -> None:
    fake_loop, busy_wait = new_busy_wait()
    count_polls(fake_loop, busy_wait, 1 + 2)
    for _ in range(3):
        busy_wait.begin()
        assert not fake_loop.due
    busy_wait.begin()
    busy_wait.arrivals += 1
    fake_loop.run(0.0)
    busy_wait.begin()
    assert fake_loop.due


def test_only_the_first_arrival_counts_as_found_by_a_poll() -> None:
    fake_loop, busy_wait = new_busy_wait()
    busy_wait.arrivals += 1
    assert not busy_wait.is_first_read_after_poll
    busy_wait.begin()
    busy_wait.arrivals += 1
    assert busy_wait.is_first_read_after_poll
    busy_wait.arrivals += 1
    assert not busy_wait.is_first_read_after_poll
    fake_loop.run(0)
    busy_wait.begin()
    fake_loop.run(POLL_S)
    busy_wait.arrivals += 1
    assert not busy_wait.is_first_read_after_poll
