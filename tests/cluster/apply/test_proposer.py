"""A member's commands on their way into the log, and the results on their way back."""

import pytest

from etcdpy.base.error_texts import KEY_EXISTS
from etcdpy.base.errors import EtcdError
from tests.cluster.apply import ledger
from tests.cluster.apply.fixture import NOW_S, TIMEOUT_S, Rig
from tests.cluster.apply.ledger import Note


def test_the_machines_own_result_comes_back() -> None:
    rig = Rig()
    first, second, third = rig.note(b"a"), rig.note(b"b"), rig.note(b"b")
    rig.commit()
    rig.turn()
    assert (first.result, second.result) == (1, 2)
    assert third.error is not None
    assert third.error.code == KEY_EXISTS
    assert rig.applier.pending_count == 0


def test_what_the_log_has_no_room_for_is_forgotten() -> None:
    rig = Rig()
    rig.is_full = True
    with pytest.raises(EtcdError):
        rig.note(b"a")
    assert (rig.applier.pending_count, rig.applier.rejected_count) == (0, 1)


def test_who_proposes_waits_for_so_long() -> None:
    rig = Rig()
    answer = rig.note(b"a")
    rig.applier.expire(NOW_S + TIMEOUT_S - 0.1, lambda _: b"timed out")
    assert not answer.done()
    rig.applier.expire(NOW_S + TIMEOUT_S, lambda _: b"timed out")
    assert answer.error is not None


def test_a_command_can_be_proposed_for_nobody() -> None:
    rig = Rig()
    rig.proposer.propose_without_result(ledger.NUMBER, ledger.encode(Note(1, b"a")))
    assert rig.applier.pending_count == 0
    rig.commit()
    rig.turn()
    assert [note.text for note in rig.ledger.notes] == [b"a"]
