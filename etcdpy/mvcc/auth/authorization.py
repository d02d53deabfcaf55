"""Checks a user's permissions for a request, for both reads and writes.

The check covers every branch of a transaction at every depth, including branches that do not run.
Source: spec/v3/auth.md, "Permissions by call" and "Key permissions".
"""

from collections.abc import Iterator
from itertools import islice
from typing import NamedTuple

from etcdpy.mvcc.auth.permissions import KeyRangeSet
from etcdpy.mvcc.auth.requests import Action, UserRequest
from etcdpy.mvcc.command import Command
from etcdpy.mvcc.lease.requests import LeaseRevoke
from etcdpy.mvcc.lease.state import Lease
from etcdpy.mvcc.store import Store
from etcdpy.mvcc.work_budget import Work, WorkBudget
from etcdpy.pb.base import V3Request
from etcdpy.pb.errors import PERMISSION_DENIED, V3Error
from etcdpy.pb.interval import KeyInterval
from etcdpy.pb.requests import DeleteRangeRequest, PutRequest, RangeRequest
from etcdpy.pb.txn import TxnRequest


class Access(NamedTuple):
    """A key range that a request reads or writes."""

    interval: KeyInterval
    is_write: bool


def authorize(store: Store, command: Command, budget: WorkBudget) -> Work[None] | None:
    """Check the permissions for a command. Call this only if authentication is enabled.

    Using a lease requires write permission on all of its keys, of which there can be many. In that
    case the rest of the check is returned as work, which must finish before the store is changed.
    Raises: V3Error if permission is denied. The returned work can raise it too.
    """
    request = command.request
    if isinstance(request, UserRequest):
        if request.action != Action.LOG_IN:
            store.users.check_root(command.user)
        return None
    leases = _check_intervals(store, request, command.user, command.auth_revision)
    if not leases:
        return None
    permissions = store.users.permissions_of(command.user, command.auth_revision)
    return _check_leases(leases, permissions.writable, budget)


def authorize_request(store: Store, request: V3Request, user: bytes, auth_revision: int) -> None:
    """Check a user's key permissions for a request, without yielding. Raises: V3Error.

    A request that accesses no keys is allowed even for an anonymous caller.
    """
    leases = _check_intervals(store, request, user, auth_revision)
    if leases:
        permissions = store.users.permissions_of(user, auth_revision)
        for _ in _check_leases(leases, permissions.writable, WorkBudget()):
            pass


def _check_intervals(
    store: Store, request: V3Request, user: bytes, auth_revision: int
) -> list[Lease]:
    """Check the keys that a request names; return the leases whose keys remain to be checked.

    Raises: V3Error if permission is denied.
    """
    leases: dict[int, Lease] = {}  # by ID, so that a lease used by many puts is checked once
    for access in _accesses_of(store, request):
        permissions = store.users.permissions_of(user, auth_revision)
        if permissions.is_root:
            break
        if isinstance(access, Lease):
            if access.covered_by is not permissions.writable:
                leases[access.id] = access
        else:
            allowed = permissions.writable if access.is_write else permissions.readable
            if not allowed.cover(access.interval):
                raise V3Error(PERMISSION_DENIED)
    return list(leases.values())


def _check_leases(leases: list[Lease], writable: KeyRangeSet, budget: WorkBudget) -> Work[None]:
    """Raise V3Error unless all keys of the leases are writable."""
    for lease in leases:
        keys = iter(lease.keys or ())
        while part := list(islice(keys, budget.keys_per_slice)):
            if not writable.cover_keys(part):
                raise V3Error(PERMISSION_DENIED)
            if budget.spend(len(part)):
                yield
        lease.covered_by = writable


def _accesses_of(store: Store, request: V3Request | None) -> Iterator[Access | Lease]:
    """Yield the ranges and leases that a request accesses. A lease's keys count as written."""
    if isinstance(request, RangeRequest):
        yield Access(request.interval, False)
    elif isinstance(request, PutRequest):
        interval = KeyInterval(request.key)
        yield Access(interval, True)
        if request.prev_kv:
            yield Access(interval, False)
        if request.lease:
            yield from _lease_with_keys(store, request.lease)
    elif isinstance(request, DeleteRangeRequest):
        yield Access(request.interval, True)
        if request.prev_kv:
            yield Access(request.interval, False)
    elif isinstance(request, TxnRequest):
        for compare in request.compare:
            yield Access(compare.interval, False)
        for operation in (*request.success, *request.failure):
            yield from _accesses_of(store, operation)
    # A revocation with a term needs no permission: it is the leader's, for an expired lease.
    elif isinstance(request, LeaseRevoke) and not request.term:
        yield from _lease_with_keys(store, request.id)


def _lease_with_keys(store: Store, id_: int) -> Iterator[Lease]:
    """Yield the lease if it exists and has keys."""
    lease = store.leases.find(id_)
    if lease is not None and lease.keys:
        yield lease
