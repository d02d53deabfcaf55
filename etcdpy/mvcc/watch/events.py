"""Encodes changes as watch events, and collects them in batches."""

from typing import Final

from etcdpy.mvcc.encoded_kv import (
    TOMBSTONE_OVERHEAD_BYTES_MAX,
    is_tombstone,
    key_of,
    key_version,
    mod_revision,
)
from etcdpy.mvcc.store import Store
from etcdpy.mvcc.watch.group_index import GroupIndex
from etcdpy.mvcc.watch.groups import NO_DELETES, NO_PUTS, WITH_PREV_KV, Watcher, WatcherGroup
from etcdpy.pb.requests import EVENT_DELETE
from etcdpy.pb.tags import EVENT_PREV_KV, EVENT_TYPE, WATCH_RESPONSE_EVENTS
from etcdpy.pb.wire import number_field, read_varint, varint

#: The `type` field of a DELETE event. A PUT event omits it.
_DELETED: Final = number_field(EVENT_TYPE, EVENT_DELETE)


class EventBatch:
    """Events for a set of watchers, each encoded as the `events` field of a WatchResponse.

    The batch has all of the watchers' events in the revisions `[since, until)`. `revision` goes
    into the response header. If `compacted` is not 0, the batch has no events and cancels the
    watchers, because the history that they need is compacted up to that revision.
    """

    __slots__ = ("compacted", "events", "revision", "since", "size_bytes", "until", "watchers")

    def __init__(self, group: WatcherGroup, revision: int, compacted: int = 0) -> None:
        self.watchers: list[Watcher] = list(group.watchers)
        self.revision = revision
        self.since = group.since
        self.until = group.next
        self.events = group.events
        self.size_bytes = group.size_bytes
        self.compacted = compacted

    def extend(self, events: list[bytes], size_bytes: int, revision: int) -> None:
        """Append the watchers' next events, which end with `revision`, the store's newest."""
        self.events += events
        self.size_bytes += size_bytes
        self.revision = revision
        self.until = revision + 1


def distribute(
    index: GroupIndex, store: Store, encoded_kv: bytes, serial: int, replaced: bytes | None = None
) -> list[WatcherGroup]:
    """Append the event for a change to every matching group, and return those groups.

    The event is encoded once and shared. The change must be in the uncommitted revision of `store`
    or in its history. `serial` is its serial number. For an uncommitted change, `replaced` is the
    entry that it replaced, if any.
    Raises: CacheMissError if a group wants `prev_kv` and that version is not in memory. No group
        has been changed in that case.
    """
    watching = index.find(key_of(encoded_kv))
    if not watching:
        return watching
    is_deleted = is_tombstone(encoded_kv)
    excluded_by = NO_DELETES if is_deleted else NO_PUTS
    matched = []
    options = 0
    for group in watching:
        if not group.options & excluded_by:
            matched.append(group)
            options |= group.options
    plain = with_prev_kv = b""
    if options & WITH_PREV_KV:
        prev_kv = _find_prev_kv(store, encoded_kv, serial, replaced)
        with_prev_kv = new_event(encoded_kv, prev_kv, is_tombstone=is_deleted)
    for group in matched:
        if group.options & WITH_PREV_KV:
            event = with_prev_kv
        else:
            if not plain:
                plain = new_event(encoded_kv, None, is_tombstone=is_deleted)
            event = plain
        group.events.append(event)
        group.size_bytes += len(event)
    return matched


def new_event(encoded_kv: bytes, prev_kv: bytes | None, *, is_tombstone: bool) -> bytes:
    """Encode an event as the `events` field of a WatchResponse."""
    kind = _DELETED if is_tombstone else b""
    size = len(kind) + len(encoded_kv)
    if prev_kv is None:
        return b"".join((WATCH_RESPONSE_EVENTS, varint(size), kind, encoded_kv))
    size += len(prev_kv)  # only its tag changes
    return b"".join(
        (WATCH_RESPONSE_EVENTS, varint(size), kind, encoded_kv, EVENT_PREV_KV, prev_kv[1:])
    )


def new_plain_events(versions: list[bytes], keys: list[bytes]) -> list[bytes]:
    """Encode many events without `prev_kv`, as `new_event` does. `keys` are those of `versions`."""
    heads = {size: WATCH_RESPONSE_EVENTS + varint(size) for size in set(map(len, versions))}
    # A larger version cannot be a tombstone, which saves a call for most versions.
    tombstone_bytes_max = max(map(len, keys)) + TOMBSTONE_OVERHEAD_BYTES_MAX
    return [
        new_event(version, None, is_tombstone=True)
        if (size := len(version)) <= tombstone_bytes_max and is_tombstone(version)
        else heads[size] + version
        for version in versions
    ]


def event_revision(event: bytes) -> int:
    """Return the revision of an event that `new_event` has encoded."""
    _, at = read_varint(event, 1)  # skips the tag and the size
    if event.startswith(_DELETED, at):
        at += len(_DELETED)
    return mod_revision(event[at:])


def _find_prev_kv(
    store: Store, encoded_kv: bytes, serial: int, replaced: bytes | None
) -> bytes | None:
    """Return the key's previous version, or None if the key is new or that version is compacted."""
    if serial == store.revisions.end:  # the first change of the uncommitted revision
        return None if replaced is None else store.engine.load(replaced)
    before = mod_revision(encoded_kv) - 1
    if before < store.compacted or (not is_tombstone(encoded_kv) and key_version(encoded_kv) == 1):
        return None
    if replaced is None or mod_revision(replaced) > before:
        replaced = store.find_replaced(serial, before + 1)
    return None if replaced is None else store.engine.load(replaced)
