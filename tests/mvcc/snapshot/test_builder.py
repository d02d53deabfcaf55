"""A store is built from whole versions in the order of their revisions."""

import pytest

from etcdpy.mvcc.encoded_kv import encode_kv, new_tombstone
from etcdpy.mvcc.engine.core import Engine
from etcdpy.mvcc.snapshot.builder import StoreBuilder
from etcdpy.mvcc.store import VERSION_BYTES


def version(key: bytes, revision: int, lease: int = 0) -> bytes:
    return encode_kv(key, b"v" * 600, created=2, modified=revision, version=1, lease=lease)


def test_a_later_old_version_or_a_tombstone_replaces_an_earlier_one() -> None:
    builder = StoreBuilder(10, Engine())
    kept = version(b"a", 4)
    for base in (version(b"a", 2, lease=7), version(b"b", 3), kept, new_tombstone(b"b", 5)):
        builder.add_base(base, 0)
    store = builder.finish(9, 9)
    assert (store.find(b"a", 9), store.find(b"b", 9)) == (kept, None)
    assert (len(store.leases), len(store.tombstones)) == (0, 0)
    assert (store.size_bytes - VERSION_BYTES, store.engine.queue.size_bytes) == (len(kept),) * 2


@pytest.mark.parametrize(("revision", "has_change"), [(4, False), (10, False), (6, True)])
def test_an_old_version_out_of_order_is_rejected(revision: int, has_change: bool) -> None:
    builder = StoreBuilder(10, Engine())
    builder.add_base(version(b"a", 5), 0)
    if has_change:
        builder.add_change(version(b"b", 10))
    with pytest.raises(ValueError, match="out of place"):
        builder.add_base(version(b"c", revision), 0)
