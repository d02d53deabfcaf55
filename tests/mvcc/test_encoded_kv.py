"""An encoded version has the bytes that protobuf writes, and all its decoders agree."""

from itertools import product

import pytest

from etcdpy.mvcc.encoded_kv import (
    decode_kv,
    encode_kv,
    encode_next_kv,
    is_tombstone,
    key_of,
    lease_of,
    mod_revision,
    new_tombstone,
    read_key_metadata,
    value_of,
    without_value,
)
from etcdpy.pb import kv_pb2

NUMBERS = [1, 127, 128, 16_383, 16_384, 2**40, 2**63 - 1]


@pytest.mark.parametrize("key", [b"a", b"k" * 127, b"k" * 128, b"k" * 20_000])
@pytest.mark.parametrize("value", [b"", b"v", b"v" * 128, b"v" * 20_000])
def test_a_version_is_field_two_of_a_message(key: bytes, value: bytes) -> None:
    for created, modified, lease in product(NUMBERS, NUMBERS, [0, 1, 2**62, -1, -(2**63)]):
        version = encode_kv(
            key, value, created=created, modified=modified, version=created, lease=lease
        )
        event = kv_pb2.Event.FromString(version)
        assert event.SerializeToString() == version
        kv = event.kv
        assert decode_kv(version) == (
            kv.key,
            kv.create_revision,
            kv.mod_revision,
            kv.version,
            kv.value,
            kv.lease,
        )
        assert (key_of(version), mod_revision(version)) == (key, modified)
        assert not is_tombstone(version)
        assert lease_of(version) == lease
        assert value_of(version) == value
        assert read_key_metadata(version) == (key, modified, created, lease)
        assert decode_kv(without_value(version)) == decode_kv(version)._replace(value=b"")


@pytest.mark.parametrize("revision", NUMBERS)
def test_a_deletion_has_the_key_and_its_revision(revision: int) -> None:
    for length in (1, *range(110, 130), 20_000):
        key = b"k" * length
        version = new_tombstone(key, revision)
        event = kv_pb2.Event(kv={"key": key, "mod_revision": revision})
        assert event.SerializeToString() == version
        assert is_tombstone(version)
        assert mod_revision(version) == revision
        assert decode_kv(version) == (key, 0, revision, 0, b"", 0)
        assert lease_of(version) == 0
        assert read_key_metadata(version) == (key, revision, 0, 0)


@pytest.mark.parametrize("number", [1, 126, 127, 16_383, 2**40])
@pytest.mark.parametrize("modified", NUMBERS[:-1])
@pytest.mark.parametrize("key", [b"k", b"k" * 200])
def test_a_new_version_keeps_the_create_revision(key: bytes, modified: int, number: int) -> None:
    previous = encode_kv(key, b"v" * 99, created=300, modified=modified, version=number, lease=5)
    version = encode_next_kv(previous, b"", modified + 1, -1)
    assert decode_kv(version) == (key, 300, modified + 1, number + 1, b"", -1)
    assert kv_pb2.Event.FromString(version).SerializeToString() == version
