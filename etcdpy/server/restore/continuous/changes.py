"""Collects the changes under a prefix while a backup is replayed, in both APIs."""

import os
from collections.abc import Callable
from typing import Final, NamedTuple

from etcdpy.mvcc.command import Command
from etcdpy.mvcc.encoded_kv import decode_kv, key_of
from etcdpy.mvcc.lease.requests import LeaseRevoke
from etcdpy.server.backup.objects import Segment
from etcdpy.server.restore.continuous.checkpoints import State
from etcdpy.server.restore.continuous.sparse import Scope, SparseReplayer
from etcdpy.tree import event as events
from etcdpy.tree.paths import KEYS_ROOT, below

#: A command that deletes more keys than this is reported as one change.
LISTED_DELETIONS_MAX: Final = 10


class Change(NamedTuple):
    """A change to `key`, or the deletion of `key_count` keys from `key` to `last_key`.

    `action` is `put`, `delete`, `expire` or `revoke`. A v2 directory's `key` ends with a slash, and
    its `key_count` includes all below it. That count is 0 if it is unknown.
    """

    api: str
    action: str
    key: bytes
    last_key: bytes = b""
    key_count: int = 1
    value_bytes: int | None = None
    lease: int = 0
    user: bytes = b""


class Changes(NamedTuple):
    """What one log entry did under the prefix. `revision` is the v3 revision after it."""

    time_ms: int
    log_index: int
    revision: int
    changes: list[Change]


def v2_path_of(prefix: str) -> bytes:
    """Return the internal path of a v2 key or directory."""
    names = os.fsencode(os.path.normpath(f"/{prefix}")).split(b"/")
    return b"/".join([KEYS_ROOT, *filter(None, names)])


class ChangeCollector:
    """Observes the replay of a state from `SparseLoader`, and reports each entry's changes."""

    def __init__(
        self, state: State, scope: Scope, path: bytes, report: Callable[[Changes], None]
    ) -> None:
        assert isinstance(state.replayer, SparseReplayer)
        self._state = state
        self._interval = scope.interval
        self._path = path
        self._report = report
        self._puts: list[Change] = []
        self._deletions: list[Change] = []  # the first ones
        self._deleted_count = 0
        self._lowest = self._highest = b""  # of the deleted keys
        self._events: list[events.Event] = []
        self._had_path = state.tree.find_node(path) is not None
        self._node_count = state.tree.usage.keys
        state.tree.journal = self._events
        state.replayer.on_version = self._on_version
        state.on_applied = self._on_applied

    def _on_version(self, command: Command, version: bytes) -> None:
        key = key_of(version)
        if self._interval is None or key not in self._interval:
            return
        pair, user = decode_kv(version), command.user
        if pair.version:
            size = len(pair.value)
            self._puts.append(Change("v3", "put", key, b"", 1, size, pair.lease, user))
            return
        self._lowest = min(self._lowest, key) if self._deleted_count else key
        self._highest = max(self._highest, key) if self._deleted_count else key
        self._deleted_count += 1
        if self._deleted_count <= LISTED_DELETIONS_MAX:
            action, lease, request = "delete", 0, command.decoded
            if isinstance(request, LeaseRevoke):  # only the leader's revocation has a term
                action, lease = "expire" if request.term else "revoke", request.id
            self._deletions.append(Change("v3", action, key, lease=lease, user=user))

    def _on_applied(self, index: int, segment: Segment) -> None:
        changes = self._take_v2() if self._events else self._take_v3()
        if changes:
            time_ms = next(time_ms for time_ms, mark in segment.marks if mark >= index)
            self._report(Changes(time_ms, index, self._state.store.revision, changes))

    def _take_v3(self) -> list[Change]:
        changes = self._deletions
        if self._deleted_count > LISTED_DELETIONS_MAX:
            count = self._deleted_count
            changes = [
                changes[0]._replace(key=self._lowest, last_key=self._highest, key_count=count)
            ]
        changes += self._puts
        self._puts, self._deletions, self._deleted_count = [], [], 0
        return changes

    def _take_v2(self) -> list[Change]:
        tree = self._state.tree
        removed_count = self._node_count - tree.usage.keys if len(self._events) == 1 else 0
        changes = [_change_of(one, removed_count) for one in self._events if self._concerns(one)]
        self._events.clear()
        self._had_path, self._node_count = tree.find_node(self._path) is not None, tree.usage.keys
        if len(changes) > LISTED_DELETIONS_MAX and all(one.key_count for one in changes):
            keys = sorted(one.key for one in changes)
            return [Change("v2", "expire", keys[0], keys[-1], len(keys))]
        return changes

    def _concerns(self, event: events.Event) -> bool:
        path = below(event.node.key)
        if path.startswith(below(self._path)):
            return not event.is_refresh
        is_above = below(self._path).startswith(path)
        return is_above and self._had_path and event.action in events.REMOVALS


def _change_of(event: events.Event, removed_count: int) -> Change:
    node = event.node
    key = node.key.removeprefix(KEYS_ROOT) + b"/" * node.is_dir
    if event.action not in events.REMOVALS:
        return Change("v2", "put", key, value_bytes=None if node.value is None else len(node.value))
    action = "expire" if event.action == events.EXPIRE else "delete"
    return Change("v2", action, key, key_count=removed_count if node.is_dir else 1)
