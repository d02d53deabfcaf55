"""Entries that their machine needs several turns for."""

from etcdpy.base.levels import V2
from tests.cluster.apply import ledger
from tests.cluster.apply.fixture import NOW_S, TIMEOUT_S, Rig
from tests.cluster.apply.ledger import Written


def test_an_unfinished_entry_is_gone_on_with_before_the_next() -> None:
    rig = Rig()
    quick, slow, last = rig.note(b"quick"), rig.note(b"slow", turns=3), rig.note(b"last")
    rig.commit()
    for _ in range(2):
        assert rig.turn().index == 1
        assert (quick.result, slow.done(), last.done()) == (1, False, False)
        assert rig.ledger.notes[-1].text == b"quick"  # readers see the state before
    assert rig.turn().index == 3
    assert (slow.result, last.result) == (2, 3)
    assert rig.ledger.told_count == 3


def test_who_waits_for_an_unfinished_entry_can_run_out_of_time() -> None:
    rig = Rig()
    answer = rig.note(b"slow", turns=3)
    rig.commit()
    rig.turn()
    rig.applier.expire(NOW_S + TIMEOUT_S, lambda _: b"timed out")
    assert answer.error is not None
    rig.turn()
    rig.turn()
    assert rig.ledger.notes[-1].text == b"slow"


def test_an_entry_that_nobody_waits_for_is_gone_on_with_too() -> None:
    rig = Rig()
    rig.proposer.propose_without_result(ledger.NUMBER, b"\3slow")
    rig.commit()
    assert [rig.turn().index for _ in range(3)] == [0, 0, 1]


def test_a_snapshot_takes_the_place_of_an_unfinished_entry() -> None:
    rig = Rig()
    answer = rig.note(b"slow", turns=3)
    rig.commit()
    rig.turn()
    rig.applier.replace(
        {ledger.NUMBER: (Written(3, 2, 1, b"slow"), Written(4, 2, 1, b"later"))},
        applied=4,
        level=V2,
    )
    assert not answer.done()  # nobody knows what came of it
    rig.skip_to(4)
    following = rig.note(b"next")
    rig.commit()
    assert rig.turn().index == 5
    assert following.result == 3
