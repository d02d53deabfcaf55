"""/v2/auth/users, /v2/auth/roles and /v2/auth/enable: who there is, what they may, and the switch.

Before a body is read: the shape of the path, then the method, then who asks.
Source: spec/v2/auth.md section 3.
"""

from collections.abc import Awaitable, Callable
from typing import TypeVar

from etcdpy.base.errors import RAFT_INTERNAL, TOO_MANY_REQUESTS, EtcdError
from etcdpy.base.gojson import writer as gojson
from etcdpy.base.gojson.reader import JsonError
from etcdpy.http import form, wire
from etcdpy.http.body import BodyError
from etcdpy.http.exchange import BODY_TOO_LARGE, Exchange
from etcdpy.http.wire import JSON_TYPE, Response
from etcdpy.v2 import failures
from etcdpy.v2.auth import documents as auth_json
from etcdpy.v2.auth.changes import AuthChanges
from etcdpy.v2.auth.rules import AuthError, Role, User
from etcdpy.v2.auth.store import AuthStore
from etcdpy.v2.backend import Backend
from etcdpy.v2.events import render_error
from etcdpy.v2.member_requests import RequestError

USERS_PATH = b"/v2/auth/users"
ROLES_PATH = b"/v2/auth/roles"
SWITCH_PATH = b"/v2/auth/enable"
SWITCH_ALLOWED = ITEM_ALLOWED = b"GET,PUT,DELETE"
LIST_ALLOWED = b"GET"

# A thousand patterns; etcd has no bound.  The worst of JSON of that length takes a tenth of a
# second to read, in which the loop does nothing else.
BODY_BYTES_MAX = 64 * 1024

_Named = TypeVar("_Named", User, Role)

_BAD_PATH = wire.message(400, b'"Invalid path"')
_ITEM_METHODS = frozenset(ITEM_ALLOWED.decode().split(","))


async def _refuse_named(backend: Backend, exchange: Exchange) -> Response | None:
    """Refuse what needs no body to be refused: of the lists, and of a user or role by its name."""
    pieces = _pieces(exchange.path)
    if len(pieces) > 1:
        return _BAD_PATH
    if exchange.head.method not in (_ITEM_METHODS if pieces else (LIST_ALLOWED.decode(),)):
        return wire.method_not_allowed(ITEM_ALLOWED if pieces else LIST_ALLOWED)
    return await backend.authority.refuse(exchange.caller, exchange.path)


def _pieces(path: bytes) -> list[str]:
    """Return what follows the kind in the path: nothing, a name, or too much."""
    return [piece.decode("utf-8", "surrogateescape") for piece in path.rstrip(b"/").split(b"/")[4:]]


# Handlers


async def serve_users(backend: Backend, exchange: Exchange) -> Response:
    """Answer for the list of users and for each."""
    if refusal := await _refuse_named(backend, exchange):
        return refusal
    store, changes = backend.authority.store, backend.authority.changes
    pieces = _pieces(exchange.path)
    if not pieces:
        return await _answer(backend, _list_users(store, exchange))
    if exchange.head.method == "GET":
        return await _answer(backend, _get_user(store, exchange, pieces[0]))
    if exchange.head.method == "PUT":
        return await _answer(backend, _put_user(changes, exchange, pieces[0]))
    return await _answer(backend, _done(changes.delete_user(pieces[0])))


async def serve_roles(backend: Backend, exchange: Exchange) -> Response:
    """Answer for the list of roles and for each."""
    if refusal := await _refuse_named(backend, exchange):
        return refusal
    store, changes = backend.authority.store, backend.authority.changes
    pieces = _pieces(exchange.path)
    if not pieces:
        return await _answer(backend, _list_roles(store, exchange))
    if exchange.head.method == "GET":
        return await _answer(backend, _get_role(store, pieces[0]))
    if exchange.head.method == "PUT":
        return await _answer(backend, _put_role(changes, exchange, pieces[0]))
    return await _answer(backend, _done(changes.delete_role(pieces[0])))


async def serve_switch(backend: Backend, exchange: Exchange) -> Response:
    """Answer for the switch: all may look at it, root may turn it."""
    is_look = exchange.head.method == "GET"
    if not is_look and (refusal := await backend.authority.refuse(exchange.caller, exchange.path)):
        return refusal
    store, changes = backend.authority.store, backend.authority.changes
    is_enabled = store.is_enabled()
    if is_look:
        return await _answer(backend, _show(gojson.dumps({"enabled": is_enabled})))
    change = changes.enable() if exchange.head.method == "PUT" else changes.disable()
    return await _answer(backend, _done(change))


