"""The tree as a state machine that receives snapshots."""

from unittest import mock

import pytest

from etcdpy.base.errors import ContentError
from etcdpy.tree import stored_membership
from etcdpy.tree.history import History
from etcdpy.tree.machine import ClusterRestorer, TreeMachine
from etcdpy.tree.tree import Tree
from tests.tree import writes
from tests.tree.rows import rows


@pytest.mark.parametrize("version", [b"3.4.0", b"three"])
def test_a_snapshot_is_restored_only_if_its_membership_is_valid(version: bytes) -> None:
    tree = Tree()
    restorer = ClusterRestorer()
    stored_membership.add_member(tree, stored_membership.Member(1, ("http://a:1",)), 0)
    writes.set_(tree, stored_membership.CLUSTER_VERSION, value=version, now_ns=0)
    for row in rows(tree):
        restorer.feed(row)
    if version == b"three":
        with pytest.raises(ContentError, match="the cluster version is invalid"):
            restorer.finish()
    else:
        assert restorer.finish().digest() == tree.digest()


@pytest.mark.interpreted
def test_a_watch_that_a_snapshot_leaves_behind_is_aborted() -> None:
    tree = Tree()
    later = Tree()
    watcher = tree.watch(b"/1/a", is_recursive=False, is_stream=True, since=0)
    watcher.owner = owner = mock.Mock()
    later.index, later.history = 5_000, History()
    TreeMachine(tree, lambda: None).replace(later)
    owner.abort.assert_called_once_with()
