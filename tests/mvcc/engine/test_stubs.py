"""A stub has every field of its version except the value."""

import pytest

from etcdpy.mvcc import encoded_kv
from etcdpy.mvcc.encoded_kv import encode_kv, encode_next_kv, new_tombstone, tombstones_of
from etcdpy.mvcc.engine.stubs import (
    INLINE_BYTES_MAX,
    entry_of,
    is_loaded,
    metadata_of,
    new_reference,
    serial_of,
    size_of,
)

FIELDS = ("key_of", "create_revision", "mod_revision", "key_version", "lease_of", "is_tombstone")
SERIAL = 2**55 + 0x2A


@pytest.mark.parametrize("lease", [0, 1, -(2**63)])
@pytest.mark.parametrize("key_bytes", [1, 127, 128, 20_000])
def test_a_version_is_a_stub_from_just_above_the_limit(key_bytes: int, lease: int) -> None:
    for value_bytes in (0, 1, *range(INLINE_BYTES_MAX - 170, INLINE_BYTES_MAX), 1_500_000):
        key = b"k" * key_bytes
        value = b"*" * value_bytes
        version = encode_kv(key, value, created=3, modified=2**40, version=200, lease=lease)
        entry = entry_of(version, SERIAL)
        assert is_loaded(entry) == (len(version) <= INLINE_BYTES_MAX or not value)
        assert entry == version if is_loaded(entry) else serial_of(entry) == SERIAL
        assert size_of(entry) == len(version)
        assert metadata_of(entry) == encoded_kv.without_value(version)
        for name in FIELDS:
            assert getattr(encoded_kv, name)(entry) == getattr(encoded_kv, name)(version), name
        assert encode_next_kv(entry, b"v", 2**41, 7) == encode_next_kv(version, b"v", 2**41, 7)
        assert tombstones_of([entry], 9) == [new_tombstone(key, 9)]


def test_a_tombstone_is_never_a_stub() -> None:
    tombstone = new_tombstone(b"k" * 2 * INLINE_BYTES_MAX, 5)
    assert entry_of(tombstone, 1) == tombstone


def test_a_reference_has_only_the_serial_number() -> None:
    assert serial_of(new_reference(SERIAL)) == SERIAL
    assert not is_loaded(new_reference(SERIAL))
