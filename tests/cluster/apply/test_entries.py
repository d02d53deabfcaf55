"""The envelope of an entry, and the checks before it enters the log."""

from random import Random

import pytest

from etcdpy.cluster.apply.entries import HEADER, check, read, table_of
from etcdpy.tree.command import Command, CommandKind, encode
from etcdpy.tree.machine import NUMBER as TREE
from etcdpy.tree.machine import TreeMachine
from etcdpy.tree.tree import Tree
from tests.cluster.apply import ledger
from tests.cluster.apply.ledger import Ledger, Note

NOW_NS = 1_800_000_000 * 10**9
TABLE = table_of([TreeMachine(Tree(), lambda: None), Ledger(Random(1))])
SET = Command(CommandKind.SET, NOW_NS, b"/1/a", b"v")
ON_MEMBERS = Command(CommandKind.DELETE, NOW_NS, b"/0")


def wrap(number: int, data: bytes) -> bytes:
    return HEADER.pack(bytes(16), 0, number) + data


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (b"short", "header is truncated"),
        (wrap(9, b"rest"), "unknown state machine 9"),
        (wrap(TREE, b"\x01"), "not a command"),
        (wrap(TREE, encode(ON_MEMBERS)), '"/0" cannot be changed'),
        (wrap(ledger.NUMBER, b""), "without a number"),
        (wrap(ledger.NUMBER, b"\0a"), "takes no turn"),
    ],
)
def test_an_entry_that_cannot_be_applied_is_rejected_in_advance(data: bytes, reason: str) -> None:
    with pytest.raises(ValueError, match=reason):
        check(TABLE, data)


def test_a_valid_entry_passes() -> None:
    check(TABLE, b"")
    check(TABLE, wrap(TREE, encode(SET)))
    check(TABLE, wrap(ledger.NUMBER, b"\1a"))


def test_an_entry_is_decoded_by_its_own_state_machine() -> None:
    assert read(TABLE, wrap(TREE, encode(SET))) == (TABLE[TREE], SET)
    note = Note(2, b"a")
    assert read(TABLE, wrap(ledger.NUMBER, ledger.encode(note))) == (TABLE[ledger.NUMBER], note)


def test_two_state_machines_cannot_share_a_number() -> None:
    with pytest.raises(AssertionError):
        table_of([Ledger(Random(1)), Ledger(Random(2))])
