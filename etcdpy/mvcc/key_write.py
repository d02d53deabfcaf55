"""Executes a transaction on one key in one step, with one index lookup.

The result, state and counts must equal those of `txn.transact`, which takes over in rare cases.
"""

from typing import Final

from etcdpy.mvcc.conditions import is_in_order
from etcdpy.mvcc.encoded_kv import create_revision, key_version, mod_revision
from etcdpy.mvcc.engine.stubs import STUB, serial_of, size_of
from etcdpy.mvcc.results import DeleteResult, PutResult, RangeResult, Result, TxnResult
from etcdpy.mvcc.store import Store
from etcdpy.mvcc.txn import check_put
from etcdpy.pb.errors import V3Error
from etcdpy.pb.requests import EQUAL, TARGET_CREATE, TARGET_MOD, PutRequest
from etcdpy.pb.single_key import SingleKeyTxn

#: Replacing a larger version must count towards the work budget, because watchers get a copy of it.
#: Copying a smaller one takes less time than the rest of the command.
REPLACED_BYTES_MAX: Final = 64 * 1024


def maybe_transact(store: Store, write: SingleKeyTxn, is_awaited: bool) -> Result | None:
    """Execute the transaction, or change nothing and return None."""
    operation = write.operation
    key = operation.key
    if isinstance(operation, PutRequest):
        # Check before `find`: the check may search the index too, which would move the position
        # that `put_found` relies on.
        try:
            check_put(store, operation)
        except V3Error:
            # The error matters only if the comparison holds. The general path decides that.
            return None
    entry = store.live.find(key)
    number = 0
    if entry is not None:
        if size_of(entry) > REPLACED_BYTES_MAX:
            return None
        if write.target == TARGET_MOD:
            number = mod_revision(entry)
        else:
            number = create_revision(entry) if write.target == TARGET_CREATE else key_version(entry)
    order = number - write.number
    # Nearly all comparisons are for equality, which is tested here without a call.
    has_failed = order != 0 if write.result == EQUAL else not is_in_order(write.result, order)
    if has_failed:
        if write.has_get and is_awaited:
            return _maybe_get(store, entry)
        store.range_count += 1
        return TxnResult(store.revision, False, [])
    store.range_count += 1
    response: Result
    if isinstance(operation, PutRequest):
        store.put_found(key, entry, operation.value, operation.lease)
        response = PutResult(store.next_revision, None)
    elif entry is None:
        store.delete_count += 1
        response = DeleteResult(store.revision, 0, [])
    else:
        store.delete_count += 1
        store.delete(key)
        response = DeleteResult(store.next_revision, 1, [])
    return TxnResult(store.next_revision, True, [response])


def _maybe_get(store: Store, entry: bytes | None) -> Result | None:
    """Return the result of a failure branch that reads `entry`, unless its value is not cached."""
    if entry is not None and entry[0] == STUB:
        entry = store.engine.cache.find(serial_of(entry))
        if entry is None:
            return None
    store.range_count += 2  # the comparison and the read
    kvs = [] if entry is None else [entry]
    return TxnResult(store.revision, False, [RangeResult(store.revision, kvs, len(kvs), False)])
