"""The leader raises the feature level only when every member is connected and supports it."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import NamedTuple

import pytest

from etcdpy.base.levels import LATEST, LEVEL_V2, LEVEL_V3, SELF_HEALING
from etcdpy.cluster.apply.level import Level, LevelUpgrade
from etcdpy.cluster.apply.level_upgrade import POLL_INTERVAL_S, LevelUpgrader, find_upgrade
from etcdpy.consensus.messages import Role
from tests.cluster.apply.fixture import ApplyFixture
from tests.harness.virtual_time import run_virtual


class FakeStatus(NamedTuple):
    """A member's Raft status."""

    role: Role = Role.LEADER
    term: int = 2


@pytest.mark.parametrize(
    ("peer_levels", "expected"),
    [
        ([LEVEL_V3], LevelUpgrade(LEVEL_V3, 2)),
        ([LEVEL_V3, LEVEL_V3, LEVEL_V3], LevelUpgrade(LEVEL_V3, 2)),
        ([LEVEL_V3, LEVEL_V2, LEVEL_V3], None),  # one is not upgraded yet
        ([LEVEL_V3, 0, LEVEL_V3], None),  # one is disconnected, and may come back as any release
        ([], None),  # its own log is not applied yet
    ],
)
def test_all_members_must_be_connected_and_support_the_level(
    peer_levels: list[int], expected: LevelUpgrade | None
) -> None:
    assert find_upgrade(Level(LEVEL_V2, lambda _: True), FakeStatus(), peer_levels) == expected


def test_only_a_leader_raises_the_level_and_only_once() -> None:
    level = Level(LEVEL_V2, lambda _: True)
    assert find_upgrade(level, FakeStatus(Role.FOLLOWER), [LEVEL_V3]) is None
    level.advance_to(LEVEL_V3)
    assert find_upgrade(level, FakeStatus(), [LEVEL_V3]) is None


class Fixture:
    """A leader with one other voter."""

    def __init__(self) -> None:
        self.apply = ApplyFixture()
        self.peer_levels = [LATEST, LATEST]
        self.is_founded_by_join = False
        self.term = 2
        self.role = Role.LEADER
        self.level_upgrader = LevelUpgrader(
            self.apply.level,
            self,
            lambda unstarted: self.peer_levels,
            self.apply.proposer,
            lambda: self.is_founded_by_join,
        )

    async def commit(self) -> None:
        """Commit, in term 2, what the upgrader has proposed by its next check."""
        await asyncio.sleep(1.1 * POLL_INTERVAL_S)
        assert self.apply.proposed
        self.apply.commit()
        self.apply.turn()


def run(test: Callable[[Fixture], Coroutine[None, None, None]]) -> None:
    async def main() -> None:
        await test(Fixture())

    run_virtual(main)


def test_a_possible_upgrade_completes_during_startup() -> None:
    async def test(fixture: Fixture) -> None:
        start = asyncio.create_task(fixture.level_upgrader.start())
        await fixture.commit()
        await start
        assert fixture.apply.level.current == LATEST
        fixture.level_upgrader.stop()

    run(test)


def test_a_disconnected_member_delays_the_upgrade_but_not_startup() -> None:
    async def test(fixture: Fixture) -> None:
        fixture.peer_levels = [LATEST, 0]
        await fixture.level_upgrader.start()
        await asyncio.sleep(10 * POLL_INTERVAL_S)
        assert fixture.apply.proposed == []
        fixture.peer_levels = [LATEST, LATEST]
        await fixture.commit()
        assert fixture.apply.level.current == LATEST
        fixture.level_upgrader.stop()

    run(test)


def test_a_founder_with_join_that_has_started_and_is_gone_counts_as_self_healing() -> None:
    async def test(fixture: Fixture) -> None:
        fixture.is_founded_by_join = True
        fixture.peer_levels = [LATEST, LATEST, 0]
        start = asyncio.create_task(fixture.level_upgrader.start())
        await asyncio.sleep(2 * POLL_INTERVAL_S)
        await fixture.commit()
        await start
        assert fixture.apply.level.current == SELF_HEALING
        fixture.level_upgrader.stop()

    run(test)


def test_a_founder_that_has_announced_a_lower_level_is_not_left_behind() -> None:
    async def test(fixture: Fixture) -> None:
        fixture.is_founded_by_join = True
        fixture.peer_levels = [LATEST, LATEST, LEVEL_V2]
        await fixture.level_upgrader.start()
        fixture.peer_levels = [LATEST, LATEST, 0]
        await asyncio.sleep(10 * POLL_INTERVAL_S)
        assert fixture.apply.proposed == []
        fixture.level_upgrader.stop()

    run(test)


def test_an_upgrade_forwarded_to_another_leader_is_proposed_again() -> None:
    async def test(fixture: Fixture) -> None:
        # The fixture's entries have term 2, as if another leader had appended them.
        fixture.term = 1
        start = asyncio.create_task(fixture.level_upgrader.start())
        await asyncio.sleep(0)
        assert fixture.apply.proposed
        fixture.term = 2  # it leads again
        await fixture.commit()
        assert fixture.apply.level.current == LEVEL_V2
        await fixture.commit()
        await start
        assert fixture.apply.level.current == LATEST
        fixture.level_upgrader.stop()

    run(test)


def test_an_upgrade_is_retried_when_the_log_is_full() -> None:
    async def test(fixture: Fixture) -> None:
        fixture.apply.is_full = True
        start = asyncio.create_task(fixture.level_upgrader.start())
        await asyncio.sleep(3 * POLL_INTERVAL_S)
        fixture.apply.is_full = False
        await fixture.commit()
        await start
        assert fixture.apply.level.current == LATEST
        fixture.level_upgrader.stop()

    run(test)


def test_an_upgrader_that_never_started_can_be_stopped() -> None:
    async def test(fixture: Fixture) -> None:
        fixture.level_upgrader.stop()

    run(test)
