"""When a follower that has lost the leader's stream campaigns before its election timeout."""

import asyncio
from dataclasses import dataclass, field
from random import Random
from typing import cast

from etcdpy.cluster.membership.early_election import ATTEMPTS_MAX, EarlyElection
from etcdpy.consensus.driver import Driver
from tests.harness.virtual_time import run_virtual

SPREAD_S = 0.1
LEADER = 1
OTHER = 2


@dataclass
class FakeStatus:
    leader_id: int = LEADER


@dataclass
class FakeDriver:
    """Records each campaign. With `elects`, a campaign succeeds at once."""

    status: FakeStatus = field(default_factory=FakeStatus)
    elects: bool = False
    campaigns_s: list[float] = field(default_factory=list)

    def campaign(self) -> None:
        self.campaigns_s.append(asyncio.get_running_loop().time())
        self.status.leader_id = OTHER if self.elects else 0


@dataclass
class Follower:
    """A follower whose leader's stream may break."""

    driver: FakeDriver
    active: set[int]
    election: EarlyElection


def new_follower(*, elects: bool = False, seed: int = 0) -> Follower:
    driver = FakeDriver(elects=elects)
    active: set[int] = set()
    election = EarlyElection(cast(Driver, driver), active.__contains__, SPREAD_S, Random(seed))
    return Follower(driver, active, election)


def test_a_follower_campaigns_within_the_spread_and_only_once_if_it_wins() -> None:
    async def test() -> None:
        for seed in range(50):
            began_s = asyncio.get_running_loop().time()
            follower = new_follower(elects=True, seed=seed)
            follower.election.peer_lost(LEADER)
            await asyncio.sleep(100 * SPREAD_S)
            assert len(follower.driver.campaigns_s) == 1
            assert 0 <= follower.driver.campaigns_s[0] - began_s < SPREAD_S

    run_virtual(test)


def test_two_members_seldom_campaign_at_the_same_time() -> None:
    async def test() -> None:
        followers = [new_follower(elects=True, seed=seed) for seed in range(20)]
        for follower in followers:
            follower.election.peer_lost(LEADER)
        await asyncio.sleep(SPREAD_S)
        assert len({follower.driver.campaigns_s[0] for follower in followers}) > 15

    run_virtual(test)


def test_failed_campaigns_back_off_and_then_defer_to_the_election_timer() -> None:
    async def test() -> None:
        began_s = asyncio.get_running_loop().time()
        follower = new_follower()
        follower.election.peer_lost(LEADER)
        await asyncio.sleep(100 * SPREAD_S)
        campaigns_s = follower.driver.campaigns_s
        assert len(campaigns_s) == ATTEMPTS_MAX
        for attempt, (before_s, campaign_s) in enumerate(
            zip([began_s, *campaigns_s], campaigns_s, strict=False)
        ):
            assert campaign_s - before_s < SPREAD_S * 2**attempt

    run_virtual(test)


def test_losing_another_peer_starts_no_campaign() -> None:
    async def test() -> None:
        follower = new_follower()
        follower.election.peer_lost(OTHER)
        await asyncio.sleep(100 * SPREAD_S)
        assert follower.driver.campaigns_s == []

    run_virtual(test)


def test_a_reconnected_leader_prevents_the_campaign() -> None:
    async def test() -> None:
        follower = new_follower()
        follower.election.peer_lost(LEADER)
        follower.active.add(LEADER)
        await asyncio.sleep(100 * SPREAD_S)
        assert follower.driver.campaigns_s == []

    run_virtual(test)


def test_a_new_leader_prevents_the_campaign() -> None:
    async def test() -> None:
        follower = new_follower()
        follower.election.peer_lost(LEADER)
        follower.driver.status.leader_id = OTHER
        await asyncio.sleep(100 * SPREAD_S)
        assert follower.driver.campaigns_s == []

    run_virtual(test)


def test_a_stopping_member_does_not_campaign() -> None:
    async def test() -> None:
        follower = new_follower()
        follower.election.peer_lost(LEADER)
        follower.election.stop()
        await asyncio.sleep(100 * SPREAD_S)
        assert follower.driver.campaigns_s == []

    run_virtual(test)
