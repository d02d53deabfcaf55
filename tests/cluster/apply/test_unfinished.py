"""Entries that take several loop iterations to apply."""

from etcdpy.base.levels import LEVEL_V2
from tests.cluster.apply import ledger
from tests.cluster.apply.fixture import NOW_S, TIMEOUT_S, ApplyFixture
from tests.cluster.apply.ledger import Written


def test_an_unfinished_entry_is_continued_before_the_next_one() -> None:
    fixture = ApplyFixture()
    quick = fixture.note(b"quick")
    slow = fixture.note(b"slow", turns=3)
    last = fixture.note(b"last")
    fixture.commit()
    for _ in range(2):
        assert fixture.turn().index == 1
        assert (quick.result, slow.done(), last.done()) == (1, False, False)
        assert fixture.ledger.notes[-1].text == b"quick"  # readers still see the previous state
    assert fixture.turn().index == 3
    assert (slow.result, last.result) == (2, 3)
    assert fixture.ledger.notified_count == 3


def test_a_proposal_can_time_out_while_its_entry_is_unfinished() -> None:
    fixture = ApplyFixture()
    future = fixture.note(b"slow", turns=3)
    fixture.commit()
    fixture.turn()
    fixture.applier.expire(NOW_S + TIMEOUT_S, lambda _: b"timed out")
    assert future.error is not None
    fixture.turn()
    fixture.turn()
    assert fixture.ledger.notes[-1].text == b"slow"


def test_an_entry_without_a_waiting_client_is_continued_too() -> None:
    fixture = ApplyFixture()
    fixture.proposer.propose_without_result(ledger.NUMBER, b"\3slow")
    fixture.commit()
    assert [fixture.turn().index for _ in range(3)] == [0, 0, 1]


def test_a_snapshot_replaces_an_unfinished_entry() -> None:
    fixture = ApplyFixture()
    future = fixture.note(b"slow", turns=3)
    fixture.commit()
    fixture.turn()
    fixture.applier.replace(
        {ledger.NUMBER: (Written(3, 2, 1, b"slow"), Written(4, 2, 1, b"later"))},
        applied=4,
        level=LEVEL_V2,
    )
    assert not future.done()  # its outcome is unknown
    fixture.skip_to(4)
    following = fixture.note(b"next")
    fixture.commit()
    assert fixture.turn().index == 5
    assert following.result == 3
