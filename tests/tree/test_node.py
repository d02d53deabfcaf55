"""Nodes, their views, and the traversal of subtrees."""

import gc

import pytest

from etcdpy.tree.node import (
    Node,
    create_with_parents,
    find_below,
    find_difference,
    new_directory,
    ttl_s,
    walk,
    walk_paths,
)

S = 10**9


@pytest.mark.parametrize(
    ("left_ns", "seconds"),
    [
        (10 * S, 10),
        (10 * S - 1, 10),
        (9 * S, 9),
        (1, 1),
        (0, 0),
        (-1, 0),
        (-S + 1, 0),
        (-S, -1),
        (-35 * S - 5, -35),
        (-(10**20), -9_223_372_036),
        (10**20, 9_223_372_037),
    ],
)
def test_ttl_is_rounded_up_and_saturates(left_ns: int, seconds: int) -> None:
    now_ns = 1_790_000_000 * S
    assert ttl_s(now_ns + left_ns, now_ns) == seconds


def test_a_permanent_node_has_no_ttl() -> None:
    assert ttl_s(None, 5) == 0


def sample() -> Node:
    """Return a tree with the file /b, the directory /a with _h, y and x, and the empty /e."""
    top = new_directory(1)
    inner = new_directory(2)
    inner.children = {name: Node(name, None, 3) for name in (b"y", b"_h", b"x")}
    top.children = {b"b": Node(b"v", None, 2), b"a": inner, b"e": new_directory(4)}
    return top


def test_walk_gives_parents_first_and_sorts_each_level() -> None:
    seen = [(depth, name) for depth, name, _ in walk(sample(), sorted)]
    assert seen == [(1, b"a"), (2, b"_h"), (2, b"x"), (2, b"y"), (1, b"b"), (1, b"e")]


def test_walk_paths_gives_full_paths() -> None:
    expected = {b"/t/b", b"/t/a", b"/t/a/y", b"/t/a/_h", b"/t/a/x", b"/t/e"}
    assert {path for path, _ in walk_paths(sample(), b"/t")} == expected
    assert {path for path, _ in walk_paths(sample(), b"/")} == {path[2:] for path in expected}


def test_find_below_follows_names() -> None:
    top = sample()
    assert find_below(top, []) is top
    found = find_below(top, [b"a", b"x"])
    assert found is not None
    assert found.value == b"x"
    assert find_below(top, [b"b", b"x"]) is None
    assert find_below(top, [b"none", b"x", b"y"]) is None


def test_a_dropped_subtree_is_freed_without_the_cyclic_collector() -> None:
    gc.disable()
    try:
        top = sample()
        before = sum(type(thing) is Node for thing in gc.get_objects())
        del top
        after = sum(type(thing) is Node for thing in gc.get_objects())
    finally:
        gc.enable()
    assert before - after == 7


def test_graft_makes_the_missing_directories_and_a_file() -> None:
    top = sample()
    file = create_with_parents(top, [b"n", b"m", b"f"], 9)
    assert find_below(top, [b"n", b"m", b"f"]) is file
    directory = find_below(top, [b"n", b"m"])
    assert directory is not None
    assert (directory.created_index, directory.modified_index) == (9, 9)
    assert (file.children, file.value, file.created_index) == (None, b"", 9)


@pytest.mark.parametrize(
    ("prev_value", "prev_index", "difference"),
    [
        (None, 0, b""),
        (b"", 0, b""),
        (b"v", 2, b""),
        (b"x", 2, b"[x != v]"),
        (b"v", 3, b"[3 != 2]"),
        (b"x", 3, b"[x != v] [3 != 2]"),
    ],
)
def test_difference_shows_only_what_differs(
    prev_value: bytes | None, prev_index: int, difference: bytes
) -> None:
    assert find_difference(Node(b"v", None, 2), prev_value, prev_index) == difference
