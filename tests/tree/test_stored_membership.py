"""Cluster members stored in the tree, with etcd's index and counters.

Source: spec/v2/cluster.md section 3.
"""

import pytest

from etcdpy.base.errors import FatalError
from etcdpy.tree import stored_membership
from etcdpy.tree.command import Command, CommandKind
from etcdpy.tree.stored_membership import Member, MembershipFailure
from etcdpy.tree.tree import Tree, apply
from tests.tree import writes

ID_1 = 0x9E737FEBB6B99EEE
ID_2 = 0x5302E706B84D961
URLS = ("http://127.0.0.1:2380",)


def new_cluster(*member_ids: int) -> Tree:
    """Return the tree as it is when a cluster of `member_ids` has just started."""
    tree = Tree()
    for member_id in member_ids:
        assert (
            stored_membership.add_member(tree, Member(member_id, (f"http://{member_id}:1",)), 0)
            is None
        )
    for member_id in member_ids:
        apply(
            tree,
            stored_membership.publish(member_id, f"m{member_id:x}", [f"http://{member_id}:2"], 0),
        )
    apply(tree, stored_membership.set_cluster_version("3.4.0", 0))
    return tree


def test_a_fresh_single_member_has_etcds_index_and_counters() -> None:
    tree = new_cluster(ID_1)
    assert tree.index == 3
    counted = {name: count for name, count in tree.stats.as_json(0).items() if count}
    assert counted == {"getsFail": 1, "setsSuccess": 2, "createSuccess": 1}
    assert writes.set_(tree, b"/1/message", now_ns=0).index == 4


def test_membership_changes_update_the_counters_as_in_etcd() -> None:
    def counted(tree: Tree) -> dict[str, int]:
        return {name: count for name, count in tree.stats.as_json(0).items() if count}

    tree = new_cluster(1, 2, 3)
    expected = {"getsSuccess": 2, "getsFail": 3, "setsSuccess": 4, "createSuccess": 3}
    assert counted(tree) == expected
    stored_membership.update_member_urls(tree, 3, URLS, 0)
    expected |= {"getsSuccess": 3, "getsFail": 4, "updateSuccess": 1}
    assert counted(tree) == expected
    stored_membership.remove_member(tree, 3, 0)
    expected |= {"getsSuccess": 4, "getsFail": 5, "deleteSuccess": 1, "createSuccess": 4}
    assert counted(tree) == expected
    stored_membership.remove_member(tree, 2, 0)
    assert counted(tree)["getsSuccess"] == 6  # the directory of removed IDs exists now


@pytest.mark.parametrize(("size", "first_write"), [(1, 4), (3, 8), (5, 12)])
def test_bootstrap_uses_two_indexes_per_member_plus_one(size: int, first_write: int) -> None:
    tree = new_cluster(*range(1, size + 1))
    assert writes.set_(tree, b"/1/a", now_ns=0).index == first_write


def test_a_restart_uses_one_index() -> None:
    tree = new_cluster(ID_1)
    apply(tree, stored_membership.publish(ID_1, "other", ["http://b:2", "http://a:2"], 0))
    assert tree.index == 4
    (member,) = stored_membership.list_members(tree)
    assert member == Member(ID_1, (f"http://{ID_1}:1",), "other", ("http://a:2", "http://b:2"))


def test_members_are_stored_at_the_same_paths_as_in_etcd() -> None:
    tree = new_cluster(ID_1)
    row = tree.find_node(b"/0/members/9e737febb6b99eee/raftAttributes")
    assert row is not None
    assert row.value == b'{"peerURLs":["http://%d:1"]}' % ID_1
    row = tree.find_node(b"/0/members/9e737febb6b99eee/attributes")
    assert row is not None
    assert row.value == b'{"name":"m9e737febb6b99eee","clientURLs":["http://%d:2"]}' % ID_1
    row = tree.find_node(b"/0/version")
    assert row is not None
    assert row.value == b"3.4.0"


def test_an_empty_tree_has_no_members() -> None:
    tree = Tree()
    assert stored_membership.list_members(tree) == []
    assert stored_membership.removed_ids(tree) == set()
    assert stored_membership.cluster_version(tree) is None
    assert tree.stats.counts() == Tree().stats.counts()


def test_members_are_listed_in_id_order() -> None:
    tree = new_cluster(0xFF, 0x100, 0xA)
    assert [member.id for member in stored_membership.list_members(tree)] == [0xA, 0xFF, 0x100]
    assert stored_membership.cluster_version(tree) == "3.4.0"


def test_an_unstarted_member_has_no_name() -> None:
    tree = new_cluster(ID_1)
    assert stored_membership.add_member(tree, Member(ID_2, ("http://b:1", "http://a:1")), 0) is None
    assert tree.index == 4
    assert stored_membership.list_members(tree)[0] == Member(ID_2, ("http://a:1", "http://b:1"))


def test_a_removal_uses_two_indexes_and_is_remembered() -> None:
    tree = new_cluster(ID_1, ID_2)
    index = tree.index
    assert stored_membership.remove_member(tree, ID_2, 0) is None
    assert tree.index == index + 2
    assert [member.id for member in stored_membership.list_members(tree)] == [ID_1]
    assert stored_membership.removed_ids(tree) == {ID_2}
    for error_info in (
        stored_membership.add_member(tree, Member(ID_2, URLS), 0),
        stored_membership.update_member_urls(tree, ID_2, URLS, 0),
        stored_membership.remove_member(tree, ID_2, 0),
    ):
        assert error_info == MembershipFailure.ID_REMOVED
    assert tree.index == index + 2


