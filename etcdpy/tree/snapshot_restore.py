"""Rebuild the tree from snapshot rows. Every row is validated, because it may come from a peer."""

from collections.abc import Sequence
from typing import Any

from etcdpy.base.errors import ContentError
from etcdpy.base.go.gotext import go_value
from etcdpy.tree.event import ACTIONS, Event, NodeView
from etcdpy.tree.expiry import Expiry
from etcdpy.tree.history import EVENTS_MAX, History
from etcdpy.tree.node import Node, find_below, new_directory
from etcdpy.tree.outages import Outages
from etcdpy.tree.past_event_paths import PastEventPaths
from etcdpy.tree.snapshot_content import (
    END,
    EVENT,
    EXTENDED_VERSION,
    FORMAT_VERSION,
    HEADER,
    NODE,
    PLACED,
    REMOVED,
)
from etcdpy.tree.stats import STAT_NAMES, Stats
from etcdpy.tree.tree import Tree
from etcdpy.tree.usage import KEYS_NAME

# Upper limit for the index and the counters, which keep growing and must still fit in a row.
_COUNT_MAX = 2**62


_CHANGES = (REMOVED, PLACED)
# The row kinds that may precede each kind of row, ignoring the header.
_NOTHING = -1
_BEFORE_NODE = (_NOTHING, NODE)
_BEFORE_CHANGE = (NODE, *_CHANGES)
_BEFORE_EVENT = (NODE, *_CHANGES, EVENT)


