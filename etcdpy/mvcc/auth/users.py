"""The replicated state of users and roles.

Token expiry is not replicated: each member tracks which tokens were used recently. The cache of
each user's combined permissions is cleared on every change and is not part of a snapshot.
Source: spec/v3/auth.md, "Administration".
"""

from collections.abc import Iterable, Sequence
from typing import Any, Final, NamedTuple

from etcdpy.base.go.gotext import go_value
from etcdpy.base.machine import SnapshotRow
from etcdpy.mvcc.auth.permissions import Permission, UserPermissions
from etcdpy.pb.errors import (
    OLD_AUTH_REVISION,
    PERMISSION_DENIED,
    USER_EMPTY,
    USER_NOT_FOUND,
    V3Error,
)

#: The name of the user that authentication requires, and of the role that allows everything.
ROOT: Final = b"root"

# Kinds of snapshot records. The numbers are stored on disk.
_HEADER: Final = 0
_ROLE: Final = 1
_USER: Final = 2


class User:
    """A v3 user.

    `hashed` is the bcrypt hash, or empty if the user cannot log in with a password. `since` is the
    index of the entry that set the password; earlier logins are invalid. `roles` is sorted.
    """

    __slots__ = ("has_no_password", "hashed", "name", "roles", "since")

    def __init__(self, name: bytes, hashed: bytes, since: int, *, has_no_password: bool) -> None:
        self.name = name
        self.hashed = hashed
        self.since = since
        self.has_no_password = has_no_password
        self.roles: list[bytes] = []


class Login(NamedTuple):
    """An applied login: the digest of its token, the user, and the entry's index and term.

    A logout is a login with an `ended_token`, which is what a token provider's `id_of` returns.
    """

    digest: bytes
    user: bytes
    index: int  # type: ignore[assignment]  # hides tuple.index
    term: int
    ended_token: bytes = b""


class Users:
    """Users and roles by name, and whether authentication is enabled.

    `revision` is the auth revision, which counts changes. `since` is the index of the entry that
    last disabled authentication; earlier logins are invalid. `logins` holds the logins that have
    not yet been passed to the token store.
    """

    __slots__ = ("_permissions", "by_name", "is_enabled", "logins", "revision", "roles", "since")

    def __init__(self) -> None:
        self.is_enabled = False
        self.revision = 1
        self.since = 0
        self.by_name: dict[bytes, User] = {}
        self.roles: dict[bytes, list[Permission]] = {}  # each list is sorted by key
        self.logins: list[Login] = []
        self._permissions: dict[bytes, UserPermissions] = {}

    def note_change(self) -> None:
        """Increment the auth revision and clear the cached permissions."""
        self.revision += 1
        self._permissions.clear()

    def is_login_valid(self, user: bytes, index: int) -> bool:
        """Return whether the user's login at log index `index` is still valid."""
        account = self.by_name.get(user)
        return account is not None and index > max(account.since, self.since)

    # Authorization

    def permissions_of(self, user: bytes, auth_revision: int) -> UserPermissions:
        """Return the combined key permissions of a user.

        `auth_revision` is the revision in the caller's signed token, or 0 without such a token.
        Raises: V3Error for an anonymous caller, a token older than the last change, or an unknown
            user.
        """
        if not user and not auth_revision:
            raise V3Error(USER_EMPTY)
        if auth_revision and auth_revision < self.revision:
            raise V3Error(OLD_AUTH_REVISION)
        granted = self._permissions.get(user)
        if granted is None:
            account = self.by_name.get(user)
            if account is None:
                raise V3Error(PERMISSION_DENIED)
            permissions = [
                permission for role in account.roles for permission in self.roles.get(role, ())
            ]
            granted = self._permissions[user] = UserPermissions(
                permissions, is_root=ROOT in account.roles
            )
        return granted

    def check_root(self, user: bytes) -> None:
        """Raise V3Error if authentication is enabled and the user does not have the root role."""
        if not self.is_enabled:
            return
        if not user:
            raise V3Error(USER_EMPTY)
        account = self.by_name.get(user)
        if account is None:
            raise V3Error(USER_NOT_FOUND)
        if ROOT not in account.roles:
            raise V3Error(PERMISSION_DENIED)

    # Snapshots

    def records(self) -> list[SnapshotRow]:
        """Return the state as snapshot records, or an empty list if it has never changed."""
        if self.revision == 1:
            return []
        counts = len(self.roles), len(self.by_name)
        rows: list[SnapshotRow] = [(_HEADER, self.is_enabled, self.revision, self.since, *counts)]
        for role in sorted(self.roles):
            granted = [
                (permission.key, permission.range_end, permission.grant)
                for permission in self.roles[role]
            ]
            rows.append((_ROLE, role, granted))
        for name in sorted(self.by_name):
            user = self.by_name[name]
            rows.append(
                (_USER, name, user.hashed, user.since, user.has_no_password, list(user.roles))
            )
        return rows


def users_of(records: Iterable[Sequence[Any]]) -> Users:
    """Restore the state from the output of `Users.records`. Raises: ValueError, TypeError."""
    users = Users()
    counts = [0, 0]
    for kind, *record in records:
        if kind == _HEADER:
            users.is_enabled, users.revision, users.since, *counts = record
        elif kind == _ROLE:
            name, granted = record
            users.roles[name] = [Permission(key, end, grant) for key, end, grant in granted]
        elif kind == _USER:
            name, hashed, since, has_no_password, roles = record
            user = User(name, hashed, since, has_no_password=has_no_password)
            user.roles = list(roles)
            users.by_name[name] = user
        else:
            raise ValueError(f"unknown kind of auth record: {go_value(kind)}")
    if [len(users.roles), len(users.by_name)] != counts:
        raise ValueError(
            f"the auth records have {len(users.roles)} roles and {len(users.by_name)} users,"
            " which does not match their header"
        )
    return users
