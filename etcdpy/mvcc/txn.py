"""Executes puts, deletions and transactions.

A transaction is fully checked before anything is written: first its puts in order, then its ranges.
After that it cannot fail. Only the member that responds to a write has `values`, and only it
reads the write's ranges and `prev_kv`, because that can need the disk. If one of those values is
unreadable, the write continues as on the other members, and only its response fails.
Source: spec/v3/kv.md, "Put", "DeleteRange" and "Txn".
"""

from collections.abc import Sequence
from typing import Final

from etcdpy.base.errors import UnreadableVersionError
from etcdpy.mvcc.conditions import TxnBranch, choose_branch
from etcdpy.mvcc.counting import count_reads, count_writes
from etcdpy.mvcc.encoded_kv import lease_of, value_of
from etcdpy.mvcc.engine.stubs import size_of, total_size_of
from etcdpy.mvcc.fetching import load_needed_value
from etcdpy.mvcc.ranges import check_revision, read_range
from etcdpy.mvcc.response_values import ResponseValues
from etcdpy.mvcc.results import DeleteResult, PutResult, Result, TxnResult
from etcdpy.mvcc.store import Store
from etcdpy.mvcc.work_budget import BYTES_PER_KEY, Work, WorkBudget, count_fitting, weight_of
from etcdpy.pb.base import V3Request
from etcdpy.pb.errors import KEY_NOT_FOUND, LEASE_NOT_FOUND, V3Error
from etcdpy.pb.requests import DeleteRangeRequest, PutRequest, RangeRequest
from etcdpy.pb.txn import TxnRequest

#: Fewer puts than this gain nothing from being executed in bulk.
BULK_PUTS_MIN: Final = 8


def put(
    store: Store, request: PutRequest, budget: WorkBudget, values: ResponseValues | None
) -> Work[PutResult]:
    """Set a key in the next revision. The request must have passed `check_put`."""
    value = request.value
    lease = request.lease
    if request.ignore_value or request.ignore_lease:
        entry = store.live.find(request.key)
        assert entry is not None
        if request.ignore_value:
            value = value_of((yield from load_needed_value(store, entry)))
        if request.ignore_lease:
            lease = lease_of(entry)
    previous = store.put(request.key, value, lease)
    prev_kv = None
    if previous is not None and request.prev_kv and values is not None:
        entries = [previous]
        if values.add(entries):
            yield from values.load(store, entries, budget)
        prev_kv = entries[0]
    if budget.spend(_cost_of_put(previous)):
        yield
    return PutResult(store.next_revision, prev_kv)


def _cost_of_put(previous: bytes | None) -> int:
    """Count the old value as work, because it is copied for `ignore_value` and for watchers.

    New values need no counting, since the request size limit bounds them.
    """
    return 1 if previous is None else weight_of(previous)


def check_put(store: Store, request: PutRequest) -> None:
    """Raise V3Error if a put needs a lease or a key that does not exist, checked in that order."""
    if request.lease and store.leases.find(request.lease) is None:
        raise V3Error(LEASE_NOT_FOUND)
    needs_key = request.ignore_value or request.ignore_lease
    if needs_key and store.find_entry(request.key, store.revision) is None:
        raise V3Error(KEY_NOT_FOUND)