class Restorer:
    """Builds a tree one snapshot row at a time, so that the caller can pause between rows."""

    def __init__(self) -> None:
        self._tree = Tree()
        self._tree.root = new_directory(0)
        self._usage = self._tree.usage
        self._path = [self._tree.root]  # the possible parents of the next node, by depth
        self._names: list[bytes] = []  # the names of the directories in _path, except the root
        self._expirations: list[tuple[int, bytes]] = []
        self._events: list[Event] = []
        self._outages = Outages()
        self._marks = PastEventPaths()
        self._first_marked = 0
        self._node_count = 0
        self._change_count = 0
        self._row_count = 0
        self._phase = _NOTHING  # the kind of the last row, ignoring the header
        self._has_header = False
        self._is_counted = False  # the last node is under `/1` and counts as usage

    def feed(self, row: Sequence[Any]) -> None:
        """Add the next row.

        Raises: ContentError if the row is invalid or out of order.
        """
        self._row_count += 1
        try:
            kind = row[0] if row else None
            if not isinstance(kind, int) or isinstance(kind, bool):  # 1.0 and True equal 1
                raise self._damage(f"a row of kind {go_value(kind)} is out of place")
            if kind == NODE and self._phase in _BEFORE_NODE:
                self._add_node(row)
            elif kind == EVENT and self._phase in _BEFORE_EVENT and self._has_header:
                self._add_event(row)
            elif kind in _CHANGES and self._phase in _BEFORE_CHANGE:
                self._change(row)
            elif kind == HEADER and self._phase not in (EVENT, END) and not self._has_header:
                self._take_header(row)
                return
            elif kind == END and self._phase in _BEFORE_EVENT and self._has_header:
                self._check_end(row)
            else:
                raise self._damage(f"a row of kind {go_value(kind)} is out of place")
        except (LookupError, TypeError, ValueError) as error:
            raise self._damage(str(error)) from error
        self._phase = kind

    def finish(self) -> Tree:
        """Return the restored tree.

        Raises: ContentError when rows are missing.
        """
        if self._phase != END:
            raise self._damage("the end row is missing")
        if self._change_count:
            # The changes may have repeated an expiration, replaced it or removed its node.
            distinct = dict.fromkeys(self._expirations)
            self._expirations = [
                (due_ns, path) for due_ns, path in distinct if self._still_expires(due_ns, path)
            ]
        self._usage.sweep(self._node_count + self._change_count)
        self._tree.expiry = Expiry(self._expirations)
        self._tree.expiry.outages = self._outages
        history = History(self._events)
        history.marks = self._marks
        history.first_marked = self._first_marked
        self._tree.history = history
        return self._tree

    def _damage(self, reason: str) -> ContentError:
        return ContentError(f"snapshot of the tree is damaged at row {self._row_count}: {reason}")

    def _take_header(self, row: Sequence[Any]) -> None:
        self._has_header = True
        _, version, index, counts = row[:4]
        if version == EXTENDED_VERSION:
            self._take_extension(*row[4:])
        elif version != FORMAT_VERSION:
            raise ContentError(
                f"snapshot of the tree has format version {go_value(version)}, "
                f"this program reads versions {FORMAT_VERSION} and {EXTENDED_VERSION}"
            )
        elif len(row) != 4:
            raise ValueError("the header has too many fields")
        _check_ints(index, *counts)
        if len(counts) != len(STAT_NAMES):
            raise ValueError(f"{len(counts)} counters instead of {len(STAT_NAMES)}")
        if min(index, *counts) < 0 or max(index, *counts) > _COUNT_MAX:
            raise ValueError("the index or a counter is out of range")
        self._tree.index = index
        self._tree.stats = Stats(*counts)

    def _take_extension(self, synced_ns: Any, gaps: Any, first: Any, *indexes: Any) -> None:
        _check_ints(synced_ns, first)
        self._outages = Outages(synced_ns, map(_pair_of, gaps))
        marks, floors = indexes
        self._marks = PastEventPaths(marks, floors)
        self._first_marked = first
        for path, index in (*marks, *floors):
            _check_ints(index)
            is_path = type(path) is bytes and path[:1] in (b"", b"/")
            if not is_path or path.rpartition(b"/")[0] not in self._marks.marks:
                raise ValueError(f"invalid path {go_value(path)} in a mark")

    def _add_node(self, row: Sequence[Any]) -> None:
        if len(row) == 7:
            _, depth, name, value, modified, created, expiration_ns = row
        else:
            _, depth, name, value, modified, created, expiration_ns, _ = row
        if type(name) is not bytes or not name or b"/" in name:
            raise ValueError(f"invalid node name {go_value(name)}")
        if type(depth) is not int:
            _check_ints(depth)
        if not 1 <= depth <= len(self._path):
            raise ValueError(f"a node of depth {depth} has no parent")
        siblings = self._path[depth - 1].children
        assert siblings is not None
        if name in siblings:
            raise ValueError(f"duplicate node name {go_value(name)}")
        node = _node_of(value, modified, created, expiration_ns)
        siblings[name] = node
        if len(row) != 7:
            _renew(node, row[7])
        self._node_count += 1
        if depth == 1:
            self._is_counted = name == KEYS_NAME
        elif self._is_counted:
            self._usage.keys += 1
            self._usage.size_bytes += len(name) + len(node.value)
        if value is None or expiration_ns is not None:
            self._enter(depth, name, node)

    def _enter(self, depth: int, name: bytes, node: Node) -> None:
        """Record a node's expiration and, for a directory, make it the parent of the next rows."""
        del self._names[depth - 1 :]
        if node.expiration_ns is not None:
            path = b"/" + b"/".join([*self._names, name])
            self._expirations.append((node.due_ns, path))
        del self._path[depth:]
        if node.children is not None:
            self._names.append(name)
            self._path.append(node)

    def _change(self, row: Sequence[Any]) -> None:
        """Replay a change that was made while the snapshot's nodes were being walked."""
        path = row[1]
        if type(path) is not bytes or not path.startswith(b"/"):
            raise ValueError(f"invalid path {go_value(path)} in a change")
        *above, name = path[1:].split(b"/")
        parent = find_below(self._tree.root, above)
        self._change_count += 1
        if parent is None or parent.children is None:
            if row[0] == PLACED:
                raise ValueError(f"the node at {go_value(path)} has no parent")
            return
        node = None
        if row[0] == PLACED:
            _, _, value, modified, created, expiration_ns = row[:6]
            node = _node_of(value, modified, created, expiration_ns)
            if len(row) != 6:
                (renewal,) = row[6:]
                _renew(node, renewal)
            if expiration_ns is not None:
                self._expirations.append((node.due_ns, path))
        self._put(parent.children, name, node, is_counted=above[:1] == [KEYS_NAME])

    def _put(
        self, siblings: dict[bytes, Node], name: bytes, node: Node | None, *, is_counted: bool
    ) -> None:
        """Replace the child called `name` with `node`, or remove it if `node` is None."""
        previous = siblings.get(name)
        if previous is not None:
            if node is not None and node.children is not None and previous.children is not None:
                # An updated directory keeps its children, which the rows do not repeat.
                node.children = previous.children
                previous.children = None
            elif node is None or previous.children is not None:
                # A removal, or a file that replaces a directory before its REMOVED row.
                del siblings[name]
            if is_counted:
                self._usage.remove(name, previous, self._tree.index)
        if node is not None:
            siblings[name] = node
            if is_counted:
                self._usage.add([name])
                self._usage.size_bytes += len(node.value)

    def _still_expires(self, due_ns: int, path: bytes) -> bool:
        node = find_below(self._tree.root, path[1:].split(b"/"))
        return node is not None and node.expiration_ns is not None and node.due_ns == due_ns

    def _add_event(self, row: Sequence[Any]) -> None:
        _, action, node, prev_node, index, is_refresh = row
        if action not in ACTIONS:
            raise ValueError(f"unknown event action {go_value(action)}")
        _check_ints(index)
        if self._events and index != self._events[-1].index + 1:
            raise ValueError(f"event {index} follows event {self._events[-1].index}")
        prev = None if prev_node is None else _unflat(prev_node)
        event = Event(ACTIONS[action], _unflat(node), prev, index, bool(is_refresh))
        self._events.append(event)

    def _check_end(self, row: Sequence[Any]) -> None:
        _, *counts = row
        actual_counts = [self._node_count, self._change_count, len(self._events)]
        if counts != actual_counts:
            raise ValueError(f"{actual_counts} nodes, changes and events instead of {counts}")
        event_count = len(self._events)
        if event_count > EVENTS_MAX or (event_count and self._events[-1].index != self._tree.index):
            raise ValueError(f"the events do not end at index {self._tree.index}")


