"""`user`, `role` and `auth`: authentication and permissions for the v2 API.

Source: spec/v2/etcdctl2.md section 7.
"""

import posixpath
import sys
from typing import Any

from etcdpy.base.api_warnings import V3_IS_OPEN
from etcdpy.ctl.errors import CtlError
from etcdpy.ctl.output.prompts import read_password
from etcdpy.ctl.v2.http1 import escape
from etcdpy.ctl.v2.invocation import Invocation
from etcdpy.ctl.v2.members import request_api

_NEW_PASSWORD = "New password: "
_NO_PERMISSIONS = {"read": None, "write": None}


def _user(call: Invocation, method: str, name: str, value: object = None) -> Any:
    return request_api(call.client, method, f"auth/users/{escape(name)}", value)


def _role(call: Invocation, method: str, name: str, value: object = None) -> Any:
    return request_api(call.client, method, f"auth/roles/{escape(name)}", value)


def _single_argument(call: Invocation, what: str) -> str:
    """Return the one argument. Raises: CtlError."""
    if len(call.arguments) != 1:
        raise CtlError(f"Please provide a {what}")
    return call.arguments[0]


def _require_no_arguments(call: Invocation) -> None:
    """Check that there are no arguments. Raises: CtlError."""
    if call.arguments:
        raise CtlError("No arguments accepted")


def add(call: Invocation) -> None:
    """Add a user, or set the password of an existing user."""
    text = _single_argument(call, "username")
    name, colon, password = text.partition(":")
    _ = call.client  # reports connection errors before the password prompt
    if not colon:
        password = read_password(_NEW_PASSWORD)
    _user(call, "PUT", name, {"user": name, "password": password, "roles": None})
    print(f"User {name} created")


def get(call: Invocation) -> None:
    """Show a user's roles."""
    found = _user(call, "GET", _single_argument(call, "username"))
    roles = [role["role"] for role in found.get("roles") or ()]
    print(f"User: {found['user']}\nRoles: {' '.join(roles)}")


def list_users(call: Invocation) -> None:
    """List all users."""
    _require_no_arguments(call)
    for name in _names(call):
        print(name)


def _names(call: Invocation) -> list[str]:
    return [user["user"] for user in request_api(call.client, "GET", "auth/users")["users"] or ()]


def remove(call: Invocation) -> None:
    """Remove a user."""
    name = _single_argument(call, "username")
    _user(call, "DELETE", name)
    print(f"User {name} removed")


def change_password(call: Invocation) -> None:
    """Change a user's password."""
    name = _single_argument(call, "username")
    if name not in _names(call):  # otherwise the server would create the user
        raise CtlError(f"auth: User {name} does not exist.")
    _user(
        call, "PUT", name, {"user": name, "password": read_password(_NEW_PASSWORD), "roles": None}
    )
    print("Password updated")


def grant(call: Invocation) -> None:
    """Grant roles to a user."""
    _change_user(call, "grant")


def revoke(call: Invocation) -> None:
    """Revoke roles from a user."""
    _change_user(call, "revoke")


def _change_user(call: Invocation, change: str) -> None:
    roles = call.options.value("roles")
    if not roles:
        raise CtlError("No roles specified; please use `--roles`")
    name = _single_argument(call, "username")
    _user(call, "PUT", name, {"user": name, "roles": None, change: roles})
    print(f"User {name} updated")


def add_role(call: Invocation) -> None:
    """Add a role."""
    name = _single_argument(call, "role name")
    _ = call.client
    try:
        _role(call, "GET", name)
    except CtlError:
        _role(call, "PUT", name, {"role": name, "permissions": {"kv": _NO_PERMISSIONS}})
        print(f"Role {name} created")
    else:
        raise CtlError(f"Role {name} already exists")


def get_role(call: Invocation) -> None:
    """Print a role's permissions."""
    found = _role(call, "GET", _single_argument(call, "role name"))
    keys = found["permissions"]["kv"]
    print(f"Role: {found['role']}")
    for kind in ("read", "write"):
        print(f"KV {kind.title()}:", *(keys[kind] or ()), sep="\n\t")


def list_roles(call: Invocation) -> None:
    """List all roles."""
    _require_no_arguments(call)
    for role in request_api(call.client, "GET", "auth/roles")["roles"] or ():
        print(role["role"])


def remove_role(call: Invocation) -> None:
    """Remove a role."""
    name = _single_argument(call, "role name")
    _role(call, "DELETE", name)
    print(f"Role {name} removed")


def grant_role(call: Invocation) -> None:
    """Grant a role a permission on a key path."""
    _change_role(call, "grant")


def revoke_role(call: Invocation) -> None:
    """Revoke a role's permission on a key path."""
    _change_role(call, "revoke")


def _change_role(call: Invocation, change: str) -> None:
    path, options = call.options.text("path"), call.options
    if not path:
        raise CtlError("No path specified; please use `--path`")
    clean = posixpath.normpath(f"/{path.lstrip('/')}")
    clean += "/" if path.endswith("/") and clean != "/" else ""
    if clean != path:
        raise CtlError(f"Not canonical path; please use `--path={clean}`")
    permissions = [right for right in ("read", "write", "readwrite") if options.is_on(right)]
    if len(permissions) != 1:
        raise CtlError("Please specify exactly one of --read, --write or --readwrite")
    name = _single_argument(call, "role name")
    _role(call, "GET", name)
    keys = {kind: [path] if kind in permissions[0] else None for kind in ("read", "write")}
    _role(
        call,
        "PUT",
        name,
        {"role": name, "permissions": {"kv": _NO_PERMISSIONS}, change: {"kv": keys}},
    )
    print(f"Role {name} updated")


def enable_auth(call: Invocation) -> None:
    """Enable authentication for the v2 API."""
    _require_no_arguments(call)
    client = call.client
    request_api(client, "PUT", "auth/enable")
    print("Authentication Enabled", flush=True)
    try:
        is_v3_open = request_api(client, "GET", "auth/v3") == {"enabled": False}
    except CtlError:  # etcd has no such route
        return
    if is_v3_open:
        print(f"Warning: {V3_IS_OPEN}.", file=sys.stderr)


def disable_auth(call: Invocation) -> None:
    """Disable authentication for the v2 API."""
    _require_no_arguments(call)
    request_api(call.client, "DELETE", "auth/enable")
    print("Authentication Disabled")
