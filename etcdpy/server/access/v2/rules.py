"""The data model of v2 auth: users, roles and permissions, and how updates are merged into them.

This module is pure, with no hashing, storage or HTTP. A list that was never set is None, while one
that was emptied is empty. etcd shows and stores the difference, and treats going from one to the
other as a change.
Source: spec/v2/auth.md sections 1, 3 and 5.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

ROOT = "root"  # the name of both the user and the role
GUEST = "guest"

Names = tuple[str, ...] | None


class AuthError(Exception):
    """An auth API error. `message` is the text for the client, without the `auth: ` prefix."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(status, message)
        self.status = status
        self.message = message


class Permissions(NamedTuple):
    """The key patterns that may be read and written. A trailing `*` matches any suffix."""

    read: Names = None
    write: Names = None

    @property
    def is_empty(self) -> bool:
        """Whether there is no pattern."""
        return not self.read and not self.write


class Role(NamedTuple):
    """A stored role, or a request to create or update one, which may have `grant` and `revoke`."""

    name: str
    permissions: Permissions = Permissions()
    grant: Permissions | None = None
    revoke: Permissions | None = None

    @property
    def is_update(self) -> bool:
        """Whether this request updates a role rather than creating one."""
        has_grant = self.grant is not None and not self.grant.is_empty
        has_revoke = self.revoke is not None and not self.revoke.is_empty
        return has_grant or has_revoke


class User(NamedTuple):
    """A stored user, whose `password` is a hash, or a request with a plaintext password.

    Only a request has `grant` and `revoke`.
    """

    name: str
    password: str = ""
    roles: Names = None
    grant: Names = None
    revoke: Names = None

    @property
    def is_update(self) -> bool:
        """Whether this request changes the roles of a user."""
        return bool(self.grant or self.revoke)

    @property
    def is_root(self) -> bool:
        """Whether this user has the root role."""
        return ROOT in (self.roles or ())


_EVERYTHING = Permissions(("/*",), ("/*",))
ROOT_ROLE = Role(ROOT, _EVERYTHING)
#: Its lists are empty rather than unset, because python-etcd fails on null.
NEW_GUEST_ROLE = Role(GUEST, Permissions((), ()))
#: The patterns for all keys, one of which etcd and etcdpy 1.0 give to a new guest role.
OPEN_PATTERNS: Final = ("/*", "*")


def with_root_role(user: User) -> User:
    """Return the user with its effective roles: the user `root` always has the root role."""
    if user.name != ROOT or user.is_root:
        return user
    roles = user.roles or ()
    return User(user.name, user.password, (*roles, ROOT), user.grant, user.revoke)


# Updates. Names are sorted by code point, which is the same as UTF-8 byte order.


def merge_user(old: User, requested: User, hashed: str) -> User:
    """Return `old` with the requested changes. `hashed` is the new password hash, or "" to keep it.

    Grants are applied before revokes, and the update is all or nothing.
    Raises: AuthError.
    """
    roles = set(old.roles or ())
    for role in requested.grant or ():
        if role in roles:
            raise AuthError(409, f"Granting duplicate role {role} for user {requested.name}")
        roles.add(role)
    for role in requested.revoke or ():
        if role not in roles:
            raise AuthError(409, f"Revoking ungranted role {role} for user {requested.name}")
        roles.remove(role)
    if not hashed and roles == set(old.roles or ()):
        message = "User not updated. Use grant/revoke/password to update the user."
        raise AuthError(400, message)
    return User(old.name, hashed or old.password, tuple(sorted(roles)))


def merge_role(old: Role, requested: Role) -> Role:
    """Return `old` with the requested changes.

    A pattern may be revoked from both lists although it is in only one.
    Raises: AuthError.
    """
    permissions = old.permissions
    if requested.grant is not None:
        permissions = Permissions(
            _granted(permissions.read, requested.grant.read, "read"),
            _granted(permissions.write, requested.grant.write, "write"),
        )
    granted = permissions
    if requested.revoke is not None:
        permissions = Permissions(
            _revoked(permissions.read, requested.revoke.read),
            _revoked(permissions.write, requested.revoke.write),
        )
    is_unchanged = _as_sets(permissions) == _as_sets(old.permissions)
    if is_unchanged and not _closes_closed_guest(old, requested):
        raise AuthError(400, "Role not updated. Use grant/revoke to update the role.")
    if requested.revoke is not None:
        _check_revocation(Role(old.name, granted), requested.revoke)
    return Role(old.name, permissions)


