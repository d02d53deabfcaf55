"""Encoded KeyValue messages: one version of a key, in wire format.

The store keeps each version of a key as an immutable KeyValue message, encoded as field 2 with its
tag and length. RangeResponse, PutResponse and Event all use that field, so a range response is a
concatenation of these messages. A tombstone has only the key and the revision, which is also what
watchers receive for a deletion. The two layouts are, with tags in hex and optional fields in
parentheses:

    12 size  0a size key  10 create_revision  18 mod_revision  20 version
             (2a size value)  (30 lease)
    12 size  0a size key  18 mod_revision

The *head* of a version is its fields from the key to `version`.

Every function here is on a hot path and reads only the bytes that it needs.
"""

from typing import Final, NamedTuple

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
from etcdpy.pb.wire import read_varint, varint

#: A tombstone is at most this much longer than its key: three tags, two sizes and a revision.
TOMBSTONE_OVERHEAD_BYTES_MAX: Final = 3 + 2 * 5 + 10
_FIRST_VERSION: Final = KEY_VALUE_VERSION + varint(1)


class KeyValue(NamedTuple):
    """A decoded KeyValue. A tombstone has only `key` and `mod_revision`."""

    key: bytes
    create_revision: int
    mod_revision: int
    version: int
    value: bytes
    lease: int


def encode_kv(
    key: bytes, value: bytes, *, created: int, modified: int, version: int, lease: int
) -> bytes:
    """Encode a KeyValue from all of its fields."""
    fields = (
        KEY_VALUE_KEY, varint(len(key)), key,
        KEY_VALUE_CREATE_REVISION, varint(created),
        KEY_VALUE_MOD_REVISION, varint(modified),
        KEY_VALUE_VERSION, varint(version),
    )  # fmt: skip
    return assemble(b"".join(fields), value, lease_field(lease))


def encode_next_kv(previous: bytes, value: bytes, revision: int, lease: int) -> bytes:
    """Encode the KeyValue that follows `previous`, reusing its key and create revision."""
    return assemble(next_head(previous, revision)[0], value, lease_field(lease))


def first_head(key: bytes, revision: int) -> bytes:
    """Return the head of the version that creates a key."""
    number = varint(revision)
    fields = [
        KEY_VALUE_KEY, varint(len(key)), key,
        KEY_VALUE_CREATE_REVISION, number,
        KEY_VALUE_MOD_REVISION, number,
        _FIRST_VERSION,
    ]  # fmt: skip
    return b"".join(fields)


def first_heads(keys: list[bytes], revision: int) -> list[bytes]:
    """Like `first_head`, in bulk."""
    # The fields after the key are the same in all heads. An empty key has only a tag and a size.
    numbers = first_head(b"", revision)[len(KEY_VALUE_KEY) + 1 :]
    return [b"".join([KEY_VALUE_KEY, varint(len(key)), key, numbers]) for key in keys]


def next_head(previous: bytes, revision: int) -> tuple[bytes, int]:
    """Return the head of the version that follows `previous`, and the lease of `previous`."""
    # The key's field begins after the outer tag and size. That size mostly has one or two bytes.
    if previous[1] < 0x80:
        begin = 2
    elif previous[2] < 0x80:
        begin = 3
    else:
        begin = _skip_varint(previous, 3)
    size = previous[begin + 1]
    # Skip the key and three more bytes: its tag, its size and the tag of `create_revision`.
    at = begin + size + 3 if size < 0x80 else _after_key(previous) + 1
    while previous[at] >= 0x80:
        at += 1
    at += 2  # past the last byte of `create_revision` and the next tag
    modified = at  # the offset of the value of `mod_revision`
    while previous[at] >= 0x80:
        at += 1
    # The version number follows the last byte of `mod_revision` and one tag.
    version, at = read_varint(previous, at + 2)
    end = len(previous)
    if at < end and previous[at] == KEY_VALUE_VALUE_BYTE:
        size, at = read_varint(previous, at + 1)
        at += size
    fields = [previous[begin:modified], varint(revision), KEY_VALUE_VERSION, varint(version + 1)]
    head = b"".join(fields)
    # Without a lease, the version ends here. In a stub, a zero byte follows instead.
    lease = _lease_at(previous, at) if at < end and previous[at] else 0
    return head, lease


