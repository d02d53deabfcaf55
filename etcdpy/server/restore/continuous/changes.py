"""Collects the changes under a prefix while a backup is replayed, in both APIs."""

import os
from collections.abc import Callable, Iterator, Sequence
from enum import Enum
from typing import Final, NamedTuple

from etcdpy.base.deletion_runs import KUBERNETES_ROOT, family_of
from etcdpy.cluster.apply.entries import HEADER_BYTES
from etcdpy.consensus.messages import Entry, EntryKind
from etcdpy.mvcc import command as v3
from etcdpy.mvcc import machine as keys_machine
from etcdpy.mvcc.command import Command
from etcdpy.mvcc.encoded_kv import decode_kv, key_of
from etcdpy.mvcc.lease.requests import LeaseRevoke
from etcdpy.pb.requests import DeleteRangeRequest
from etcdpy.pb.txn import TxnRequest
from etcdpy.server.backup.objects import Segment
from etcdpy.server.restore.continuous.checkpoints import State
from etcdpy.server.restore.continuous.sparse import Scope, SparseReplayer
from etcdpy.server.restore.continuous.versions import Touch, TreeCopy, Version
from etcdpy.tree import command as v2
from etcdpy.tree import event as events
from etcdpy.tree import machine as tree_machine
from etcdpy.tree.paths import KEYS_ROOT, below

#: A command that deletes more keys than this is reported as one change.
LISTED_DELETIONS_MAX: Final = 10

#: How Kubernetes' objects begin, under any prefix: in protobuf, in JSON, and encrypted.
_OBJECT_STARTS: Final = (b"k8s\0", b'{"apiVersion":', b'{"kind":', b"k8s:enc:")

#: What the entries of one run of deletions share: the API, the keys' family, and the user.
RunName = tuple[str, bytes, bytes]


class Manner(Enum):
    """How a request chose its keys."""

    SINGLE = "one key, by name"
    COMPARED = "any keys, after a comparison"
    BULK = "a range, a directory, or several keys"
    REVOKE = "the keys of a lease"
    EXPIRE = "the keys whose lease or TTL has passed"


class Change(NamedTuple):
    """A change to `key`, or the deletion of `key_count` keys from `key` to `last_key`.

    `action` is `put`, `delete`, `expire` or `revoke`. A v2 directory's `key` ends with a slash, and
    its `key_count` includes all below it. That count is 0 if it is unknown. Only v2 has
    `modified_index` and `ttl_s`. The values are kept only on request, and for a single key.
    """

    api: str
    action: str
    key: bytes
    last_key: bytes = b""
    key_count: int = 1
    value_bytes: int | None = None
    lease: int = 0
    user: bytes = b""
    modified_index: int | None = None
    ttl_s: int | None = None
    prev_value: bytes | None = None
    value: bytes | None = None


