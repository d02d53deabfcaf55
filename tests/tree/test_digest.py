"""What the tree's digest does and does not cover."""

import pytest

from etcdpy.tree.digest import DIGEST_BYTES
from etcdpy.tree.tree import Tree
from tests.tree import writes

NOW_NS = 1_790_000_000 * 10**9


def tree_of(**changed: object) -> Tree:
    """Return a tree with one file, whose fields can be overridden."""
    given: dict[str, object] = {"path": b"/1/a", "value": b"v", "expiration_ns": None}
    fields = given | {"now_ns": NOW_NS} | changed
    tree = Tree()
    writes.set_(tree, fields.pop("path"), **fields)  # type: ignore[arg-type]
    return tree


@pytest.mark.parametrize(
    "changed",
    [
        {"path": b"/1/b"},
        {"path": b"/1/a/b"},
        {"value": b"w"},
        {"value": b"", "is_dir": True},
        {"expiration_ns": NOW_NS + 1},
    ],
    ids=str,
)
def test_any_difference_in_a_node_changes_the_digest(changed: dict[str, object]) -> None:
    assert tree_of(**changed).digest() != tree_of().digest()


def test_indexes_are_covered() -> None:
    one = tree_of()
    two = tree_of()
    writes.set_(two, b"/1/a", value=b"v", now_ns=NOW_NS)
    assert one.digest() != two.digest()
    three = tree_of()
    four = tree_of()
    writes.set_(three, b"/1/a", value=b"w", now_ns=NOW_NS)
    writes.update(four, b"/1/a", value=b"w", now_ns=NOW_NS)  # keeps the created index
    assert three.digest() != four.digest()
    writes.set_(three, b"/1/x", now_ns=NOW_NS)
    writes.delete(three, b"/1/x", is_dir=False, is_recursive=False, now_ns=NOW_NS)
    five = tree_of()
    writes.set_(five, b"/1/a", value=b"w", now_ns=NOW_NS)
    assert three.digest() != five.digest()  # only the store index differs


def test_insertion_order_and_counters_are_not_covered() -> None:
    one = Tree()
    two = Tree()
    writes.set_(one, b"/1/a", now_ns=0)
    writes.set_(one, b"/1/b", now_ns=0)
    writes.set_(two, b"/1/b", now_ns=0)
    writes.set_(two, b"/1/a", now_ns=0)
    for tree, path in ((one, b"/1/a"), (two, b"/1/b"), (one, b"/1/b"), (two, b"/1/a")):
        node = tree.find_node(path)
        assert node is not None
        node.created_index = node.modified_index = 1
    two.get(b"/1/a", 0)
    assert one.digest() == two.digest()


def test_the_digest_has_a_fixed_length() -> None:
    assert len(Tree().digest()) == DIGEST_BYTES
