"""Encoded KeyValue messages ("versions"): the state of a key at one revision, in wire format.

A version is an immutable KeyValue message, encoded as field 2 with its tag and length.
RangeResponse, PutResponse and Event all use that field, so a range response is a concatenation of
versions. A tombstone is a version with only the key and the revision, which is also what watchers
receive for a deletion. The two layouts are, with tags in hex and optional fields in parentheses:

    12 size  0a size key  10 create_revision  18 mod_revision  20 version
             (2a size value)  (30 lease)
    12 size  0a size key  18 mod_revision

Every function here is on a hot path and reads only the bytes that it needs.
"""

from collections.abc import Iterator
from typing import NamedTuple

from etcdpy.pb.tags import (
    KEY_VALUE_CREATE_REVISION,
    KEY_VALUE_CREATE_REVISION_BYTE,
    KEY_VALUE_KEY,
    KEY_VALUE_LEASE,
    KEY_VALUE_MOD_REVISION,
    KEY_VALUE_VALUE,
    KEY_VALUE_VALUE_BYTE,
    KEY_VALUE_VERSION,
    RANGE_RESPONSE_KVS,
)
from etcdpy.pb.wire import varint


class KeyValue(NamedTuple):
    """A decoded version. A tombstone has only `key` and `mod_revision`."""

    key: bytes
    create_revision: int
    mod_revision: int
    version: int
    value: bytes
    lease: int


def new_version(
    key: bytes, value: bytes, *, created: int, modified: int, number: int, lease: int
) -> bytes:
    """Encode a version from all of its fields."""
    head = b"".join(
        (
            KEY_VALUE_KEY,
            varint(len(key)),
            key,
            KEY_VALUE_CREATE_REVISION,
            varint(created),
            KEY_VALUE_MOD_REVISION,
        )
    )
    return _version(head, varint(modified), varint(number), value, lease)


def next_version(previous: bytes, value: bytes, revision: int, lease: int) -> bytes:
    """Encode the version that follows `previous`, reusing its key and create revision."""
    modified = _skip_varint(previous, _after_key(previous) + 1) + 1
    number = _number(previous, _skip_varint(previous, modified) + 1) + 1
    head = previous[_skip_varint(previous, 1) : modified]
    return _version(head, varint(revision), varint(number), value, lease)


def _version(head: bytes, modified: bytes, number: bytes, value: bytes, lease: int) -> bytes:
    """Assemble a version. `head` holds the fields up to and including the `mod_revision` tag."""
    begin = KEY_VALUE_VALUE + varint(len(value)) if value else b""
    end = KEY_VALUE_LEASE + varint(lease) if lease else b""
    size = len(head) + len(modified) + 1 + len(number) + len(begin) + len(value) + len(end)
    return b"".join(
        (
            RANGE_RESPONSE_KVS,
            varint(size),
            head,
            modified,
            KEY_VALUE_VERSION,
            number,
            begin,
            value,
            end,
        )
    )


def new_tombstone(key: bytes, revision: int) -> bytes:
    """Encode the tombstone of a key deleted at `revision`."""
    body = b"".join(
        (KEY_VALUE_KEY, varint(len(key)), key, KEY_VALUE_MOD_REVISION, varint(revision))
    )
    return b"".join((RANGE_RESPONSE_KVS, varint(len(body)), body))


def tombstones_of(versions: list[bytes], revision: int) -> list[bytes]:
    """Encode tombstones for many versions in bulk. One command can delete a million keys."""
    tail, found = KEY_VALUE_MOD_REVISION + varint(revision), []
    for version in versions:
        begin = _skip_varint(version, 1)
        key = version[begin : _after_key(version)]
        found.append(b"".join((RANGE_RESPONSE_KVS, varint(len(key) + len(tail)), key, tail)))
    return found


def is_tombstone(version: bytes) -> bool:
    """Return whether the version marks a deletion."""
    return version[_after_key(version)] != KEY_VALUE_CREATE_REVISION_BYTE


def mod_revision(version: bytes) -> int:
    """Return the revision at which the version was written."""
    at = _after_key(version)
    if version[at] == KEY_VALUE_CREATE_REVISION_BYTE:
        at = _skip_varint(version, at + 1)
    return _number(version, at + 1)


def create_revision(version: bytes) -> int:
    """Return the revision that created the key. The version must not be a tombstone."""
    return _number(version, _after_key(version) + 1)


def version_number(version: bytes) -> int:
    """Return the number of puts since the key was created. The version must not be a tombstone."""
    modified = _skip_varint(version, _after_key(version) + 1)
    return _number(version, _skip_varint(version, modified + 1) + 1)


