"""Compares a store that was read back from disk with the source, version by version.

The source's database is read again, without the code that built the store. Both sides are in the
order of revisions, so this is one merge in constant memory. The store may lack only what a
compaction has made unreadable.
"""

import hashlib
import struct
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from etcdpy.base.go.gotext import go_value
from etcdpy.cli.importing.database import Database
from etcdpy.cli.importing.errors import DifferenceError
from etcdpy.mvcc.encoded_kv import (
    is_tombstone,
    key_of,
    mod_revision,
    strip_tag_and_length,
)
from etcdpy.mvcc.engine.core import FIRST_SERIAL
from etcdpy.mvcc.store import Store
from etcdpy.pb.fields import read_fields
from etcdpy.pb.kv_pb2 import KeyValue

_PLACE: Final = struct.Struct(">qxq")
_DELETED: Final = b""


class Change(NamedTuple):
    """A put or a deletion. `digest` covers the value and all metadata; a deletion has none."""

    revision: int
    sub_revision: int
    key: bytes
    digest: bytes


def list_changes(store: Store, serial: int = FIRST_SERIAL) -> Iterator[Change]:
    """Yield the retained versions from a serial number on. The store's reader must block."""
    while serial < store.revisions.end:
        run = store.engine.read_run(serial, store.revisions.end)
        for sub_revision, version in zip(run.sub_revisions, run.versions, strict=True):
            digest = _DELETED if is_tombstone(version) else _digest(strip_tag_and_length(version))
            yield Change(mod_revision(version), sub_revision, key_of(version), digest)
        serial = run.next_serial


def list_database_changes(database: Database) -> Iterator[Change]:
    """Yield the entries of the key bucket. Raises: the errors of reading the database."""
    lease_ids = {0, *(read_fields(value).get(1, 0) for _, value in database.items(b"lease"))}
    for place, value in database.items(b"key"):
        # `--bump-revision` leaves an entry without a value.
        if not value:
            continue
        pair = KeyValue.FromString(value)
        # A deletion has a marker after its revision and sub-revision.
        digest = _DELETED if len(place) > _PLACE.size else _digest(value)
        if digest and pair.lease not in lease_ids:
            # A live key loses a lease that does not exist, so either form is right.
            pair.lease = 0
            digest += _digest(pair.SerializeToString())
        revision, sub_revision = _PLACE.unpack_from(place)
        yield Change(revision, sub_revision, pair.key, digest)


def compare(expected: Iterable[Change], store: Store) -> int:
    """Check that `store` has the `expected` versions, and count them. Raises: DifferenceError."""
    stored = list_changes(store)
    stored_change = next(stored, None)
    # The puts that a compaction has dropped, as revisions by the hash of the key. Each must be
    # superseded by a later change up to the compacted revision.
    dropped: dict[int, int] = {}
    version_count = live_count = 0
    for change in expected:
        if dropped and change.revision <= store.compacted:
            dropped.pop(hash(change.key), None)
        newest = store.live.find(change.key)
        newest_revision = 0 if newest is None else mod_revision(newest)
        if 0 < newest_revision < change.revision:
            raise _difference(change, "is not the key's current state")
        # The first two fields are the position in the history, and the third is the key.
        if stored_change is not None and stored_change[:2] <= change[:2]:
            is_same_change = stored_change[:3] == change[:3]
            if not is_same_change or not _is_among(stored_change.digest, change.digest):
                raise _difference(stored_change, "differs from the source")
            version_count += 1
            if newest_revision == change.revision:
                live_count += 1
            stored_change = next(stored, None)
        elif change.revision > store.compacted:
            raise _difference(change, "is missing")
        elif change.digest:
            dropped[hash(change.key)] = change.revision
    if stored_change is not None:
        raise _difference(stored_change, "is not in the source")
    if dropped:
        raise DifferenceError(f"the key of revision {min(dropped.values())} is missing")
    if live_count < len(store.live):
        raise DifferenceError("the new directory has keys without a version")
    return version_count


def _is_among(digest: bytes, allowed: bytes) -> bool:
    """`allowed` is one digest, or two in a row for a key whose lease does not exist."""
    return digest == allowed or (digest != _DELETED and digest in allowed)


def _digest(data: bytes) -> bytes:
    return hashlib.sha1(data, usedforsecurity=False).digest()


def _difference(change: Change, problem: str) -> DifferenceError:
    return DifferenceError(
        f"key {go_value(change.key):.200} at revision {change.revision} {problem}"
    )
