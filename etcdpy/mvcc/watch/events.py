"""News: what watchers have to hear, and how a change becomes news for those whom it concerns."""

from typing import Final

from etcdpy.mvcc.store import Store
from etcdpy.mvcc.version import is_deletion, key_of, mod_revision, read_version
from etcdpy.mvcc.watch.group_index import AudienceIndex
from etcdpy.mvcc.watch.groups import NO_DELETES, NO_PUTS, WITH_FORMER, Audience, Watcher
from etcdpy.pb.wire import read_varint, varint

#: An event's first field where the key was deleted; it is missing for a put.
_DELETED: Final = b"\x08\x01"


class News:
    """What some watchers have to hear: `events`, each as field 11 of a WatchResponse.

    `revision` is for the header.  The events are all that the revisions `[since, until)` have for
    these watchers.  Where `compacted` is not 0 there are none, and the watchers have ended: what
    was to come next is compacted up to there.
    """

    __slots__ = ("compacted", "events", "revision", "since", "until", "watchers")

    def __init__(self, audience: Audience, revision: int, compacted: int = 0) -> None:
        self.watchers: list[Watcher] = list(audience.watchers)
        self.revision = revision
        self.since = audience.since
        self.until = audience.next
        self.events = audience.events
        self.compacted = compacted


def spread(index: AudienceIndex, store: Store, version: bytes) -> list[Audience]:
    """Give a change to those whom it concerns, and return them; it is encoded once for all.

    `store` has the change in its next revision or in its history.  Raises: NotAtHandError before
    anybody has it, if it is old and somebody wishes the version before it.
    """
    found = index.find(key_of(version))
    if not found:
        return found
    is_deleted = is_deletion(version)
    unwished = NO_DELETES if is_deleted else NO_PUTS
    told, wishes = [], 0
    for audience in found:
        if not audience.wishes & unwished:
            told.append(audience)
            wishes |= audience.wishes
    plain = whole = b""
    if wishes & WITH_FORMER:
        whole = new_event(version, _former(store, version), is_deletion=is_deleted)
    for audience in told:
        event = whole
        if not audience.wishes & WITH_FORMER:
            event = plain = plain or new_event(version, None, is_deletion=is_deleted)
        audience.events.append(event)
        audience.size_bytes += len(event)
    return told


def new_event(version: bytes, former: bytes | None, *, is_deletion: bool) -> bytes:
    """Return an event as field 11 of a WatchResponse; `former` is the version before it."""
    if former is None and not is_deletion:
        return b"\x5a" + varint(len(version)) + version
    parts = [_DELETED, version] if is_deletion else [version]
    if former is not None:
        parts += (b"\x1a", former[1:])
    return b"".join([b"\x5a", varint(sum(map(len, parts))), *parts])


def event_revision(event: bytes) -> int:
    """Return the revision of an event as `new_event` encodes it."""
    at = read_varint(event, 1)[1]
    return mod_revision(event[at + len(_DELETED) if event.startswith(_DELETED, at) else at :])


def _former(store: Store, version: bytes) -> bytes | None:
    """Return the key's version one revision earlier; none of a new key or of what is compacted."""
    kv = read_version(version)
    before = kv.mod_revision - 1
    if kv.version == 1 or before < store.compacted:
        return None
    return store.find(kv.key, before)
