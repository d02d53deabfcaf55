"""Proposing a member's commands, and returning their results."""

import pytest

from etcdpy.base.error_texts import KEY_EXISTS
from etcdpy.base.errors import EtcdError
from tests.cluster.apply import ledger
from tests.cluster.apply.fixture import NOW_S, TIMEOUT_S, ApplyFixture
from tests.cluster.apply.ledger import Note


def test_the_result_of_the_state_machine_is_returned() -> None:
    fixture = ApplyFixture()
    first = fixture.note(b"a")
    second = fixture.note(b"b")
    third = fixture.note(b"b")
    fixture.commit()
    fixture.turn()
    assert (first.result, second.result) == (1, 2)
    assert third.error is not None
    assert third.error.code == KEY_EXISTS
    assert fixture.applier.pending_count == 0


def test_a_proposal_is_forgotten_when_the_log_is_full() -> None:
    fixture = ApplyFixture()
    fixture.is_full = True
    with pytest.raises(EtcdError):
        fixture.note(b"a")
    assert (fixture.applier.pending_count, fixture.applier.rejected_count) == (0, 1)


def test_a_proposal_times_out() -> None:
    fixture = ApplyFixture()
    future = fixture.note(b"a")
    fixture.applier.expire(NOW_S + TIMEOUT_S - 0.1, lambda _: b"timed out")
    assert not future.done()
    fixture.applier.expire(NOW_S + TIMEOUT_S, lambda _: b"timed out")
    assert future.error is not None


def test_a_command_can_be_proposed_without_waiting_for_its_result() -> None:
    fixture = ApplyFixture()
    fixture.proposer.propose_without_result(ledger.NUMBER, ledger.encode(Note(1, b"a")))
    assert fixture.applier.pending_count == 0
    fixture.commit()
    fixture.turn()
    assert [note.text for note in fixture.ledger.notes] == [b"a"]
