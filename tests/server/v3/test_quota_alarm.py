"""A member clears the NOSPACE alarm that it raised for its quota, on virtual time."""

import logging

import pytest

from etcdpy.base.error_texts import STOPPED
from etcdpy.base.errors import EtcdError
from etcdpy.mvcc.alarms import CORRUPT, NOSPACE, AlarmRequest
from etcdpy.mvcc.command import ALARM, Command
from etcdpy.pb import rpc_pb2 as rpc
from tests.server.v3.backend import MEMBER_ID, SmallBackend
from tests.server.v3.caller import Caller

QUOTA = 25 * 4096
OWN = (NOSPACE, MEMBER_ID)


class Rig:
    """A member with a quota of 25 pages."""

    def __init__(self, *, auto_disarms: bool = True) -> None:
        self.backend = backend = SmallBackend()
        backend.limits = backend.limits._replace(
            keys_bytes=QUOTA, auto_disarms_nospace=auto_disarms
        )
        self.caller = Caller(backend)
        self.store = backend.kv_machine.store

    def fill(self) -> None:
        """Overwrite one key until the alarm is raised."""
        while OWN not in self.store.alarms.active:
            self.caller.open("KV/Put", rpc.PutRequest(key=b"a", value=b"v" * 900))

    def compact(self, pages_left: int = 5) -> None:
        """Compact until the size is at most `pages_left` pages."""
        while self.backend.size.in_use > pages_left * 4096:
            request = rpc.CompactionRequest(
                revision=max(2, self.store.compacted + 1), physical=True
            )
            self.caller.call("KV/Compact", request, rpc.CompactionResponse)

    def raise_by_hand(self, kind: int = NOSPACE) -> None:
        request = rpc.AlarmRequest(action="ACTIVATE", memberID=MEMBER_ID, alarm=kind)
        self.caller.open("Maintenance/Alarm", request)

    def alarms_after(self, seconds: int) -> list[tuple[int, int]]:
        for _ in range(seconds):
            self.caller.pass_time(1.0)
        return self.store.alarms.find()


@pytest.fixture
def rig() -> Rig:
    """A member whose alarm is active."""
    rig = Rig()
    rig.fill()
    return rig


def test_the_alarm_is_cleared_after_a_minute_with_room(
    rig: Rig, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    for _ in range(2):  # the second alarm gets a full minute too
        assert rig.alarms_after(100) == [OWN]
        rig.compact()
        assert rig.alarms_after(60) == [OWN]
        assert rig.alarms_after(1) == []
        assert rig.caller.call("KV/Put", rpc.PutRequest(key=b"a"), rpc.PutResponse)
        rig.fill()
    assert caplog.text.count("cleared this member's NOSPACE alarm") == 2


@pytest.mark.parametrize(("pages_left", "alarms"), [(20, [OWN]), (19, [])])
def test_the_size_must_be_below_80_percent(rig: Rig, pages_left: int, alarms: object) -> None:
    rig.compact(pages_left)
    assert rig.alarms_after(100) == alarms


def test_the_minute_starts_again_when_the_size_rises(rig: Rig) -> None:
    rig.compact()
    rig.alarms_after(50)
    for _ in range(100):  # only tombstones can do this to a real store
        rig.store.put(b"a", b"v" * 900, 0)
        rig.store.commit()
    rig.alarms_after(1)
    rig.compact()
    assert rig.alarms_after(60) == [OWN]
    assert rig.alarms_after(1) == []


def test_the_alarm_is_cleared_if_the_quota_was_removed(rig: Rig) -> None:
    rig.backend.limits = rig.backend.limits._replace(keys_bytes=0)
    assert rig.alarms_after(61) == []


def test_an_alarm_raised_after_applying_a_write_is_cleared_too() -> None:
    rig = Rig()
    for _ in range(120):
        rig.store.put(b"a", b"v" * 900, 0)
        rig.store.commit()
    rig.backend.size.on_applied()
    assert rig.alarms_after(100) == [OWN]
    rig.compact()
    assert rig.alarms_after(61) == []


def test_the_alarm_stays_if_clearing_is_turned_off() -> None:
    rig = Rig(auto_disarms=False)
    rig.fill()
    rig.compact()
    assert rig.alarms_after(200) == [OWN]


def test_an_alarm_raised_by_hand_stays() -> None:
    rig = Rig()
    rig.raise_by_hand()
    assert rig.alarms_after(200) == [OWN]


def test_an_alarm_raised_beside_older_members_has_no_mark_and_stays() -> None:
    rig = Rig()
    rig.backend.supports_automatic_alarms = False
    rig.fill()
    rig.backend.supports_automatic_alarms = True
    rig.compact()
    assert rig.alarms_after(200) == [OWN]


def test_other_alarms_stay(rig: Rig) -> None:
    rig.compact()
    rig.raise_by_hand(CORRUPT)
    other = AlarmRequest(7, NOSPACE, is_on=True, is_automatic=True)
    rig.backend.propose_internal(Command(ALARM, other))
    assert rig.alarms_after(200) == [(NOSPACE, 7), (CORRUPT, MEMBER_ID)]


def test_an_operator_who_comes_just_before_the_proposal_wins(
    rig: Rig, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    rig.compact()
    rig.backend.is_held = True
    rig.raise_by_hand()
    rig.alarms_after(70)
    assert [command.request.is_on for command, _ in rig.backend.proposed] == [True, False]
    rig.backend.is_held = False
    rig.backend.apply()
    assert rig.alarms_after(200) == [OWN]
    assert "cleared" not in caplog.text


def test_a_member_waits_for_a_leader_and_retries_a_failed_proposal(
    rig: Rig, caplog: pytest.LogCaptureFixture
) -> None:
    rig.compact()
    rig.backend.raft.leader_id, rig.backend.refusal = 0, EtcdError(STOPPED)
    assert rig.alarms_after(100) == [OWN]
    assert "failed to clear" not in caplog.text
    rig.backend.raft.leader_id = 7
    assert rig.alarms_after(1) == [OWN]
    assert "failed to clear the NOSPACE alarm" in caplog.text
    rig.backend.refusal = None
    assert rig.alarms_after(1) == []


def test_the_minute_does_not_run_while_the_member_starts(rig: Rig) -> None:
    rig.compact()
    rig.backend.is_serving = False
    assert rig.alarms_after(100) == [OWN]
    rig.backend.is_serving = True
    assert rig.alarms_after(60) == [OWN]
    assert rig.alarms_after(1) == []
