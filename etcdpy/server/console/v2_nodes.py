"""Bounded reads of the v2 tree for the console's key browser.

The v2 API lists a directory whole, with its values, and replaces bytes that are not UTF-8. These
reads return pages of names, and exact bytes in base64. Each does a limited amount of work, however
large the tree is, except that `measure` works in steps. The caller checks permissions.
"""

import heapq
from base64 import b64encode
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Any, Final

from etcdpy.base.loops import sleep
from etcdpy.server.access.v2.rules import Patterns
from etcdpy.tree.event import EXPIRE, REMOVALS, Event, NodeView
from etcdpy.tree.node import Node, view, walk
from etcdpy.tree.paths import KEYS_ROOT
from etcdpy.tree.tree import Tree

Document = dict[str, Any]

PAGE_NAMES_MAX: Final = 1000
#: Sorting this many names takes about 2 ms. A larger directory is listed in order of creation.
SORTED_NAMES_MAX: Final = 10_000
#: One request compares at most this many names with a prefix, which takes about 3 ms.
SCANNED_NAMES_MAX: Final = 50_000
#: One request counts the entries of directories up to this total, which takes about 3 ms.
COUNTED_NAMES_MAX: Final = 100_000
#: Beyond that total, this many entries of each directory are still counted.
COUNTED_NAMES_MIN: Final = 100
#: A history ends when its values exceed this size.
HISTORY_BYTES_MAX: Final = 4 << 20
HISTORY_VERSIONS_MAX: Final = 100
#: A listing or a list of changes has only this much of each value.
PREVIEW_BYTES_MAX: Final = 120
CHANGES_MAX: Final = 50
#: `measure` lets other requests run after this many nodes.
MEASURED_STEP_NODES: Final = 4000
#: `measure` names only this many subdirectories, the largest.
MEASURED_FOLDERS_MAX: Final = 100

_NS_PER_MS: Final = 1_000_000


def list_page(
    tree: Tree,
    path: bytes,
    start: bytes,
    offset: int,
    limit: int,
    *,
    now_ns: int | None = None,
) -> Document:
    """Return up to `limit` children of a directory whose names begin with `start`.

    `next` is the offset of the following page, or None. A page may be short although more follow.
    As in the v2 API, names that begin with an underscore are hidden. With `now_ns`, the children
    have their TTL and the start of their value, and `directory` has the directory's own TTL and
    the shortest one of the directories above it.
    """
    directory = tree.find_node(_inside(path))
    children = {} if directory is None else (directory.children or {})
    is_sorted = len(children) <= SORTED_NAMES_MAX
    names: Iterable[bytes] = sorted(children) if is_sorted else children
    nodes: list[Document] = []
    counter = _EntryCounter()
    for name in islice(names, offset, offset + SCANNED_NAMES_MAX):
        if name.startswith(start) and name[:1] != b"_":
            if len(nodes) == min(limit, PAGE_NAMES_MAX):
                break
            node = children[name]
            row = _row(name, node) | counter.count(node)
            if now_ns is not None:
                child_path = path.rstrip(b"/") + b"/" + name
                row |= _preview(view(node, child_path, now_ns), now_ns)
            nodes.append(row)
        offset += 1
    following = offset if offset < len(children) else None
    page: Document = {"nodes": nodes, "next": following, "is_sorted": is_sorted}
    if now_ns is not None and directory is not None and directory.children is not None:
        page["directory"] = {
            "ttl_ms": _ttl_ms(directory.expiration_ns, now_ns),
            "expiration_ms": _ttl_ms(directory.expiration_ns, 0),
            "parent_ttl_ms": _parent_ttl_ms(tree, path, now_ns),
        }
    return page


def list_roots(tree: Tree, patterns: Sequence[str]) -> Document:
    """Return the readable nodes that the patterns name, without those that another covers."""
    readable = Patterns(patterns)
    requested = {pattern.encode().removesuffix(b"*") for pattern in patterns}
    prefixes = {pattern.encode()[:-1] for pattern in patterns if pattern.endswith("/*")}
    rows: dict[bytes, Document] = {}
    counter = _EntryCounter()
    for path in sorted(requested):
        node = tree.find_node(_inside(path)) if path.startswith(b"/") else None
        is_covered = any(path != prefix and path.startswith(prefix) for prefix in prefixes)
        if node is None or is_covered:
            continue
        if node.children is None or readable.match_below(path):
            name = path.rstrip(b"/")
            rows[name] = {**_row(name, node), **counter.count(node), "readable_as": _text(path)}
    return {"nodes": list(rows.values())}


