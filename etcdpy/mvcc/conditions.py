"""Evaluates the comparisons of a transaction to choose its branch.

All comparisons, including those of nested transactions, see the store as it was before the
transaction.
Source: spec/v3/kv.md, "Comparisons".
"""

from collections.abc import Sequence

from etcdpy.base.errors import UnreadableVersionError
from etcdpy.mvcc.encoded_kv import create_revision, key_version, lease_of, mod_revision, value_of
from etcdpy.mvcc.engine.stubs import REFERENCE, is_loaded
from etcdpy.mvcc.fetching import load_metadata, load_value
from etcdpy.mvcc.store import Store
from etcdpy.mvcc.work_budget import BYTES_PER_KEY, Work, WorkBudget
from etcdpy.pb.base import V3Request
from etcdpy.pb.requests import (
    EQUAL,
    GREATER,
    LESS,
    NOT_EQUAL,
    TARGET_CREATE,
    TARGET_LEASE,
    TARGET_MOD,
    TARGET_VALUE,
    TARGET_VERSION,
)
from etcdpy.pb.txn import Compare, TxnRequest


class TxnBranch:
    """The chosen branch of a transaction.

    `nested` holds the branches chosen by its nested transactions, in order. `compared_count` is the
    number of comparisons that were evaluated, including theirs.
    """

    __slots__ = ("compared_count", "nested", "operations", "succeeded")

    def __init__(self, succeeded: bool, operations: Sequence[V3Request | None]) -> None:
        self.succeeded = succeeded
        self.operations = operations
        self.compared_count = 0
        self.nested: list[TxnBranch] = []


def choose_branch(
    store: Store, request: TxnRequest, revision: int, budget: WorkBudget
) -> Work[TxnBranch]:
    """Evaluate the comparisons at `revision` and return the chosen branches."""
    succeeded = True
    compared_count = 0
    for compare in request.compare:
        compared_count += 1
        if not (yield from _holds(store, compare, revision, budget)):
            succeeded = False
            break
    branch = TxnBranch(succeeded, request.success if succeeded else request.failure)
    for operation in branch.operations:
        if isinstance(operation, TxnRequest):
            inner = yield from choose_branch(store, operation, revision, budget)
            branch.nested.append(inner)
            compared_count += inner.compared_count
    branch.compared_count = compared_count
    return branch


def _holds(store: Store, compare: Compare, revision: int, budget: WorkBudget) -> Work[bool]:
    """Return whether a comparison holds for every key in its range, which may be empty."""
    interval = compare.interval
    needs_value = compare.target == TARGET_VALUE
    if interval.is_single:
        entry = store.find_entry(interval.low, revision)
        if entry is None:
            return _matches_missing_key(compare)
        if entry[0] == REFERENCE or (needs_value and not is_loaded(entry)):
            return (yield from _is_met_by_stored(store, compare, entry, budget))
        if needs_value and budget.spend(len(entry) // BYTES_PER_KEY):
            yield
        return _is_met(compare, entry)
    is_found = False
    low: bytes | None = None if interval.is_empty else interval.low
    while low is not None:
        page = store.page(low, interval.high, revision, budget.keys_per_slice)
        if not needs_value:
            yield from load_metadata(store, page.kvs, budget)
        for entry in page.kvs:
            if needs_value and not is_loaded(entry):
                is_met = yield from _is_met_by_stored(store, compare, entry, budget)
            else:
                is_met = _is_met(compare, entry)
                if needs_value and budget.spend(len(entry) // BYTES_PER_KEY):
                    yield
            if not is_met:
                return False
        is_found = is_found or bool(page.kvs)
        low = page.next_key
        if budget.spend(len(page.kvs) + 1 if low is None else budget.keys_per_slice):
            yield
    return is_found or _matches_missing_key(compare)


def _matches_missing_key(compare: Compare) -> bool:
    """Evaluate a comparison for a missing key: numbers are 0, and value comparisons fail."""
    if compare.target == TARGET_VALUE:
        return False
    return is_in_order(compare.result, 0 - compare.number)


def _is_met_by_stored(
    store: Store, compare: Compare, entry: bytes, budget: WorkBudget
) -> Work[bool]:
    """Evaluate a comparison for a version that must be loaded first."""
    try:
        version = yield from load_value(store, entry)
    except UnreadableVersionError as error:
        return _is_met_by_unreadable(compare, error)
    if budget.spend(len(version) // BYTES_PER_KEY):
        yield
    return _is_met(compare, version)


def _is_met_by_unreadable(compare: Compare, error: UnreadableVersionError) -> bool:
    """Evaluate a comparison from a value's size and checksum, or raise `error` if they do not tell.

    Other members evaluate it from the value, so a guess could make them diverge.
    """
    is_equal = error.has_value(compare.operand) if compare.target == TARGET_VALUE else None
    if is_equal is None:
        raise error
    # A checksum cannot tell which of two different values is the greater one.
    if not is_equal and compare.result not in (EQUAL, NOT_EQUAL):
        raise error
    return is_in_order(compare.result, 0 if is_equal else 1)


def _is_met(compare: Compare, encoded_kv: bytes) -> bool:
    """Evaluate a comparison for one key. An unknown target counts as 0."""
    target = compare.target
    number = 0
    if target == TARGET_VALUE:
        value = value_of(encoded_kv)
        operand = compare.operand
        order = (value > operand) - (value < operand)  # 1, 0 or -1
        return is_in_order(compare.result, order)
    if target == TARGET_VERSION:
        number = key_version(encoded_kv)
    elif target == TARGET_CREATE:
        number = create_revision(encoded_kv)
    elif target == TARGET_MOD:
        number = mod_revision(encoded_kv)
    elif target == TARGET_LEASE:
        number = lease_of(encoded_kv)
    order = (number > compare.number) - (number < compare.number)  # 1, 0 or -1
    return is_in_order(compare.result, order)


def is_in_order(result: int, order: int) -> bool:
    """Return whether `order` (negative, zero or positive) satisfies the operator `result`.

    An unknown operator is always satisfied.
    """
    if result == EQUAL:
        return order == 0
    if result == GREATER:
        return order > 0
    if result == LESS:
        return order < 0
    return result != NOT_EQUAL or order != 0
