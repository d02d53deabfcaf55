"""Runs a range or a read-only transaction in short steps, concurrently with writes.

A read sees a single revision however long it takes, and never blocks other requests.
"""

from typing import Final

from etcdpy.mvcc.ranges import Selection, check_revision, read_range
from etcdpy.mvcc.results import DeferredResult, Result
from etcdpy.mvcc.store import Store
from etcdpy.mvcc.txn import read_txn
from etcdpy.mvcc.work_budget import KEYS_PER_SLICE, Work, WorkBudget
from etcdpy.pb.base import V3Request
from etcdpy.pb.requests import BY_VALUE, RangeRequest
from etcdpy.pb.txn import TxnRequest

#: The memory for each selected key: its places in the selection, a sort and the response.
ENTRY_BYTES: Final = 24
#: The memory for a selected key of typical length whose entry has to be copied. That happens for
#: `keys_only` and at an old revision.
_COPY_BYTES: Final = 160
#: The size of a value is unknown before it is selected, so assume the default limit of a request.
_VALUE_BYTES: Final = 2 * 1024 * 1024


class ReadOperation:
    """A read in progress. Call `step` until it returns True, then use `result`.

    A caller that abandons the read must call `close`. Until then, compaction keeps every version
    that the read may need.
    """

    __slots__ = ("_is_pinned", "_loads_values", "_revision", "_work", "result", "store")

    def __init__(
        self,
        store: Store,
        request: V3Request | DeferredResult,
        slice_keys: int = KEYS_PER_SLICE,
        *,
        loads_values: bool = True,
    ) -> None:
        """`request` must be validated. Raises: V3Error if its revision is not readable.

        Without `loads_values`, the result may contain stubs. To load them later, call `pin` first
        and `close` afterwards. The result of a write that has just been applied can stand in for
        a request. It is `result` at once, so `step` must not be called.
        """
        now = store.revision
        budget = WorkBudget(slice_keys, loads_values)
        self.result = Result(now)
        self.store = store
        self._loads_values = loads_values
        self._is_pinned = False
        self._work: Work[Result]
        if isinstance(request, RangeRequest):
            self._revision = request.revision if request.revision > 0 else now
            check_revision(store, self._revision, now)
            self._work = read_range(store, request, self._revision, now, budget)
        elif isinstance(request, DeferredResult):
            self._revision = request.oldest
            self.result = request.result
        else:
            assert isinstance(request, TxnRequest)
            # Each range in the transaction may read a different revision.
            self._revision = store.compacted
            self._work = read_txn(store, request, now, budget)

    def step(self) -> bool:
        """Run one step and return whether the read is complete. Raises: V3Error."""
        try:
            self.store.check_intact()
            next(self._work)
        except StopIteration as done:
            self.result = done.value
            if self._loads_values:
                self.close()
            return True
        except BaseException:
            self.close()
            raise
        self.pin()
        return False

    def pin(self) -> None:
        """Keep the versions that the read needs until `close`."""
        if not self._is_pinned:
            self.store.pin(self._revision)
            self._is_pinned = True

    @property
    def pins_history(self) -> bool:
        """Whether the read keeps versions that could otherwise be freed."""
        return self._is_pinned and (self.store.is_replaced or self.store.compacted > self._revision)

    def close(self) -> None:
        """Unpin the revision. It is safe to call this more than once."""
        if self._is_pinned:
            self.store.unpin(self._revision)
            self._is_pinned = False


def _list_ranges(request: V3Request) -> list[RangeRequest]:
    """Return a range itself, or the ranges in both branches of a read-only transaction."""
    if isinstance(request, RangeRequest):
        return [request]
    assert isinstance(request, TxnRequest)
    return [
        operation
        for operation in request.success + request.failure
        if isinstance(operation, RangeRequest)
    ]


def sorts_by_value(request: V3Request) -> bool:
    """Return whether a read loads all its values even without `loads_values`."""
    if isinstance(request, RangeRequest):
        return request.sort_target == BY_VALUE and not request.interval.is_single
    return any(sorts_by_value(range_request) for range_request in _list_ranges(request))


def estimate_cost(store: Store, request: V3Request) -> tuple[int, int]:
    """Return how many keys a read visits at most, and about how much memory its result needs."""
    visited_count = held_bytes = 0
    for range_request in _list_ranges(request):
        interval = range_request.interval
        low, high = interval.low, interval.high
        revision = range_request.revision
        is_old = 0 < revision < store.revision
        count = 0 if interval.is_empty else store.list_counts.find(low, high, revision)
        if count is None:
            count = store.live.count(low, high)
            if is_old:
                count += store.tombstones.count(low, high)
        selection = Selection(range_request)
        kept_count = selection.count_kept(count)
        visited_count += count if selection.needs_metadata else kept_count
        bytes_per_key = _COPY_BYTES if range_request.keys_only or is_old else ENTRY_BYTES
        held_bytes += kept_count * bytes_per_key
        if sorts_by_value(range_request):
            held_bytes += min(store.size_bytes, kept_count * _VALUE_BYTES)
    return visited_count, held_bytes