def lease_field(lease: int) -> bytes:
    """Encode the optional field that follows the value."""
    return KEY_VALUE_LEASE + varint(lease) if lease else b""


def assemble(head: bytes, value: bytes, tail: bytes) -> bytes:
    """Assemble a KeyValue. `tail` is the result of `lease_field`."""
    if value:
        head = head + KEY_VALUE_VALUE + varint(len(value))
    size = varint(len(head) + len(value) + len(tail))
    return b"".join([RANGE_RESPONSE_KVS, size, head, value, tail])


def new_tombstone(key: bytes, revision: int) -> bytes:
    """Encode the tombstone of a key deleted at `revision`."""
    body = b"".join(
        (KEY_VALUE_KEY, varint(len(key)), key, KEY_VALUE_MOD_REVISION, varint(revision))
    )
    return b"".join((RANGE_RESPONSE_KVS, varint(len(body)), body))


def tombstones_of(kvs: list[bytes], revision: int) -> list[bytes]:
    """Encode tombstones for many keys in bulk. One command can delete a million keys."""
    tail = KEY_VALUE_MOD_REVISION + varint(revision)
    tombstones = []
    head = b""  # reused, because neighbouring keys mostly have the same length
    head_key_size = 0
    for kv in kvs:
        if kv[1] < 0x80:
            begin = 2
        elif kv[2] < 0x80:
            begin = 3
        else:
            begin = _skip_varint(kv, 3)
        size = kv[begin + 1]
        end = begin + 2 + size if size < 0x80 else _after_key(kv)
        key = kv[begin:end]  # with its tag and size
        if len(key) != head_key_size:
            head = RANGE_RESPONSE_KVS + varint(len(key) + len(tail))
            head_key_size = len(key)
        tombstones.append(head + key + tail)
    return tombstones


def is_tombstone(kv: bytes) -> bool:
    """Return whether `kv` marks a deletion."""
    return kv[_after_key(kv)] != KEY_VALUE_CREATE_REVISION_BYTE


def mod_revision(kv: bytes) -> int:
    """Return the revision at which `kv` was written."""
    at = _after_key(kv)
    if kv[at] == KEY_VALUE_CREATE_REVISION_BYTE:
        at += 1
        while kv[at] >= 0x80:
            at += 1
        at += 1
    return read_varint(kv, at + 1)[0]


def create_revision(kv: bytes) -> int:
    """Return the revision that created the key. `kv` must not be a tombstone."""
    # A sort calls this for every key, so `_after_key` is written out for the usual sizes.
    # The key's size is at offset 3 or 4, and the number follows the key and one tag.
    if kv[1] < 0x80:
        at = kv[3] + 5
    elif kv[2] < 0x80 and kv[4] < 0x80:
        at = kv[4] + 6
    else:
        at = _after_key(kv) + 1
    return _read_varint(kv, at)


def key_version(kv: bytes) -> int:
    """Return the number of puts since the key was created. `kv` must not be a tombstone."""
    modified = _skip_varint(kv, _after_key(kv) + 1)
    return _read_varint(kv, _skip_varint(kv, modified + 1) + 1)


def lease_of(kv: bytes) -> int:
    """Return the lease ID, or 0 if the key has no lease."""
    at = _after_key(kv)
    if kv[at] != KEY_VALUE_CREATE_REVISION_BYTE:
        return 0
    return _lease_at(kv, _after_value(kv, _after_revisions(kv, at)))


def value_of(kv: bytes) -> bytes:
    """Return the value. `kv` must not be a tombstone."""
    at = _after_revisions(kv, _after_key(kv))
    if at == len(kv) or kv[at] != KEY_VALUE_VALUE_BYTE:
        return b""
    size, at = read_varint(kv, at + 1)
    return kv[at : at + size]


