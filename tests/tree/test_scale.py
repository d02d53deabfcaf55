"""Deep and wide trees cause no recursion and no quadratic running time."""

import sys

import pytest

from etcdpy.base.errors import EtcdError
from etcdpy.tree.tree import Tree
from tests.tree import writes
from tests.tree.reads import list_below, render_listing
from tests.tree.rows import restore, rows

NOW_NS = 1_790_000_000 * 10**9
LEVELS = 10_000
DEEP = b"/1" + b"/d" * LEVELS


@pytest.fixture
def deep() -> Tree:
    tree = Tree()
    writes.set_(tree, DEEP, value=b"bottom", expiration_ns=NOW_NS + 1, now_ns=NOW_NS)
    return tree


def test_the_depth_exceeds_the_recursion_limit() -> None:
    assert sys.getrecursionlimit() < LEVELS


def test_deep_get_and_recursive_get(deep: Tree) -> None:
    node = deep.get(DEEP, NOW_NS)
    assert node.value == b"bottom"
    nodes = list_below(deep, b"/1")
    assert (len(nodes), nodes[-1].key, nodes[-1].value) == (LEVELS, DEEP, b"bottom")
    text = render_listing(deep, b"/1")
    assert text.count(b"[") == text.count(b"]") == LEVELS


def test_deep_delete_notifies_the_watcher_at_the_bottom(deep: Tree) -> None:
    watcher = deep.watch(DEEP, is_recursive=False, is_stream=False, since=0)
    above = deep.watch(b"/1", is_recursive=True, is_stream=False, since=0)
    writes.delete(deep, b"/1/d", is_dir=True, is_recursive=True, now_ns=NOW_NS)
    assert [event.node.key for event in watcher.take()] == [b"/1/d"]
    assert [event.node.key for event in above.take()] == [b"/1/d"]
    assert not deep.has_expiring
    with pytest.raises(EtcdError):
        deep.get(DEEP, NOW_NS)


def test_deep_write_and_expiry_notify_the_watcher_at_the_top(deep: Tree) -> None:
    above = deep.watch(b"/1", is_recursive=True, is_stream=True, since=0)
    writes.update(deep, DEEP, expiration_ns=NOW_NS + 1, now_ns=NOW_NS)
    deep.expire(NOW_NS + 1, 1)
    assert [event.action for event in above.take()] == ["update", "expire"]


def test_deep_snapshot_and_digest(deep: Tree) -> None:
    restored = restore(rows(deep))
    assert restored.digest() == deep.digest()
    assert restored.expiry.next_ns == NOW_NS + 1
    writes.delete(restored, b"/1/d", is_dir=True, is_recursive=True, now_ns=NOW_NS)
    assert restored.digest() != deep.digest()


@pytest.mark.parametrize("limit", [1_000, pytest.param(10_000, marks=pytest.mark.soak)])
def test_many_expirations_are_processed_in_limited_steps(limit: int) -> None:
    tree = Tree()
    count = 10 * limit + limit // 10
    for number in range(count):
        path = b"/1/ttl/%d/%d" % (number % 100, number)
        writes.set_(tree, path, expiration_ns=NOW_NS + number % 7, now_ns=NOW_NS)
    sizes = []
    last = (0, b"")
    while tree.has_expiring:
        events = tree.expire(NOW_NS + 7, limit)
        sizes.append(len(events))
        for event in events:
            assert event.prev_node is not None
            expiration_ns = event.prev_node.expiration_ns
            assert expiration_ns is not None
            assert last < (expiration_ns, event.node.key)
            last = (expiration_ns, event.node.key)
    assert sizes == [limit] * 10 + [limit // 10]
    assert tree.expire(NOW_NS + 7, limit) == []
    assert tree.index == 2 * count
    assert tree.stats.expire_count == count


def test_one_write_notifies_ten_thousand_watchers() -> None:
    tree = Tree()
    watchers = [
        tree.watch(b"/1/a", is_recursive=False, is_stream=False, since=0) for _ in range(10_000)
    ]
    writes.set_(tree, b"/1/a", now_ns=0)
    assert tree.hub.count == 0
    assert tree.hub.take_ready() == watchers  # in the order of registration
    assert all(len(watcher.take()) == 1 for watcher in watchers)


def test_removal_with_many_expirations_elsewhere() -> None:
    tree = Tree()
    for number in range(5000):
        path = b"/1/%s/%d" % (b"gone" if number % 2 else b"kept", number)
        writes.set_(tree, path, expiration_ns=NOW_NS + 1, now_ns=NOW_NS)
    watcher = tree.watch(b"/1/gone/4999", is_recursive=False, is_stream=False, since=0)
    missing = tree.watch(b"/1/gone/4998", is_recursive=False, is_stream=False, since=0)
    writes.delete(tree, b"/1/gone", is_dir=True, is_recursive=True, now_ns=NOW_NS)
    assert (len(watcher.take()), len(missing.take())) == (1, 0)
    events = tree.expire(NOW_NS + 1, 5000)
    assert len(events) == 2500
    assert all(event.node.key.startswith(b"/1/kept/") for event in events)
