"""An index that finds the watcher groups for a key without scanning all groups.

Single-key groups are in a dict. Range groups are in an interval tree, ordered by lower bound, in
which each node stores the highest upper bound of its subtree. A lookup costs one descent per
matching range. The tree is a treap whose priorities are the hashes of the ranges, which clients
cannot choose. The order of the results does not depend on the shape of the tree.
"""

from collections.abc import Callable

from etcdpy.mvcc.watch.groups import Watcher, WatcherGroup
from etcdpy.pb.interval import KeyInterval


class _Node:
    """A tree node with the groups that watch one key range.

    `top` is the highest upper bound in the subtree, or None if a range there is unbounded. `weight`
    is the treap priority; no child has a higher one.
    """

    __slots__ = ("groups", "interval", "left", "right", "top", "weight")

    def __init__(self, interval: KeyInterval) -> None:
        self.interval = interval
        self.groups: list[WatcherGroup] = []
        self.weight = hash(interval)
        self.left: _Node | None = None
        self.right: _Node | None = None
        self.top = interval.high

    def measure(self) -> None:
        """Recompute `top` after a child has changed."""
        top = self.interval.high
        for below in (self.left, self.right):
            if below is not None and top is not None and (below.top is None or below.top > top):
                top = below.top
        self.top = top


class GroupIndex:
    """Watcher groups, indexed by the keys that they watch."""

    __slots__ = ("_root", "_singles")

    def __init__(self) -> None:
        self._singles: dict[bytes, list[WatcherGroup]] = {}
        self._root: _Node | None = None

    @property
    def is_empty(self) -> bool:
        """Whether the index has no groups."""
        return self._root is None and not self._singles

    def find(self, key: bytes) -> list[WatcherGroup]:
        """Return the groups that watch a key."""
        groups = list(self._singles[key]) if key in self._singles else []
        if self._root is not None:
            _collect(self._root, key, groups)
        return groups

    def may_match(self, keys: list[bytes]) -> bool:
        """Return False only if no group watches any of the keys, of which there must be some."""
        if self._singles and not self._singles.keys().isdisjoint(keys):
            return True
        low = min(keys)
        last = max(keys)
        node = self._root
        while node is not None:
            left = node.left
            interval = node.interval
            if interval.low > last:
                node = left
            elif interval.high is None or low < interval.high:
                return True
            elif left is not None and (left.top is None or low < left.top):
                # A range on the left ends after `low`, and all of them begin at or before `last`.
                return True
            else:
                node = node.right
        return False

    def finder(self) -> Callable[[bytes], list[WatcherGroup] | None]:
        """Return the fastest form of `find` until the next `add`. Its results are read-only."""
        return self._singles.get if self._root is None else self.find

    def find_matching(self, watcher: Watcher) -> WatcherGroup | None:
        """Return the group with the same key range and options as `watcher`, or None."""
        for group in self._at(watcher.interval):
            if group.options == watcher.options:
                return group
        return None

    def groups(self) -> list[WatcherGroup]:
        """Return all groups."""
        all_groups = [group for groups in self._singles.values() for group in groups]
        nodes = [self._root]
        while nodes:
            node = nodes.pop()
            if node is not None:
                all_groups += node.groups
                nodes += (node.right, node.left)
        return all_groups

    def add(self, group: WatcherGroup) -> None:
        """Add a group."""
        interval = group.interval
        if interval.is_single:
            self._singles.setdefault(interval.low, []).append(group)
            return
        groups = self._at(interval)
        if not groups:
            node = _Node(interval)
            groups = node.groups
            self._root = _insert(self._root, node)
        groups.append(group)

    def remove(self, group: WatcherGroup) -> None:
        """Remove a group, which must be in the index."""
        interval = group.interval
        groups = self._at(interval)
        groups.remove(group)
        if groups:
            return
        if interval.is_single:
            del self._singles[interval.low]
        else:
            self._root = _remove(self._root, interval)

    def _at(self, interval: KeyInterval) -> list[WatcherGroup]:
        """Return the index's own list of groups for exactly this range, or a new empty list."""
        if interval.is_single:
            return self._singles.get(interval.low, [])
        node = self._root
        while node is not None and node.interval != interval:
            node = node.left if _is_before(interval, node.interval) else node.right
        return [] if node is None else node.groups


def _is_before(interval: KeyInterval, other: KeyInterval) -> bool:
    """Return whether `interval` sorts before `other`, by lower and then upper bound."""
    if interval.low != other.low:
        return interval.low < other.low
    return interval.high is not None and (other.high is None or interval.high < other.high)


def _collect(node: _Node, key: bytes, groups: list[WatcherGroup]) -> None:
    """Append the groups in a subtree that watch `key` to `groups`, in order."""
    below: _Node | None = node
    while below is not None:
        left = below.left
        interval = below.interval
        if key < interval.low:
            below = left
            continue
        if left is not None and (left.top is None or key < left.top):
            _collect(left, key, groups)
        if interval.high is None or key < interval.high:
            groups += below.groups
        below = below.right


def _insert(root: _Node | None, node: _Node) -> _Node:
    """Insert a node into a subtree and return the new root."""
    if root is None:
        return node
    if node.weight > root.weight:
        node.left, node.right = _split(root, node.interval)
        node.measure()
        return node
    if _is_before(node.interval, root.interval):
        root.left = _insert(root.left, node)
    else:
        root.right = _insert(root.right, node)
    root.measure()
    return root


def _split(root: _Node | None, interval: KeyInterval) -> tuple[_Node | None, _Node | None]:
    """Split a subtree into the nodes before `interval` and those after it."""
    if root is None:
        return None, None
    if _is_before(root.interval, interval):
        root.right, after = _split(root.right, interval)
        root.measure()
        return root, after
    before, root.left = _split(root.left, interval)
    root.measure()
    return before, root


def _remove(root: _Node | None, interval: KeyInterval) -> _Node | None:
    """Remove the node of `interval`, which must exist, and return the new root."""
    assert root is not None
    if root.interval == interval:
        return _merge(root.left, root.right)
    if _is_before(interval, root.interval):
        root.left = _remove(root.left, interval)
    else:
        root.right = _remove(root.right, interval)
    root.measure()
    return root


def _merge(before: _Node | None, after: _Node | None) -> _Node | None:
    """Merge two subtrees and return the new root."""
    if before is None or after is None:
        return before or after
    if before.weight > after.weight:
        before.right = _merge(before.right, after)
        before.measure()
        return before
    after.left = _merge(before, after.left)
    after.measure()
    return after