def read_node(tree: Tree, path: bytes, known_index: int, now_ns: int) -> Document:
    """Return the file at `path`, unless it was last modified at `known_index`.

    If it is gone, `is_expired` says that its TTL, or that of a directory, has ended that version.
    `parent_ttl_ms` is the shortest TTL of its directories, which changes without the file's index.
    """
    inside = _inside(path)
    node = tree.find_node(inside)
    if node is not None and node.children is not None:
        return {"node": None, "is_directory": True}
    if node is None:
        later = (event for event in tree.history if 0 < known_index < event.index)
        action = next((event.action for event in later if _removes(event, inside)), None)
        return {"node": None, "is_expired": True} if action == EXPIRE else {"node": None}
    parent_ttl_ms = _parent_ttl_ms(tree, path, now_ns)
    if node.modified_index == known_index:
        return {"is_unchanged": True, "parent_ttl_ms": parent_ttl_ms}
    return {"node": _version(view(node, path, now_ns), now_ns), "parent_ttl_ms": parent_ttl_ms}


def read_history(tree: Tree, path: bytes, now_ns: int) -> Document:
    """Return the versions and removals of a file that the event history holds, newest first.

    A refresh of the TTL is not a version.
    """
    inside = _inside(path)
    versions: dict[int, NodeView | None] = {}  # by index; None is a removal
    expirations: set[int] = set()
    refreshes: set[int] = set()
    exists = False
    for event in tree.history:
        node = event.node
        if event.action == EXPIRE:
            expirations.add(event.index)
        elif event.is_refresh:
            refreshes.add(event.index)
        is_removal = event.action in REMOVALS
        if node.key == inside and not node.is_dir:
            if is_removal or node.value is not None:  # the history drops old, large values
                versions[node.modified_index] = None if is_removal else node
            if event.prev_node is not None and event.prev_node.value is not None:
                versions[event.prev_node.modified_index] = event.prev_node
            exists = not is_removal
        elif is_removal and exists and inside.startswith(node.key + b"/"):
            versions[event.index] = None
            exists = False
    nodes: list[Document] = []
    size = 0
    for index in sorted(versions.keys() - refreshes, reverse=True)[:HISTORY_VERSIONS_MAX]:
        version = versions[index]
        if version is None:
            is_expired = index in expirations
            nodes.append({"index": str(index), "is_deleted": True, "is_expired": is_expired})
            continue
        nodes.append(_version(version, now_ns))
        size += len(version.value or b"")
        if size > HISTORY_BYTES_MAX:
            break
    return {"nodes": nodes}


def read_changes(tree: Tree, path: bytes) -> Document:
    """Return the latest events in the history that affect a directory, newest first.

    Like a watch, this leaves out refreshes and hidden nodes.
    """
    inside = _inside(path)
    prefix = inside + b"/"
    events: list[Event] = []
    for event in tree.history:
        if event.is_refresh:
            continue
        key = event.node.key
        if key.startswith(prefix):
            is_shown = key.find(b"/_", len(inside)) < 0  # no name below the directory is hidden
        else:
            is_shown = key == inside or _removes(event, inside)
        if is_shown:
            events.append(event)
    return {"nodes": [_change(event) for event in reversed(events[-CHANGES_MAX:])]}


