"""Applying configuration changes to the stored member list."""

import msgpack
import pytest

from etcdpy.base.errors import PeerError
from etcdpy.cluster.membership.conf_changes import (
    apply_change,
    change_to_add,
    change_to_join,
    change_to_remove,
    change_to_update,
    check_data,
    decided_on,
    peer_urls_of,
    token_of,
)
from etcdpy.consensus.codec import encode_conf_change
from etcdpy.consensus.messages import ConfChange, ConfChangeKind
from etcdpy.tree.stored_membership import Member, MembershipFailure, list_members, removed_ids
from etcdpy.tree.tree import Tree

ONE = Member(1, ("http://127.0.0.1:1",))
TWO = Member(2, ("http://127.0.0.1:2",), is_learner=True)


@pytest.fixture
def tree() -> Tree:
    tree = Tree()
    assert apply_change(tree, change_to_add(ONE), 9) is None
    assert apply_change(tree, change_to_add(TWO), 9) is None
    return tree


def test_members_and_learners_are_added(tree: Tree) -> None:
    assert list_members(tree) == [ONE, TWO]


def test_a_learner_is_promoted_by_being_added_as_a_voter(tree: Tree) -> None:
    promoted = Member(2, TWO.peer_urls)
    assert apply_change(tree, change_to_add(promoted), 9) is None
    assert list_members(tree) == [ONE, promoted]


def test_urls_are_updated(tree: Tree) -> None:
    assert apply_change(tree, change_to_update(1, ("http://127.0.0.1:9",)), 9) is None
    assert list_members(tree)[0].peer_urls == ("http://127.0.0.1:9",)


def test_a_removed_id_is_never_used_again(tree: Tree) -> None:
    assert apply_change(tree, change_to_remove(2), 9) is None
    assert removed_ids(tree) == {2}
    index = tree.index
    assert apply_change(tree, change_to_add(TWO), 9) is MembershipFailure.ID_REMOVED
    assert apply_change(tree, change_to_remove(2), 9) is MembershipFailure.ID_REMOVED
    assert (list_members(tree), tree.index) == ([ONE], index)


@pytest.mark.parametrize(
    "earlier",
    [
        change_to_add(Member(3, ("http://127.0.0.1:3",))),
        change_to_add(Member(2, TWO.peer_urls)),
        change_to_update(2, ("http://127.0.0.1:9",)),
        change_to_remove(2),
    ],
    ids=["add", "promote", "update", "remove"],
)
def test_an_automatic_change_needs_the_member_list_that_it_was_decided_on(
    tree: Tree, earlier: ConfChange
) -> None:
    change = change_to_join(Member(4, ("http://127.0.0.1:4",), "m4"), bytes(16))
    outdated = decided_on(change, 1, list_members(tree))
    assert apply_change(tree, earlier, 9) is None
    listed = list_members(tree)
    assert apply_change(tree, outdated, 9) is MembershipFailure.OUTDATED
    assert list_members(tree) == listed
    assert apply_change(tree, decided_on(change, 1, listed), 9) is None


def test_a_change_carries_its_urls_and_its_proposers_token() -> None:
    added = change_to_add(ONE, b"mine")
    removed = change_to_remove(1, b"other")
    assert (peer_urls_of(added), token_of(added)) == (ONE.peer_urls, b"mine")
    assert (peer_urls_of(removed), token_of(removed)) == ((), b"other")


def test_valid_changes_pass_the_check() -> None:
    for change in (
        change_to_add(ONE, b"token"),
        change_to_add(TWO),
        change_to_update(1, ["http://127.0.0.1:9", "unix://a:1"]),
        change_to_remove(1),
    ):
        check_data(encode_conf_change(change))
    later = ConfChange(ConfChangeKind.REMOVE, 1, msgpack.packb(((), b"", "of a later version")))
    check_data(encode_conf_change(later))


@pytest.mark.parametrize(
    "context",
    [
        b"",
        b"\xc1",
        b"garbage",
        msgpack.packb(5),
        msgpack.packb(("http://127.0.0.1:1", b"")),
        msgpack.packb(((), b"")),
        msgpack.packb(((b"http://127.0.0.1:1",), b"")),
        msgpack.packb((("http://127.0.0.1:1",), "text")),
        msgpack.packb((("http://127.0.0.1:1", "gopher://x:1"), b"")),
        msgpack.packb((("http://127.0.0.1:1",),)),
        msgpack.packb({(1, 2): 3}),
    ],
)
def test_a_change_that_cannot_be_applied_is_rejected_in_advance(context: bytes) -> None:
    change = ConfChange(ConfChangeKind.ADD_VOTER, 3, context)
    with pytest.raises(ValueError, match=r".+"):
        check_data(encode_conf_change(change))


def test_data_that_is_not_a_change_is_rejected() -> None:
    with pytest.raises(PeerError, match="must have three or five fields"):
        check_data(msgpack.packb(()))
