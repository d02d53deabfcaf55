"""A leader whose apply is stuck offers leadership to each connected voter in turn."""

from types import SimpleNamespace
from typing import cast

import pytest

from etcdpy.cluster.membership.stuck_apply import StuckApplyMonitor
from etcdpy.consensus.driver import Driver
from etcdpy.consensus.messages import ConfState, Role

RETRY_S = 2.0


class Rig:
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
    rig = Rig()
    for step in range(6):
        rig.monitor.check(step * RETRY_S / 2)
    assert rig.targets == [3, 2, 3]


def test_only_a_stuck_leader_with_a_peer_transfers_leadership() -> None:
    alone = Rig()
    alone.status.conf = ConfState((1,), (2,))
    for rig in (Rig(is_stuck=False), Rig(role=Role.FOLLOWER), alone):
        rig.monitor.check(0.0)
        assert rig.targets == []


def test_the_start_and_the_end_are_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO", "etcdpy.etcdserver")
    rig = Rig(role=Role.FOLLOWER)
    for is_stuck in (True, True, False, False):
        rig.status.is_apply_stuck = is_stuck
        rig.monitor.check(0.0)
    began, ended = caplog.messages
    assert "cannot apply entry 6" in began
    assert "is applying entries again" in ended
