"""Applies the lease commands: grant, revoke and checkpoint."""

from etcdpy.base.machine import EntryPosition
from etcdpy.mvcc.counting import count_revocation
from etcdpy.mvcc.lease.requests import FencedLeaseRequest, LeaseCheckpoint, LeaseGrant, LeaseRevoke
from etcdpy.mvcc.lease.state import Lease
from etcdpy.mvcc.results import Result, RevokeResult
from etcdpy.mvcc.store import Store
from etcdpy.mvcc.work_budget import Work, WorkBudget, sort, weight_of
from etcdpy.pb.errors import LEASE_EXISTS, LEASE_NOT_FOUND, V3Error


def grant(store: Store, request: LeaseGrant, position: EntryPosition) -> Result:
    """Create a lease. Raises: V3Error if the ID is in use."""
    if store.leases.find(request.id) is not None:
        raise V3Error(LEASE_EXISTS)
    store.leases.add(Lease(request.id, request.ttl_s, position.index))
    return Result(store.revision)


def revoke(
    store: Store, request: LeaseRevoke, position: EntryPosition, budget: WorkBudget
) -> Work[Result]:
    """Remove a lease and delete its keys in one revision, in key order. Raises: V3Error."""
    get_fenced_lease(store, request, position)  # raises if the request is not valid
    keys = yield from sort(store.leases.keys_of(request.id), budget, bytes)
    for key in keys:
        # The old value counts as work, because it is copied for watchers that want `prev_kv`.
        if budget.spend(weight_of(store.delete(key) or b"")):
            yield
    count_revocation(store, len(keys))
    store.end_lease(request.id)
    return RevokeResult(store.next_revision, keys)


def checkpoint(store: Store, request: LeaseCheckpoint, position: EntryPosition) -> Result:
    """Record the remaining TTL of a lease. Raises: V3Error."""
    get_fenced_lease(store, request, position).remaining_s = request.remaining_s
    return Result(store.revision)


def get_fenced_lease(store: Store, request: FencedLeaseRequest, position: EntryPosition) -> Lease:
    """Return the lease that a request names.

    Raises: V3Error if the lease does not exist, or the request's term or grant index is stale.
    """
    lease = store.leases.find(request.id)
    if lease is None:
        raise V3Error(LEASE_NOT_FOUND)
    # A client's request has no term, and is valid for any grant of the lease.
    if request.term and (
        request.term != position.term or request.granted_index != lease.granted_index
    ):
        raise V3Error(LEASE_NOT_FOUND)
    return lease
