"""A naive v2 store with its whole history, which says what a read returns and when a wait ends."""

from dataclasses import dataclass
from typing import Any, NamedTuple

HISTORY_COUNT = 1000
Path = tuple[str, ...]


@dataclass
class Node:
    value: bytes | None  # None for a directory
    modified: int
    expires_s: float | None = None
    refreshed_s: float = 0.0


class Change(NamedTuple):
    """An event that is no refresh. `removed` has the paths of the nodes that it removed."""

    index: int
    path: Path
    removed: frozenset[Path] = frozenset()

    def must_end(self, path: Path) -> bool:
        return is_visible(self.path, path) or path in self.removed

    def may_end(self, path: Path, index: int) -> bool:
        """The history does not say what a removed directory held, nor what was hidden long ago."""
        is_lost = self.index <= index - HISTORY_COUNT
        return (
            self.must_end(path)
            or (bool(self.removed) and is_within(path, self.path))
            or (is_lost and is_within(self.path, path))
        )


def is_within(path: Path, top: Path) -> bool:
    return path[: len(top)] == top


def is_visible(path: Path, top: Path) -> bool:
    return is_within(path, top) and not any(name.startswith("_") for name in path[len(top) :])


class Model:
    def __init__(self, index: int) -> None:
        self.index = index
        self.nodes: dict[Path, Node] = {(): Node(None, 0)}
        self.changes: list[Change] = []

    def is_below_file(self, path: Path) -> bool:
        above = (self.nodes.get(path[:depth]) for depth in range(len(path)))
        return any(node is not None and node.value is not None for node in above)

    # Each write returns whether it succeeds.

    def put(self, path: Path, value: bytes | None, expires_s: float | None = None) -> bool:
        old = self.nodes.get(path)
        if self.is_below_file(path) or (old is not None and old.value is None):
            return False
        self.index += 1
        for depth in range(len(path)):
            self.nodes.setdefault(path[:depth], Node(None, self.index))
        self.nodes[path] = Node(value, self.index, expires_s)
        self.changes.append(Change(self.index, path))
        return True

    def refresh(self, path: Path, expires_s: float, now_s: float) -> bool:
        node = self.nodes.get(path)
        if node is None or node.value is None:
            return False
        self.index += 1
        self.nodes[path] = Node(node.value, self.index, expires_s, now_s)
        return True

    def remove(self, path: Path) -> bool:
        if path not in self.nodes:
            return False
        self.index += 1
        removed = frozenset(one for one in self.nodes if is_within(one, path))
        self.nodes = {one: node for one, node in self.nodes.items() if one not in removed}
        self.changes.append(Change(self.index, path, removed))
        return True

    def expire(self, now_s: float) -> int:
        """Return the number of events."""
        ends = ((node.expires_s, path) for path, node in self.nodes.items() if node.expires_s)
        return sum(self.remove(path) for expires_s, path in sorted(ends) if expires_s <= now_s)

    def read_raw(self, path: Path, *, is_listing: bool) -> bytes | int:
        """Return the body or the error code."""
        node = self.nodes.get(path)
        if self.is_below_file(path):
            return 104
        if node is None:
            return 100
        if not is_listing:
            return 102 if node.value is None else node.value
        if node.value is not None:
            return 104
        return b"".join(
            _escape("/".join(one[len(path) :]).encode(), b"=") + b"=" + _escape(node.value) + b"\n"
            for one, node in sorted(self.nodes.items())
            if node.value is not None and is_visible(one, path)
        )

    def read_json(self, path: Path, *, is_recursive: bool, lenient_s: float) -> list[Any] | int:
        """Return the error code, or each node's key, value and modified index.

        The index is None for a key that was refreshed after `lenient_s`.
        """
        if path not in self.nodes:
            return 104 if self.is_below_file(path) else 100
        return [
            (
                "/".join(("", *one)),
                None if node.value is None else node.value.decode(errors="replace"),
                None if node.refreshed_s > lenient_s and one != path else node.modified,
            )
            for one, node in sorted(self.nodes.items())
            if is_visible(one, path) and (is_recursive or len(one) <= len(path) + 1)
        ]


def _escape(text: bytes, also: bytes = b"") -> bytes:
    named = {b"\\": rb"\\", b"\n": rb"\n", b"\r": rb"\r", b"\0": rb"\0000", also: rb"\0075"}
    return b"".join(named.get(bytes([byte]), bytes([byte])) for byte in text)
