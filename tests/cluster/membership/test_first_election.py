"""The first election starts early once a majority is connected and there is no leader."""

import asyncio
from dataclasses import dataclass, field
from typing import cast

import pytest

from etcdpy.cluster.membership.first_election import (
    POLL_INTERVAL_S,
    POLLS_MAX,
    TICKS_LEFT,
    advance_first_election,
)
from etcdpy.cluster.membership.members import Cluster
from etcdpy.consensus.driver import Driver
from tests.harness.virtual_time import run_virtual

TICKS = 10


@dataclass
class FakeStatus:
    leader_id: int = 0


@dataclass
class FakeDriver:
    status: FakeStatus = field(default_factory=FakeStatus)
    advances: list[int] = field(default_factory=list)

    def advance(self, ticks: int) -> None:
        self.advances.append(ticks)


@dataclass
class FakeCluster:
    voter_ids: list[int]


def start_advancing_election(
    driver: FakeDriver, voters: list[int], active: set[int]
) -> asyncio.Task[None]:
    election = advance_first_election(
        cast(Driver, driver), 1, cast(Cluster, FakeCluster(voters)), active.__contains__, TICKS
    )
    return asyncio.create_task(election)


@pytest.mark.parametrize(
    ("voters", "active", "is_advanced"),
    [
        ([1], set(), False),
        ([1, 2], set(), False),
        ([1, 2], {2}, True),
        ([1, 2, 3], {2}, True),
        ([1, 2, 3], {7}, False),
        ([1, 2, 3, 4], {2}, False),
        ([1, 2, 3, 4, 5], {2, 3}, True),
        ([2, 3, 4], {2}, False),  # a learner has no vote
        ([2, 3, 4], {2, 3}, True),
    ],
)
def test_a_majority_has_to_be_connected(
    voters: list[int], active: set[int], is_advanced: bool
) -> None:
    async def test() -> None:
        driver = FakeDriver()
        start_advancing_election(driver, voters, active)
        await asyncio.sleep(2 * POLLS_MAX * POLL_INTERVAL_S)
        assert driver.advances == ([TICKS - TICKS_LEFT] if is_advanced else [])

    run_virtual(test)


def test_peers_that_connect_within_a_few_seconds_count_too() -> None:
    async def test() -> None:
        driver = FakeDriver()
        active = set[int]()
        start_advancing_election(driver, [1, 2, 3], active)
        await asyncio.sleep((POLLS_MAX - 2) * POLL_INTERVAL_S)
        active.add(3)
        await asyncio.sleep(3 * POLL_INTERVAL_S)
        assert driver.advances == [TICKS - TICKS_LEFT]
        late = FakeDriver()
        active.clear()
        start_advancing_election(late, [1, 2, 3], active)
        await asyncio.sleep((POLLS_MAX + 1) * POLL_INTERVAL_S)
        active.add(3)
        await asyncio.sleep(10)
        assert late.advances == []

    run_virtual(test)


def test_the_election_is_not_advanced_once_there_is_a_leader_or_the_member_stops() -> None:
    async def test() -> None:
        with_leader = FakeDriver(FakeStatus(leader_id=2))
        stopped = FakeDriver()
        start_advancing_election(with_leader, [1, 2, 3], {2, 3})
        task = start_advancing_election(stopped, [1, 2, 3], {2, 3})
        await asyncio.sleep(0)
        task.cancel()
        await asyncio.sleep(10)
        assert with_leader.advances == stopped.advances == []

    run_virtual(test)