def decode_kv(kv: bytes) -> KeyValue:
    """Decode all fields of a KeyValue."""
    created = _after_key(kv)
    key = kv[_key_begin(kv) : created]
    if kv[created] != KEY_VALUE_CREATE_REVISION_BYTE:
        return KeyValue(key, 0, _read_varint(kv, created + 1), 0, b"", 0)
    modified = _skip_varint(kv, created + 1)
    version = _skip_varint(kv, modified + 1)
    begin = _skip_varint(kv, version + 1)
    end = _after_value(kv, begin)
    return KeyValue(
        key,
        _read_varint(kv, created + 1),
        _read_varint(kv, modified + 1),
        _read_varint(kv, version + 1),
        kv[_skip_varint(kv, begin + 1) : end] if end > begin else b"",
        _lease_at(kv, end),
    )


def read_key_metadata(kv: bytes) -> tuple[bytes, int, int, int]:
    """Return (key, mod_revision, version, lease), the fields needed to load a snapshot."""
    created = _after_key(kv)
    key = kv[_key_begin(kv) : created]
    if kv[created] != KEY_VALUE_CREATE_REVISION_BYTE:
        return key, _read_varint(kv, created + 1), 0, 0
    modified = _skip_varint(kv, created + 1)
    version = _skip_varint(kv, modified + 1)
    end = _after_value(kv, _skip_varint(kv, version + 1))
    lease = _lease_at(kv, end)
    return key, _read_varint(kv, modified + 1), _read_varint(kv, version + 1), lease


def key_of(kv: bytes) -> bytes:
    """Return the key."""
    # The key follows the outer tag, the outer size, its own tag and its own size.
    if kv[1] < 0x80:
        at = 4
    elif kv[2] < 0x80:
        at = 5
    else:
        at = _skip_varint(kv, 3) + 2
    size = kv[at - 1]
    if size < 0x80:
        return kv[at : at + size]
    return kv[_skip_varint(kv, at) : _after_key(kv)]


def without_value(kv: bytes) -> bytes:
    """Return `kv` without its value, for `keys_only`."""
    begin = _after_revisions(kv, _after_key(kv))
    end = _after_value(kv, begin)
    if end == begin:
        return kv
    size = varint(begin - _skip_varint(kv, 1) + len(kv) - end)
    return b"".join((RANGE_RESPONSE_KVS, size, kv[_skip_varint(kv, 1) : begin], kv[end:]))


def strip_tag_and_length(kv: bytes) -> bytes:
    """Return the bare KeyValue message, without tag and length."""
    return kv[_skip_varint(kv, 1) :]


def _key_begin(kv: bytes) -> int:
    """Return the offset of the key."""
    return _skip_varint(kv, _skip_varint(kv, 1) + 1)


def _after_key(kv: bytes) -> int:
    """Return the offset of the first field after the key."""
    # The key's size follows the outer tag, the outer size and the key's tag.
    if kv[1] < 0x80:
        at = 3
    elif kv[2] < 0x80:
        at = 4
    else:
        at = _skip_varint(kv, 3) + 1
    size = kv[at]
    return at + 1 + size if size < 0x80 else _skip_varint(kv, at) + _read_varint(kv, at)


def _after_revisions(kv: bytes, at: int) -> int:
    """Return the offset after the three numeric fields that start at `at`."""
    for _ in range(3):
        at += 2
        while kv[at - 1] >= 0x80:
            at += 1
    return at


def _after_value(kv: bytes, at: int) -> int:
    """Return the offset after the optional value field at `at`."""
    if at == len(kv) or kv[at] != KEY_VALUE_VALUE_BYTE:
        return at
    return _skip_varint(kv, at + 1) + _read_varint(kv, at + 1)


def _lease_at(kv: bytes, at: int) -> int:
    """Return the optional lease field at `at`, or 0 if it is absent."""
    # In a stub, a zero byte in place of a tag marks the end of the fields.
    lease = _read_varint(kv, at + 1) if at < len(kv) and kv[at] else 0
    # A lease ID is an int64, so a set top bit makes it negative.
    return lease - (1 << 64) if lease >> 63 else lease


def _skip_varint(kv: bytes, at: int) -> int:
    while kv[at] >= 0x80:
        at += 1
    return at + 1


def _read_varint(kv: bytes, at: int) -> int:
    value = kv[at]
    if value < 0x80:
        return value
    value = value & 0x7F
    shift = 7
    while True:
        at += 1
        byte = kv[at]
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value
        shift += 7
