"""Formats what a v3 request acts on: keys, a lease, an alarm, a user or a role.

The functions copy named fields only, so a value or a password cannot reach the audit log.
"""

from typing import Final

from etcdpy.mvcc.alarms import ALARM_NAMES, AlarmRequest
from etcdpy.mvcc.auth.requests import Action, UserRequest
from etcdpy.mvcc.auth.users import Users
from etcdpy.mvcc.lease.requests import LeaseGrant, LeaseRevoke
from etcdpy.mvcc.results import DeleteResult, Result, RevokeResult, TxnResult
from etcdpy.pb.base import KeyRangeRequest, V3Request
from etcdpy.pb.requests import CompactionRequest, DeleteRangeRequest, PutRequest
from etcdpy.pb.txn import Compare, TxnRequest
from etcdpy.server.audit import fields

_PERMISSIONS: Final = {0: b"read", 1: b"write", 2: b"readwrite"}


def describe_applied(request: V3Request, result: Result) -> bytes:
    """Return what a request has changed. For a transaction, that is the branch that ran."""
    if isinstance(request, PutRequest):
        return fields.one_key(b"put", request.key, _lease_of(request))
    if isinstance(request, DeleteRangeRequest):
        return b',"keys":[%b]' % _entry(request, result)
    if isinstance(request, TxnRequest):
        assert isinstance(result, TxnResult)
        return _describe_branch(request, result)
    if isinstance(request, LeaseRevoke):
        assert isinstance(result, RevokeResult)
        return fields.hex_id(b"lease", request.id) + fields.keys(result.keys, _deleted_entry)
    if isinstance(request, UserRequest):
        return _describe_auth(request, request.user)
    return _describe_other(request)


def describe_attempt(request: V3Request, users: Users, *, is_rejected: bool) -> bytes:
    """Return what a request asked for, if it was rejected or its outcome is unknown."""
    if isinstance(request, UserRequest):
        # The name of a user that does not exist may be a password typed in the wrong place.
        is_new = request.action == Action.ADD_USER and not is_rejected
        is_shown = is_new or request.user in users.by_name
        return _describe_auth(request, request.user if is_shown else b"")
    if not isinstance(request, PutRequest | KeyRangeRequest | TxnRequest):
        return _describe_other(request)
    parts: list[V3Request] = []
    _collect_parts(request, parts)
    bytes_max = fields.REJECTED_KEYS_BYTES_MAX if is_rejected else fields.KEYS_BYTES_MAX
    return fields.keys(parts, _attempted_entry, bytes_max)


def _describe_branch(request: TxnRequest, result: TxnResult) -> bytes:
    writes: list[tuple[V3Request, Result]] = []
    _collect_writes(request, result, writes)
    branch = b',"branch":"success"' if result.succeeded else b',"branch":"failure"'
    return branch + fields.keys(writes, _applied_entry)


def _applied_entry(write: tuple[V3Request, Result]) -> bytes:
    request, result = write
    return _entry(request, result)


def _attempted_entry(request: V3Request) -> bytes:
    return _entry(request, None)


def _deleted_entry(key: bytes) -> bytes:
    return fields.key_entry(b"delete", key)


def _collect_writes(
    request: TxnRequest, result: TxnResult, writes: list[tuple[V3Request, Result]]
) -> None:
    branch = request.success if result.succeeded else request.failure
    for position, response in enumerate(result.responses):
        operation = branch[position]
        if isinstance(operation, PutRequest) or isinstance(operation, DeleteRangeRequest):  # noqa: SIM101 - mypyc
            writes.append((operation, response))
        elif isinstance(operation, TxnRequest):
            assert isinstance(response, TxnResult)
            _collect_writes(operation, response, writes)


def _collect_parts(request: V3Request | None, parts: list[V3Request]) -> None:
    """Collect the operations of both branches, and then the comparisons."""
    if isinstance(request, TxnRequest):
        for operation in request.success + request.failure:
            _collect_parts(operation, parts)
        parts.extend(request.compare)
    elif request is not None:
        parts.append(request)


def _entry(request: V3Request, result: Result | None) -> bytes:
    if isinstance(request, PutRequest):
        return fields.key_entry(b"put", request.key, _lease_of(request))
    assert isinstance(request, KeyRangeRequest)
    extra = fields.optional_text(b"range_end", request.range_end)
    if isinstance(result, DeleteResult):
        extra += b',"deleted":%d' % result.deleted
    if isinstance(request, DeleteRangeRequest):
        return fields.key_entry(b"delete", request.key, extra)
    action = b"compare" if isinstance(request, Compare) else b"read"
    return fields.key_entry(action, request.key, extra)


def _lease_of(request: PutRequest) -> bytes:
    return fields.hex_id(b"lease", request.lease) if request.lease else b""


def _describe_auth(request: UserRequest, user: bytes) -> bytes:
    user_and_role = fields.optional_text(b"target_user", user)
    user_and_role += fields.optional_text(b"role", request.role)
    if request.action not in (Action.GRANT, Action.REVOKE):
        return user_and_role
    extra = fields.optional_text(b"range_end", request.range_end)
    if request.action == Action.REVOKE:
        return user_and_role + fields.one_key(b"revoke", request.key, extra)
    extra += fields.optional_text(b"permission", _PERMISSIONS.get(request.grant, b""))
    return user_and_role + fields.one_key(b"grant", request.key, extra)


def _describe_other(request: V3Request) -> bytes:
    if isinstance(request, LeaseGrant):
        return fields.hex_id(b"lease", request.id) + b',"ttl":%d' % request.ttl_s
    if isinstance(request, LeaseRevoke):
        return fields.hex_id(b"lease", request.id)
    if isinstance(request, CompactionRequest):
        return b',"compact_revision":%d' % request.revision
    if isinstance(request, AlarmRequest):
        name = fields.text(b"alarm", ALARM_NAMES.get(request.kind, "NONE").encode())
        state = b',"active":true' if request.is_on else b',"active":false'
        return name + state + fields.hex_id(b"target_member", request.member)
    return b""
