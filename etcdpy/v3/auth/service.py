"""Auth: the service of users, roles and rights, and of logins.

Changes go through the log; what is only asked is read once this member has all that was
acknowledged.  Passwords are hashed and checked off the loop, and leave this module as hashes alone.
Source: spec/v3/auth.md sections 1 to 3.
"""

from base64 import b64decode
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from etcdpy.base.errors import EtcdError
from etcdpy.base.grpc_codes import Code
from etcdpy.credentials.passwords import PASSWORD_BYTES_MAX
from etcdpy.credentials.signed_tokens import VerifyOnlyError
from etcdpy.credentials.simple_tokens import ANONYMOUS, Bearer, SimpleTokens, digest_of
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.methods import Method, RpcError
from etcdpy.mvcc.auth.commands import LoginResult
from etcdpy.mvcc.auth.requests import Action, UserRequest
from etcdpy.mvcc.auth.users import Users
from etcdpy.mvcc.command import USERS, Command
from etcdpy.mvcc.results import Result
from etcdpy.pb import auth_pb2, rpc_pb2
from etcdpy.pb.errors import (
    AUTH_DISABLED,
    AUTH_FAILED,
    ROLE_NOT_FOUND,
    USER_NOT_FOUND,
    V3Error,
)
from etcdpy.v3.context import Desk, Proposal, Unary
from etcdpy.v3.errors import NOT_CAPABLE, failure_of
from etcdpy.v3.messages import parse, parse_with_password

_TOO_LONG: Final = "bcrypt: password length exceeds 72 bytes"
_NO_PASSWORD: Final = "auth: authentication failed, password was given for no password user"
_VERIFY_ONLY: Final = "auth: token signing attempted with verify-only key"


def auth_methods(desk: Desk) -> dict[bytes, Method]:
    """Return the service's methods by their paths."""
    methods: dict[str, Method] = {
        "Authenticate": Authenticate(desk),
        "UserAdd": PasswordChange(desk, rpc_pb2.AuthUserAddRequest, _add_user),
        "UserChangePassword": PasswordChange(
            desk, rpc_pb2.AuthUserChangePasswordRequest, _set_password
        ),
    }
    for name, kind, make in _CHANGES:
        methods[name] = Change(desk, kind, make)
    for name, kind, show in _QUESTIONS:
        methods[name] = Question(desk, kind, show)
    if desk.backend.reported.has_3_7:  # a client may ask whether it has to log in
        methods["AuthStatus"] = Question(desk, rpc_pb2.AuthStatusRequest, _show_status_to_all)
    return {b"/etcdserverpb.Auth/" + name.encode(): each for name, each in methods.items()}


def _admit(desk: Desk, call: Call) -> None:
    """Refuse a call that the member or the cluster can't serve yet.  Raises: RpcError."""
    desk.admit(call)
    if not desk.backend.has_users:
        raise RpcError(Code.UNAVAILABLE, NOT_CAPABLE)


# Changes


class Change(Unary):
    """A method that changes users, roles or rights, and says only that it has."""

    def __init__(self, desk: Desk, kind: Any, make: Callable[[Any], UserRequest]) -> None:
        """`make` returns what a message of this kind asks for."""
        super().__init__(desk)
        self._kind = kind
        self._make = make

    def answer(self, call: Call, message: bytes) -> None:
        """Answer a message of the method's kind."""
        request = self._make(parse(self._kind, message))
        _admit(self._desk, call)
        self._desk.propose(call, Command(USERS, request))


class PasswordChange(Change):
    """A change with a password, which is hashed before it is proposed."""

    def answer(self, call: Call, message: bytes) -> None:
        """Answer a message of the method's kind."""
        asked, password = parse_with_password(self._kind, message)
        if password:
            asked.ClearField("hashedPassword")  # it only counts where there is no password
        request, desk = self._make(asked), self._desk
        _admit(desk, call)
        if request.has_no_password or (request.action == Action.SET_PASSWORD and not password):
            desk.propose(call, Command(USERS, request))
            return
        if len(password.encode("utf-8", "surrogateescape")) > PASSWORD_BYTES_MAX:
            raise RpcError(Code.UNKNOWN, _TOO_LONG)
        desk.when_current(call, partial(self._hash, call, request, password))

    def _hash(self, call: Call, request: UserRequest, password: str) -> None:
        """Have it hashed, which takes long: only for who may change it.  Raises: RefusedError."""
        self._desk.check_root(call)
        waiter = _Answered(call, partial(self._propose, call, request))
        self._desk.backend.secrets.hash(password, waiter)

    def _propose(self, call: Call, request: UserRequest, hashed: str) -> None:
        request.secret = hashed.encode()
        self._desk.propose(call, Command(USERS, request))


