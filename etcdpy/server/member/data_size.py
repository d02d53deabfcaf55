"""Estimates the memory that a member's data needs, from docs/guides/capacity.md.

Growth beyond this estimate starts a full garbage collection, so it errs on the high side.
"""

from typing import Final

from etcdpy.mvcc.key_index import KeyIndex
from etcdpy.server.replica.replica import Replica

_V2_KEY_BYTES: Final = 400
#: In addition to the index entry, which has the key and perhaps the value.
_V3_KEY_BYTES: Final = 150
_SAMPLES_MAX: Final = 100
_LEASE_BYTES: Final = 600
_WATCH_BYTES: Final = 2000


def estimate_data_bytes(replica: Replica) -> int:
    """Return about how much memory the keys, cached values, log, leases and watches need."""
    tree = replica.tree
    store = replica.kv_machine.store
    watch_count = tree.hub.count + replica.kv_machine.metrics.watches_count
    return (
        tree.usage.size_bytes
        + tree.usage.keys * _V2_KEY_BYTES
        + _estimate_index_bytes(store.live)
        + _estimate_index_bytes(store.tombstones)
        + store.engine.cache.size_bytes
        + replica.storage.memory_bytes()
        + len(store.leases) * _LEASE_BYTES
        + watch_count * _WATCH_BYTES
    )


def _estimate_index_bytes(index: KeyIndex) -> int:
    parts = index.parts()
    # Sample the first entry of evenly spaced parts.
    step = len(parts) // _SAMPLES_MAX + 1
    sizes = [len(part[0]) for part in parts[::step] if part]
    average_bytes = sum(sizes) // max(1, len(sizes))
    return len(index) * (average_bytes + _V3_KEY_BYTES)
