"""Reads the JSON in which etcd saves its v2 store, the data of the snapshot in a `.snap` file.

etcd and etcdpy have the same top-level directories: membership in `/0`, keys in `/1`, and users and
roles in `/2`. The nodes are matched one at a time in the order in which Go writes their fields. A
general JSON parser would recurse once per directory level and hold every value several times.

Go replaces bytes that are not UTF-8 with U+FFFD when it saves the store. The original bytes are
lost, so the result is what etcd itself serves after a restart.
"""

import json
import logging
import re
from collections.abc import Iterator
from datetime import datetime
from typing import Any, Final, NamedTuple

from etcdpy.base.errors import ContentError
from etcdpy.base.go.durations import NS_PER_S
from etcdpy.base.go.gotext import go_value
from etcdpy.base.machine import SnapshotRow
from etcdpy.tree.history import EVENTS_MAX
from etcdpy.tree.machine import ClusterRestorer
from etcdpy.tree.paths import CLUSTER_ROOT, KEYS_ROOT
from etcdpy.tree.snapshot_content import END, EVENT, FORMAT_VERSION, HEADER, NODE
from etcdpy.tree.stats import STAT_NAMES
from etcdpy.tree.tree import Tree

log = logging.getLogger("etcdpy.import")

_STRING: Final = rb'"[^"\\]*+(?:\\.[^"\\]*+)*+"'
_START: Final = b'{"Root":'
_NODE: Final = re.compile(
    rb'(?:(?P<name>%b):)?\{"Path":(?P<path>%b),'
    rb'"CreatedIndex":(?P<created>\d{1,18}),"ModifiedIndex":(?P<modified>\d{1,18}),'
    rb'"ExpireTime":"(?P<expiration>[^"]*)","Value":(?P<value>%b),'
    rb'"Children":(?:(?P<file>null\})|\{)' % (_STRING, _STRING, _STRING)
)
_TIME: Final = re.compile(r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?(Z|[+-]\d\d:\d\d)")
_PERMANENT: Final = "0001-01-01T00:00:00Z"
_REPLACED: Final = "\ufffd".encode()
_INVALID: Final = (ValueError, LookupError, TypeError, AttributeError, RecursionError, ContentError)


class _SavedNode(NamedTuple):
    """A node of the saved store. `value` is None for a directory."""

    offset: int
    depth: int
    path: bytes
    name: bytes
    value: bytes | None
    modified_index: int
    created_index: int
    expiration_ns: int | None


class _Scanner:
    """Iterates over the nodes. `offset` is in the part that is being read, or after the root."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self.offset = 0

    def nodes(self) -> Iterator[_SavedNode]:
        """Yield the nodes below the root, parents first. Raises: ValueError."""
        data = self._data
        root = _NODE.match(data, len(_START))
        if not data.startswith(_START) or root is None or root["name"] or root["file"]:
            raise ValueError("expected the root directory")
        self.offset = root.end()
        depth = 1
        is_first = True
        while depth:
            if data.startswith(b"}}", self.offset):
                self.offset += 2
                depth -= 1
                is_first = False
                continue
            if is_first:
                match = _NODE.match(data, self.offset)
            elif data.startswith(b",", self.offset):
                match = _NODE.match(data, self.offset + 1)
            else:
                match = None
            if match is None or not match["name"]:
                raise ValueError("expected a key or the end of a directory")
            yield _SavedNode(
                self.offset,
                depth,
                _unquote(match["path"]),
                _unquote(match["name"]),
                _unquote(match["value"]) if match["file"] else None,
                int(match["modified"]),
                int(match["created"]),
                parse_time(match["expiration"].decode()),
            )
            self.offset = match.end()
            is_first = not match["file"]  # a directory's children come next
            if is_first:
                depth += 1

    def rest(self) -> Any:
        """Return the fields that follow the root directory. Raises: ValueError."""
        if not self._data.startswith(b",", self.offset):
            raise ValueError("expected the store's index")
        try:
            return json.loads(b"{" + self._data[self.offset + 1 :])
        except json.JSONDecodeError as error:
            self.offset += len(error.doc[: error.pos].encode())
            raise ValueError(error.msg) from error


def load_v2_store(data: bytes) -> Tree:
    """Return the tree that etcd saved as `data`, with its index, statistics and event history.

    Raises: ValueError, which gives the offset in `data`.
    """
    scanner = _Scanner(data)
    restorer = ClusterRestorer()
    try:
        superseded = _find_superseded(scanner) if b"\\ufffd" in data else set()
        node_count = 0
        for node in _without(scanner.nodes(), superseded):
            indexes = (node.modified_index, node.created_index)
            restorer.feed((NODE, node.depth, node.name, node.value, *indexes, node.expiration_ns))
            node_count += 1
        rest = scanner.rest()
        index = rest["CurrentIndex"]
        counts = [rest["Stats"][name] for name in STAT_NAMES]
        restorer.feed((HEADER, FORMAT_VERSION, index, counts))
        events = _event_rows(rest["WatcherHub"]["EventHistory"]["Queue"]["Events"], index)
        for row in events:
            restorer.feed(row)
        restorer.feed((END, node_count, 0, len(events)))
        tree = restorer.finish()
        for path in (CLUSTER_ROOT, KEYS_ROOT):
            directory = tree.find_node(path)
            if directory is None or directory.children is None:
                raise ValueError(f"the directory {path.decode()} is missing")
    except _INVALID as error:
        reason = f"the field {error} is missing" if isinstance(error, KeyError) else error
        raise ValueError(f"the v2 store is damaged at byte {scanner.offset}: {reason}") from error
    return tree


def _find_superseded(scanner: _Scanner) -> set[int]:
    """Return the offsets of the nodes whose path occurs again later.

    Names that differed only in bytes that are not UTF-8 are equal once saved. etcd keeps the last.
    """
    last: dict[bytes, int] = {}
    superseded = set()
    for node in scanner.nodes():
        if _REPLACED in node.name:
            if node.path in last:
                superseded.add(last[node.path])
                log.warning(
                    "etcd saved several v2 keys as %s because their names are not UTF-8;"
                    " only the last is imported, as after a restart of etcd",
                    go_value(node.path),
                )
            last[node.path] = node.offset
    return superseded


def _without(nodes: Iterator[_SavedNode], offsets: set[int]) -> Iterator[_SavedNode]:
    """Yield the nodes, except those at `offsets` and their descendants."""
    skipped_depth = 0  # the depth of the node that is being skipped, or 0 if there is none
    for node in nodes:
        if skipped_depth and node.depth > skipped_depth:
            continue
        skipped_depth = node.depth if node.offset in offsets else 0
        if not skipped_depth:
            yield node


def _event_rows(ring: list[Any], index: int) -> list[SnapshotRow]:
    """Return the newest events that lead up to `index` without a gap, oldest first."""
    by_index = {event["node"]["modifiedIndex"]: event for event in ring if event is not None}
    rows: list[SnapshotRow] = []
    while index in by_index and len(rows) < EVENTS_MAX:
        event = by_index[index]
        prev = _view_row(event["prevNode"]) if "prevNode" in event else None
        is_refresh = event.get("refresh", False)
        rows.append((EVENT, event["action"], _view_row(event["node"]), prev, index, is_refresh))
        index -= 1
    return rows[::-1]


def _view_row(node: dict[str, Any]) -> SnapshotRow:
    return (
        node["key"].encode(),
        node["value"].encode() if "value" in node else None,
        node.get("dir", False),
        parse_time(node.get("expiration", _PERMANENT)),
        node.get("ttl", 0),
        node.get("modifiedIndex", 0),
        node.get("createdIndex", 0),
    )


def _unquote(literal: bytes) -> bytes:
    if b"\\" not in literal:
        return literal[1:-1]
    text: str = json.loads(literal.decode())
    return text.encode()


def parse_time(text: str) -> int | None:
    """Return an RFC 3339 time in Unix nanoseconds, or None for Go's zero time."""
    if text == _PERMANENT:
        return None
    match = _TIME.fullmatch(text)
    if match is None:
        raise ValueError(f"invalid time {go_value(text):.50}")
    date_and_time, fraction, zone = match.groups("")
    seconds = int(datetime.fromisoformat(date_and_time + zone).timestamp())
    time_ns = seconds * NS_PER_S + int(fraction.ljust(9, "0"))
    if not -(2**63) <= time_ns < 2**63:
        raise ValueError(f"the time {text} is out of range")
    return time_ns
