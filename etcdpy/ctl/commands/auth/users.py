"""`auth` and `user`.

Source: spec/v3/etcdctl3.md section 11.
"""

import sys
from contextlib import suppress

from etcdpy.ctl.client.api_status import warn_of_open_api
from etcdpy.ctl.client.connection import Client
from etcdpy.ctl.commands.auth.roles import role_lines
from etcdpy.ctl.commands.timeouts import has_timeout
from etcdpy.ctl.errors import ArgumentsError, CallError
from etcdpy.ctl.invocation import Invocation
from etcdpy.ctl.output.formats import header_fields
from etcdpy.ctl.output.prompts import read_new_password
from etcdpy.pb.errors import NO_ROOT_ROLE
from etcdpy.pb.messages import Message
from etcdpy.pb.messages.auth import (
    AuthRoleAddRequest,
    AuthRoleGetRequest,
    AuthRoleGetResponse,
    AuthStatusResponse,
    AuthUserAddRequest,
    AuthUserChangePasswordRequest,
    AuthUserDeleteRequest,
    AuthUserGetRequest,
    AuthUserGetResponse,
    AuthUserGrantRoleRequest,
    AuthUserListResponse,
    AuthUserRevokeRoleRequest,
    UserAddOptions,
)
from etcdpy.pb.messages.kv import Response

_ROOT = "root"


def enable_auth(call: Invocation) -> None:
    """Enable authentication, first granting the root role to the root user if necessary."""
    call.require_arguments(0, 0, "auth enable command does not accept any arguments")
    _ = call.output
    client = call.client
    try:
        client.call("Auth/AuthEnable", b"", Response)
    except CallError as error:
        if str(error) != NO_ROOT_ROLE.text:
            raise
        with suppress(CallError):  # the role may already exist
            client.call("Auth/RoleAdd", AuthRoleAddRequest(name=_ROOT), Response)
        client.call(
            "Auth/UserGrantRole", AuthUserGrantRoleRequest(user=_ROOT, role=_ROOT), Response
        )
        client.call("Auth/AuthEnable", b"", Response)
    print("Authentication Enabled")
    warn_of_open_api(client)


def disable_auth(call: Invocation) -> None:
    """Disable authentication."""
    call.require_arguments(0, 0, "auth disable command does not accept any arguments")
    call.client.call("Auth/AuthDisable", b"", Response)
    print("Authentication Disabled")


def auth_status(call: Invocation) -> None:
    """Print whether authentication is enabled."""
    call.require_arguments(0, 0, "auth status command does not accept any arguments")
    client = call.client
    response = client.call("Auth/AuthStatus", b"", AuthStatusResponse)
    simple = (
        f"Authentication Status: {str(response.enabled).lower()}",
        f"AuthRevision: {response.authRevision}",
    )
    call.output.show(response, [line.encode() for line in simple])
    warn_of_open_api(client)


def add(call: Invocation) -> None:
    """Add a user."""
    (user,) = call.require_arguments(1, 1, "user add command requires user name as its argument")
    options = call.options
    has_no_password = options.is_on("no-password")
    client = call.client
    password = options.text("new-user-password")
    if not has_no_password and not password:
        name, colon, password = user.partition(":")
        if colon and not name:
            raise ArgumentsError("empty user name is not allowed")
        if not colon:
            password = _read_password(call, name)
        user = name
    request = AuthUserAddRequest(name=user, password=password)
    if has_no_password:
        request = AuthUserAddRequest(name=user, options=UserAddOptions(no_password=True))
    _apply(call, "UserAdd", request, f"User {user} created", client)


def passwd(call: Invocation) -> None:
    """Change a user's password."""
    (user,) = call.require_arguments(1, 1, "user passwd command requires user name as its argument")
    client = call.client
    request = AuthUserChangePasswordRequest(name=user, password=_read_password(call, user))
    _apply(call, "UserChangePassword", request, "Password updated", client)


def delete(call: Invocation) -> None:
    """Delete a user."""
    (user,) = call.require_arguments(1, 1, "user delete command requires user name as its argument")
    _apply(
        call, "UserDelete", AuthUserDeleteRequest(name=user), f"User {user} deleted", call.client
    )


def get(call: Invocation) -> None:
    """Print a user's roles and, with `--detail`, their permissions."""
    (user,) = call.require_arguments(1, 1, "user get command requires user name as its argument")
    client = call.client
    response = client.call(
        "Auth/UserGet",
        AuthUserGetRequest(name=user),
        AuthUserGetResponse,
        has_deadline=has_timeout(call),
    )
    if call.options.is_on("detail"):
        call.output.write([f"User: {user}".encode()])
        for role in response.roles:
            request = AuthRoleGetRequest(role=role)
            permissions = client.call(
                "Auth/RoleGet", request, AuthRoleGetResponse, has_deadline=has_timeout(call)
            )
            call.output.write([b"", *role_lines(role, permissions)])
        return
    roles = "".join(f" {role}" for role in response.roles)
    call.output.show(response, [f"User: {user}".encode(), f"Roles:{roles}".encode()])


def list_users(call: Invocation) -> None:
    """List all users."""
    call.require_arguments(0, 0, "user list command requires no arguments")
    response = call.client.call(
        "Auth/UserList", b"", AuthUserListResponse, has_deadline=has_timeout(call)
    )
    call.output.show(response, [user.encode() for user in response.users])


def grant_role(call: Invocation) -> None:
    """Grant a role to a user."""
    user, role = call.require_arguments(
        2, 2, "user grant command requires user name and role name as its argument"
    )
    text = f"Role {role} is granted to user {user}"
    _apply(call, "UserGrantRole", AuthUserGrantRoleRequest(user=user, role=role), text, call.client)


def revoke_role(call: Invocation) -> None:
    """Revoke a role from a user."""
    user, role = call.require_arguments(
        2, 2, "user revoke-role requires user name and role name as its argument"
    )
    text = f"Role {role} is revoked from user {user}"
    _apply(
        call, "UserRevokeRole", AuthUserRevokeRoleRequest(name=user, role=role), text, call.client
    )


def _apply(call: Invocation, method: str, request: Message, done: str, client: Client) -> None:
    """Call a method of the Auth service and print `done` if it succeeds."""
    response = client.call(f"Auth/{method}", request, Response, has_deadline=has_timeout(call))
    call.output.show(response, [done.encode()], header_fields(response.header))


def _read_password(call: Invocation, name: str) -> str:
    """Prompt for a new password or, with `--interactive=false`, read the first word of stdin."""
    if call.options.is_on("interactive"):
        return read_new_password(name)
    return next(iter(sys.stdin.readline().split()), "")
