"""Decides which values of a write's response are loaded while the write is applied.

The values of a short response are loaded at once, which spares it any further work. Those of a long
one stay stubs until the client reads them, so that it takes little memory and delays no write.
"""

from typing import Final

from etcdpy.base.errors import UnreadableVersionError
from etcdpy.mvcc.engine.stubs import STUB, size_of
from etcdpy.mvcc.fetching import load_values
from etcdpy.mvcc.ranges import read_range
from etcdpy.mvcc.results import RangeResult
from etcdpy.mvcc.store import Store
from etcdpy.mvcc.work_budget import Work, WorkBudget
from etcdpy.pb.requests import RangeRequest

#: The total size of the versions that one write may load for its response.
LOADED_BYTES_MAX: Final = 64 * 1024


class ResponseValues:
    """The state of one write's response. A member that does not respond has none."""

    __slots__ = ("_left_bytes", "is_lost", "oldest")

    def __init__(self, revision: int) -> None:
        """`revision` is the one before the write."""
        self.oldest = revision  # a pin of this revision keeps every version in the response
        self.is_lost = False  # a value is unreadable, which fails the response but not the write
        self._left_bytes = LOADED_BYTES_MAX

    @property
    def is_deferred(self) -> bool:
        """Whether the response is long, so that it may contain stubs."""
        return self._left_bytes < 0

    def add(self, entries: list[bytes]) -> bool:
        """Count the entries towards the limit. Return True if they fit and have stubs to `load`."""
        has_stubs = False
        for entry in entries:
            self._left_bytes -= size_of(entry)
            if self._left_bytes < 0:
                return False
            has_stubs = has_stubs or entry[0] == STUB
        return has_stubs

    def read(
        self, store: Store, request: RangeRequest, revision: int, budget: WorkBudget
    ) -> Work[RangeResult]:
        """Read one of the write's ranges at a revision, which may be the one being written."""
        self.oldest = min(self.oldest, revision)
        now = store.next_revision
        try:
            range_result = yield from read_range(
                store, request, revision, now, budget, in_write=True
            )
        except UnreadableVersionError:
            self.is_lost = True
            return RangeResult(now, [], 0, False)
        if self.add(range_result.kvs):
            yield from self.load(store, range_result.kvs, budget)
        return range_result

    def load(self, store: Store, entries: list[bytes], budget: WorkBudget) -> Work[None]:
        """Replace the stubs by their versions."""
        try:
            yield from load_values(store, entries, budget)
        except UnreadableVersionError:
            self.is_lost = True