async def _answer(backend: Backend, work: Awaitable[Response]) -> Response:
    """Return the outcome of `work` or its refusal, with the headers that all of them have."""
    headers = b"X-Etcd-Cluster-Id: %x\r\n" % backend.cluster_id
    try:
        response = await work
    except RequestError as refusal:
        return wire.message(refusal.status, gojson.quote(refusal.words), headers)
    except AuthError as refusal:
        return _refused(refusal.status, f"auth: {refusal.words}", headers)
    except EtcdError as error:
        if error.code not in (RAFT_INTERNAL, TOO_MANY_REQUESTS):  # what was to be changed is gone
            return Response(404, JSON_TYPE + headers, render_error(error))
        failures.note(error.cause.decode("utf-8", "replace"))
        return _refused(500, "Internal Server Error", headers)
    return response._replace(headers=JSON_TYPE + headers)


def _refused(status: int, words: str, headers: bytes) -> Response:
    return wire.message(status, gojson.quote(words.encode("utf-8", "surrogateescape")), headers)


async def _show(body: bytes, status: int = 200) -> Response:
    return Response(status, body=body + b"\n")


async def _done(change: Awaitable[None]) -> Response:
    await change
    return Response(200)


def _check_query(exchange: Exchange) -> None:
    """Refuse a query that is none, as etcd does where it has no use for it."""
    error = form.parse(exchange.query, {})
    if error is not None:
        failures.note(error.cause.decode("utf-8", "replace"))
        raise RequestError(500, b"Internal Server Error")


# Users


async def _list_users(store: AuthStore, exchange: Exchange) -> Response:
    names = store.user_names()
    _check_query(exchange)
    users = [store.get_user(name) for name in names]
    return await _show(auth_json.render_users((user, _roles_of(store, user)) for user in users))


def _roles_of(store: AuthStore, user: User) -> list[Role]:
    """Return the roles of a user that exist."""
    found = [store.find_role(name) for name in user.roles or ()]
    return [role for role in found if role is not None]


async def _get_user(store: AuthStore, exchange: Exchange, name: str) -> Response:
    user = store.get_user(name)
    _check_query(exchange)
    roles = [store.get_role(role) for role in user.roles or ()]
    return await _show(auth_json.render_user_with_roles(user, roles))


async def _put_user(changes: AuthChanges, exchange: Exchange, name: str) -> Response:
    """Make a user or change one; which of them is meant is seen by what is given."""
    asked = await _read_named(auth_json.read_user, exchange, b"User", name)
    is_created = False
    if asked.is_update:
        if asked.roles:
            raise RequestError(400, b"User JSON contains both roles and grant/revoke")
        user = await changes.update_user(asked)
    elif asked.roles:
        user = await changes.create_user(asked)
    else:
        user, is_created = await changes.create_or_update_user(asked)
    shown = auth_json.render_user(User(user.name, roles=user.roles))
    return await _show(shown, 201 if is_created else 200)


# Roles


async def _list_roles(store: AuthStore, exchange: Exchange) -> Response:
    names = store.role_names()
    _check_query(exchange)
    return await _show(auth_json.render_roles(store.get_role(name) for name in names))


async def _get_role(store: AuthStore, name: str) -> Response:
    return await _show(auth_json.render_role(store.get_role(name)))


async def _put_role(changes: AuthChanges, exchange: Exchange, name: str) -> Response:
    """Make a role, or change one where something is granted or revoked."""
    asked = await _read_named(auth_json.read_role, exchange, b"Role", name)
    if not asked.is_update:
        await changes.create_role(asked)
        return await _show(auth_json.render_role(asked), 201)
    if not asked.permissions.is_empty:
        raise RequestError(400, b"Role JSON contains both permissions and grant/revoke")
    return await _show(auth_json.render_role(await changes.update_role(asked)))


async def _read_named(
    read: Callable[[bytes], _Named], exchange: Exchange, kind: bytes, name: str
) -> _Named:
    """Return the user or role in a body, which may be followed by what nobody reads."""
    try:
        asked = read(await exchange.read_whole(BODY_BYTES_MAX))
    except (BodyError, JsonError) as error:
        is_long = isinstance(error, BodyError) and error.cause == BODY_TOO_LARGE
        words = BODY_TOO_LARGE if is_long else b"Invalid JSON in request body."
        raise RequestError(400, words) from None
    if asked.name != name:
        raise RequestError(400, b"%b JSON name does not match the name in the URL" % kind)
    return asked
