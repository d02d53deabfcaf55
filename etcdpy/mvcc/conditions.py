"""Conditions of transactions: which branch is taken.

All of them, those of inner transactions too, see the store as it was before.
Source: the v3 API's KV page, "Comparisons".
"""

from collections.abc import Sequence

from etcdpy.mvcc.fetching import page_of, version_of
from etcdpy.mvcc.slices import BYTES_PER_KEY, Slice, Work
from etcdpy.mvcc.store import Store
from etcdpy.mvcc.version import create_revision, lease_of, mod_revision, value_of, version_number
from etcdpy.pb.base import Request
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


class Decision:
    """Which branch of a transaction is taken, and the same of the transactions in it, in order."""

    __slots__ = ("inner", "operations", "succeeded")

    def __init__(self, succeeded: bool, operations: Sequence[Request | None]) -> None:
        self.succeeded = succeeded
        self.operations = operations
        self.inner: list[Decision] = []


def decide(store: Store, request: TxnRequest, revision: int, slice_: Slice) -> Work[Decision]:
    """Compare, at `revision`."""
    succeeded = True
    for compare in request.compare:
        if not (yield from _holds(store, compare, revision, slice_)):
            succeeded = False
            break
    decision = Decision(succeeded, request.success if succeeded else request.failure)
    for operation in decision.operations:
        if isinstance(operation, TxnRequest):
            decision.inner.append((yield from decide(store, operation, revision, slice_)))
    return decision


def _holds(store: Store, compare: Compare, revision: int, slice_: Slice) -> Work[bool]:
    """Tell whether a condition holds for all keys of its interval, of which there may be none."""
    interval = compare.interval
    if interval.is_single:
        version = yield from version_of(store, interval.low, revision)
        if version is None:
            return _is_met_by_none(compare)
        if compare.target == TARGET_VALUE and slice_.spend(len(version) // BYTES_PER_KEY):
            yield
        return _is_met(compare, version)
    is_found = False
    low: bytes | None = None if interval.is_empty else interval.low
    while low is not None:
        page = yield from page_of(store, low, interval.high, revision, slice_.keys)
        for version in page.versions:
            if compare.target == TARGET_VALUE and slice_.spend(len(version) // BYTES_PER_KEY):
                yield
            if not _is_met(compare, version):
                return False
        is_found = is_found or bool(page.versions)
        low = page.next_key
        if slice_.spend(len(page.versions) + 1 if low is None else slice_.keys):
            yield
    return is_found or _is_met_by_none(compare)


def _is_met_by_none(compare: Compare) -> bool:
    """Tell whether a condition holds where there is no key: its numbers are 0, it has no value."""
    return compare.target != TARGET_VALUE and _is_in_order(
        compare.result, (compare.number < 0) - (compare.number > 0)
    )


def _is_met(compare: Compare, version: bytes) -> bool:
    """Tell whether a condition holds for a key; a target that is not known counts as 0."""
    target, number = compare.target, 0
    if target == TARGET_VALUE:
        value, operand = value_of(version), compare.operand
        return _is_in_order(compare.result, (value > operand) - (value < operand))
    if target == TARGET_VERSION:
        number = version_number(version)
    elif target == TARGET_CREATE:
        number = create_revision(version)
    elif target == TARGET_MOD:
        number = mod_revision(version)
    elif target == TARGET_LEASE:
        number = lease_of(version)
    return _is_in_order(compare.result, (number > compare.number) - (number < compare.number))


def _is_in_order(result: int, order: int) -> bool:
    """Tell whether what compares as `order`, below, at or above nought, is what was expected.

    A relation that is not known always holds.
    """
    if result == EQUAL:
        return order == 0
    if result == GREATER:
        return order > 0
    if result == LESS:
        return order < 0
    return result != NOT_EQUAL or order != 0
