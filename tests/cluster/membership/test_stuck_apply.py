"""A leader whose apply is stuck offers leadership to each connected voter in turn."""

from types import SimpleNamespace
from typing import cast

import pytest

from etcdpy.cluster.membership.stuck_apply import StuckApplyMonitor
from etcdpy.consensus.driver import Driver
from etcdpy.consensus.messages import ConfState, Role

RETRY_S = 2.0


class Fixture:
    """Member 1 leads voters 1 to 4. Member 3 has the longest log, and 4 is disconnected."""

    def __init__(self, *, is_stuck: bool = True, role: Role = Role.LEADER) -> None:
        self.targets: list[int] = []
        self.status = SimpleNamespace(
            is_apply_stuck=is_stuck,
            role=role,
            applied=5,
            commit=9,
            conf=ConfState((1, 2, 3, 4), ()),
            progress={i: SimpleNamespace(match=9 if i != 2 else 7) for i in range(1, 5)},
        )
        driver = SimpleNamespace(status=self.status, transfer_leadership=self.targets.append)
        self.monitor = StuckApplyMonitor(cast(Driver, driver), 1, lambda i: i != 4, RETRY_S)


def test_each_connected_voter_is_tried_in_turn_with_pauses() -> None:
    fixture = Fixture()
    for step in range(6):
        fixture.monitor.check(step * RETRY_S / 2)
    assert fixture.targets == [3, 2, 3]


def test_only_a_stuck_leader_with_a_peer_transfers_leadership() -> None:
    alone = Fixture()
    alone.status.conf = ConfState((1,), (2,))
    for fixture in (Fixture(is_stuck=False), Fixture(role=Role.FOLLOWER), alone):
        fixture.monitor.check(0.0)
        assert fixture.targets == []


def test_the_start_and_the_end_are_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO", "etcdpy.etcdserver")
    fixture = Fixture(role=Role.FOLLOWER)
    for is_stuck in (True, True, False, False):
        fixture.status.is_apply_stuck = is_stuck
        fixture.monitor.check(0.0)
    began, ended = caplog.messages
    assert "cannot apply entry 6" in began
    assert "is applying entries again" in ended
