"""When the leader raises the level: with every member there, and with none that knows less."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import NamedTuple

import pytest

from etcdpy.base.levels import LATEST, V2, V3
from etcdpy.cluster.apply.level import Level, LevelUpgrade
from etcdpy.cluster.apply.level_upgrade import POLL_INTERVAL_S, LevelUpgrader, find_upgrade
from etcdpy.consensus.messages import Role
from tests.cluster.apply.fixture import Rig
from tests.harness.virtual_time import run_virtual


class At(NamedTuple):
    """Where a member is."""

    role: Role = Role.LEADER
    term: int = 2


@pytest.mark.parametrize(
    ("said", "expected"),
    [
        ([V3], LevelUpgrade(V3, 2)),
        ([V3, V3, V3], LevelUpgrade(V3, 2)),
        ([V3, V2, V3], None),  # one is not upgraded yet
        ([V3, 0, V3], None),  # one is away: it may come back as any release
        ([], None),  # its own log is not applied yet
    ],
)
def test_all_members_must_be_there_and_know_it(
    said: list[int], expected: LevelUpgrade | None
) -> None:
    assert find_upgrade(Level(V2, lambda _: True), At(), said) == expected


def test_only_a_leader_raises_and_only_once() -> None:
    level = Level(V2, lambda _: True)
    assert find_upgrade(level, At(Role.FOLLOWER), [V3]) is None
    level.advance_to(V3)
    assert find_upgrade(level, At(), [V3]) is None


class Fixture:
    """A member that leads, with one voter beside it."""

    def __init__(self) -> None:
        self.rig = Rig()
        self.said = [LATEST, LATEST]
        self.term = 2
        self.role = Role.LEADER
        self.level_upgrader = LevelUpgrader(
            self.rig.level, self, lambda unstarted: self.said, self.rig.proposer
        )

    async def commit(self) -> None:
        """Commit what is proposed by the next look, in term 2."""
        await asyncio.sleep(1.1 * POLL_INTERVAL_S)
        assert self.rig.proposed
        self.rig.commit()
        self.rig.turn()


def run(test: Callable[[Fixture], Coroutine[None, None, None]]) -> None:
    async def main() -> None:
        await test(Fixture())

    run_virtual(main)


def test_what_can_be_raised_at_once_is_raised_before_the_start_ends() -> None:
    async def test(fixture: Fixture) -> None:
        start = asyncio.create_task(fixture.level_upgrader.start())
        await fixture.commit()
        await start
        assert fixture.rig.level.current == LATEST
        fixture.level_upgrader.stop()

    run(test)


def test_a_member_that_is_away_is_waited_for_but_not_by_the_start() -> None:
    async def test(fixture: Fixture) -> None:
        fixture.said = [LATEST, 0]
        await fixture.level_upgrader.start()
        await asyncio.sleep(10 * POLL_INTERVAL_S)
        assert fixture.rig.proposed == []
        fixture.said = [LATEST, LATEST]
        await fixture.commit()
        assert fixture.rig.level.current == LATEST
        fixture.level_upgrader.stop()

    run(test)


def test_a_raise_that_another_leader_took_in_is_proposed_anew() -> None:
    async def test(fixture: Fixture) -> None:
        fixture.term = 1  # the rig's entries are of term 2: it was handed on
        start = asyncio.create_task(fixture.level_upgrader.start())
        await asyncio.sleep(0)
        assert fixture.rig.proposed
        fixture.term = 2  # it leads again
        await fixture.commit()
        assert fixture.rig.level.current == V2
        await fixture.commit()
        await start
        assert fixture.rig.level.current == LATEST
        fixture.level_upgrader.stop()

    run(test)


def test_a_log_without_room_is_asked_again() -> None:
    async def test(fixture: Fixture) -> None:
        fixture.rig.is_full = True
        start = asyncio.create_task(fixture.level_upgrader.start())
        await asyncio.sleep(3 * POLL_INTERVAL_S)
        fixture.rig.is_full = False
        await fixture.commit()
        await start
        assert fixture.rig.level.current == LATEST
        fixture.level_upgrader.stop()

    run(test)


def test_a_member_that_never_started_stops_too() -> None:
    async def test(fixture: Fixture) -> None:
        fixture.level_upgrader.stop()

    run(test)
