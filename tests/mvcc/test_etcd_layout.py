"""HashKV matches hashes recorded from etcd 3.5.16, and a backup has etcd's entries.

`test_live` compares random histories with a running etcd.
"""

import struct
from random import Random

import pytest

from etcdpy.mvcc import command
from etcdpy.mvcc.encoded_kv import encode_kv, new_tombstone
from etcdpy.mvcc.etcd_layout import _entry, stored_entries
from etcdpy.mvcc.work_budget import WorkBudget
from etcdpy.pb import rpc_pb2
from etcdpy.pb.requests import CompactionRequest, DeleteRangeRequest, PutRequest
from tests.mvcc.hashes import hash_of
from tests.mvcc.session import Session


def test_the_same_history_has_the_same_hashes_as_in_etcd() -> None:
    session = Session(slice_keys=1)
    assert hash_of(session, 1) == 1084519789
    for key, value in ((b"a", b"1"), (b"a", b"2"), (b"b", b"")):
        session.write(command.PUT, PutRequest(key, value).encode())
    session.write(command.DELETE_RANGE, DeleteRangeRequest(b"b").encode())
    assert (hash_of(session, 5), hash_of(session, 2)) == (1270296712, 2587454935)
    session.write(command.COMPACT, CompactionRequest(3).encode())
    for _ in range(2):  # regardless of how far the sweep has got
        assert (hash_of(session, 5), hash_of(session, 4)) == (2339213599, 2497468299)
        session.keys.sweeper.sweep(100)
    session.write(command.COMPACT, CompactionRequest(5).encode())
    session.keys.sweeper.sweep(100)
    assert hash_of(session, 5) == 1483641527


def test_an_entry_matches_protobuf_for_fields_of_any_length() -> None:
    random = Random(1)
    for _ in range(1_000):
        key, value = (random.randbytes(random.choice([1, 120, 128, 20_000])) for _ in range(2))
        created, revision = (1 + random.getrandbits(random.randrange(63)) for _ in range(2))
        key_in_etcd = struct.pack(">qcq", revision, b"_", 7)
        version = encode_kv(key, value, created=created, modified=revision, version=1, lease=5)
        message = rpc_pb2.RangeResponse.FromString(version).kvs[0]
        assert _entry(version, 7) == (key_in_etcd, message.SerializeToString())
        deleted = type(message)(key=key).SerializeToString()
        assert _entry(new_tombstone(key, revision), 7) == (key_in_etcd + b"t", deleted)


@pytest.mark.parametrize("slice_keys", [1, 100])
def test_a_backup_has_the_readable_versions_and_the_deletions_at_the_compacted_revision(
    slice_keys: int,
) -> None:
    session = Session(slice_keys=slice_keys)
    assert entries_of(session) == []
    for key, value in ((b"a", b"1"), (b"b", b"1"), (b"a", b"2"), (b"c", b"1")):  # 2 to 5
        session.write(command.PUT, PutRequest(key, value).encode())
    session.write(command.DELETE_RANGE, DeleteRangeRequest(b"b").encode())  # 6
    whole = [(2, 0, ""), (3, 0, ""), (4, 0, ""), (5, 0, ""), (6, 0, "t")]
    assert entries_of(session) == whole
    session.write(command.COMPACT, CompactionRequest(6).encode())
    session.write(command.PUT, PutRequest(b"a", b"3").encode())  # 7
    compacted = [(4, 0, ""), (5, 0, ""), (6, 0, "t"), (7, 0, "")]
    assert entries_of(session) == compacted
    session.keys.sweeper.sweep(100)
    assert entries_of(session) == compacted
    session.write(command.COMPACT, CompactionRequest(7).encode())
    session.keys.sweeper.sweep(100)
    assert entries_of(session) == [(5, 0, ""), (7, 0, "")]


def test_a_scan_of_all_changes_waits_for_a_running_sweep_and_delays_the_next() -> None:
    session = Session(slice_keys=3)
    for number in range(50):
        session.write(command.PUT, PutRequest(b"%d" % number).encode())
    session.write(command.COMPACT, CompactionRequest(40).encode())
    keys = session.keys
    expected = entries_of(session)
    keys.sweeper.sweep(5)
    assert keys.sweeper.is_in_progress
    assert len(list(keys.end_sweep())) == 1
    pinned = keys.store.pin_changes()
    found = []
    session.write(command.COMPACT, CompactionRequest(45).encode())
    for part in stored_entries(keys.store, keys.store.revision, 40, WorkBudget(3)):
        found += shown(part or [])
        keys.sweeper.sweep(5)
    assert found == expected
    keys.store.unpin(pinned)
    assert not keys.sweeper.is_done


def entries_of(session: Session) -> list[tuple[int, int, str]]:
    """Return the revision, sub-revision and tombstone mark of each entry in a backup."""
    store = session.keys.store
    parts = stored_entries(store, store.revision, store.compacted, WorkBudget(session.slice_keys))
    return [row for part in parts for row in shown(part or [])]


def shown(pairs: list[tuple[bytes, bytes]]) -> list[tuple[int, int, str]]:
    return [(*struct.unpack(">qxq", key[:17]), key[17:].decode()) for key, _ in pairs]
