"""Counts a store's operations for `etcd_mvcc_range_total` and its kin, by etcd's rules.

An operation counts once, however many keys it covers. A comparison is a range, and so is the read
of the old version for `prev_kv`, `ignore_value` or `ignore_lease`. `txn_count` is not the number of
Txn calls, but that of the store transactions with more than one operation. A Txn that may write has
two store transactions: one for its comparisons and checks, and one for its operations.
The store counts its puts itself.
"""

from collections.abc import Sequence

from etcdpy.mvcc.store import Store
from etcdpy.pb.base import V3Request
from etcdpy.pb.requests import DeleteRangeRequest, PutRequest


def count_reads(store: Store, count: int) -> None:
    """Count a store transaction of ranges."""
    store.range_count += count
    if count > 1:
        store.txn_count += 1


def count_writes(store: Store, operations: Sequence[V3Request], is_awaited: bool) -> None:
    """Count a store transaction that may write. Only the member that responds runs its ranges."""
    writes = ranges = 0
    for operation in operations:
        if isinstance(operation, PutRequest):
            writes += 1
            if operation.has_options:
                ranges += 1
        elif isinstance(operation, DeleteRangeRequest):
            writes += 1
            store.delete_count += 1
            if operation.prev_kv:
                ranges += 1
        elif is_awaited:
            ranges += 1
    store.range_count += ranges
    if writes + ranges > 1:
        store.txn_count += 1


def count_revocation(store: Store, key_count: int) -> None:
    """Count the end of a lease, which deletes its keys one by one."""
    store.delete_count += key_count
    if key_count > 1:
        store.txn_count += 1


def carry_over(old: Store, new: Store) -> None:
    """Continue the counts in the store that replaces `old`."""
    new.put_count = old.put_count
    new.delete_count = old.delete_count
    new.range_count = old.range_count
    new.txn_count = old.txn_count
