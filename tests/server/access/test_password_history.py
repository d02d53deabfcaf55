"""The record of root's hashes stays small, and no member overwrites another's update."""

import pytest

from etcdpy.base.errors import EtcdError
from etcdpy.server.access.root.history import HASHES_MAX, STORES_MAX, PasswordHistory
from etcdpy.tree.tree import Tree, apply


def record(tree, hashes, store):
    apply(tree, PasswordHistory(tree).find_update(hashes, store, 0))
    assert PasswordHistory(tree).find_update(hashes, store, 0) is None


def test_only_the_oldest_hashes_are_forgotten():
    tree = Tree()
    hashes = [f"hash {number}" for number in range(HASHES_MAX + 1)]
    for hashed in hashes:
        record(tree, {"unchanged", hashed}, "a")
    history = PasswordHistory(tree)
    assert history.list_former({"unchanged"}) == hashes[:1:-1]
    assert history.has_matched("a", "unchanged")
    assert not history.has_matched("a", hashes[-2])


def test_only_the_oldest_stores_are_forgotten():
    tree = Tree()
    stores = [f"store {number}" for number in range(STORES_MAX + 1)]
    for store in stores:
        record(tree, {"hash"}, store)
    history = PasswordHistory(tree)
    assert [store for store in stores if not history.has_matched(store, "hash")] == stores[:1]


def test_the_later_of_two_concurrent_updates_fails():
    tree = Tree()
    for hashed in ("created", "replaced"):
        late = PasswordHistory(tree).find_update({hashed}, "b", 0)
        record(tree, {hashed}, "a")
        with pytest.raises(EtcdError):
            apply(tree, late)
