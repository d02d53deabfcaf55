"""Builds the v3 store from a snapshot file of etcd or etcdpy, in one sequential pass.

Values go to the engine as they are read, so memory holds little more than the key index.
Source: spec/v3/snapshot-file.md section 3.
"""

import hashlib
import logging
import struct
from collections.abc import Callable, Collection, Iterator
from pathlib import Path
from typing import Final, NamedTuple

from google.protobuf.message import DecodeError

from etcdpy.base.bolt.reader import BoltFile
from etcdpy.base.errors import ContentError
from etcdpy.base.go.gotext import go_quote_bytes, go_value
from etcdpy.base.logs import fields
from etcdpy.mvcc.auth.permissions import Permission
from etcdpy.mvcc.auth.users import User, Users
from etcdpy.mvcc.encoded_kv import key_of, lease_of, new_tombstone, strip_tag_and_length
from etcdpy.mvcc.engine.core import Engine
from etcdpy.mvcc.etcd_layout import TOMBSTONE
from etcdpy.mvcc.snapshot import rows
from etcdpy.mvcc.snapshot.builder import StoreBuilder, WriteBatches
from etcdpy.mvcc.store import FIRST_REVISION, NOT_COMPACTED, Store
from etcdpy.pb import auth_pb2, tags
from etcdpy.pb.kv_pb2 import KeyValue
from etcdpy.pb.wire import Reader, length_delimited

log = logging.getLogger("etcdpy.snapshot")

KEY_BUCKET: Final = b"key"
_REVISION: Final = struct.Struct(">qxq")
#: The exceptions that reading an invalid snapshot file can raise.
INVALID_SNAPSHOT_ERRORS: Final = (
    OSError,
    LookupError,
    ValueError,
    OverflowError,
    struct.error,
    ContentError,
    DecodeError,
)
_DIGEST_BYTES: Final = 32
#: A file whose size is a multiple of this has no trailing hash.
_PAGE_UNIT: Final = 512


class RestoredStore(NamedTuple):
    """A store, and the revision of the empty entry of its last `--bump-revision`, or 0."""

    store: Store
    bumped: int


class SnapshotFileReader:
    """Reads the store in a snapshot file. The methods raise any of `INVALID_SNAPSHOT_ERRORS`."""

    def __init__(self, file: BoltFile, index: int, bump: int = 0) -> None:
        """`index` is the Raft index to record for the restored leases and users.

        `bump` is added to the revision, and all earlier history is then compacted.
        """
        self._file = file
        self._index = index
        self._compacted = last_revision(file) + bump if bump else compact_revision(file)
        self._bumped = self._compacted if bump else 0
        self._leases = [_lease_of(value, index) for _, value in file.items(b"lease")]
        # The live keys whose lease is not in the file, with the places of their last versions.
        self._orphans: dict[bytes, bytes] = {}

    @property
    def orphans(self) -> Collection[bytes]:
        """The keys that `read` has stored without their lease, because the file lacks it."""
        return self._orphans.keys()

    def read(
        self, new_engine: Callable[[], Engine] = Engine, write: WriteBatches | None = None
    ) -> RestoredStore:
        """Build the store. Without `write`, all versions stay in memory.

        A file rarely has a key whose lease is missing, so such keys are only searched for once
        the store has turned out to be inconsistent. It is then built again, in a new engine.
        """
        builder, revision = self._load(new_engine(), write)
        try:
            return RestoredStore(builder.finish(revision, self._compacted), self._bumped)
        except ValueError:
            self._orphans = self._find_orphans()
            if not self._orphans:
                raise
        del builder  # releases the first index and its files
        builder, revision = self._load(new_engine(), write)
        return RestoredStore(builder.finish(revision, self._compacted), self._bumped)

    def _load(self, engine: Engine, write: WriteBatches | None) -> tuple[StoreBuilder, int]:
        """Feed the whole file to a builder, and return it with the last revision."""
        file = self._file
        first = self._first_revision()
        builder = StoreBuilder(first, engine, write)
        last = first - 1
        builder.state.feed((rows.LEASES, self._leases))
        builder.state.feed((rows.USERS, users_in(file, self._index).records()))
        builder.state.feed((rows.ALARMS, [_alarm_of(key) for key, _ in file.items(b"alarm")]))
        for place, version in versions_in(file):
            revision, sub_revision = _REVISION.unpack_from(place)
            last = max(last, revision)
            if not version:
                if revision <= self._compacted:
                    self._bumped = max(self._bumped, revision)
                continue
            if self._orphans and self._orphans.get(key_of(version)) == place:
                version = _without_lease(version)  # noqa: PLW2901 - the original must not be used
            if revision >= first:
                builder.add_change(version)
            elif 0 <= sub_revision < 1 << 32:
                builder.add_base(version, sub_revision)
            else:
                raise ValueError(f"the version of {go_value(key_of(version))} is out of place")
        return builder, last

    def _first_revision(self) -> int:
        """Return the first revision whose changes are kept. Of older ones, only live keys are."""
        low = _REVISION.pack(max(self._compacted, 0), 0)
        for place, value in self._file.items(KEY_BUCKET, low):
            if value or revision_of(place) > self._compacted:
                return revision_of(place)
        return max(self._compacted, FIRST_REVISION) + 1

    def _find_orphans(self) -> dict[bytes, bytes]:
        lease_ids = {lease_id for lease_id, *_ in self._leases}
        lease_ids.add(0)  # a key without a lease is no orphan
        orphans: dict[bytes, bytes] = {}
        for place, version in versions_in(self._file):
            if version and lease_of(version) not in lease_ids:
                orphans[key_of(version)] = place
            elif version and orphans:
                orphans.pop(key_of(version), None)
        return orphans