def _check_revocation(role: Role, revoked: Permissions) -> None:
    """Reject a pattern that is in neither list, because the one that was meant would stay.

    Raises: AuthError.
    """
    held = set[str]().union(*_as_sets(role.permissions))
    for patterns, removed in zip(_as_sets(role.permissions), _as_sets(revoked), strict=True):
        unknown = removed - held
        if role.name == GUEST and (patterns - removed).isdisjoint(OPEN_PATTERNS):
            unknown.difference_update(OPEN_PATTERNS)  # see `_closes_closed_guest`
        if unknown:
            message = f"Revoking ungranted permission {min(unknown)} for role {role.name}"
            raise AuthError(409, message)


def _as_sets(permissions: Permissions) -> list[set[str]]:
    return [set(patterns or ()) for patterns in permissions]


def _closes_closed_guest(old: Role, requested: Role) -> bool:
    """Return whether a request only revokes the access to all keys from a guest that lacks it.

    Scripts that follow etcd's manual do so after enabling authentication, and must succeed.
    """
    if old.name != GUEST or requested.revoke is None:
        return False
    for held, revoked in zip(old.permissions, requested.revoke, strict=True):
        if any(pattern not in OPEN_PATTERNS for pattern in revoked or ()):
            return False
        if revoked and any(pattern in OPEN_PATTERNS for pattern in held or ()):
            return False
    return True


def _granted(held: Names, requested: Names, verb: str) -> Names:
    patterns = set(held or ())
    for pattern in requested or ():
        if pattern in patterns:
            raise AuthError(409, f"Granting duplicate {verb} permission {pattern}")
        patterns.add(pattern)
    return tuple(sorted(patterns))


def _revoked(held: Names, requested: Names) -> Names:
    patterns = set(held or ())
    patterns.difference_update(requested or ())
    return tuple(sorted(patterns))


# Checks that depend only on the request


def reject_root_role(name: str) -> None:
    """Raise AuthError for the built-in root role, which cannot be created, changed or deleted."""
    if name == ROOT:
        raise AuthError(403, f"Cannot modify role {name}: is root role.")


# Permission checks


class Patterns:
    """A list of key patterns, prepared for matching."""

    def __init__(self, texts: Sequence[str]) -> None:
        """An empty pattern, which etcd fails on, matches nothing."""
        encoded = [text.encode() for text in texts if text]
        self._keys = frozenset(pattern for pattern in encoded if not pattern.endswith(b"*"))
        self._prefixes = tuple(pattern[:-1] for pattern in encoded if pattern.endswith(b"*"))

    def match(self, key: bytes, *, is_recursive: bool) -> bool:
        """Return whether `key` matches. Recursive access requires a prefix pattern.

        Unlike in etcd, `/a` with `/a/*` suffices for `/a`, as `/a/*` does for the same directory
        when it is written `/a/`.
        """
        if key.startswith(self._prefixes):
            return True
        if key not in self._keys:
            return False
        return not is_recursive or self.match_below(key)

    def match_below(self, key: bytes) -> bool:
        """Return whether all keys below `key` match."""
        return (key + b"/").startswith(self._prefixes)


class RolePermissions:
    """A role's permissions, prepared for checking requests."""

    def __init__(self, permissions: Permissions) -> None:
        self._read = Patterns(permissions.read or ())
        self._write = Patterns(permissions.write or ())

    def allow(self, key: bytes, *, is_write: bool, is_recursive: bool) -> bool:
        """Return whether the role allows this access to `key`."""
        patterns = self._write if is_write else self._read
        return patterns.match(key, is_recursive=is_recursive)

    def allow_below(self, key: bytes, *, is_write: bool) -> bool:
        """Return whether the role allows this access to all keys below `key`."""
        patterns = self._write if is_write else self._read
        return patterns.match_below(key)


@dataclass(frozen=True, slots=True)
class KeyGrant:
    """How far the permission of an allowed request goes."""

    #: Whether the response may show the key's value. A user may have only the permission to write.
    shows_value: bool
    #: Whether the request may reach the keys below its own, which a pattern without `*` does not.
    reaches_below: bool


#: `grant_of` returns this very object for a request without limits.
FULL_GRANT: Final = KeyGrant(shows_value=True, reaches_below=True)


def grant_of(roles: Sequence[RolePermissions], key: bytes, *, is_write: bool) -> KeyGrant:
    """Return what the roles together grant to a request that one of them allows."""
    shows_value = not is_write
    reaches_below = False
    for role in roles:
        shows_value = shows_value or role.allow(key, is_write=False, is_recursive=False)
        reaches_below = reaches_below or role.allow_below(key, is_write=is_write)
    if shows_value and reaches_below:
        return FULL_GRANT
    return KeyGrant(shows_value, reaches_below)


_ALL_PERMISSIONS = RolePermissions(Permissions(("*",), ("*",)))


def permissions_of(role: Role) -> RolePermissions:
    """Return a role's permissions, prepared for checking requests."""
    return _ALL_PERMISSIONS if role.name == ROOT else RolePermissions(role.permissions)
