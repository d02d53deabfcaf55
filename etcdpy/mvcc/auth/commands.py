"""Applies the commands that change users, roles and permissions.

Each command is fully checked before it changes anything.
Source: spec/v3/auth.md, "Administration".
"""

from bisect import insort
from collections.abc import Callable, Mapping
from typing import Final

from etcdpy.base.levels import V3_ENGINE
from etcdpy.base.machine import EntryPosition
from etcdpy.mvcc.auth.permissions import Permission
from etcdpy.mvcc.auth.requests import Action, UserRequest, ended_token_of
from etcdpy.mvcc.auth.users import ROOT, Login, User, Users
from etcdpy.mvcc.results import Result
from etcdpy.mvcc.store import Store
from etcdpy.pb.errors import (
    AUTH_DISABLED,
    AUTH_FAILED,
    INVALID_AUTH_MANAGEMENT,
    NO_ROOT_ROLE,
    NO_ROOT_USER,
    PERMISSION_NOT_GIVEN,
    PERMISSION_NOT_GRANTED,
    ROLE_EMPTY,
    ROLE_EXISTS,
    ROLE_NOT_FOUND,
    ROLE_NOT_GRANTED,
    USER_EMPTY,
    USER_EXISTS,
    USER_NOT_FOUND,
    ErrorKind,
    V3Error,
)


class LoginResult(Result):
    """The result of a login. `index` is the index of its log entry."""

    __slots__ = ("index",)

    def __init__(self, revision: int, index: int) -> None:
        self.revision = revision
        self.index = index


def administer(store: Store, request: UserRequest, position: EntryPosition) -> Result:
    """Apply a user or role command. Raises: V3Error."""
    users = store.users
    if request.action == Action.LOG_IN:
        _log_in(users, request, position)
        return LoginResult(store.revision, position.index)
    if _ACTIONS[request.action](users, request, position.index):
        # A stored entry from below that level has removed one copy, and must do so in a replay.
        if request.action == Action.REVOKE and position.level >= V3_ENGINE:
            _revoke_duplicates(users.roles[request.role], request)
        users.note_change()
    return Result(store.revision)


def _require(condition: bool, kind: ErrorKind) -> None:
    if not condition:
        raise V3Error(kind)


def _user(users: Users, name: bytes) -> User:
    user = users.by_name.get(name)
    if user is None:
        raise V3Error(USER_NOT_FOUND)
    return user


def _role(users: Users, name: bytes) -> list[Permission]:
    role = users.roles.get(name)
    if role is None:
        raise V3Error(ROLE_NOT_FOUND)
    return role


def _log_in(users: Users, request: UserRequest, position: EntryPosition) -> None:
    """Record a login, unless the password has changed since it was checked."""
    _require(users.is_enabled, AUTH_DISABLED)
    user = users.by_name.get(request.user)
    _require(user is not None and user.since == request.since, AUTH_FAILED)
    ended_token = ended_token_of(request)
    login = Login(request.secret, request.user, position.index, position.term, ended_token)
    users.logins.append(login)


# Each function below returns whether the auth revision must be incremented.


def _enable(users: Users, _request: UserRequest, _index: int) -> bool:
    if not users.is_enabled:
        root = users.by_name.get(ROOT)
        if root is None:
            raise V3Error(NO_ROOT_USER)
        _require(ROOT in root.roles, NO_ROOT_ROLE)
        users.is_enabled = True
    return False


def _disable(users: Users, _request: UserRequest, index: int) -> bool:
    if not users.is_enabled:
        return False
    users.is_enabled = False
    users.since = index
    return True


def _add_user(users: Users, request: UserRequest, index: int) -> bool:
    name = request.user
    _require(bool(name), USER_EMPTY)
    _require(name not in users.by_name, USER_EXISTS)
    has_no_password = request.has_no_password
    users.by_name[name] = User(name, request.secret, index, has_no_password=has_no_password)
    return True


def _delete_user(users: Users, request: UserRequest, _index: int) -> bool:
    _require(not users.is_enabled or request.user != ROOT, INVALID_AUTH_MANAGEMENT)
    _user(users, request.user)  # raises if the user does not exist
    del users.by_name[request.user]
    return True


def _set_password(users: Users, request: UserRequest, index: int) -> bool:
    user = _user(users, request.user)
    user.hashed = b"" if user.has_no_password else request.secret
    user.since = index
    return True


def _grant_role(users: Users, request: UserRequest, _index: int) -> bool:
    user = _user(users, request.user)
    if request.role != ROOT:
        _role(users, request.role)  # raises if the role does not exist
    if request.role in user.roles:
        return False
    insort(user.roles, request.role)
    return True


def _revoke_role(users: Users, request: UserRequest, _index: int) -> bool:
    demotes_root = request.user == ROOT and request.role == ROOT
    _require(not (users.is_enabled and demotes_root), INVALID_AUTH_MANAGEMENT)
    user = _user(users, request.user)
    _require(request.role in user.roles, ROLE_NOT_GRANTED)
    user.roles.remove(request.role)
    return True


def _add_role(users: Users, request: UserRequest, _index: int) -> bool:
    _require(bool(request.role), ROLE_EMPTY)
    _require(request.role not in users.roles, ROLE_EXISTS)
    users.roles[request.role] = []
    return True


def _delete_role(users: Users, request: UserRequest, _index: int) -> bool:
    _require(not users.is_enabled or request.role != ROOT, INVALID_AUTH_MANAGEMENT)
    _role(users, request.role)  # raises if the role does not exist
    del users.roles[request.role]
    for user in users.by_name.values():
        if request.role in user.roles:
            user.roles.remove(request.role)
    return True


def _grant(users: Users, request: UserRequest, _index: int) -> bool:
    _require(request.has_grant, PERMISSION_NOT_GIVEN)
    permission = Permission(request.key, request.range_end, request.grant)
    _require(bool(request.key) and not permission.interval.is_empty, INVALID_AUTH_MANAGEMENT)
    role = _role(users, request.role)
    for existing in role:
        if (existing.key, existing.range_end) == (request.key, request.range_end):
            existing.grant = permission.grant
            return True
    insort(role, permission, key=lambda granted: granted.key)
    return True


def _revoke(users: Users, request: UserRequest, _index: int) -> bool:
    role = _role(users, request.role)
    for permission in role:
        if (permission.key, permission.range_end) == (request.key, request.range_end):
            role.remove(permission)
            return True
    raise V3Error(PERMISSION_NOT_GRANTED)


def _revoke_duplicates(role: list[Permission], request: UserRequest) -> None:
    """Remove the other copies of a revoked permission, which data from etcd can hold twice."""
    revoked = (request.key, request.range_end)
    role[:] = [granted for granted in role if (granted.key, granted.range_end) != revoked]


_ACTIONS: Final[Mapping[Action, Callable[[Users, UserRequest, int], bool]]] = {
    Action.ENABLE: _enable,
    Action.DISABLE: _disable,
    Action.ADD_USER: _add_user,
    Action.DELETE_USER: _delete_user,
    Action.SET_PASSWORD: _set_password,
    Action.GRANT_ROLE: _grant_role,
    Action.REVOKE_ROLE: _revoke_role,
    Action.ADD_ROLE: _add_role,
    Action.DELETE_ROLE: _delete_role,
    Action.GRANT: _grant,
    Action.REVOKE: _revoke,
}
