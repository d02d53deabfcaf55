"""News: what watchers have to hear, and how a change becomes news for those whom it concerns."""

from typing import Final

from etcdpy.mvcc.store import Store
from etcdpy.mvcc.version import is_tombstone, key_of, mod_revision, read_version
from etcdpy.mvcc.watch.group_index import GroupIndex
from etcdpy.mvcc.watch.groups import NO_DELETES, NO_PUTS, WITH_PREV_KV, Watcher, WatcherGroup
from etcdpy.pb.requests import EVENT_DELETE
from etcdpy.pb.tags import EVENT_PREV_KV, EVENT_TYPE, WATCH_RESPONSE_EVENTS
from etcdpy.pb.wire import number_field, read_varint, varint

#: An event's first field where the key was deleted; it is missing for a put.
_DELETED: Final = number_field(EVENT_TYPE, EVENT_DELETE)


class EventBatch:
    """What some watchers have to hear: `events`, each as field 11 of a WatchResponse.

    `revision` is for the header.  The events are all that the revisions `[since, until)` have for
    these watchers.  Where `compacted` is not 0 there are none, and the watchers have ended: what
    was to come next is compacted up to there.
    """

    __slots__ = ("compacted", "events", "revision", "since", "until", "watchers")

    def __init__(self, group: WatcherGroup, revision: int, compacted: int = 0) -> None:
        self.watchers: list[Watcher] = list(group.watchers)
        self.revision = revision
        self.since = group.since
        self.until = group.next
        self.events = group.events
        self.compacted = compacted


def distribute(index: GroupIndex, store: Store, version: bytes) -> list[WatcherGroup]:
    """Give a change to those whom it concerns, and return them; it is encoded once for all.

    `store` has the change in its next revision or in its history.  Raises: NotAtHandError before
    anybody has it, if it is old and somebody wishes the version before it.
    """
    found = index.find(key_of(version))
    if not found:
        return found
    is_deleted = is_tombstone(version)
    excluded_by = NO_DELETES if is_deleted else NO_PUTS
    matched, options = [], 0
    for group in found:
        if not group.options & excluded_by:
            matched.append(group)
            options |= group.options
    plain = with_prev_kv = b""
    if options & WITH_PREV_KV:
        with_prev_kv = new_event(version, _find_prev_kv(store, version), is_tombstone=is_deleted)
    for group in matched:
        event = with_prev_kv
        if not group.options & WITH_PREV_KV:
            event = plain = plain or new_event(version, None, is_tombstone=is_deleted)
        group.events.append(event)
        group.size_bytes += len(event)
    return matched


def new_event(version: bytes, prev_kv: bytes | None, *, is_tombstone: bool) -> bytes:
    """Return an event as field 11 of a WatchResponse; `prev_kv` is the version before it."""
    if prev_kv is None and not is_tombstone:
        return WATCH_RESPONSE_EVENTS + varint(len(version)) + version
    parts = [_DELETED, version] if is_tombstone else [version]
    if prev_kv is not None:
        parts += (EVENT_PREV_KV, prev_kv[1:])
    return b"".join([WATCH_RESPONSE_EVENTS, varint(sum(map(len, parts))), *parts])


def event_revision(event: bytes) -> int:
    """Return the revision of an event as `new_event` encodes it."""
    at = read_varint(event, 1)[1]
    return mod_revision(event[at + len(_DELETED) if event.startswith(_DELETED, at) else at :])


def _find_prev_kv(store: Store, version: bytes) -> bytes | None:
    """Return the key's version one revision earlier; none of a new key or of what is compacted."""
    kv = read_version(version)
    before = kv.mod_revision - 1
    if kv.version == 1 or before < store.compacted:
        return None
    return store.find(kv.key, before)
