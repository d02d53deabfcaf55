"""The requests of the Auth service."""

from dataclasses import dataclass
from typing import Final, Literal

from etcdpy.client.arguments import to_key, to_prefix_range, to_range
from etcdpy.client.calls import Call
from etcdpy.pb.interval import NO_END
from etcdpy.pb.messages import Message, auth

Access = Literal["read", "write", "readwrite"]

_SERVICE: Final = "/etcdserverpb.Auth/"
#: In the order of the values of `Permission.permType`.
_ACCESS: Final[tuple[Access, ...]] = ("read", "write", "readwrite")


@dataclass(frozen=True, slots=True)
class AuthStatus:
    """Whether authentication is enabled. `revision` grows with each change of users or roles."""

    is_enabled: bool
    revision: int


@dataclass(frozen=True, slots=True)
class User:
    """A user and the names of its roles."""

    name: str
    roles: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Permission:
    r"""Access to the keys in `[key, end)`.

    `end` is None for a single key, and b"\0" for all keys from `key` on.
    """

    access: Access
    key: bytes
    end: bytes | None


@dataclass(frozen=True, slots=True)
class Role:
    """A role and its permissions."""

    name: str
    permissions: tuple[Permission, ...]


def enable() -> Call[None]:
    """Enable authentication."""
    return _change("AuthEnable", Message())


def disable() -> Call[None]:
    """Disable authentication."""
    return _change("AuthDisable", Message())


def status() -> Call[AuthStatus]:
    """Read whether authentication is enabled."""

    def decode(data: bytes) -> AuthStatus:
        response = auth.AuthStatusResponse.read(data)
        return AuthStatus(response.enabled, response.authRevision)

    return Call(_SERVICE + "AuthStatus", b"", decode)


def add_user(user: str, password: str | None) -> Call[None]:
    """Add a user, who cannot log in with a password if that is None."""
    request = auth.AuthUserAddRequest(
        name=_to_text(user, "user"),
        password="" if password is None else _to_text(password, "password"),
        options=auth.UserAddOptions(no_password=password is None),
    )
    return _change("UserAdd", request)


def get_user(user: str) -> Call[User]:
    """Read a user."""

    def decode(data: bytes) -> User:
        return User(user, tuple(auth.AuthUserGetResponse.read(data).roles))

    request = auth.AuthUserGetRequest(name=_to_text(user, "user"))
    return Call(_SERVICE + "UserGet", request.encode(), decode)


def list_users() -> Call[list[str]]:
    """List the names of the users."""
    read = auth.AuthUserListResponse.read
    return Call(_SERVICE + "UserList", b"", lambda data: list(read(data).users))


def delete_user(user: str) -> Call[None]:
    """Delete a user."""
    return _change("UserDelete", auth.AuthUserDeleteRequest(name=_to_text(user, "user")))


def change_password(user: str, password: str) -> Call[None]:
    """Change a user's password."""
    request = auth.AuthUserChangePasswordRequest(
        name=_to_text(user, "user"), password=_to_text(password, "password")
    )
    return _change("UserChangePassword", request)


def grant_role(user: str, role: str) -> Call[None]:
    """Give a user a role."""
    name = _to_text(user, "user")
    role = _to_text(role, "role")
    return _change("UserGrantRole", auth.AuthUserGrantRoleRequest(user=name, role=role))


def revoke_role(user: str, role: str) -> Call[None]:
    """Take a role from a user."""
    name = _to_text(user, "user")
    role = _to_text(role, "role")
    return _change("UserRevokeRole", auth.AuthUserRevokeRoleRequest(name=name, role=role))


def add_role(role: str) -> Call[None]:
    """Add a role."""
    return _change("RoleAdd", auth.AuthRoleAddRequest(name=_to_text(role, "role")))


def get_role(role: str) -> Call[Role]:
    """Read a role."""

    def decode(data: bytes) -> Role:
        permissions = [
            Permission(_ACCESS[granted.permType], granted.key, granted.range_end or None)
            for granted in auth.AuthRoleGetResponse.read(data).perm
        ]
        return Role(role, tuple(permissions))

    request = auth.AuthRoleGetRequest(role=_to_text(role, "role"))
    return Call(_SERVICE + "RoleGet", request.encode(), decode)


def list_roles() -> Call[list[str]]:
    """List the names of the roles."""
    read = auth.AuthRoleListResponse.read
    return Call(_SERVICE + "RoleList", b"", lambda data: list(read(data).roles))


def delete_role(role: str) -> Call[None]:
    """Delete a role."""
    return _change("RoleDelete", auth.AuthRoleDeleteRequest(role=_to_text(role, "role")))


def grant_permission(
    role: str, access: Access, key: str | bytes, end: str | bytes | None, *, prefix: bool
) -> Call[None]:
    """Give a role access to a key, a prefix or a range."""
    if access not in _ACCESS:
        raise ValueError(f"access must be 'read', 'write' or 'readwrite', got {access!r}")
    low, high = _to_range(key, end, prefix=prefix)
    granted = auth.Permission(permType=_ACCESS.index(access), key=low, range_end=high)
    request = auth.AuthRoleGrantPermissionRequest(name=_to_text(role, "role"), perm=granted)
    return _change("RoleGrantPermission", request)


def revoke_permission(
    role: str, key: str | bytes, end: str | bytes | None, *, prefix: bool
) -> Call[None]:
    """Take a permission from a role."""
    low, high = _to_range(key, end, prefix=prefix)
    role = _to_text(role, "role")
    request = auth.AuthRoleRevokePermissionRequest(role=role, key=low, range_end=high)
    return _change("RoleRevokePermission", request)


def _change(method: str, request: Message) -> Call[None]:
    return Call(_SERVICE + method, request.encode(), lambda _: None)


def _to_range(key: str | bytes, end: str | bytes | None, *, prefix: bool) -> tuple[bytes, bytes]:
    if end is None:
        return to_prefix_range(key) if prefix else (to_key(key), b"")
    if prefix:
        raise ValueError("end cannot be combined with prefix=True")
    is_unlimited = to_key(end, "end") == NO_END
    return to_range(key, None if is_unlimited else end)


def _to_text(value: str, name: str) -> str:
    """Check a name or a password. The messages do not show the value, which may be secret."""
    if not isinstance(value, str):
        raise TypeError(f"{name} must be a str, got {type(value).__name__}")
    if not value:
        raise ValueError(f"{name} must not be empty")
    return value