def test_a_removed_member_that_announces_itself_stays_removed() -> None:
    tree = new_cluster(ID_1, ID_2)
    stored_membership.remove_member(tree, ID_2, 0)
    apply(tree, stored_membership.publish(ID_2, "late", [], 0))
    assert [member.id for member in stored_membership.list_members(tree)] == [ID_1]


def test_update_changes_peer_urls_only() -> None:
    tree = new_cluster(ID_1, ID_2)
    index = tree.index
    before = stored_membership.list_members(tree)
    assert stored_membership.update_member_urls(tree, ID_1, ("http://y:1", "http://x:1"), 0) is None
    assert tree.index == index + 1
    after = stored_membership.list_members(tree)
    assert after[0] == before[0]
    assert after[1].peer_urls == ("http://x:1", "http://y:1")
    assert (after[1].name, after[1].client_urls) == (before[1].name, before[1].client_urls)
    assert stored_membership.update_member_urls(tree, ID_1, ("http://x:1", "http://y:1"), 0) is None


def test_ids_and_peer_urls_belong_to_one_member() -> None:
    tree = new_cluster(ID_1, ID_2)
    index = tree.index
    url = f"http://{ID_2}:1"
    assert stored_membership.add_member(tree, Member(ID_1, URLS), 0) == MembershipFailure.ID_EXISTS
    assert (
        stored_membership.add_member(tree, Member(7, (url,)), 0)
        == MembershipFailure.PEER_URL_EXISTS
    )
    error_info = stored_membership.update_member_urls(tree, ID_1, (url,), 0)
    assert error_info == MembershipFailure.PEER_URL_EXISTS
    for error_info in (
        stored_membership.update_member_urls(tree, 7, URLS, 0),
        stored_membership.remove_member(tree, 7, 0),
        stored_membership.promote_member(tree, 7, 0),
    ):
        assert error_info == MembershipFailure.ID_NOT_FOUND
    assert tree.index == index


def test_a_learner_is_promoted_once() -> None:
    tree = new_cluster(ID_1)
    assert stored_membership.add_member(tree, Member(7, URLS, is_learner=True), 0) is None
    assert stored_membership.list_members(tree)[0].is_learner
    assert stored_membership.promote_member(tree, 7, 0) is None
    assert stored_membership.list_members(tree)[0] == Member(7, URLS)
    assert stored_membership.promote_member(tree, 7, 0) == MembershipFailure.NOT_A_LEARNER


def test_damaged_rows_are_fatal() -> None:
    tree = new_cluster(ID_1)
    writes.set_(tree, b"/0/members/7/raftAttributes", value=b"{", now_ns=0)
    with pytest.raises(FatalError, match="rows of member 7 are damaged"):
        stored_membership.list_members(tree)


def test_commands_that_publish_attributes_or_the_version_are_accepted() -> None:
    for command in (
        stored_membership.publish(0xABC, "name", ["http://127.0.0.1:1"], 5),
        stored_membership.publish(1, "", [], 5),
        stored_membership.set_cluster_version("3.4.0", 5),
        Command(CommandKind.DELETE, 5, b"/00", is_dir=True, is_recursive=True),
        Command(CommandKind.SYNC, 5),
    ):
        stored_membership.check_command(command)


@pytest.mark.parametrize(
    "value",
    [
        b"",
        b"[]",
        b"\xff",
        b"[" * 100_000,
        b'{"name":5}',
        b'{"name":"\\ud800"}',
        b'{"clientURLs":null}',
        b'{"clientURLs":[1]}',
    ],
)
def test_malformed_attributes_are_rejected(value: bytes) -> None:
    path = b"/0/members/abc/attributes"
    with pytest.raises(ValueError, match=r".+"):
        stored_membership.check_command(Command(CommandKind.SET, 5, path, value))


GOOD = stored_membership.publish(1, "name", [], 5)
VERSION = stored_membership.set_cluster_version("3.4.0", 5)


@pytest.mark.parametrize(
    "command",
    [
        GOOD._replace(path=b"/0/members/xyz/attributes"),
        GOOD._replace(path=b"/0/members/1/raftAttributes"),
        GOOD._replace(path=b"/0/members/1"),
        GOOD._replace(kind=CommandKind.DELETE),
        GOOD._replace(is_dir=True),
        GOOD._replace(expiration_ns=6),
        VERSION._replace(value=b"three"),
        VERSION._replace(value=b"\xff"),
        Command(CommandKind.DELETE, 5, b"/0", is_dir=True, is_recursive=True),
        Command(CommandKind.SET, 5, b"/0/removed_members/xyz"),
    ],
)
def test_commands_cannot_write_other_membership_keys(command: Command) -> None:
    with pytest.raises(ValueError, match="cannot be changed by this command"):
        stored_membership.check_command(command)


@pytest.mark.parametrize("is_first", [False, True])
def test_a_command_may_set_the_cluster_size_to_one_digit(is_first: bool) -> None:
    stored_membership.check_command(stored_membership.set_cluster_size(5, 0, is_first=is_first))
    with pytest.raises(ValueError, match="cannot be changed by this command"):
        stored_membership.check_command(stored_membership.set_cluster_size(10, 0))


def test_forgetting_the_cluster_leaves_the_directory_of_a_new_tree() -> None:
    tree = new_cluster(ID_1)
    stored_membership.forget_cluster(tree)
    assert stored_membership.list_members(tree) == []
    assert sorted(tree.root.children) == sorted(Tree().root.children)
