"""A password file counts as edited only if it is provably newer than root's password."""

import pytest

from etcdpy.server.access.root.history import PasswordHistory
from etcdpy.server.access.root.verdict import Verdict, judge_file
from etcdpy.tree.tree import Tree, apply


@pytest.mark.parametrize(
    ("current", "matching", "store", "expected"),
    [
        ({"second"}, {"second"}, "a", Verdict.CURRENT),
        ({"second"}, {"second"}, "new store", Verdict.CURRENT),
        ({"second"}, set(), "a", Verdict.EDITED),
        ({"second", "third"}, {"third"}, "a", Verdict.EDITED),  # it was cut short
        ({"second"}, {"first"}, "a", Verdict.REVERTED),
        ({"second"}, {"first"}, "new store", Verdict.STALE),
        ({"second"}, set(), "new store", Verdict.STALE),
        ({"third"}, {"second"}, "a", Verdict.STALE),
        ({"second", "third"}, set(), "a", Verdict.STALE),
    ],
)
def test_a_file_that_has_matched_two_passwords_in_turn(current, matching, store, expected):
    tree = Tree()
    for hashed in ("first", "second"):
        apply(tree, PasswordHistory(tree).find_update({hashed}, "a", 0))
    assert judge_file(current, matching, PasswordHistory(tree), store) is expected
