"""Leadership transfer at shutdown: which member is chosen, and how long the leader waits."""

import asyncio
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import cast

import pytest

from etcdpy.cluster.membership.handover import PAUSE_TURN_S, hand_over, prepare_pause
from etcdpy.consensus.driver import Driver
from etcdpy.consensus.messages import Role
from tests.harness.virtual_time import run_virtual

TIMEOUT_S = 7.0
ME = 1


@dataclass
class FakeStatus:
    role: Role = Role.LEADER
    leader_id: int = ME


@dataclass
class FakeDriver:
    """A driver that completes a transfer after a delay, or never."""

    status: FakeStatus = field(default_factory=FakeStatus)
    completes_after_s: float | None = 0.1
    transfers: list[int] = field(default_factory=list)

    def transfer_leadership(self, to: int) -> None:
        self.transfers.append(to)
        if self.completes_after_s is not None:
            loop = asyncio.get_running_loop()
            loop.call_later(self.completes_after_s, self._lead, to)

    def _lead(self, leader_id: int) -> None:
        self.status.role = Role.FOLLOWER
        self.status.leader_id = leader_id


class Connections:
    """How long each peer has been connected. A test can disconnect a peer later."""

    def __init__(self, connected: dict[int, float]) -> None:
        self.connected = connected

    def active_for_s(self, member_id: int) -> float | None:
        return self.connected.get(member_id)


async def time_of(
    driver: FakeDriver, connections: Connections, voters: tuple[int, ...] = (1, 2, 3)
) -> float:
    """Hand over and return how long that took."""
    loop = asyncio.get_running_loop()
    began_s = loop.time()
    await hand_over(cast(Driver, driver), ME, voters, connections.active_for_s, TIMEOUT_S)
    return loop.time() - began_s


def test_the_longest_connected_voter_is_chosen(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")

    async def main() -> None:
        driver = FakeDriver()
        took_s = await time_of(driver, Connections({2: 5.0, 3: 9.0, 4: 99.0}))
        assert (driver.transfers, driver.status.leader_id) == ([3], 3)
        assert took_s == pytest.approx(0.1, abs=0.01)

    run_virtual(main)
    assert caplog.messages[0] == "1 starts leadership transfer from 1 to 3"
    assert caplog.messages[1].startswith("1 finished leadership transfer from 1 to 3 (took ")


def test_the_handover_also_ends_when_another_member_becomes_leader() -> None:
    async def main() -> None:
        driver = FakeDriver(completes_after_s=None)
        asyncio.get_running_loop().call_later(0.5, driver._lead, 2)
        assert await time_of(driver, Connections({2: 5.0, 3: 9.0})) < 0.6

    run_virtual(main)


@pytest.mark.parametrize(
    ("status", "voters"),
    [
        (FakeStatus(Role.FOLLOWER, 2), (1, 2, 3)),
        (FakeStatus(Role.FOLLOWER, 0), (1, 2, 3)),
        (FakeStatus(), (1,)),
    ],
)
def test_a_follower_or_a_single_member_transfers_nothing(
    status: FakeStatus, voters: tuple[int, ...]
) -> None:
    async def main() -> None:
        driver = FakeDriver(status)
        assert await time_of(driver, Connections({2: 5.0}), voters) == 0.0
        assert driver.transfers == []

    run_virtual(main)


def test_without_a_connected_voter_the_leader_does_not_wait(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def main() -> None:
        driver = FakeDriver()
        assert await time_of(driver, Connections({4: 9.0})) == 0.0
        assert driver.transfers == []

    run_virtual(main)
    assert caplog.messages == ["1 failed to transfer leadership (etcdserver: unhealthy cluster)"]
    assert caplog.records[0].levelname == "WARNING"


def test_a_stalled_transfer_times_out(caplog: pytest.LogCaptureFixture) -> None:
    async def main() -> None:
        driver = FakeDriver(completes_after_s=None)
        took_s = await time_of(driver, Connections({2: 5.0}))
        assert took_s == pytest.approx(TIMEOUT_S, abs=0.1)
        assert driver.transfers == [2]

    run_virtual(main)
    assert caplog.messages == [
        "1 failed to transfer leadership"
        " (etcdserver: request timed out, leader transfer took too long)"
    ]


def test_another_voter_is_chosen_if_the_first_disconnects() -> None:
    async def main() -> None:
        driver = FakeDriver(completes_after_s=3.0)
        connections = Connections({2: 5.0, 3: 9.0})
        asyncio.get_running_loop().call_later(1.0, connections.connected.pop, 3)
        await time_of(driver, connections)
        assert driver.transfers == [3, 2]

    run_virtual(main)


def test_the_leader_stops_waiting_when_all_peers_disconnect() -> None:
    """This happens when all members are stopped together, because followers exit at once."""

    async def main() -> None:
        driver = FakeDriver(completes_after_s=None)
        connections = Connections({2: 5.0, 3: 9.0})
        asyncio.get_running_loop().call_later(0.2, connections.connected.clear)
        assert await time_of(driver, connections) < 0.3

    run_virtual(main)


def prepare(driver, pause_s, *, voters=(1, 2, 3), connected=(2, 3), turns=0.0) -> bool:
    """Ask for a pause with an election timeout of one second, so many turns after member 1's."""
    driver.status.conf = SimpleNamespace(voters=voters)
    driver.status.has_committed_in_term = True
    driver.status.progress = {one: SimpleNamespace(match=one) for one in voters}
    active_for_s = dict.fromkeys(connected, 9.0).get
    now_s = (600 + turns) * PAUSE_TURN_S
    options = {"election_s": 1.0, "pause_s": pause_s, "now_s": now_s}
    results = []

    async def main() -> None:
        results.append(await prepare_pause(driver, ME, active_for_s, **options))

    run_virtual(main)
    return results[0]


def test_a_leader_hands_over_only_before_a_long_pause() -> None:
    driver = FakeDriver()
    assert (prepare(driver, 0.49, connected=()), driver.transfers) == (True, [])
    assert (prepare(driver, 0.5), driver.transfers) == (True, [3])
    assert (prepare(driver, 60), driver.transfers) == (True, [3])
    assert not prepare(FakeDriver(completes_after_s=None), 0.5)


@pytest.mark.parametrize(
    ("options", "is_ready"),
    [
        ({"connected": (2,)}, False),
        ({"voters": (1, 2), "connected": (2,)}, False),
        ({"voters": (1, 2, 3, 4, 5), "connected": (2, 3, 4)}, True),
        ({"voters": (1,), "connected": (), "turns": 0.5}, True),
        ({"voters": (2, 3), "connected": (), "turns": 0.5}, True),
        ({"turns": 0.49}, True),
        ({"turns": 0.5}, False),
        ({"turns": 1}, False),
        ({"turns": 2}, False),
        ({"turns": 3}, True),
    ],
)
def test_a_voter_pauses_in_its_turn_and_only_if_the_others_are_a_quorum(options, is_ready) -> None:
    driver = FakeDriver(FakeStatus(Role.FOLLOWER, 2))
    assert (prepare(driver, 5, **options), driver.transfers) == (is_ready, [])
