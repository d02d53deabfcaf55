"""The requests whose result depends on the release of etcd that applied them.

A data directory records only the minor version. Where that decides, `adapt` changes the command.
Where the patch release decides, `is_result_unknown` says so and the import stops: either guess
could lose an acknowledged write, or apply one that was rejected.
"""

from typing import Final

from etcdpy.mvcc.auth.authorization import authorize_request
from etcdpy.mvcc.auth.permissions import Permission
from etcdpy.mvcc.auth.requests import Action, UserRequest
from etcdpy.mvcc.auth.users import ROOT
from etcdpy.mvcc.command import Command
from etcdpy.mvcc.lease.requests import LeaseRevoke
from etcdpy.mvcc.store import Store
from etcdpy.pb import errors
from etcdpy.pb.base import V3Request
from etcdpy.pb.errors import V3Error
from etcdpy.pb.requests import PutRequest, RangeRequest
from etcdpy.pb.txn import TxnRequest

#: A major and a minor version.
Version = tuple[int, int]

V3_3: Final = (3, 3)
V3_4: Final = (3, 4)
V3_5: Final = (3, 5)
V3_6: Final = (3, 6)
V3_7: Final = (3, 7)

_DENIALS: Final = (errors.PERMISSION_DENIED, errors.OLD_AUTH_REVISION, errors.USER_EMPTY)


def adapt(store: Store, command: Command, version: Version, *, is_own: bool) -> Command:
    """Return the command that has etcd's result. `is_own`: the source member proposed it."""
    request = command.request
    if isinstance(request, TxnRequest) and version < V3_7 and not is_own:
        # Other members drop the reads, so a read of a compacted revision does not fail the writes.
        # Their permission check sees the transaction without the reads too.
        request.success = [
            operation for operation in request.success if not isinstance(operation, RangeRequest)
        ]
        request.failure = [
            operation for operation in request.failure if not isinstance(operation, RangeRequest)
        ]
        return Command(command.kind, request, None, command.user, command.auth_revision)
    if isinstance(request, LeaseRevoke) and version >= V3_6 and _is_root(store, command.user):
        # The auth revision is left out, because root may revoke a lease at any of them.
        return Command(command.kind, request, None, command.user)
    return command


def is_result_unknown(store: Store, command: Command, error: V3Error, version: Version) -> bool:
    """Return whether some patch releases of `version` accept a command that failed here."""
    request = command.request
    # The space quota counts nested puts only from 3.5.33, 3.6.14 and 3.7.1 on.
    if error.kind == errors.NO_SPACE:
        return isinstance(request, TxnRequest) and not any(
            isinstance(operation, PutRequest) for operation in (*request.success, *request.failure)
        )
    if error.kind == errors.INVALID_AUTH_MANAGEMENT:  # early releases grant any range
        return version < V3_6 and _grants_from_empty_key(request)
    if error.kind not in _DENIALS:
        return False
    if version < V3_6 and store.alarms.active:
        # Raising an alarm turns off the permission checks, but only until the next restart.
        return _passes_alarms(store, request)
    if isinstance(request, LeaseRevoke):
        return _is_root(store, command.user)
    return version < V3_7 and _passes_early_checks(store, command)


def _is_root(store: Store, name: bytes) -> bool:
    user = store.users.by_name.get(name)
    return user is not None and ROOT in user.roles


def _grants_from_empty_key(request: V3Request) -> bool:
    """Return whether a request grants an invalid range that nevertheless contains keys."""
    if not isinstance(request, UserRequest) or request.action != Action.GRANT or request.key:
        return False
    return bool(request.range_end) and not Permission(b"", request.range_end, 0).interval.is_empty


def _passes_alarms(store: Store, request: V3Request) -> bool:
    try:
        store.alarms.check(request)
    except V3Error:
        return False
    return True


def _passes_early_checks(store: Store, command: Command) -> bool:
    """Check a transaction as before 3.5.28 and 3.6.9: without nesting, `prev_kv` and leases."""
    request = command.request
    checked = TxnRequest()
    if not isinstance(request, TxnRequest):
        return False
    checked.compare = request.compare
    for operation in (*request.success, *request.failure):
        if isinstance(operation, PutRequest):
            checked.success.append(PutRequest(operation.key))
        elif not isinstance(operation, TxnRequest):
            checked.success.append(operation)
    try:
        authorize_request(store, checked, command.user, command.auth_revision)
    except V3Error:
        return False
    return True