class Changes(NamedTuple):
    """What one log entry did under the prefix. `revision` is the v3 revision after it.

    `marked` are the objects that Kubernetes has begun to delete. `run` is None if the entry neither
    deletes nor marks, or is complete in itself, as the deletion of a range or a directory is.
    `target` is the start of a deleted range, or a deleted directory.
    """

    time_ms: int
    log_index: int
    revision: int
    changes: list[Change]
    deleted: list[bytes]
    marked: list[bytes]
    run: RunName | None
    touches: Sequence[Touch] = ()
    manner: Manner = Manner.SINGLE
    target: bytes = b""

    @property
    def api(self) -> str:
        """`v2` or `v3`."""
        return self.changes[0].api

    @property
    def position(self) -> int:
        """The revision, or the log index of a v2 change, which creates no revision."""
        return self.revision if self.api == "v3" else self.log_index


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
        #: Stores the previous version of a v3 key, and returns its place.
        self.save: Callable[[bytes], int] | None = None
        #: Called with the API and each key that a request has tried in vain to delete.
        self.on_missed: Callable[[str, bytes], None] | None = None
        #: Whether each change gets the key's values before and after it.
        self.keeps_values = False
        self.tree_copy = TreeCopy(state.tree, path)
        self._touches: list[Touch] = []
        self._command: Command | None = None
        self._state = state
        self._interval = scope.interval
        self._path = path
        self._report = report
        self._puts: list[Change] = []
        #: The current entry's v3 deletions, up to `LISTED_DELETIONS_MAX`. `_deleted` has all keys.
        self._deletions: list[Change] = []
        self._deleted = list[bytes]()
        self._marked = list[bytes]()
        self._marks = state.replayer.marks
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
        pair = decode_kv(version)
        user = command.user
        previous = None if pair.version == 1 else self._load_previous(key)
        before = None if previous is None else self._version_of(previous)
        prev_value = decode_kv(previous).value if previous and self.keeps_values else None
        after = Version(hash(pair.value), pair.lease) if pair.version else None
        if before or after:
            self._touches.append(Touch(key, before, after))
        self._command = command
        if pair.version:
            put = Change("v3", "put", key, value_bytes=len(pair.value), lease=pair.lease, user=user)
            if self.keeps_values:
                put = put._replace(prev_value=prev_value, value=pair.value)
            self._puts.append(put)
            if self._marks.get(key) == pair.mod_revision:
                self._marked.append(key)
            return
        self._deleted.append(key)
        if len(self._deleted) <= LISTED_DELETIONS_MAX:
            action = "delete"
            lease = 0
            request = command.decoded
            if isinstance(request, LeaseRevoke):  # only the leader's revocation has a term
                action = "expire" if request.term else "revoke"
                lease = request.id
            deletion = Change("v3", action, key, lease=lease, user=user, prev_value=prev_value)
            self._deletions.append(deletion)

    def _load_previous(self, key: bytes) -> bytes | None:
        """Read the version that the current revision has replaced. No compaction is that recent."""
        store = self._state.store
        entries = store.page(key, key + b"\0", store.revision - 1, 1).kvs
        return store.engine.load(entries[0]) if entries else None

    def _version_of(self, encoded: bytes) -> Version:
        pair = decode_kv(encoded)
        is_object = pair.key.startswith(KUBERNETES_ROOT) or pair.value.startswith(_OBJECT_STARTS)
        place = self.save(encoded) if self.save else 0
        return Version(hash(pair.value), pair.lease, place=place, is_kubernetes=is_object)

    def _on_applied(self, index: int, segment: Segment) -> None:
        if self._events:
            manner, target = _manner_of_event(self._events[0])
            changes = self._take_v2()
        else:
            manner, target = _manner_of_command(self._command, len(self._touches))
            changes = self._take_v3()
        touches = self._touches
        self._touches = []
        self._command = None
        if not changes:
            if self.on_missed is not None:
                entry = segment.entries[index - segment.entries[0].index]
                for api, key in _keys_to_delete(entry):
                    self.on_missed(api, key)
            return
        time_ms = next(time_ms for time_ms, mark in segment.marks if mark >= index)
        first = changes[0]
        keys = self._deleted or self._marked
        run = None
        if keys and first.action in ("put", "delete") and not target:
            run = first.api, family_of(min(keys)), first.user
        deleted = self._deleted
        marked = self._marked
        self._deleted = []
        self._marked = []
        revision = self._state.store.revision
        self._report(
            Changes(
                time_ms, index, revision, changes, deleted, marked, run, touches, manner, target
            )
        )

    def _take_v3(self) -> list[Change]:
        changes = self._deletions
        keys = self._deleted
        if len(keys) > LISTED_DELETIONS_MAX:
            summary = changes[0]._replace(key=min(keys), last_key=max(keys), key_count=len(keys))
            changes = [summary._replace(prev_value=None)]
        changes += self._puts
        self._puts = []
        self._deletions = []
        return changes

    def _take_v2(self) -> list[Change]:
        tree = self._state.tree
        removed_count = self._node_count - tree.usage.keys if len(self._events) == 1 else 0
        changes = [
            _change_of(event, removed_count, keeps_values=self.keeps_values)
            for event in self._events
            if self._concerns(event)
        ]
        self._touches = [touch for event in self._events for touch in self.tree_copy.apply(event)]
        self._events.clear()
        self._deleted = [change.key for change in changes if change.action != "put"]
        self._had_path = tree.find_node(self._path) is not None
        self._node_count = tree.usage.keys
        if len(changes) > LISTED_DELETIONS_MAX and all(change.key_count for change in changes):
            keys = sorted(change.key for change in changes)
            return [Change("v2", "expire", keys[0], keys[-1], len(keys))]
        return changes

    def _concerns(self, event: events.Event) -> bool:
        path = below(event.node.key)
        if path.startswith(below(self._path)):
            old_expiration_ns = event.prev_node.expiration_ns if event.prev_node else None
            is_renewal = old_expiration_ns and old_expiration_ns <= (event.node.expiration_ns or 0)
            return not (event.is_refresh and is_renewal)
        is_above = below(self._path).startswith(path)
        return is_above and self._had_path and event.action in events.REMOVALS


