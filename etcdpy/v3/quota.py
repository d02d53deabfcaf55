"""Quota: how large the keys may be on this member, and what is refused when they are.

There is no database file: the size is the most that all versions have taken since the member was
defragmented, in etcd's pages, so that the way out is etcd's too: compact, defragment, turn the
alarm off.  A member checks its own quota before it proposes a write (`calls`) and after it has
applied one (`quota_alarm`); only the alarm is replicated.
Source: spec/v3/cluster-maintenance.md section 2, "Quota".
"""

from collections.abc import Callable
from typing import Final

from etcdpy.mvcc.lease.requests import LeaseGrant
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.mvcc.store import Store
from etcdpy.pb.base import Request
from etcdpy.pb.requests import PutRequest
from etcdpy.pb.txn import TxnRequest

#: What an etcd that holds nothing says of its file.
EMPTY_BYTES: Final = 20_480
_PAGE_BYTES: Final = 4_096
#: What a put costs beside its key and value, and what a lease does.
PUT_BYTES: Final = 256
LEASE_BYTES: Final = 64


class DbSize:
    """What the keys of one member take, and have taken."""

    def __init__(self, keys: KVStateMachine) -> None:
        self._keys = keys
        self._most = EMPTY_BYTES
        self._store: Store | None = None  # at which `may_take` has looked
        self._free_until = 0  # so much may be written in it without another look
        #: Called after entries were applied, which may have changed the size.
        self.on_applied: Callable[[], None] | None = None

    @property
    def in_use(self) -> int:
        """What they take now, in whole pages; the first ones are there from the beginning."""
        pages = -(-self._keys.store.size_bytes // _PAGE_BYTES)
        return max(EMPTY_BYTES, pages * _PAGE_BYTES)

    def look(self) -> int:
        """Return the most that they have taken; to be called before something goes, too."""
        self._most = max(self._most, self.in_use)
        return self._most

    def may_take(self, cost: int, quota: int) -> bool:
        """Tell whether so many bytes more stay below a quota: asked for each write."""
        store = self._keys.store
        if store is self._store and store.written_bytes + cost < self._free_until:
            return True
        most = self.look()
        self._store = store
        self._free_until = store.written_bytes + (quota - most) // 2
        return most + cost < quota

    def defragment(self) -> None:
        """Forget what they have taken before."""
        self._most = self.in_use


def cost_of(request: Request | None) -> int:
    """Return what a request may add, whichever way its transactions go; 0 for what adds nothing."""
    if isinstance(request, PutRequest):
        return PUT_BYTES + len(request.key) + len(request.value)
    if isinstance(request, TxnRequest):
        success = sum(cost_of(operation) for operation in request.success)
        return max(success, sum(cost_of(operation) for operation in request.failure))
    return LEASE_BYTES if isinstance(request, LeaseGrant) else 0
