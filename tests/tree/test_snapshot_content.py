"""A snapshot captured while the tree changes restores the tree's final state."""

import os
import random
from collections.abc import Iterator

import msgpack
import pytest

from etcdpy.base.machine import SnapshotRow
from etcdpy.tree.snapshot_content import (
    BATCH_CHANGES_MAX,
    CHANGES_LEFT_MAX,
    END,
    EVENT,
    FORMAT_VERSION,
    HEADER,
    NODE,
    PLACED,
    REMOVED,
    Capture,
)
from etcdpy.tree.snapshot_install import replace_state
from etcdpy.tree.snapshot_restore import Restorer
from etcdpy.tree.tree import Tree
from tests.harness.batching import parametrize_batched
from tests.tree import writes
from tests.tree.random_changes import NOW_NS, change
from tests.tree.rows import restore, rows

SEEDS = 150 * int(os.environ.get("ETCDPY_SOAK_EXAMPLES", "1"))


def capture_while_changing(tree: Tree, source: random.Random) -> list[tuple[object, ...]]:
    """Capture all rows, making a few random changes between any two live rows."""
    capture = Capture(tree)
    taken = []
    rate = source.choice([0.1, 0.9, 3.0])
    budget = 2_000  # limits the changes, so that the capture ends
    for row in capture.live_rows():
        taken.append(row)
        for _ in range(int(rate + source.random())):
            budget -= 1
            if budget > 0:
                change(tree, source)
    last = [*taken, *capture.final_rows()]
    verifier = capture.verifier()
    verifier.check(last)
    verifier.finish()
    capture.close()
    return last


@parametrize_batched("seed", range(SEEDS), 25)
def test_a_capture_during_changes_restores_the_final_tree(seed: int) -> None:
    source = random.Random(seed)
    tree = Tree()
    for _ in range(source.choice([0, 20, 300])):
        change(tree, source)
    taken = capture_while_changing(tree, source)
    restored = restore(msgpack.unpackb(msgpack.packb(row)) for row in taken)
    assert restored.digest() == tree.digest()
    assert restored.index == tree.index
    assert list(restored.history) == list(tree.history)
    assert restored.stats == tree.stats
    tree.usage.sweep(10_000)
    assert (restored.usage.keys, restored.usage.size_bytes) == (
        tree.usage.keys,
        tree.usage.size_bytes,
    )
    while tree.has_expiring:
        now_ns = tree.expiry.next_ns
        assert now_ns is not None
        assert restored.expiry.next_ns == now_ns
        assert restored.expire(now_ns, 1) == tree.expire(now_ns, 1)
    assert not restored.has_expiring
    assert restored.digest() == tree.digest()


def test_an_idle_tree_yields_no_changes_and_keeps_no_journal() -> None:
    tree = Tree()
    writes.set_(tree, b"/1/a/b", value=b"v", now_ns=NOW_NS)
    kinds = {row[0] for row in rows(tree)}
    assert kinds == {HEADER, NODE, EVENT, END}
    assert tree.journal is None


def capture_with_journal(count: int) -> tuple[Tree, Capture, Iterator[SnapshotRow]]:
    """Return a capture that yielded one row, after which the tree changed `count` times."""
    tree = Tree()
    writes.set_(tree, b"/1/a", now_ns=NOW_NS)
    capture = Capture(tree)
    moving = capture.live_rows()
    next(moving)
    for number in range(count):
        writes.set_(tree, b"/1/%d" % number, now_ns=NOW_NS)
    return tree, capture, moving


def test_few_rows_are_left_for_the_end_however_much_has_changed() -> None:
    _, capture, moving = capture_with_journal(50 * CHANGES_LEFT_MAX)
    for _ in moving:
        pass
    left = [row for row in capture.final_rows() if row[0] == PLACED]
    capture.close()
    assert len(left) <= CHANGES_LEFT_MAX + 1  # and the directory above them


def test_a_long_journal_is_yielded_in_small_batches() -> None:
    tree, capture, moving = capture_with_journal(5 * BATCH_CHANGES_MAX)
    while next(moving)[0] == NODE:
        pass
    assert tree.journal is not None
    assert len(tree.journal) == 4 * BATCH_CHANGES_MAX
    capture.close()


def test_a_file_that_replaces_a_directory_removes_its_contents() -> None:
    """The directory is removed after its journal entry was read, so the removal comes later."""
    tree = Tree()
    for number in range(CHANGES_LEFT_MAX):
        writes.set_(tree, b"/1/d/%d" % number, value=b"v", now_ns=NOW_NS)
    capture = Capture(tree)
    taken = []
    moving = capture.live_rows()
    for row in moving:  # all nodes
        taken.append(row)
        if len(taken) == tree.usage.keys + 2:
            break
    for number in range(CHANGES_LEFT_MAX + 1):
        writes.set_(tree, b"/1/d/%d" % number, value=b"w", now_ns=NOW_NS)
    taken.append(next(moving))  # a new journal has started
    writes.delete(tree, b"/1/d", is_dir=True, is_recursive=True, now_ns=NOW_NS)
    writes.set_(tree, b"/1/d", value=b"file", now_ns=NOW_NS)
    taken.extend(moving)
    restored = restore([*taken, *capture.final_rows()])
    capture.close()
    assert restored.digest() == tree.digest()
    assert (restored.usage.keys, restored.usage.size_bytes) == (1, len(b"d" + b"file"))


def test_replacing_the_state_invalidates_a_capture() -> None:
    tree = Tree()
    other = Tree()
    writes.set_(other, b"/1/a", now_ns=NOW_NS)
    capture = Capture(tree)
    assert not capture.is_invalidated
    replace_state(tree, other)
    assert capture.is_invalidated
    following = Capture(tree)
    capture.close()
    assert not following.is_invalidated


BAD_CHANGES = [
    ((REMOVED, "text"), "invalid path .* in a change"),
    ((REMOVED, b"1/a"), "invalid path .* in a change"),
    ((PLACED, b"/9/a", b"", 1, 1, None), "has no parent"),
    ((PLACED, b"/1", "text", 1, 1, None), 'invalid value "text"'),
    ((PLACED, b"/1/a", b"", "x", 1, None), "is not a number"),
    ((PLACED, b"/1/a", b"", 1, 1, "x"), "is not a number"),
]


@pytest.mark.parametrize(("row", "reason"), BAD_CHANGES)
def test_damaged_changes_are_fatal(row: tuple[object, ...], reason: str) -> None:
    restorer = Restorer()
    tree = Tree()
    writes.set_(tree, b"/1/a", now_ns=NOW_NS)
    restorer.feed((0, FORMAT_VERSION, tree.index, tree.stats.counts()))
    restorer.feed((1, 1, b"1", None, 0, 0, None))
    with pytest.raises(Exception, match=reason):
        restorer.feed(row)
