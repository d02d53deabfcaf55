"""The order in which keys expire."""

from etcdpy.tree.expiry import Expiry
from etcdpy.tree.node import Node


def test_the_earliest_is_due_first_and_the_path_decides_a_tie() -> None:
    expiry = Expiry([(5, b"/b"), (5, b"/a/x"), (7, b"/0")])
    expiry.move(Node(b"", None, 1), b"/a", 5, 0, keeps_value=False)
    order = []
    while (path := expiry.pop_due(7)) is not None:
        order.append(path)
    assert order == [b"/a", b"/a/x", b"/b", b"/0"]


def test_a_key_is_due_at_its_exact_expiration_time() -> None:
    expiry = Expiry([(5, b"/a")])
    assert expiry.pop_due(4) is None
    assert expiry.pop_due(5) == b"/a"


def test_nothing_is_due_when_no_key_has_a_ttl() -> None:
    expiry = Expiry()
    assert len(expiry) == 0
    assert expiry.pop_due(10**30) is None
    assert expiry.next_ns is None


def test_remove_below_keeps_neighbours_with_a_common_prefix() -> None:
    expiry = Expiry([(1, b"/d"), (2, b"/d/x"), (3, b"/d/y/z"), (4, b"/dx")])
    expiry.remove_below(b"/d/")
    assert len(expiry) == 2
    assert expiry.next_ns == 1
    expiry.remove(Node(b"", None, 1, 1), b"/d")
    assert expiry.pop_due(9) == b"/dx"