def lease_of(version: bytes) -> int:
    """Return the version's lease ID, or 0 if it has none."""
    at = _after_key(version)
    if version[at] != KEY_VALUE_CREATE_REVISION_BYTE:
        return 0
    return _lease_at(version, _after_value(version, _after_revisions(version, at)))


def value_of(version: bytes) -> bytes:
    """Return the value. The version must not be a tombstone."""
    begin = _after_revisions(version, _after_key(version))
    end = _after_value(version, begin)
    return version[_skip_varint(version, begin + 1) : end] if end > begin else b""


def read_version(version: bytes) -> KeyValue:
    """Decode all fields of a version."""
    created = _after_key(version)
    key = version[_key_begin(version) : created]
    if version[created] != KEY_VALUE_CREATE_REVISION_BYTE:
        return KeyValue(key, 0, _number(version, created + 1), 0, b"", 0)
    modified = _skip_varint(version, created + 1)
    number = _skip_varint(version, modified + 1)
    begin = _skip_varint(version, number + 1)
    end = _after_value(version, begin)
    return KeyValue(
        key,
        _number(version, created + 1),
        _number(version, modified + 1),
        _number(version, number + 1),
        version[_skip_varint(version, begin + 1) : end] if end > begin else b"",
        _lease_at(version, end),
    )


def read_marks(version: bytes) -> tuple[bytes, int, int, int]:
    """Return (key, mod_revision, version, lease), the fields needed to load a snapshot."""
    created = _after_key(version)
    key = version[_key_begin(version) : created]
    if version[created] != KEY_VALUE_CREATE_REVISION_BYTE:
        return key, _number(version, created + 1), 0, 0
    modified = _skip_varint(version, created + 1)
    number = _skip_varint(version, modified + 1)
    end = _after_value(version, _skip_varint(version, number + 1))
    lease = _lease_at(version, end)
    return key, _number(version, modified + 1), _number(version, number + 1), lease


def key_of(version: bytes) -> bytes:
    """Return the version's key."""
    if version[1] < 0x80:
        at = 4
    elif version[2] < 0x80:
        at = 5
    else:
        at = _skip_varint(version, 3) + 2
    size = version[at - 1]
    if size < 0x80:
        return version[at : at + size]
    return version[_skip_varint(version, at) : _after_key(version)]


def without_value(version: bytes) -> bytes:
    """Return the version without its value, for `keys_only`."""
    begin = _after_revisions(version, _after_key(version))
    end = _after_value(version, begin)
    if end == begin:
        return version
    size = varint(begin - _skip_varint(version, 1) + len(version) - end)
    return b"".join(
        (RANGE_RESPONSE_KVS, size, version[_skip_varint(version, 1) : begin], version[end:])
    )


def without_head(version: bytes) -> bytes:
    """Return the bare KeyValue message, without tag and length."""
    return version[_skip_varint(version, 1) :]


def each_version(data: bytes) -> Iterator[bytes]:
    """Yield each version from a concatenation of versions."""
    at = 0
    while at < len(data):
        end = _skip_varint(data, at + 1) + _number(data, at + 1)
        yield data[at:end]
        at = end


def _key_begin(version: bytes) -> int:
    """Return the offset of the key."""
    return _skip_varint(version, _skip_varint(version, 1) + 1)


def _after_key(version: bytes) -> int:
    """Return the offset of the first field after the key."""
    at = 3 if version[1] < 0x80 else _skip_varint(version, 2) + 1
    size = version[at]
    return at + 1 + size if size < 0x80 else _skip_varint(version, at) + _number(version, at)


def _after_revisions(version: bytes, at: int) -> int:
    """Return the offset after the three numeric fields that start at `at`."""
    for _ in range(3):
        at = _skip_varint(version, at + 1)
    return at


def _after_value(version: bytes, at: int) -> int:
    """Return the offset after the optional value field at `at`."""
    if at == len(version) or version[at] != KEY_VALUE_VALUE_BYTE:
        return at
    return _skip_varint(version, at + 1) + _number(version, at + 1)


def _lease_at(version: bytes, at: int) -> int:
    """Return the optional lease field at `at`, or 0 if it is absent."""
    lease = _number(version, at + 1) if at < len(version) else 0
    return lease - (1 << 64) if lease >> 63 else lease


def _skip_varint(version: bytes, at: int) -> int:
    while version[at] >= 0x80:
        at += 1
    return at + 1


def _number(version: bytes, at: int) -> int:
    value = version[at]
    if value < 0x80:
        return value
    value, shift = value & 0x7F, 7
    while True:
        at += 1
        byte = version[at]
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value
        shift += 7
