"""When a member registers its new peer URL, what that does, and which URLs the flags give."""

import pytest

from etcdpy.cluster.membership.conf_changes import (
    apply_silently,
    change_to_add,
    change_to_move,
    change_to_update,
)
from etcdpy.cluster.peers.client import pin_address
from etcdpy.server.healing.finder import listed_urls
from etcdpy.server.healing.mover import next_address
from etcdpy.server.settings.config import Config
from etcdpy.store.markers.peer_records import Address
from etcdpy.tree.stored_membership import Member, MembershipFailure, list_members
from etcdpy.tree.tree import Tree

A, B, C, D = ((f"http://127.0.0.1:{port}",) for port in (1, 2, 3, 4))


@pytest.mark.parametrize(
    ("recorded", "flag", "own", "moving_from"),
    [
        pytest.param(Address(A), B, Member(1, A), A, id="the flag has changed"),
        pytest.param(Address(B, A), B, Member(1, A), A, id="a restart before the commit"),
        pytest.param(Address(B, A), B, Member(1, B), (), id="committed"),
        pytest.param(Address(B, A), A, Member(1, A), (), id="changed back"),
        pytest.param(Address(A), A, Member(1, C), (), id="member update"),
        pytest.param(Address(B, A), B, Member(1, C), (), id="member update overrides a move"),
        pytest.param(Address(), B, Member(1, A), (), id="the previous flag is unknown"),
        pytest.param(Address(B, A), B, Member(1, C, is_displaced=True), C, id="displaced"),
        pytest.param(Address(A), B, Member(1, B, is_displaced=True), (), id="swapped"),
    ],
)
def test_a_move_is_due_only_after_the_flag_has_changed(recorded, flag, own, moving_from):
    assert next_address(recorded, flag, own) == Address(flag, moving_from)


def tree_with(*urls):
    tree = Tree()
    for member_id, peer_urls in enumerate(urls, 1):
        assert apply_silently(tree, change_to_add(Member(member_id, peer_urls))) is None
    return tree


def move(tree, member_id, urls):
    return apply_silently(tree, change_to_move(list_members(tree)[member_id - 1], urls))


def listed(tree):
    return [(member.peer_urls, member.is_displaced) for member in list_members(tree)]


def test_a_move_does_not_undo_an_update_that_is_committed_first():
    tree = tree_with(A, B)
    change = change_to_move(Member(1, A), C)
    assert apply_silently(tree, change_to_update(1, D)) is None
    assert apply_silently(tree, change) is MembershipFailure.OUTDATED
    assert listed(tree) == [(D, False), (B, False)]


def test_a_displaced_member_gets_the_vacated_url_until_it_moves_or_is_updated():
    tree = tree_with(A, B, C)
    assert move(tree, 1, B) is None
    assert listed(tree) == [(B, False), (A, True), (C, False)]
    assert move(tree, 2, C) is None
    assert listed(tree) == [(B, False), (C, False), (A, True)]
    assert apply_silently(tree, change_to_update(3, D)) is None
    assert listed(tree)[2] == (D, False)


def test_a_displaced_member_keeps_its_other_urls():
    tree = tree_with(A, B + C)
    assert move(tree, 1, B) is None
    assert listed(tree) == [(B, False), (C, True)]


@pytest.mark.parametrize("urls", [A + B, B + C])
def test_a_move_that_would_leave_a_member_without_a_url_changes_nothing(urls):
    tree = tree_with(A, B, C)
    assert move(tree, 1, urls) is MembershipFailure.PEER_URL_EXISTS
    assert listed(tree) == [(A, False), (B, False), (C, False)]


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({}, ()),
        ({"name": "a"}, ()),
        ({"initial_advertise_peer_urls": A}, ()),
        ({"name": "a", "initial_cluster": "invalid"}, ()),
        ({"name": "a", "initial_cluster": f"a={A[0]},b={B[0]}"}, B),
        ({"initial_advertise_peer_urls": A, "join": A + B, "cluster_size": 2}, B),
    ],
)
def test_only_urls_that_the_operator_gave_for_other_members_are_searched(settings, expected):
    assert listed_urls(Config(**settings)) == set(expected)


@pytest.mark.parametrize(
    ("url", "name", "expected"),
    [
        ("https://127.0.0.2:1", "etcd.test", "https://etcd.test[127.0.0.2]:1"),
        ("https://[::1]:1", "etcd.test", "https://etcd.test[::1]:1"),
        ("https://[::1]:1", "::1", "https://[::1]:1"),
    ],
)
def test_a_pinned_url_has_a_name_and_an_address(url, name, expected):
    assert pin_address(url, name) == expected
