"""Reading: a range, or a transaction that only reads, beside what goes on in the store.

It sees one revision from its beginning to its end, however long that takes, and holds up nobody.
"""

from etcdpy.mvcc.ranges import check_revision, read_range
from etcdpy.mvcc.results import Result
from etcdpy.mvcc.slices import SLICE_KEYS, Slice, Work
from etcdpy.mvcc.store import Store
from etcdpy.mvcc.txn import read_txn
from etcdpy.pb.base import Request
from etcdpy.pb.requests import RangeRequest
from etcdpy.pb.txn import TxnRequest


class Reading:
    """One request that is being answered: `step` until it is True, then `result` is there.

    Who gives it up before that has to `close` it: until then nothing that it may still look at is
    removed.
    """

    __slots__ = ("_is_pinned", "_revision", "_store", "_work", "result")

    def __init__(self, store: Store, request: Request, slice_keys: int = SLICE_KEYS) -> None:
        """`request` is checked.  Raises: RefusedError when nothing can be read at its revision."""
        now, slice_ = store.revision, Slice(slice_keys)
        self.result = Result(now)
        self._store = store
        self._is_pinned = False
        self._work: Work[Result]
        if isinstance(request, RangeRequest):
            self._revision = request.revision if request.revision > 0 else now
            check_revision(store, self._revision, now)
            self._work = read_range(store, request, self._revision, now, slice_)
        else:
            assert isinstance(request, TxnRequest)
            self._revision = store.compacted  # each of its ranges may have a revision of its own
            self._work = read_txn(store, request, now, slice_)

    def step(self) -> bool:
        """Do a slice of it, and tell whether that was the last.  Raises: RefusedError."""
        try:
            next(self._work)
        except StopIteration as done:
            self.result = done.value
            self.close()
            return True
        except BaseException:
            self.close()
            raise
        if not self._is_pinned:
            self._store.pin(self._revision)
            self._is_pinned = True
        return False

    def close(self) -> None:
        """End it; harmless when it has ended."""
        if self._is_pinned:
            self._store.unpin(self._revision)
            self._is_pinned = False
