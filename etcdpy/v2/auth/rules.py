"""Users, roles and rights: what they are, how changes are merged into them, what they allow.

Pure: values in, values or etcd's refusals out; no hashing, no storage, no HTTP.  A list that was
never set is None, one that was emptied is empty: etcd shows the difference, stores it, and takes
the step from the one to the other for a change.
Source: spec/v2/auth.md sections 1, 3 and 5.
"""

from collections.abc import Sequence
from dataclasses import dataclass

ROOT = "root"  # the user, and the role
GUEST = "guest"

Names = tuple[str, ...] | None


class AuthError(Exception):
    """A refusal that is a result of the auth API; `message` are the client's, without its prefix."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(status, message)
        self.status = status
        self.message = message


@dataclass(frozen=True, slots=True)
class Permissions:
    """Patterns of the keys that may be read and written; a last `*` stands for any rest."""

    read: Names = None
    write: Names = None

    @property
    def is_empty(self) -> bool:
        """Whether there is no pattern."""
        return not self.read and not self.write


@dataclass(frozen=True, slots=True)
class Role:
    """A role as it is stored, or a request to make or change one, with `grant` and `revoke`."""

    name: str
    permissions: Permissions = Permissions()
    grant: Permissions | None = None
    revoke: Permissions | None = None

    @property
    def is_update(self) -> bool:
        """Whether this request changes a role; any other makes one."""
        return not all(part is None or part.is_empty for part in (self.grant, self.revoke))


@dataclass(frozen=True, slots=True)
class User:
    """A user as stored, `password` being the hash, or a request with the password itself.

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
        """Whether this user has the role that may do everything."""
        return ROOT in (self.roles or ())


_EVERYTHING = Permissions(("/*",), ("/*",))
ROOT_ROLE = Role(ROOT, _EVERYTHING)
NEW_GUEST_ROLE = Role(GUEST, _EVERYTHING)


def with_root_role(user: User) -> User:
    """Return the user as it counts: the one called root always has that role."""
    if user.name != ROOT or user.is_root:
        return user
    return User(user.name, user.password, (*(user.roles or ()), ROOT), user.grant, user.revoke)


# Changes.  Names are sorted by their code points, which is the order of their bytes.


def merge_user(old: User, asked: User, hashed: str) -> User:
    """Return `old` with what is `asked` for; `hashed` is the new password's hash, empty for none.

    Grants come before revokes, and all is done or nothing.

    Raises: AuthError.
    """
    roles = set(old.roles or ())
    for role in asked.grant or ():
        if role in roles:
            raise AuthError(409, f"Granting duplicate role {role} for user {asked.name}")
        roles.add(role)
    for role in asked.revoke or ():
        if role not in roles:
            raise AuthError(409, f"Revoking ungranted role {role} for user {asked.name}")
        roles.remove(role)
    new = User(old.name, hashed or old.password, tuple(sorted(roles)))
    if new == old:
        message = "User not updated. Use grant/revoke/password to update the user."
        raise AuthError(400, message)
    return new


def merge_role(old: Role, asked: Role) -> Role:
    """Return `old` with what is `asked` for; revoking what was not granted is no mistake here.

    Raises: AuthError.
    """
    permissions = old.permissions
    if asked.grant is not None:
        permissions = Permissions(
            _granted(permissions.read, asked.grant.read, "read"),
            _granted(permissions.write, asked.grant.write, "write"),
        )
    if asked.revoke is not None:
        permissions = Permissions(
            tuple(sorted(set(permissions.read or ()).difference(asked.revoke.read or ()))),
            tuple(sorted(set(permissions.write or ()).difference(asked.revoke.write or ()))),
        )
    new = Role(old.name, permissions)
    if new == old:
        raise AuthError(400, "Role not updated. Use grant/revoke to update the role.")
    return new


def _granted(held: Names, asked: Names, verb: str) -> Names:
    patterns = set(held or ())
    for pattern in asked or ():
        if pattern in patterns:
            raise AuthError(409, f"Granting duplicate {verb} permission {pattern}")
        patterns.add(pattern)
    return tuple(sorted(patterns))


# Refusals that need no more than what is asked for


def check_is_no_root_role(name: str) -> None:
    """Refuse to make, change or remove the role that is built in.  Raises: AuthError."""
    if name == ROOT:
        raise AuthError(403, f"Cannot modify role {name}: is root role.")


# Rights


class Patterns:
    """The patterns of a list, ready to be compared with keys."""

    def __init__(self, texts: Sequence[str]) -> None:
        """An empty one, at which etcd stumbles, matches nothing."""
        encoded = [text.encode() for text in texts if text]
        self._keys = frozenset(pattern for pattern in encoded if not pattern.endswith(b"*"))
        self._prefixes = tuple(pattern[:-1] for pattern in encoded if pattern.endswith(b"*"))

    def match(self, key: bytes, *, is_recursive: bool) -> bool:
        """Tell whether a key is allowed; with all below it, only a prefix can allow it."""
        return key.startswith(self._prefixes) or (not is_recursive and key in self._keys)


class RolePermissions:
    """What a role allows."""

    def __init__(self, permissions: Permissions) -> None:
        self._read = Patterns(permissions.read or ())
        self._write = Patterns(permissions.write or ())

    def allow(self, key: bytes, *, is_write: bool, is_recursive: bool) -> bool:
        """Tell whether the role may do that to a key."""
        patterns = self._write if is_write else self._read
        return patterns.match(key, is_recursive=is_recursive)


_ALL_PERMISSIONS = RolePermissions(Permissions(("*",), ("*",)))


def permissions_of(role: Role) -> RolePermissions:
    """Return what a role allows."""
    return _ALL_PERMISSIONS if role.name == ROOT else RolePermissions(role.permissions)
