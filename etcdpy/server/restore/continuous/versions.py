"""The versions of a key before and after a request, in both APIs."""

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from etcdpy.base.lock_keys import is_lock_key
from etcdpy.tree import event as events
from etcdpy.tree.node import walk_paths
from etcdpy.tree.paths import KEYS_ROOT, below
from etcdpy.tree.tree import Tree

_IN_ORDER: Final = re.compile(rb"/\d{20}/?\Z")


class Version(NamedTuple):
    """A key's state. `limit` is its v3 lease, or its v2 expiration in ns, or 0 if it is permanent.

    `digest` is the value's hash. A v2 key has its `value`, and a v3 value is at `place` in a file.
    """

    digest: int
    limit: int
    value: bytes | None = None
    place: int = 0
    is_kubernetes: bool = False

    @property
    def content(self) -> tuple[int, int]:
        """The digest and the limit, which are equal in a version and in its restored copy."""
        return self.digest, self.limit


class Touch(NamedTuple):
    """What a request did to a key. `root` is the v2 node with which it was removed."""

    key: bytes
    before: Version | None
    after: Version | None
    root: bytes = b""

    @property
    def is_lock(self) -> bool:
        """Whether the key is named after its lease, as those of locks and elections are."""
        old = self.before
        if old is None:
            return False
        return is_lock_key(self.key, old.limit, is_empty=old.digest == hash(b""))

    @property
    def is_in_order(self) -> bool:
        """Whether the v2 API has named the key."""
        return self.key == self.root and _IN_ORDER.search(self.key) is not None

    def without_values(self) -> Touch:
        """Return a copy that has only the digests of a v2 key's values."""
        old = Version(self.before.digest, self.before.limit) if self.before else None
        new = Version(self.after.digest, self.after.limit) if self.after else None
        return Touch(self.key, old, new, self.root)

    def concerns(self, api: str, prefix: bytes) -> bool:
        """Return whether the key has a prefix, or in v2 is at, above or below that path."""
        if api == "v3":
            return self.key.startswith(prefix)
        path = below(self.key.rstrip(b"/"))
        return path.startswith(below(prefix)) or prefix.startswith(path)

    def overwrites(self, api: str) -> bool:
        """Return whether an existing key was changed, other than by extending its TTL."""
        old, new = self.before, self.after
        if old is None or new is None:
            return False
        is_renewal = api == "v2" and 0 < old.limit < new.limit
        return old.digest != new.digest or (old.limit != new.limit and not is_renewal)


def directory_of(key: bytes) -> bytes:
    """Return the directory that holds a key or a directory, with its final slash."""
    return key[: key.rfind(b"/", 0, -1) + 1]


def directories_above(key: bytes) -> Iterator[bytes]:
    """Yield the directories above a v2 node, the nearest first, without the root."""
    while len(key := directory_of(key)) > 1:
        yield key


class TreeCopy:
    """Follows the v2 nodes at, above and below a path.

    The copy is needed because the event of a removal omits what the directory held.
    A directory's key ends with a slash. Values are shared with the tree.
    """

    def __init__(self, tree: Tree, path: bytes) -> None:
        self.versions: dict[bytes, Version] = {}
        self._children: dict[bytes, set[bytes]] = {}
        self._path = below(path).removeprefix(KEYS_ROOT)
        for key in (*directories_above(self._path), self._path):
            node = tree.find_node(KEYS_ROOT + key[:-1])
            if node is None:
                continue
            nodes = [(KEYS_ROOT + key[:-1], node)]
            if key == self._path and node.children:
                nodes += walk_paths(node, path)
            for node_path, copied_node in nodes:
                value = copied_node.value if copied_node.children is None else None
                name = node_path.removeprefix(KEYS_ROOT)
                if value is None:
                    name += b"/"
                if name != b"/":
                    self._put(name, Version(hash(value), copied_node.expiration_ns or 0, value))

    def apply(self, event: events.Event) -> Iterator[Touch]:
        """Follow an event, and yield what it did, parents first."""
        node = event.node
        key = node.key.removeprefix(KEYS_ROOT)
        if node.is_dir:
            key += b"/"
        is_inside = below(key.rstrip(b"/")).startswith(self._path)
        if not node.key.startswith(below(KEYS_ROOT)):
            return
        if event.action in events.REMOVALS:
            yield from self._remove(key)
        elif is_inside or (node.is_dir and self._path.startswith(key)):
            for parent in reversed(list(directories_above(key))):
                if parent not in self.versions:
                    yield self._put(parent, Version(hash(None), 0))
            if node.is_dir:
                yield from self._remove(key[:-1])  # a directory can replace a key
            value = None if node.is_dir else node.value or b""
            touch = self._put(key, Version(hash(value), node.expiration_ns or 0, value))
            if is_inside:
                yield touch

    def _put(self, key: bytes, version: Version) -> Touch:
        touch = Touch(key, self.versions.get(key), version)
        self.versions[key] = version
        self._children.setdefault(directory_of(key), set()).add(key)
        return touch

    def _remove(self, root: bytes) -> Iterator[Touch]:
        if root in self.versions:
            self._children[directory_of(root)].remove(root)
            keys = [root]
            while keys:
                key = keys.pop()
                keys += self._children.pop(key, ())
                yield Touch(key, self.versions.pop(key), None, root)
