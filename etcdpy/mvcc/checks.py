"""What can be refused of a request without knowing the store: before it is proposed, and again
before a peer's entry is logged.

Source: the v3 API's KV page, "Put", "Txn, order of work" and "Duplicates".  The order of the checks
is the API's.
"""

from bisect import bisect_left
from collections.abc import Sequence

from etcdpy.mvcc.lease.requests import TTL_MAX_S, LeaseGrant
from etcdpy.pb.base import KeyRangeRequest, Request
from etcdpy.pb.errors import (
    DUPLICATE_KEY,
    KEY_NOT_FOUND,
    KEY_NOT_PROVIDED,
    LEASE_PROVIDED,
    LEASE_TTL_TOO_LARGE,
    TOO_MANY_OPERATIONS,
    VALUE_PROVIDED,
    V3Error,
)
from etcdpy.pb.interval import KeyInterval
from etcdpy.pb.requests import DeleteRangeRequest, PutRequest
from etcdpy.pb.txn import TxnRequest


def check_request(request: Request | None, operations_max: int) -> None:
    """Refuse what no store would do.  Raises: RefusedError.

    `operations_max` is how many operations a transaction may have.
    """
    if isinstance(request, PutRequest):
        if not request.key:
            raise V3Error(KEY_NOT_PROVIDED)
        if request.ignore_value and request.value:
            raise V3Error(VALUE_PROVIDED)
        if request.ignore_lease and request.lease:
            raise V3Error(LEASE_PROVIDED)
    elif isinstance(request, KeyRangeRequest):
        if not request.key:
            raise V3Error(KEY_NOT_PROVIDED)
    elif isinstance(request, TxnRequest):
        _check_operations(request, operations_max)
        _check_duplicates(request.success)
        _check_duplicates(request.failure)
    elif isinstance(request, LeaseGrant) and request.ttl_s > TTL_MAX_S:
        raise V3Error(LEASE_TTL_TOO_LARGE)


def _check_operations(request: TxnRequest, operations_max: int) -> None:
    """Refuse too many operations, and each that would be refused alone."""
    longest = max(len(request.compare), len(request.success), len(request.failure))
    if longest > operations_max:
        raise V3Error(TOO_MANY_OPERATIONS)
    for compare in request.compare:
        check_request(compare, 0)
    for branch in (request.success, request.failure):
        for operation in branch:
            if operation is None:
                raise V3Error(KEY_NOT_FOUND)
            if isinstance(operation, TxnRequest):
                _check_operations(operation, operations_max - longest)
            else:
                check_request(operation, 0)


def _check_duplicates(branch: list[Request | None]) -> None:
    """Refuse a branch that touches a key twice, which a single plain operation can't."""
    if len(branch) > 1 or (branch and isinstance(branch[0], TxnRequest)):
        _touched(branch)


class Touched:
    """The keys that a branch puts, and the intervals that it deletes, merged and in order.

    A deletion without an end is not in it: the API has never seen that one.
    """

    __slots__ = ("_highs", "_lows", "puts")

    def __init__(self) -> None:
        self.puts: set[bytes] = set()
        self._lows: list[bytes] = []
        self._highs: list[bytes] = []

    def delete(self, low: bytes, high: bytes) -> None:
        """Note an interval, which may be empty."""
        if high <= low:
            return
        begin = bisect_left(self._highs, low)
        end = begin
        while end < len(self._lows) and self._lows[end] <= high:
            low, high = min(low, self._lows[end]), max(high, self._highs[end])
            end += 1
        self._lows[begin:end] = [low]
        self._highs[begin:end] = [high]

    def delete_all(self, other: "Touched") -> None:
        """Note all that another branch deletes."""
        for low, high in zip(other._lows, other._highs, strict=True):
            self.delete(low, high)

    def put(self, key: bytes) -> None:
        """Note a key.  Raises: RefusedError when it was touched."""
        if key in self.puts or self.is_deleted(key):
            raise V3Error(DUPLICATE_KEY)
        self.puts.add(key)

    def is_deleted(self, key: bytes) -> bool:
        """Tell whether an interval has the key."""
        place = bisect_left(self._highs, key + b"\0")
        return place < len(self._lows) and self._lows[place] <= key


def _touched(branch: Sequence[Request | None]) -> Touched:
    """Return what a branch touches, whichever way its inner transactions go.

    Raises: RefusedError when a key is touched twice and one of these is a put; but a put and a
    later deletion in two inner transactions is let through.
    """
    touched = Touched()
    for operation in branch:
        if isinstance(operation, DeleteRangeRequest):
            interval: KeyInterval = operation.interval
            if interval.high is not None:
                touched.delete(interval.low, interval.high)
    for operation in branch:
        if isinstance(operation, TxnRequest):
            success, failure = _touched(operation.success), _touched(operation.failure)
            for key in success.puts | failure.puts:
                touched.put(key)
            touched.delete_all(success)
            touched.delete_all(failure)
    for operation in branch:
        if isinstance(operation, PutRequest):
            touched.put(operation.key)
    return touched
