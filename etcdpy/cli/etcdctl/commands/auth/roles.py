"""The `role` commands: manage roles and their permissions.

Source: spec/v3/etcdctl3.md section 11.
"""

import os
from typing import Final

from etcdpy.base.go.gotext import go_quote, go_quote_bytes
from etcdpy.cli.etcdctl.commands.timeouts import has_timeout
from etcdpy.cli.etcdctl.errors import ArgumentsError
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.cli.etcdctl.output.formats import Lines, header_fields
from etcdpy.cli.etcdctl.parsing.mistakes import check_range
from etcdpy.pb.interval import prefix_end
from etcdpy.pb.messages import Message
from etcdpy.pb.messages.auth import (
    AuthRoleAddRequest,
    AuthRoleDeleteRequest,
    AuthRoleGetRequest,
    AuthRoleGetResponse,
    AuthRoleGrantPermissionRequest,
    AuthRoleListResponse,
    AuthRoleRevokePermissionRequest,
    Permission,
)
from etcdpy.pb.messages.kv import Response

_TYPES: Final = ("READ", "WRITE", "READWRITE")
_READ = 0
_WRITE = 1
#: The `range_end` of a range that has no upper limit.
_OPEN: Final = b"\0"


def add(invocation: Invocation) -> None:
    """Add a role."""
    (role,) = invocation.arguments
    _apply(invocation, "RoleAdd", AuthRoleAddRequest(name=role), f"Role {role} created")


def delete(invocation: Invocation) -> None:
    """Delete a role."""
    (role,) = invocation.arguments
    _apply(invocation, "RoleDelete", AuthRoleDeleteRequest(role=role), f"Role {role} deleted")


def get(invocation: Invocation) -> None:
    """Print a role's permissions."""
    (role,) = invocation.require_arguments(
        1, 1, "role get command requires role name as its argument"
    )
    response = invocation.client.call(
        "Auth/RoleGet",
        AuthRoleGetRequest(role=role),
        AuthRoleGetResponse,
        has_deadline=has_timeout(invocation),
    )
    invocation.output.show(response, role_lines(role, response), _fields(response))


def list_roles(invocation: Invocation) -> None:
    """List all roles."""
    invocation.require_arguments(0, 0, "role list command requires no arguments")
    response = invocation.client.call(
        "Auth/RoleList", b"", AuthRoleListResponse, has_deadline=has_timeout(invocation)
    )
    names = "".join(f" {go_quote(role)}" for role in response.roles)
    fields = [*header_fields(response.header), f'"Roles" :{names}'.encode()]
    invocation.output.show(response, [role.encode() for role in response.roles], fields)


def grant(invocation: Invocation) -> None:
    """Grant a role a permission on a key or a range."""
    role, kind, *keys = invocation.arguments
    if kind.upper() not in _TYPES:
        raise ArgumentsError(f"invalid permission type: {kind}")
    key, end = _interval(invocation, keys)
    check_range(keys, invocation.options)
    allowed = Permission(permType=_TYPES.index(kind.upper()), key=key, range_end=end)
    _apply(
        invocation,
        "RoleGrantPermission",
        AuthRoleGrantPermissionRequest(name=role, perm=allowed),
        f"Role {role} updated",
    )


def revoke(invocation: Invocation) -> None:
    """Revoke a role's permission on a key or a range."""
    role, *keys = invocation.arguments
    key, end = _interval(invocation, keys)
    what = f"range {os.fsdecode(_range(key, end))}" if end else f"key {os.fsdecode(key)}"
    request = AuthRoleRevokePermissionRequest(role=role, key=key, range_end=end)
    text = f"Permission of {what} is revoked from role {role}"
    _apply(invocation, "RoleRevokePermission", request, text)


def role_lines(role: str, response: AuthRoleGetResponse) -> Lines:
    """Yield a role's name and permissions in the simple format."""
    yield f"Role {role}".encode()
    # READWRITE permissions appear in both lists.
    for head, excluded_type in ((b"KV Read:", _WRITE), (b"KV Write:", _READ)):
        yield head
        for permission in response.perm:
            if permission.permType != excluded_type:
                yield b"\t" + _format_permission(permission)


def _apply(invocation: Invocation, method: str, request: Message, done: str) -> None:
    """Call a method of the Auth service and print `done` if it succeeds."""
    response = invocation.client.call(
        f"Auth/{method}", request, Response, has_deadline=has_timeout(invocation)
    )
    line = done.encode("utf-8", "surrogateescape")
    invocation.output.show(response, [line], header_fields(response.header))


def _interval(invocation: Invocation, keys: list[str]) -> tuple[bytes, bytes]:
    """Return the `key` and `range_end` that the arguments select. Raises: ArgumentsError."""
    is_prefix = invocation.options.is_on("prefix")
    is_from = invocation.options.is_on("from-key")
    if is_prefix and is_from:
        raise ArgumentsError("--from-key and --prefix flags are mutually exclusive")
    if len(keys) > 1 and (is_prefix or is_from):
        flag = "prefix" if is_prefix else "from-key"
        raise ArgumentsError(f"unexpected endkey argument with --{flag} flag")
    key = os.fsencode(keys[0])
    if is_prefix:
        return key or b"\0", prefix_end(key)
    if is_from:
        return key or b"\0", _OPEN
    return key, os.fsencode(keys[1]) if len(keys) > 1 else b""


def _format_permission(permission: Permission) -> bytes:
    if not permission.range_end:
        return permission.key
    shown = _range(permission.key, permission.range_end)
    is_prefix = permission.range_end != _OPEN and prefix_end(permission.key) == permission.range_end
    return b"%b (prefix %b)" % (shown, permission.key) if is_prefix else shown


def _range(key: bytes, end: bytes) -> bytes:
    return b"[%b, <open ended>" % key if end == _OPEN else b"[%b, %b)" % (key, end)


def _fields(response: AuthRoleGetResponse) -> Lines:
    yield from header_fields(response.header)
    for permission in response.perm:
        yield b'"PermType" :  ' + _TYPES[permission.permType].encode()
        yield b'"Key" : ' + go_quote_bytes(permission.key)
        yield b'"RangeEnd" : ' + go_quote_bytes(permission.range_end)