def _manner_of_event(event: events.Event) -> tuple[Manner, bytes]:
    if event.action == events.EXPIRE:
        return Manner.EXPIRE, b""
    if event.action in (events.COMPARE_AND_DELETE, events.COMPARE_AND_SWAP):
        return Manner.COMPARED, b""
    if event.action == events.DELETE and event.node.is_dir:
        return Manner.BULK, event.node.key.removeprefix(KEYS_ROOT)
    return Manner.SINGLE, b""


def _manner_of_command(command: Command | None, key_count: int) -> tuple[Manner, bytes]:
    request = command.request if command else None
    if isinstance(request, LeaseRevoke):
        return Manner.EXPIRE if request.term else Manner.REVOKE, b""
    if isinstance(request, DeleteRangeRequest) and request.range_end:
        return Manner.BULK, request.key
    if isinstance(request, TxnRequest) and request.compare:
        return Manner.COMPARED, b""
    return Manner.BULK if key_count > 1 else Manner.SINGLE, b""


def _keys_to_delete(entry: Entry) -> Iterator[tuple[str, bytes]]:
    """Yield the single keys that an entry asks to delete."""
    if entry.kind == EntryKind.CONF_CHANGE or len(entry.data) <= HEADER_BYTES:
        return
    machine = entry.data[HEADER_BYTES - 1]
    data = entry.data[HEADER_BYTES:]
    if machine == keys_machine.NUMBER and data[0] in (v3.DELETE_RANGE, v3.TXN):
        request = v3.decode(data).request
        operations = request.success if isinstance(request, TxnRequest) else [request]
        for operation in operations:
            if isinstance(operation, DeleteRangeRequest) and not operation.range_end:
                yield "v3", operation.key
    elif machine == tree_machine.NUMBER:
        command = v2.decode(data)
        if command.kind in (v2.CommandKind.DELETE, v2.CommandKind.COMPARE_AND_DELETE):
            yield "v2", command.path.removeprefix(KEYS_ROOT)


def _change_of(event: events.Event, removed_count: int, *, keeps_values: bool) -> Change:
    node = event.node
    key = node.key.removeprefix(KEYS_ROOT)
    if node.is_dir:
        key += b"/"
    if event.action in events.REMOVALS:
        action = "expire" if event.action == events.EXPIRE else "delete"
        change = Change("v2", action, key, key_count=removed_count if node.is_dir else 1)
    else:
        value_bytes = None if node.value is None else len(node.value)
        ttl_s = None if node.expiration_ns is None else node.ttl_s
        change = Change("v2", "put", key, value_bytes=value_bytes, ttl_s=ttl_s)
    if keeps_values:
        prev_value = event.prev_node.value if event.prev_node else None
        change = change._replace(prev_value=prev_value, value=node.value)
    return change._replace(modified_index=node.modified_index)