class _Answered:
    """A call that goes on once something about a password is known."""

    __slots__ = ("_call", "_go_on")

    def __init__(self, call: Call, go_on: Callable[[Any], None]) -> None:
        self._call = call
        self._go_on = go_on

    def set_result(self, result: Any, /) -> None:
        """Go on."""
        try:
            self._go_on(result)
        except EtcdError as error:
            self.set_exception(error)
        except Exception as error:
            self._call.fail_with_error(error)

    def set_exception(self, error: EtcdError, /) -> None:
        """Say why not."""
        self._call.fail_with_error(failure_of(error))


def _add_user(asked: Any) -> UserRequest:
    request = UserRequest(Action.ADD_USER, asked.name.encode())
    request.has_no_password = asked.options.no_password
    return request


def _set_password(asked: Any) -> UserRequest:
    """Take a hash where no password comes.  Raises: RpcError for one that is no text in base64."""
    encoded = "".join(asked.hashedPassword.splitlines())
    try:
        hashed = b64decode(encoded, validate=True).decode()
    except ValueError:
        raise RpcError(Code.UNKNOWN, _NO_PASSWORD) from None
    return UserRequest(Action.SET_PASSWORD, asked.name.encode(), secret=hashed.encode())


def _grant(asked: Any) -> UserRequest:
    request = UserRequest(Action.GRANT, role=asked.name.encode())
    request.has_grant = asked.HasField("perm")
    request.grant = asked.perm.permType
    request.key, request.range_end = asked.perm.key, asked.perm.range_end
    return request


def _revoke(asked: Any) -> UserRequest:
    request = UserRequest(Action.REVOKE, role=asked.role.encode())
    request.key, request.range_end = asked.key, asked.range_end
    return request


_CHANGES: Final[tuple[tuple[str, Any, Callable[[Any], UserRequest]], ...]] = (
    ("AuthEnable", rpc_pb2.AuthEnableRequest, lambda _: UserRequest(Action.ENABLE)),
    ("AuthDisable", rpc_pb2.AuthDisableRequest, lambda _: UserRequest(Action.DISABLE)),
    (
        "UserDelete",
        rpc_pb2.AuthUserDeleteRequest,
        lambda asked: UserRequest(Action.DELETE_USER, asked.name.encode()),
    ),
    (
        "UserGrantRole",
        rpc_pb2.AuthUserGrantRoleRequest,
        lambda asked: UserRequest(Action.GRANT_ROLE, asked.user.encode(), asked.role.encode()),
    ),
    (
        "UserRevokeRole",
        rpc_pb2.AuthUserRevokeRoleRequest,
        lambda asked: UserRequest(Action.REVOKE_ROLE, asked.name.encode(), asked.role.encode()),
    ),
    (
        "RoleAdd",
        rpc_pb2.AuthRoleAddRequest,
        lambda asked: UserRequest(Action.ADD_ROLE, role=asked.name.encode()),
    ),
    (
        "RoleDelete",
        rpc_pb2.AuthRoleDeleteRequest,
        lambda asked: UserRequest(Action.DELETE_ROLE, role=asked.role.encode()),
    ),
    ("RoleGrantPermission", rpc_pb2.AuthRoleGrantPermissionRequest, _grant),
    ("RoleRevokePermission", rpc_pb2.AuthRoleRevokePermissionRequest, _revoke),
)


# Questions


class Question(Unary):
    """A method that tells something of users and roles, to root and to whom it is about."""

    def __init__(self, desk: Desk, kind: Any, show: Callable[[Users, Any, Bearer], Any]) -> None:
        """`show` returns the answer to a message of this kind.  It raises RefusedError."""
        super().__init__(desk)
        self._kind = kind
        self._show = show

    def answer(self, call: Call, message: bytes) -> None:
        """Answer a message of the method's kind."""
        asked, desk = parse(self._kind, message), self._desk
        _admit(desk, call)
        desk.when_current(call, partial(self._tell, call, asked))

    def _tell(self, call: Call, asked: Any) -> None:
        desk = self._desk
        bearer = desk.identify(call) if desk.users.is_enabled else ANONYMOUS
        answer = self._show(desk.users, asked, bearer)
        call.reply(desk.headers.at(desk.keys.store.revision) + answer.SerializeToString())


def _show_status(users: Users, _asked: Any, bearer: Bearer) -> Any:
    users.check_root(bearer.user)
    return _show_status_to_all(users, _asked, bearer)


def _show_status_to_all(users: Users, _asked: Any, _bearer: Bearer) -> Any:
    return rpc_pb2.AuthStatusResponse(enabled=users.is_enabled, authRevision=users.revision)