async def measure(tree: Tree, path: bytes) -> Document:
    """Return the number and size of the files below a directory, and of its largest subdirectories.

    A file's size is that of its path and value. Hidden nodes count, because deleting the directory
    deletes them, but they are not named. `index` is the store's index when the count began, and
    `created_index` that of the newest node, so that a second count reveals what is new.
    """
    directory = tree.find_node(_inside(path))
    if directory is None or directory.children is None:
        return {"exists": False, "keys": 0, "bytes": 0, "folders": []}
    start_index = tree.index
    created_index = directory.created_index
    folders: list[_Usage] = []
    total = _Usage(b"")
    current = None
    # The length of the path of each ancestor of the current node, by depth.
    path_sizes = [len(path.rstrip(b"/"))]
    for visited, (depth, name, node) in enumerate(walk(directory, list), 1):
        created_index = max(created_index, node.created_index)
        if depth == 1:
            current = _Usage(name) if node.children is not None and name[:1] != b"_" else None
            if current is not None:
                folders.append(current)
        # Drop the entries of the previous branch, and add this node's.
        path_sizes[depth:] = [path_sizes[depth - 1] + 1 + len(name)]
        if node.children is None:
            for usage in (total,) if current is None else (total, current):
                usage.keys += 1
                usage.size += path_sizes[depth] + len(node.value)
        if visited % MEASURED_STEP_NODES == 0:
            folders[:-1] = _largest(folders[:-1])  # the last one may still grow
            await sleep(0)
    rows = [
        {"name": _text(folder.name), "keys": folder.keys, "bytes": folder.size}
        for folder in _largest(folders)
    ]
    return {
        "exists": True,
        "keys": total.keys,
        "bytes": total.size,
        "folders": rows,
        "index": str(start_index),
        "created_index": str(created_index),
    }


@dataclass(slots=True)
class _Usage:
    name: bytes
    keys: int = 0
    size: int = 0


def _largest(folders: list[_Usage]) -> list[_Usage]:
    return heapq.nlargest(MEASURED_FOLDERS_MAX, folders, key=lambda usage: usage.size)


def _inside(path: bytes) -> bytes:
    return KEYS_ROOT + path.rstrip(b"/")


def _removes(event: Event, inside: bytes) -> bool:
    """Return whether an event removes the node at an internal path, or a directory above it."""
    return event.action in REMOVALS and (inside + b"/").startswith(event.node.key + b"/")


def _parent_ttl_ms(tree: Tree, path: bytes, now_ns: int) -> int | None:
    """Return the time until the first of the directories above an existing node expires."""
    expirations_ns: list[int] = []
    directory = tree.root
    for name in _inside(path).split(b"/")[1:-1]:
        assert directory.children is not None
        directory = directory.children[name]
        if directory.expiration_ns is not None:
            expirations_ns.append(directory.expiration_ns)
    return _ttl_ms(min(expirations_ns, default=None), now_ns)


def _row(name: bytes, node: Node) -> Document:
    return {"name": _text(name), "index": str(node.modified_index)}


class _EntryCounter:
    """Counts the visible entries of the directories in one response, with limited work."""

    def __init__(self) -> None:
        self._names_left = COUNTED_NAMES_MAX

    def count(self, node: Node) -> Document:
        """Return `count`, which is None for a file, and `has_more` if it is only a minimum."""
        if node.children is None:
            return {"count": None}
        names = list(islice(node.children, max(self._names_left, COUNTED_NAMES_MIN)))
        self._names_left -= len(names)
        # No name contains a slash, so each "/_" starts a hidden name. Counting those is several
        # times as fast as testing each name.
        hidden_count = (b"/" + b"/".join(names)).count(b"/_")
        count = len(names) - hidden_count
        has_more = len(names) < len(node.children)
        return {"count": count, "has_more": True} if has_more else {"count": count}


def _version(node: NodeView, now_ns: int) -> Document:
    return {
        "value": _text(node.value or b""),
        "index": str(node.modified_index),
        "created_index": str(node.created_index),
        "ttl_ms": _ttl_ms(node.expiration_ns, now_ns),
        # Unlike `ttl_ms`, this can be compared between responses, however long they took.
        "expiration_ms": _ttl_ms(node.expiration_ns, 0),
    }


def _preview(node: NodeView, now_ns: int) -> Document:
    return {"ttl_ms": _ttl_ms(node.expiration_ns, now_ns), **_start_of(node.value)}


def _change(event: Event) -> Document:
    node = event.node
    path = node.key[len(KEYS_ROOT) :] + (b"/" if node.is_dir else b"")
    row = {"index": str(event.index), "action": event.action, "path": _text(path)}
    return row | _start_of(node.value)


def _start_of(value: bytes | None) -> Document:
    return {} if value is None else {"start": _text(value[:PREVIEW_BYTES_MAX]), "size": len(value)}


def _ttl_ms(expiration_ns: int | None, now_ns: int) -> int | None:
    return None if expiration_ns is None else (expiration_ns - now_ns) // _NS_PER_MS


def _text(data: bytes) -> str:
    return b64encode(data).decode()
