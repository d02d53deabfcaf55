"""AudienceIndex: the audiences that hear of a key, found without a walk over all of them.

Those of a single key are looked up.  The others lie in a search tree, in the order of their lower
ends, in which each node knows the highest upper end below it: so a key costs a way down for each
interval that has it.  The tree is balanced by the hashes of the intervals, which nobody outside can
choose; the order of what is found does not depend on its shape.
"""

from etcdpy.mvcc.watch.groups import Watcher, WatcherGroup
from etcdpy.pb.interval import KeyInterval


class _Node:
    """The audiences of one interval.

    `top` is the highest upper end in its subtree, None if one has no end; `weight` is no lower than
    those below it.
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
        """Find `top` anew after a change below."""
        top = self.interval.high
        for below in (self.left, self.right):
            if below is not None and top is not None and (below.top is None or below.top > top):
                top = below.top
        self.top = top


class GroupIndex:
    """Audiences by the keys that they hear of."""

    __slots__ = ("_root", "_singles")

    def __init__(self) -> None:
        self._singles: dict[bytes, list[WatcherGroup]] = {}
        self._root: _Node | None = None

    @property
    def is_empty(self) -> bool:
        """Whether there is nobody."""
        return self._root is None and not self._singles

    def find(self, key: bytes) -> list[WatcherGroup]:
        """Return the audiences that hear of a key."""
        found = list(self._singles.get(key, ()))
        if self._root is not None:
            _collect(self._root, key, found)
        return found

    def find_matching(self, watcher: Watcher) -> WatcherGroup | None:
        """Return the audience that hears what `watcher` wants to."""
        for group in self._at(watcher.interval):
            if group.options == watcher.options:
                return group
        return None

    def groups(self) -> list[WatcherGroup]:
        """Return all of them."""
        found = [group for groups in self._singles.values() for group in groups]
        nodes = [self._root]
        while nodes:
            node = nodes.pop()
            if node is not None:
                found += node.groups
                nodes += (node.right, node.left)
        return found

    def add(self, group: WatcherGroup) -> None:
        """File an audience."""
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
        """Take out an audience that is there."""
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
        """Return the audiences of exactly this interval: the list itself if there are any."""
        if interval.is_single:
            return self._singles.get(interval.low, [])
        node = self._root
        while node is not None and node.interval != interval:
            node = node.left if _is_before(interval, node.interval) else node.right
        return [] if node is None else node.groups


def _is_before(one: KeyInterval, other: KeyInterval) -> bool:
    """Tell whether an interval comes before another in the tree: by its lower, then upper end."""
    if one.low != other.low:
        return one.low < other.low
    return one.high is not None and (other.high is None or one.high < other.high)


def _collect(node: _Node, key: bytes, found: list[WatcherGroup]) -> None:
    """Add the audiences in a subtree that hear of `key`, in order."""
    if node.top is not None and node.top <= key:
        return
    if node.left is not None:
        _collect(node.left, key, found)
    if node.interval.low <= key:
        if key in node.interval:
            found += node.groups
        if node.right is not None:
            _collect(node.right, key, found)


def _insert(root: _Node | None, node: _Node) -> _Node:
    """Return a subtree with a new node."""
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
    """Return what comes before an interval, and what comes after it."""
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
    """Return a subtree without the node of an interval, which is there."""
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
    """Return one subtree of two."""
    if before is None or after is None:
        return before or after
    if before.weight > after.weight:
        before.right = _merge(before.right, after)
        before.measure()
        return before
    after.left = _merge(before, after.left)
    after.measure()
    return after
