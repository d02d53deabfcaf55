"""A naive version of the rule that a transaction must not write the same key twice.

It uses sets of keys and follows the specification, independently of the store's own check.

Source: the v3 API's KV page, "Duplicates".
"""

from typing import Any

from tests.mvcc.model import selects
from tests.mvcc.random_requests import KEYS

BranchWrites = tuple[set[bytes], set[bytes]]


def touches_twice(request: Any) -> bool:
    """Return whether a TxnRequest on `KEYS` breaks the rule."""
    return touched(request.success) is None or touched(request.failure) is None


def touched(branch: Any) -> BranchWrites | None:
    """Return the keys that a branch puts and deletes, or None if two of its writes conflict.

    The branch's own deletions come first, then the nested transactions in order, then its puts.
    """
    puts: set[bytes] = set()
    deletes = {
        key
        for operation in branch
        if operation.HasField("request_delete_range")
        and operation.request_delete_range.range_end != b"\0"
        for key in KEYS
        if selects(operation.request_delete_range, key)
    }
    for operation in branch:
        if operation.HasField("request_txn"):
            branches = [
                touched(operation.request_txn.success),
                touched(operation.request_txn.failure),
            ]
            if None in branches:
                return None
            inner = set.union(*(nested[0] for nested in branches if nested))
            if inner & (puts | deletes):
                return None
            puts |= inner
            deletes |= set.union(*(nested[1] for nested in branches if nested))
    for operation in branch:
        if operation.HasField("request_put"):
            if operation.request_put.key in puts | deletes:
                return None
            puts.add(operation.request_put.key)
    return puts, deletes
