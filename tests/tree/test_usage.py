"""The tree counts clients' keys and bytes as it changes. `test_state_machine` has rare cases."""

import pytest

from etcdpy.tree import usage
from etcdpy.tree.frozen_listing import FrozenListing
from etcdpy.tree.snapshot_install import replace_state
from etcdpy.tree.tree import Tree
from tests.tree import writes

BIG = 1_000


def put(tree: Tree, path: bytes, value: bytes = b"") -> None:
    writes.set_(tree, path, value=value, now_ns=0)


def used(tree: Tree) -> tuple[int, int]:
    return tree.usage.keys, tree.usage.size_bytes


def delete(tree: Tree, path: bytes) -> None:
    writes.delete(tree, path, is_dir=True, is_recursive=True, now_ns=0)


def test_names_count_once_each_and_directories_are_keys() -> None:
    tree = Tree()
    put(tree, b"/1/dir/key", b"value")
    assert used(tree) == (2, len(b"dir" + b"key" + b"value"))
    put(tree, b"/1/dir/key", b"v")
    put(tree, b"/1/dir/k2")
    assert used(tree) == (3, len(b"dir" + b"key" + b"v" + b"k2"))


def test_the_clusters_internal_keys_are_not_counted() -> None:
    tree = Tree()
    put(tree, b"/0/members/1/attributes", b"x")
    put(tree, b"/2/users/root", b"x")
    put(tree, b"/2/users/root", b"longer")
    delete(tree, b"/2/users")
    assert used(tree) == (0, 0)


@pytest.mark.parametrize("is_deep", [False, True])
def test_the_contents_of_a_removed_directory_are_swept_in_slices(is_deep: bool) -> None:
    tree = Tree()
    for number in range(BIG):
        put(tree, b"/1/d/%d/%d" % (number % 7 if is_deep else 0, number), b"v")
    put(tree, b"/1/left", b"!")
    full = tree.usage.keys
    delete(tree, b"/1/d")
    assert tree.usage.has_garbage
    assert full - tree.usage.keys <= usage.INLINE_SWEEP_NODES_MAX + 1
    slices = 0
    while tree.usage.has_garbage:
        before = tree.usage.keys
        tree.usage.sweep(100)
        assert before - tree.usage.keys <= 100
        slices += 1
    assert slices <= (BIG + 100 - usage.INLINE_SWEEP_NODES_MAX) // 100 + 1
    assert used(tree) == (1, len(b"left" + b"!"))


def test_garbage_waits_only_for_listings_that_started_earlier() -> None:
    tree = Tree()

    def remove_and_list() -> FrozenListing:
        for number in range(3):
            put(tree, b"/1/d/%d" % number)
        listing = FrozenListing(tree, b"/1", is_recursive=True, is_sorted=False, now_ns=0)
        delete(tree, b"/1/d")
        return listing

    before = remove_and_list()
    full = tree.usage.keys
    for _ in range(5):  # one listing is always open, but none for long
        after = remove_and_list()
        before.close()
        tree.usage.sweep(1_000)
        assert tree.usage.keys <= full
        before = after
    before.close()
    tree.usage.sweep(1_000)
    assert used(tree) == (0, 0)
    assert not tree.usage.has_garbage


def test_a_small_directory_leaves_no_garbage() -> None:
    tree = Tree()
    for number in range(usage.INLINE_SWEEP_NODES_MAX):
        put(tree, b"/1/d/%d" % number)
    delete(tree, b"/1/d")
    assert not tree.usage.has_garbage
    assert used(tree) == (0, 0)


def test_a_replacement_tree_brings_its_own_usage() -> None:
    tree = Tree()
    other = Tree()
    put(tree, b"/1/a", b"xxx")
    put(other, b"/1/b/c", b"y")
    replace_state(tree, other)
    assert used(tree) == (2, 3)
    put(tree, b"/1/b/c", b"yy")
    assert used(tree) == (2, 4)


def test_the_nodes_of_a_replaced_tree_are_swept_and_not_counted() -> None:
    tree = Tree()
    other = Tree()
    for number in range(1_000):
        put(tree, b"/1/d%d/k" % number, b"xxx")
    put(other, b"/1/b", b"y")
    before = tree.root.children
    replace_state(tree, other)
    assert before
    assert tree.usage.has_garbage
    sweeps = 0
    while tree.usage.has_garbage:
        tree.usage.sweep(500)
        sweeps += 1
    assert sweeps > 3
    assert not before
    assert used(tree) == (1, 2)


def test_a_tree_with_an_open_listing_is_not_swept() -> None:
    tree = Tree()
    other = Tree()
    put(tree, b"/1/a", b"xxx")
    listing = FrozenListing(tree, b"/1", is_recursive=True, is_sorted=False, now_ns=0)
    replace_state(tree, other)
    tree.usage.sweep(1_000)
    assert [shown[0] for shown, _ in listing.rows() if shown] == [b"/1", b"/1/a"]
    listing.close()
    tree.usage.sweep(1_000)
    assert not tree.usage.has_garbage


@pytest.mark.parametrize("count", [2, BIG])
def test_the_files_of_a_removed_directory_are_counted_exactly(count: int) -> None:
    tree = Tree()
    counts = []
    for number in range(count):
        put(tree, b"/1/d/%d/%d" % (number % 7, number))
    delete(tree, b"/1/d")
    tree.usage.when_counted(tree.index, counts.append)
    tree.usage.sweep(2 * BIG)
    assert counts == [count]
