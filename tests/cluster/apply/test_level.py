"""The level: raised by an entry, once the data directory is ready, and never by mistake."""

import pytest

from etcdpy.base.errors import EtcdError, FatalError
from etcdpy.base.levels import LATEST, V2, V3
from etcdpy.cluster.apply import entries, level
from etcdpy.cluster.apply.level import LevelUpgrade, encode
from etcdpy.consensus.messages import Entry, EntryKind
from tests.cluster.apply.fixture import Rig


def propose_raise(rig: Rig, term: int = 2) -> None:
    """Entries of the rig are of term 2."""
    rig.proposer.propose_without_result(level.NUMBER, encode(LevelUpgrade(V3, term)))


def test_an_entry_raises_the_level_for_those_after_it() -> None:
    rig = Rig()
    raised: list[int] = []
    rig.level.on_upgraded = raised.append
    before = rig.note(b"before")
    propose_raise(rig)
    after = rig.note(b"after")
    rig.commit()
    rig.turn()
    assert (before.done(), after.done()) == (True, True)
    assert [note.level for note in rig.ledger.notes] == [V2, V3]
    assert (rig.level.current, raised, rig.prepared) == (V3, [V3], [V3])
    assert rig.level.has(V3)


def test_it_is_in_force_only_when_the_data_directory_says_so() -> None:
    rig = Rig()
    rig.turns_to_prepare = 2
    propose_raise(rig)
    after = rig.note(b"after")
    rig.commit()
    for _ in range(2):
        assert rig.turn().index == 0
        assert (rig.level.current, after.done()) == (V2, False)
    assert rig.turn().index == 2
    assert [note.level for note in rig.ledger.notes] == [V3]


def test_a_raise_that_was_decided_in_another_term_does_nothing() -> None:
    rig = Rig()
    propose_raise(rig, term=1)
    rig.commit()
    rig.turn()
    assert (rig.level.current, rig.prepared) == (V2, [])


def test_a_second_raise_does_nothing() -> None:
    rig = Rig()
    propose_raise(rig)
    propose_raise(rig)
    rig.commit()
    rig.turn()
    assert rig.prepared == [V3]


def test_a_snapshot_brings_its_level_and_an_older_one_takes_none_away() -> None:
    rig = Rig()
    rig.applier.replace({rig.ledger.number: ()}, applied=4, level=V3)
    assert rig.level.current == V3
    rig.applier.replace({rig.ledger.number: ()}, applied=5, level=V2)
    assert rig.level.current == V3


def test_nothing_new_is_proposed_before_its_level_is_in_force() -> None:
    rig = Rig(since=V3)
    with pytest.raises(EtcdError, match="not capable"):
        rig.note(b"a")
    with pytest.raises(EtcdError, match="not capable"):
        rig.proposer.propose_without_result(rig.ledger.number, b"\1a")
    assert rig.proposed == []
    propose_raise(rig)
    rig.commit()
    rig.turn()
    answer = rig.note(b"a")
    rig.commit()
    rig.turn()
    assert answer.result == 1


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (b"", "malformed feature level command"),
        (encode(LevelUpgrade(V3, 2)) + b"\0", "malformed feature level command"),
        (b"\x02" + encode(LevelUpgrade(V3, 2))[1:], "command 2 for feature level 2"),
        (encode(LevelUpgrade(LATEST + 1, 2)), f"this release supports up to level {LATEST}"),
    ],
)
def test_what_a_later_release_raises_stops_the_member_in_words(data: bytes, reason: str) -> None:
    rig = Rig()
    entry = Entry(2, 1, EntryKind.NORMAL, rig.applier.wrap(level.NUMBER, data))
    with pytest.raises(FatalError, match=reason):
        rig.applier.apply([entry])


def test_a_raise_may_be_forwarded() -> None:
    rig = Rig()
    entries.check({level.NUMBER: rig.level}, rig.applier.wrap(0, encode(LevelUpgrade(V3, 2))))