def revision_of(place: bytes) -> int:
    """Return the revision in a *place*, which is the key of an entry in the key bucket."""
    revision: int = _REVISION.unpack_from(place)[0]
    return revision


def versions_in(file: BoltFile) -> Iterator[tuple[bytes, bytes]]:
    """Yield the place and the version of each entry. The entry of a bump has an empty version."""
    for place, value in file.items(KEY_BUCKET):
        if len(place) > _REVISION.size and place.endswith(TOMBSTONE):
            yield place, new_tombstone(KeyValue.FromString(value).key, revision_of(place))
        elif value:
            yield place, length_delimited(tags.RANGE_RESPONSE_KVS, value)
        else:
            yield place, b""


def compact_revision(file: BoltFile) -> int:
    """Return the compacted revision, including a compaction that was scheduled but not finished."""
    meta = dict(file.items(b"meta"))
    names = (b"finishedCompactRev", b"scheduledCompactRev")
    return max(
        (revision_of(meta[name]) for name in names if name in meta),
        default=NOT_COMPACTED,
    )


def last_revision(file: BoltFile) -> int:
    """Return the newest revision, to which `--bump-revision` is added.

    As in etcd, it is 0 if nothing was ever written. It is never below the compacted revision: etcd
    3.4 and earlier can save a file that has no entry at the compacted revision. Adding the bump
    to the last entry's revision could then reuse revision numbers.
    """
    place = file.find_last_key(KEY_BUCKET)
    compacted = compact_revision(file)
    last = 0 if place is None else revision_of(place)
    return max(last, compacted) if compacted > FIRST_REVISION else last


def _without_lease(version: bytes) -> bytes:
    """Return a version without its lease, which is missing from the snapshot file, and log that.

    As in etcd, the key stays until it is deleted. etcd also keeps showing the lease's ID, but
    etcdpy's store never refers to a lease that does not exist.
    """
    pair = KeyValue.FromString(strip_tag_and_length(version))
    event = "failed to attach a lease"
    lease = f"{pair.lease % 2**64:016x}"
    key = go_quote_bytes(pair.key).decode("utf-8", "replace")
    extra = fields(event, lease_id=lease, key=key, error="lease not found")
    text = "%s: lease %s is not in the backup, so key %s is restored without a lease"
    log.warning(text, event, lease, key, extra=extra)
    pair.lease = 0
    return length_delimited(tags.RANGE_RESPONSE_KVS, pair.SerializeToString())


def _lease_of(data: bytes, index: int) -> tuple[int, int, int, int]:
    """Return a lease's row: ID, TTL, the log index of its grant, and its remaining TTL."""
    id_, ttl_s, remaining_s = _numbers_in(data, 3)
    return id_, ttl_s, index, remaining_s


def _alarm_of(data: bytes) -> tuple[int, int]:
    """Return an alarm's type and member ID."""
    member, kind = _numbers_in(data, 2)
    return kind, member % 2**64


def _numbers_in(data: bytes, count: int) -> list[int]:
    """Return the first `count` fields of a protobuf message that has only integer fields."""
    reader = Reader(data, "Lease")
    numbers = [0] * count
    while reader.next():
        numbers[reader.field - 1] = reader.number("number")
    return numbers


def users_in(file: BoltFile, index: int) -> Users:
    """Return the users and roles. Tokens issued before the restore become invalid."""
    users = Users()
    auth = dict(file.items(b"auth"))
    users.is_enabled = auth.get(b"authEnabled", b"\0") != b"\0"
    users.revision = int.from_bytes(auth.get(b"authRevision", b"\1"), "big")
    for name, value in file.items(b"authRoles"):
        users.roles[name] = [
            Permission(permission.key, permission.range_end, permission.permType)
            for permission in auth_pb2.Role.FromString(value).keyPermission
        ]
    for name, value in file.items(b"authUsers"):
        saved_user = auth_pb2.User.FromString(value)
        user = User(
            name, saved_user.password, index, has_no_password=saved_user.options.no_password
        )
        user.roles = [role.encode() for role in saved_user.roles]
        users.by_name[name] = user
    return users


def has_digest(path: Path) -> bool:
    """Return whether the file's size shows that it ends with a hash. Raises: OSError."""
    return path.stat().st_size % _PAGE_UNIT == _DIGEST_BYTES


def check_digest(path: Path) -> None:
    """Verify the SHA-256 hash at the end of the file. Raises: ValueError with etcd's message."""
    size = path.stat().st_size
    if not has_digest(path):
        raise ValueError("snapshot missing hash but --skip-hash-check=false")
    digest = hashlib.sha256()
    left = size - _DIGEST_BYTES
    with path.open("rb") as file:
        while left:
            data = file.read(min(left, 1 << 20))
            if not data:
                raise ValueError("the file was truncated while it was being read")
            digest.update(data)
            left -= len(data)
        saved_digest = file.read()
    if saved_digest != digest.digest():
        raise ValueError(
            f"expected sha256 {_decimal(saved_digest)}, got {_decimal(digest.digest())}"
        )


def _decimal(digest: bytes) -> str:
    return f"[{' '.join(map(str, digest))}]"