def delete_range(
    store: Store, request: DeleteRangeRequest, budget: WorkBudget, values: ResponseValues | None
) -> Work[DeleteResult]:
    """Delete the keys of a range in the next revision.

    Value sizes count towards the work budget, because the values are copied after each step for the
    watchers that want `prev_kv`.
    """
    interval = request.interval
    previous: list[bytes] = []
    deleted = 0
    has_prev_kvs = request.prev_kv and values is not None
    if interval.is_single and store.live.find(interval.low) is not None:
        entry = store.delete(interval.low)
        assert entry is not None
        deleted = 1
        previous = [entry] if has_prev_kvs else []
        if budget.spend(size_of(entry) // BYTES_PER_KEY):
            yield
    low: bytes | None = None if interval.is_empty or interval.is_single else interval.low
    while low is not None:
        count = budget.keys_per_slice
        entries = store.live.page(low, interval.high, count)
        size = total_size_of(entries)
        if size > count * BYTES_PER_KEY:
            count = count_fitting(entries, budget)
            size = total_size_of(entries[:count])
        page = store.delete_page(low, interval.high, count)
        deleted += len(page.kvs)
        if has_prev_kvs:
            previous += page.kvs
        low = page.next_key
        if budget.spend(len(page.kvs) + 1 + size // BYTES_PER_KEY):
            yield
    if previous and values is not None and values.add(previous):
        yield from values.load(store, previous, budget)
    return DeleteResult(store.next_revision, deleted, previous)


def transact(
    store: Store, request: TxnRequest, budget: WorkBudget, values: ResponseValues | None
) -> Work[TxnResult]:
    """Execute a transaction in the next revision. Raises: V3Error, before any write."""
    while True:
        try:
            branch = yield from choose_branch(store, request, store.revision, budget)
            break
        except UnreadableVersionError as error:
            if not error.may_recover:
                raise
        yield  # a peer may still repair the value
    operations = _operations(branch)
    read_count = _check_puts(store, operations)
    count_reads(store, branch.compared_count + read_count)
    _check_ranges(store, operations, store.revision)
    count_writes(store, operations, values is not None)
    return (yield from _perform(store, branch, 0, budget, values))


def read_txn(
    store: Store, request: TxnRequest, revision: int, budget: WorkBudget
) -> Work[TxnResult]:
    """Execute a read-only transaction at the current `revision`. Raises: V3Error.

    The caller must keep every readable revision pinned until the end.
    """
    branch = yield from choose_branch(store, request, revision, budget)
    _check_ranges(store, _operations(branch), revision)
    count_reads(store, branch.compared_count + len(branch.operations))
    return (yield from _perform(store, branch, revision, budget, None))


def _perform(
    store: Store,
    branch: TxnBranch,
    revision: int,
    budget: WorkBudget,
    values: ResponseValues | None,
) -> Work[TxnResult]:
    """Execute the chosen branch. `revision` is the revision to read, or 0 during a write."""
    responses: list[Result] = []
    operations = branch.operations
    inner = iter(branch.nested)
    plain_result = PutResult(store.revision + 1, None)  # shared, so that it is encoded only once
    if len(operations) >= BULK_PUTS_MIN:
        done_count = yield from _create_leading(store, operations, budget)
        responses += [plain_result] * done_count
        operations = operations[done_count:]
    for operation in operations:
        # A plain put is executed here, which saves creating the generator of `put`.
        if isinstance(operation, PutRequest) and not operation.has_options:
            previous = store.put(operation.key, operation.value, operation.lease)
            responses.append(plain_result)
            if budget.spend(_cost_of_put(previous)):
                yield
        elif isinstance(operation, PutRequest):
            responses.append((yield from put(store, operation, budget, values)))
        elif isinstance(operation, RangeRequest):
            now = revision or store.next_revision
            at = operation.revision if operation.revision > 0 else now
            if revision:
                responses.append((yield from read_range(store, operation, at, now, budget)))
            elif values is not None:
                responses.append((yield from values.read(store, operation, at, budget)))
        elif isinstance(operation, DeleteRangeRequest):
            responses.append((yield from delete_range(store, operation, budget, values)))
        else:
            assert isinstance(operation, TxnRequest)
            responses.append((yield from _perform(store, next(inner), revision, budget, values)))
    return TxnResult(revision or store.next_revision, branch.succeeded, responses)


def _create_leading(
    store: Store, operations: Sequence[V3Request | None], budget: WorkBudget
) -> Work[int]:
    """Execute slices of the operations in bulk as long as possible; return how many were done."""
    done_count = 0
    while done_count < len(operations):
        some = operations[done_count : done_count + budget.keys_per_slice]
        if not _maybe_create_all(store, some):
            break
        done_count += len(some)
        if budget.spend(len(some)):
            yield
    return done_count


def _maybe_create_all(store: Store, operations: Sequence[V3Request | None]) -> bool:
    """Execute puts of new keys in ascending order, as in a load; otherwise just return False."""
    keys: list[bytes] = []
    values: list[bytes] = []
    last_key = b""
    for operation in operations:
        if not isinstance(operation, PutRequest) or operation.has_options or operation.lease:
            return False
        if operation.key <= last_key:
            return False
        last_key = operation.key
        keys.append(last_key)
        values.append(operation.value)
    return store.maybe_create_all(keys, values)


def _operations(branch: TxnBranch) -> list[V3Request]:
    """Return the operations of the chosen branches in order, with nested transactions flattened."""
    operations: list[V3Request] = []
    inner = iter(branch.nested)
    for operation in branch.operations:
        if isinstance(operation, TxnRequest):
            operations += _operations(next(inner))
        else:
            assert operation is not None
            operations.append(operation)
    return operations


def _check_puts(store: Store, operations: list[V3Request]) -> int:
    """Check the puts, and return the number of keys that this has read. Raises: V3Error.

    Unlike in a single put, a missing key comes before a missing lease, as in etcd.
    """
    read_count = 0
    for index, operation in enumerate(operations):
        if isinstance(operation, PutRequest):
            if operation.ignore_value or operation.ignore_lease:
                read_count += 1
                if not _exists(store, operation.key, operations[:index]):
                    raise V3Error(KEY_NOT_FOUND)
            check_put(store, operation)
    return read_count


def _exists(store: Store, key: bytes, before: list[V3Request]) -> bool:
    """Return whether a key exists after the operations `before`.

    Only deletions matter, because a transaction cannot put the same key twice.
    """
    for operation in before:
        if isinstance(operation, DeleteRangeRequest) and key in operation.interval:
            return False
    return store.find_entry(key, store.revision) is not None


def _check_ranges(store: Store, operations: list[V3Request], now: int) -> None:
    for operation in operations:
        if isinstance(operation, RangeRequest) and operation.revision:
            check_revision(store, operation.revision, now)