def _show_users(users: Users, _asked: Any, bearer: Bearer) -> Any:
    users.check_root(bearer.user)
    names = [name.decode() for name in sorted(users.by_name)]
    return rpc_pb2.AuthUserListResponse(users=names)


def _show_roles(users: Users, _asked: Any, bearer: Bearer) -> Any:
    users.check_root(bearer.user)
    names = [name.decode() for name in sorted(users.roles)]
    return rpc_pb2.AuthRoleListResponse(roles=names)


def _show_user(users: Users, asked: Any, bearer: Bearer) -> Any:
    name = asked.name.encode()
    if name != bearer.user:
        users.check_root(bearer.user)
    user = users.by_name.get(name)
    if user is None:
        raise V3Error(USER_NOT_FOUND)
    return rpc_pb2.AuthUserGetResponse(roles=[role.decode() for role in user.roles])


def _show_role(users: Users, asked: Any, bearer: Bearer) -> Any:
    name = asked.role.encode()
    own = users.by_name.get(bearer.user)
    if own is None or name not in own.roles:
        users.check_root(bearer.user)
    role = users.roles.get(name)
    if role is None:
        raise V3Error(ROLE_NOT_FOUND)
    rights = [
        auth_pb2.Permission(permType=each.grant, key=each.key, range_end=each.range_end)  # type: ignore[arg-type]
        for each in role
    ]
    return rpc_pb2.AuthRoleGetResponse(perm=rights)


_QUESTIONS: Final[tuple[tuple[str, Any, Callable[[Users, Any, Bearer], Any]], ...]] = (
    ("AuthStatus", rpc_pb2.AuthStatusRequest, _show_status),
    ("UserList", rpc_pb2.AuthUserListRequest, _show_users),
    ("UserGet", rpc_pb2.AuthUserGetRequest, _show_user),
    ("RoleList", rpc_pb2.AuthRoleListRequest, _show_roles),
    ("RoleGet", rpc_pb2.AuthRoleGetRequest, _show_role),
)


# Logins


class Authenticate(Unary):
    """Gives a token for a name and a password; one that comes with the call is not looked at."""

    def answer(self, call: Call, message: bytes) -> None:
        """Answer an AuthenticateRequest."""
        request, password = parse_with_password(rpc_pb2.AuthenticateRequest, message)
        _admit(self._desk, call)
        name = request.name.encode()
        self._desk.when_current(call, partial(self._check, call, name, password))

    def _check(self, call: Call, name: bytes, password: str) -> None:
        """Have the password checked.  Raises: RefusedError, RpcError."""
        users = self._desk.users
        if not users.is_enabled:
            raise V3Error(AUTH_DISABLED)
        user = users.by_name.get(name)
        if user is not None and user.has_no_password:
            raise RpcError(Code.UNKNOWN, _NO_PASSWORD)
        hashed, since = (b"", 0) if user is None else (user.hashed, user.since)
        checked = _Answered(call, partial(self._let_in, call, name, since))
        self._desk.backend.secrets.check(hashed, password, checked)

    def _let_in(self, call: Call, name: bytes, since: int, is_right: bool) -> None:
        """Give a token, or have the log say so first.  Raises: RefusedError, RpcError."""
        desk = self._desk
        user = desk.users.by_name.get(name)  # whose password may be another by now
        if not is_right or user is None or user.since != since:
            raise V3Error(AUTH_FAILED)
        tokens = desk.backend.tokens
        if isinstance(tokens, SimpleTokens):
            letters = tokens.generate()
            secret = digest_of(letters.encode())
            request = UserRequest(Action.LOG_IN, name, secret=secret)
            request.since = since
            desk.backend.propose(Command(USERS, request), _Token(desk, call, letters))
            return
        try:
            token = tokens.sign(name, desk.users.revision)
        except VerifyOnlyError:
            raise RpcError(Code.UNKNOWN, _VERIFY_ONLY) from None
        _give(desk, call, desk.keys.store.revision, token)


def _give(desk: Desk, call: Call, revision: int, token: str) -> None:
    answer = rpc_pb2.AuthenticateResponse(token=token)
    call.reply(desk.headers.at(revision) + answer.SerializeToString())


class _Token(Proposal):
    """A call that waits for its login to be known everywhere."""

    __slots__ = ("_letters",)

    def __init__(self, desk: Desk, call: Call, letters: str) -> None:
        super().__init__(desk, call)
        self._letters = letters

    def finish(self, result: Result) -> None:
        """Give the token."""
        assert isinstance(result, LoginResult)
        _give(self.desk, self.call, result.revision, f"{self._letters}.{result.index}")
