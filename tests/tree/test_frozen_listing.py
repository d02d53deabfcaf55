"""A listing shows the tree as it was at the start, even if the tree changes while it is read."""

import os
import random

import pytest

from etcdpy.tree import old_values
from etcdpy.tree.event import NodeView
from etcdpy.tree.frozen_listing import END, PAUSE, FrozenListing
from etcdpy.tree.old_values import OldValues
from etcdpy.tree.tree import Tree
from tests.harness.batching import parametrize_batched
from tests.tree import writes
from tests.tree.random_changes import NOW_NS, change
from tests.tree.reads import list_below

SEEDS = 200 * int(os.environ.get("ETCDPY_SOAK_EXAMPLES", "1"))
LATER_NS = NOW_NS + 7 * 10**9


def listed(tree: Tree, path: bytes, *, is_recursive: bool) -> list[NodeView]:
    """Return the listing of the unchanged tree, which `test_state_machine` checks."""
    below = list_below(tree, path, is_recursive=is_recursive, now_ns=LATER_NS)
    return sorted([tree.get(path, LATER_NS), *below], key=str)


class ListingReader:
    """A listing that is being read, and its expected content."""

    def __init__(self, tree: Tree, source: random.Random) -> None:
        directories = [b"/1"]
        for path in (b"/1/a", b"/1/b", b"/1/a/c"):
            node = tree.find_node(path)
            if node is not None and node.children is not None:
                directories.append(path)
        path = source.choice(directories)
        is_recursive = source.random() < 0.8
        self.expected = listed(tree, path, is_recursive=is_recursive)
        self.index = tree.index
        self.is_sorted = source.random() < 0.5
        self.listing = FrozenListing(
            tree, path, is_recursive=is_recursive, is_sorted=self.is_sorted, now_ns=LATER_NS
        )
        self._rows = self.listing.rows()
        self._found: list[NodeView] = []
        self._above: list[list[bytes]] = []

    def read_some(self, steps: int) -> bool:
        """Read some rows, and return whether more remain."""
        for _ in range(steps):
            row = next(self._rows, None)
            if row is None:
                self._check()
                return False
            if row == END:
                names = self._above.pop()
                if self.is_sorted:
                    assert names == sorted(names)
            elif row != PAUSE:
                fields, is_open = row
                assert fields is not None
                shown = NodeView(*fields)
                if self._above:
                    self._above[-1].append(shown.key)
                if is_open:
                    self._above.append([])
                self._found.append(shown)
        return True

    def _check(self) -> None:
        assert self.listing.index == self.index
        assert not self._above
        assert sorted(self._found, key=str) == self.expected
        self.listing.close()


@parametrize_batched("seed", range(SEEDS), 25, stride=3)
def test_a_listing_shows_one_index_while_the_tree_changes(seed: int) -> None:
    source = random.Random(seed)
    tree = Tree()
    for _ in range(source.choice([0, 20, 300])):
        change(tree, source)
    open_: list[ListingReader] = []
    for _ in range(60):
        if len(open_) < 4 and source.random() < 0.3:
            open_.append(ListingReader(tree, source))
        for _ in range(source.choice([0, 1, 5, 30])):
            change(tree, source)
        open_ = [reader for reader in open_ if reader.read_some(source.choice([1, 3, 10]))]
        tree.usage.sweep(1_000)
    for reader in open_:
        while reader.read_some(100):
            pass
    assert not tree.old_values.is_wanted
    tree.usage.sweep(10_000)
    assert not tree.usage.has_garbage


def test_many_names_are_sorted_in_runs() -> None:
    tree = Tree()
    for number in random.Random(1).sample(range(10_000), 5_000):
        writes.set_(tree, b"/1/d/%d" % number, value=b"v", now_ns=0)
    writes.set_(tree, b"/1/d/_hidden", value=b"v", now_ns=0)
    listing = FrozenListing(tree, b"/1/d", is_recursive=False, is_sorted=True, now_ns=0)
    rows = list(listing.rows())
    keys = [shown[0] for shown, _ in rows if shown is not None]
    assert keys == [b"/1/d", *sorted(keys[1:])]
    assert len(keys) == 5_001
    assert rows.count(PAUSE) == 3


def test_the_oldest_listing_is_aborted_when_too_much_has_changed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(
        old_values, "OLD_BYTES_MAX", 10 * (old_values.OLD_VALUE_BYTES + len(b"old"))
    )
    tree = Tree()
    for number in range(20):
        writes.set_(tree, b"/1/k%d" % number, value=b"old", now_ns=0)
    first = FrozenListing(tree, b"/1", is_recursive=False, is_sorted=False, now_ns=0)
    for number in range(5):
        writes.set_(tree, b"/1/k%d" % number, value=b"new", now_ns=0)
    second = FrozenListing(tree, b"/1", is_recursive=False, is_sorted=False, now_ns=0)
    for _ in range(3):  # only the first change of a key is recorded
        for number in range(5, 11):
            writes.set_(tree, b"/1/k%d" % number, value=b"new", now_ns=0)
    assert (first.is_invalidated, second.is_invalidated) == (True, False)
    values = [NodeView(*shown).value for shown, _ in second.rows() if shown]
    assert values.count(b"new") == 5
    second.close()
    assert not tree.old_values.is_wanted


def test_large_values_and_wide_directories_count_at_their_full_size(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(old_values, "OLD_BYTES_MAX", 100_000)
    tree = Tree()
    writes.set_(tree, b"/1/large", value=b"v" * 100_000, now_ns=0)
    first = FrozenListing(tree, b"/1", is_recursive=True, is_sorted=False, now_ns=0)
    writes.set_(tree, b"/1/large", value=b"small", now_ns=0)
    assert first.is_invalidated
    second = FrozenListing(tree, b"/1", is_recursive=True, is_sorted=False, now_ns=0)
    for number in range(100_000 // old_values.OLD_VALUE_BYTES):
        writes.set_(tree, b"/1/d/%d" % number, value=b"v", now_ns=0)
    assert not second.is_invalidated
    writes.delete(tree, b"/1/d", is_dir=True, is_recursive=True, now_ns=0)
    writes.set_(tree, b"/1/large", value=b"last", now_ns=0)
    assert second.is_invalidated


@pytest.mark.parametrize(("is_recursive", "count", "size"), [(True, 4, 21), (False, 2, 7)])
def test_the_size_counts_the_listed_paths_and_values(
    is_recursive: bool, count: int, size: int
) -> None:
    tree = Tree()
    for path in (b"/1/a/x", b"/1/a/y", b"/1/b"):
        writes.set_(tree, path, value=b"v" if path == b"/1/b" else b"vv", now_ns=0)
    listing = FrozenListing(tree, b"/1", is_recursive=is_recursive, is_sorted=False, now_ns=0)
    assert (listing.find_size(count - 1), listing.find_size(count)) == (None, size)


def test_names_are_sorted_by_their_bytes() -> None:
    names = ["é", "~", "b", "aa", "a-b", "a b", "a", "Z", "B", "A", "9", "10"]
    tree = Tree()
    for name in names:
        writes.set_(tree, b"/1/" + name.encode(), value=b"", now_ns=0)
    assert [node.key[3:].decode() for node in list_below(tree, b"/1")] == names[::-1]


def test_old_values_are_forgotten_when_the_last_listing_closes() -> None:
    values = OldValues()
    first = values.open(1)
    values.close(first)
    values.open(2)
    assert first.next is None