def _check_ints(*values: object) -> None:
    for value in values:
        if type(value) is not int:
            raise ValueError(f"{go_value(value)} is not a number")


def _node_of(value: Any, modified: Any, created: Any, expiration_ns: Any) -> Node:
    are_ints = type(modified) is type(created) is int
    if not are_ints:
        _check_ints(modified, created)
    if value is not None and type(value) is not bytes:
        raise ValueError(f"a node has the invalid value {go_value(value)}")
    if expiration_ns is not None:
        _check_ints(expiration_ns)
    node = Node(value or b"", {} if value is None else None, created, expiration_ns)
    if modified != created:  # otherwise both share one int object, to save memory
        node.modified_index = modified
    return node


def _pair_of(fields: Any) -> tuple[int, int]:
    first, second = fields
    _check_ints(first, second)
    return first, second


def _renew(node: Node, renewal: Any) -> None:
    if node.expiration_ns is None:
        raise ValueError("a permanent node has a renewal")
    node.renewal = _pair_of(renewal)


def _unflat(fields: Sequence[Any]) -> NodeView:
    key, value, is_dir, expiration_ns, ttl_s, modified, created = fields
    if type(key) is not bytes or not (value is None or type(value) is bytes):
        raise ValueError("an event's key or value is not bytes")
    _check_ints(ttl_s, modified, created)
    if expiration_ns is not None:
        _check_ints(expiration_ns)
    return NodeView(key, value, bool(is_dir), expiration_ns, ttl_s, modified, created)
