"""Users and roles as state: who there is, what each may do, and since when a login counts.

Only what a log determines is here: which tokens were used of late is each member's own to know.
What is worked out from users and roles is dropped at each change, and is no part of a snapshot.
Source: the v3 API's page on users, "Administration".
"""

from collections.abc import Iterable, Sequence
from typing import Any, Final, NamedTuple

from etcdpy.base.machine import Row
from etcdpy.mvcc.auth.permissions import Permission, UserPermissions
from etcdpy.pb.errors import (
    OLD_AUTH_REVISION,
    PERMISSION_DENIED,
    USER_EMPTY,
    USER_NOT_FOUND,
    V3Error,
)

#: The user without whom there is no authentication, and the role that may do everything.
ROOT: Final = b"root"

# What a record of a snapshot is about; a disk format.
_SWITCH: Final = 0
_ROLE: Final = 1
_USER: Final = 2


class User:
    """A user; `since` is the index of the entry that set its password: older logins do not count.

    `hashed` is bcrypt's text, empty where nobody can log in; `roles` ascend.
    """

    __slots__ = ("has_no_password", "hashed", "name", "roles", "since")

    def __init__(self, name: bytes, hashed: bytes, since: int, *, has_no_password: bool) -> None:
        self.name = name
        self.hashed = hashed
        self.since = since
        self.has_no_password = has_no_password
        self.roles: list[bytes] = []


class Login(NamedTuple):
    """A login that was applied: what its token's digest is, and the entry's index and term."""

    digest: bytes
    user: bytes
    index: int  # type: ignore[assignment]  # as in base.machine.Place
    term: int


class Users:
    """Users and roles by name, and whether they are asked for.

    `revision` counts the changes.  `since` is the index of the entry that turned authentication off
    last: no login from before counts.  `logins` are those that nobody was told of yet.
    """

    __slots__ = ("_permissions", "by_name", "is_enabled", "logins", "revision", "roles", "since")

    def __init__(self) -> None:
        self.is_enabled = False
        self.revision = 1
        self.since = 0
        self.by_name: dict[bytes, User] = {}
        self.roles: dict[bytes, list[Permission]] = {}  # each by key
        self.logins: list[Login] = []
        self._permissions: dict[bytes, UserPermissions] = {}

    def note_change(self) -> None:
        """Count a change, and work out anew what follows from users and roles."""
        self.revision += 1
        self._permissions.clear()

    def is_login_valid(self, user: bytes, index: int) -> bool:
        """Tell whether a login by the entry at `index` still stands for that user."""
        found = self.by_name.get(user)
        return found is not None and index > max(found.since, self.since)

    # Who may do what

    def permissions_of(self, user: bytes, auth_revision: int) -> UserPermissions:
        """Return what somebody may do with keys.

        `auth_revision` is the one that a signed token names, 0 for who has none.
        Raises: RefusedError for nobody, for a token from before the last change, and for who is not
            known.
        """
        if not user and not auth_revision:
            raise V3Error(USER_EMPTY)
        if auth_revision and auth_revision < self.revision:
            raise V3Error(OLD_AUTH_REVISION)
        granted = self._permissions.get(user)
        if granted is None:
            found = self.by_name.get(user)
            if found is None:
                raise V3Error(PERMISSION_DENIED)
            permissions = [each for role in found.roles for each in self.roles.get(role, ())]
            granted = self._permissions[user] = UserPermissions(
                permissions, is_root=ROOT in found.roles
            )
        return granted

    def check_root(self, user: bytes) -> None:
        """Let only those pass who may do everything.  Raises: RefusedError."""
        if not self.is_enabled:
            return
        if not user:
            raise V3Error(USER_EMPTY)
        found = self.by_name.get(user)
        if found is None:
            raise V3Error(USER_NOT_FOUND)
        if ROOT not in found.roles:
            raise V3Error(PERMISSION_DENIED)

    # Snapshots

    def records(self) -> list[Row]:
        """Return all as records; nothing where nobody was ever there."""
        if self.revision == 1:
            return []
        counts = len(self.roles), len(self.by_name)
        found: list[Row] = [(_SWITCH, self.is_enabled, self.revision, self.since, *counts)]
        for role in sorted(self.roles):
            granted = [(each.key, each.range_end, each.grant) for each in self.roles[role]]
            found.append((_ROLE, role, granted))
        for name in sorted(self.by_name):
            user = self.by_name[name]
            found.append(
                (_USER, name, user.hashed, user.since, user.has_no_password, list(user.roles))
            )
        return found


def users_of(records: Iterable[Sequence[Any]]) -> Users:
    """Return the state that `Users.records` has told.  Raises: ValueError, TypeError."""
    found, counts = Users(), [0, 0]
    for kind, *record in records:
        if kind == _SWITCH:
            found.is_enabled, found.revision, found.since, *counts = record
        elif kind == _ROLE:
            name, granted = record
            found.roles[name] = [Permission(key, end, grant) for key, end, grant in granted]
        elif kind == _USER:
            name, hashed, since, has_no_password, roles = record
            user = User(name, hashed, since, has_no_password=has_no_password)
            user.roles = list(roles)
            found.by_name[name] = user
        else:
            raise ValueError(f"a record of users is of kind {kind!r}")
    if [len(found.roles), len(found.by_name)] != counts:
        raise ValueError(f"there are {len(found.roles)} roles and {len(found.by_name)} users")
    return found
