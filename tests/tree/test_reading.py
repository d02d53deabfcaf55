"""The fast path for simple reads agrees with `get`, or falls back to it."""

import pytest

from etcdpy.base.errors import EtcdError
from etcdpy.tree.reading import find_file, find_value
from etcdpy.tree.tree import Tree
from tests.tree import writes

NOW_NS = 1_790_000_000 * 10**9


@pytest.fixture
def tree() -> Tree:
    tree = Tree()
    writes.set_(tree, b"/1/a/file", value=b"v", now_ns=NOW_NS)
    writes.set_(tree, b"/1/a/_hidden", value=b"h", now_ns=NOW_NS)
    writes.set_(tree, b"/1/brief", value=b"b", expiration_ns=NOW_NS + 10**10, now_ns=NOW_NS)
    return tree


@pytest.mark.parametrize("path", [b"/1/a/file", b"/1/a/_hidden"])
def test_a_permanent_file_is_read_as_by_get_and_counted(tree: Tree, path: bytes) -> None:
    before = tree.stats.gets_success
    found = find_value(tree, path)
    assert tree.stats.gets_success == before + 1
    shown = tree.get(path, NOW_NS)
    assert found is not None
    assert (found.value, found.modified_index, found.created_index) == (
        shown.value,
        shown.modified_index,
        shown.created_index,
    )


@pytest.mark.parametrize(
    "path", [b"/", b"/1", b"/1/a", b"/1/brief", b"/1/none", b"/1/a/file/below", b"/1/none/below"]
)
def test_other_reads_fall_back_to_get_and_are_not_counted(tree: Tree, path: bytes) -> None:
    before = (tree.stats.gets_success, tree.stats.gets_fail)
    assert find_value(tree, path) is None
    assert (tree.stats.gets_success, tree.stats.gets_fail) == before
    try:
        node = tree.get(path, NOW_NS)
        assert node.is_dir or node.expiration_ns is not None
    except EtcdError:
        pass


def test_find_file_returns_only_files_and_counts_hits_and_misses(tree: Tree) -> None:
    found = find_file(tree, [b"1", b"brief"])
    assert found is not None
    assert found.value == b"b"
    assert find_file(tree, [b"1", b"a"]) is None
    assert (tree.stats.gets_success, tree.stats.gets_fail) == (2, 0)
    assert find_file(tree, [b"1", b"none"]) is None
    assert (tree.stats.gets_success, tree.stats.gets_fail) == (2, 1)
