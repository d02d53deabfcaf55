"""What a request needs, and whether whoever asks may do it: the one walk for reads and writes.

It goes over all branches and depths of a transaction, also those that are not taken.
Source: the v3 API's page on users, "Who may call what" and "Rights on keys".
"""

from collections.abc import Iterator
from typing import NamedTuple

from etcdpy.mvcc.command import Command
from etcdpy.mvcc.lease_requests import LeaseRevoke
from etcdpy.mvcc.store import Store
from etcdpy.mvcc.user_requests import Action, UserRequest
from etcdpy.pb.interval import KeyInterval
from etcdpy.pb.refusals import PERMISSION_DENIED, RefusedError
from etcdpy.pb.requests import DeleteRangeRequest, PutRequest, RangeRequest, Request, TxnRequest


class Need(NamedTuple):
    """Keys that a request reads, or writes."""

    interval: KeyInterval
    is_write: bool


def judge(store: Store, command: Command) -> None:
    """Refuse a command of somebody who may not have it done, where there is authentication.

    Raises: RefusedError.
    """
    request = command.request
    if isinstance(request, UserRequest):
        if request.action != Action.LOG_IN:
            store.users.check_root(command.user)
    else:
        judge_request(store, request, command.user, command.auth_revision)


def judge_request(store: Store, request: Request, user: bytes, auth_revision: int) -> None:
    """Refuse what somebody may not do with keys.  Raises: RefusedError.

    Who asks for nothing that needs a right need not be anybody.
    """
    needs = _needs_of(store, request)
    for need in needs:
        rights = store.users.rights_of(user, auth_revision)
        if rights.is_root:
            return
        spans = rights.writable if need.is_write else rights.readable
        if not spans.cover(need.interval):
            raise RefusedError(PERMISSION_DENIED)


def _needs_of(store: Store, request: Request | None) -> Iterator[Need]:
    """Yield what a request needs."""
    if isinstance(request, RangeRequest):
        yield Need(request.interval, False)
    elif isinstance(request, PutRequest):
        interval = KeyInterval(request.key)
        yield Need(interval, True)
        if request.prev_kv:
            yield Need(interval, False)
        if request.lease:
            yield from _all_of(store, request.lease)
    elif isinstance(request, DeleteRangeRequest):
        yield Need(request.interval, True)
        if request.prev_kv:
            yield Need(request.interval, False)
    elif isinstance(request, TxnRequest):
        for compare in request.compare:
            yield Need(compare.interval, False)
        for operation in (*request.success, *request.failure):
            yield from _needs_of(store, operation)
    elif isinstance(request, LeaseRevoke) and not request.term:  # else the leader has judged it
        yield from _all_of(store, request.id)


def _all_of(store: Store, lease: int) -> Iterator[Need]:
    """Yield that all keys of a lease are written."""
    for key in store.leases.keys_of(lease):
        yield Need(KeyInterval(key), True)
