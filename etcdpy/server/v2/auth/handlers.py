"""The handlers for /v2/auth/users, /v2/auth/roles and /v2/auth/enable.

Before reading a body, they check the path, then the method, then the caller's permissions.
Source: spec/v2/auth.md section 3.
"""

from collections.abc import Awaitable, Callable

from etcdpy.base.error_texts import RAFT_INTERNAL, TOO_MANY_REQUESTS
from etcdpy.base.errors import EtcdError
from etcdpy.base.go.gojson import writer as gojson
from etcdpy.base.go.gojson.reader import JsonError
from etcdpy.http.exchange import BODY_TOO_LARGE, Exchange
from etcdpy.http.messages import form, wire
from etcdpy.http.messages.body_buffer import BodyError
from etcdpy.http.messages.wire import JSON_TYPE, Response
from etcdpy.server.access.v2 import documents as auth_json
from etcdpy.server.access.v2.rules import AuthError, Role, User
from etcdpy.server.access.v2.store import AuthStore
from etcdpy.server.settings.flags.limits import AUTH_BODY_BYTES_MAX
from etcdpy.server.v2 import internal_error_log
from etcdpy.server.v2.auth.admin import authorize_admin_route
from etcdpy.server.v2.auth.changes import AuthChanges
from etcdpy.server.v2.backend import Backend
from etcdpy.server.v2.events import render_error
from etcdpy.server.v2.member_requests import RequestError

USERS_PATH = b"/v2/auth/users"
ROLES_PATH = b"/v2/auth/roles"
ENABLE_PATH = b"/v2/auth/enable"
V3_STATUS_PATH = b"/v2/auth/v3"
ENABLE_ALLOWED = ITEM_ALLOWED = b"GET,PUT,DELETE"
LIST_ALLOWED = b"GET"


#: Handles a request for the named user or role, or for the whole list if the name is empty.
_Work = Callable[[Backend, Exchange, str], Awaitable[Response]]


async def serve_users(backend: Backend, exchange: Exchange) -> Response:
    """Handle a request for one user or for the list of users."""
    return await _serve_named(backend, exchange, _users)


async def serve_roles(backend: Backend, exchange: Exchange) -> Response:
    """Handle a request for one role or for the list of roles."""
    return await _serve_named(backend, exchange, _roles)


async def _serve_named(backend: Backend, exchange: Exchange, work: _Work) -> Response:
    # What follows /v2/auth/users or /v2/auth/roles must be nothing, or a single name.
    pieces = exchange.path.rstrip(b"/").split(b"/")[4:]
    if len(pieces) > 1:
        return wire.message(400, b'"Invalid path"')
    allowed = ITEM_ALLOWED if pieces else LIST_ALLOWED
    if exchange.head.method not in allowed.decode().split(","):
        return wire.method_not_allowed(allowed)
    if error := await authorize_admin_route(backend.access, exchange.caller, exchange.path):
        return error
    name = b"".join(pieces).decode("utf-8", "surrogateescape")
    return await _respond(backend, work(backend, exchange, name))


async def serve_enable(backend: Backend, exchange: Exchange) -> Response:
    """Handle /v2/auth/enable. Any client may read the setting, but only root may change it."""
    is_read = exchange.head.method == "GET"
    if not is_read:
        rejection = await authorize_admin_route(backend.access, exchange.caller, exchange.path)
        if rejection:
            return rejection
    return await _respond(backend, _switch(backend, exchange))


async def get_v3_status(backend: Backend, exchange: Exchange) -> Response:
    """Report to any client whether v3 authentication is enabled; etcd has no such route."""
    body = gojson.dumps({"enabled": backend.access.v3.users.is_enabled})
    return Response(200, JSON_TYPE, body + b"\n")


async def _switch(backend: Backend, exchange: Exchange) -> Response:
    method = exchange.head.method
    # As in etcd, this counts as a read in the store statistics, even for PUT and DELETE.
    is_enabled = backend.access.v2.store.is_enabled()
    if method == "GET":
        return _show(gojson.dumps({"enabled": is_enabled}))
    if method == "PUT":
        await backend.auth_changes.enable(exchange)
    else:
        await backend.auth_changes.disable(exchange)
    return Response(200)


async def _respond(backend: Backend, work: Awaitable[Response]) -> Response:
    """Return the response or the error response of `work`, with the common headers added."""
    headers = b"X-Etcd-Cluster-Id: %x\r\n" % backend.cluster_id
    try:
        response = await work
    except RequestError as error:
        return wire.message(error.status, gojson.quote(error.message), headers)
    except AuthError as error:
        return _error_response(error.status, f"auth: {error.message}", headers)
    except EtcdError as error:
        if error.code not in (RAFT_INTERNAL, TOO_MANY_REQUESTS):
            # Any other error means that the user or role no longer exists.
            return Response(404, JSON_TYPE + headers, render_error(error))
        internal_error_log.log_cause(error.cause.decode("utf-8", "replace"))
        return _error_response(500, "Internal Server Error", headers)
    return response._replace(headers=JSON_TYPE + headers)


def _error_response(status: int, message: str, headers: bytes) -> Response:
    return wire.message(status, gojson.quote(message.encode("utf-8", "surrogateescape")), headers)


def _show(body: bytes, status: int = 200) -> Response:
    return Response(status, body=body + b"\n")


def _check_query(exchange: Exchange) -> None:
    """Reject a malformed query string. etcd does so even though it does not use the query."""
    error = form.parse(exchange.query, {})
    if error is not None:
        internal_error_log.log_cause(error.cause.decode("utf-8", "replace"))
        raise RequestError(500, b"Internal Server Error")


# Users


async def _users(backend: Backend, exchange: Exchange, name: str) -> Response:
    store = backend.access.v2.store
    if not name:
        names = store.user_names()
        _check_query(exchange)
        users = [store.get_user(name) for name in names]
        return _show(auth_json.render_users((user, _roles_of(store, user)) for user in users))
    if exchange.head.method == "GET":
        user = store.get_user(name)
        _check_query(exchange)
        roles = [store.get_role(role) for role in user.roles or ()]
        return _show(auth_json.render_user_with_roles(user, roles))
    if exchange.head.method == "PUT":
        return await _put_user(backend.auth_changes, exchange, name)
    await backend.auth_changes.delete_user(name, exchange)
    return Response(200)


def _roles_of(store: AuthStore, user: User) -> list[Role]:
    """Return the roles of a user that exist."""
    roles = [store.find_role(name) for name in user.roles or ()]
    return [role for role in roles if role is not None]


async def _put_user(changes: AuthChanges, exchange: Exchange, name: str) -> Response:
    """Create or update a user, depending on which fields the request contains."""
    requested = await _read_named(auth_json.read_user, exchange, b"User", name)
    is_created = False
    if requested.is_update:
        if requested.roles:
            raise RequestError(400, b"User JSON contains both roles and grant/revoke")
        user = await changes.update_user(requested, exchange)
    elif requested.roles:
        user = await changes.create_user(requested, exchange)
    else:
        user, is_created = await changes.create_or_update_user(requested, exchange)
    shown = auth_json.render_user(User(user.name, roles=user.roles))
    return _show(shown, 201 if is_created else 200)


# Roles


async def _roles(backend: Backend, exchange: Exchange, name: str) -> Response:
    store = backend.access.v2.store
    if not name:
        names = store.role_names()
        _check_query(exchange)
        return _show(auth_json.render_roles(store.get_role(name) for name in names))
    if exchange.head.method == "GET":
        return _show(auth_json.render_role(store.get_role(name)))
    if exchange.head.method == "PUT":
        return await _put_role(backend.auth_changes, exchange, name)
    await backend.auth_changes.delete_role(name, exchange)
    return Response(200)


async def _put_role(changes: AuthChanges, exchange: Exchange, name: str) -> Response:
    """Create a role, or update it if the request grants or revokes permissions."""
    requested = await _read_named(auth_json.read_role, exchange, b"Role", name)
    if not requested.is_update:
        await changes.create_role(requested, exchange)
        return _show(auth_json.render_role(requested), 201)
    if not requested.permissions.is_empty:
        raise RequestError(400, b"Role JSON contains both permissions and grant/revoke")
    return _show(auth_json.render_role(await changes.update_role(requested, exchange)))


async def _read_named[Named: (User, Role)](
    read: Callable[[bytes], Named], exchange: Exchange, kind: bytes, name: str
) -> Named:
    """Parse the user or role in the request body, ignoring trailing bytes."""
    try:
        requested = read(await exchange.read_whole(AUTH_BODY_BYTES_MAX))
    except (BodyError, JsonError) as error:
        is_long = isinstance(error, BodyError) and error.cause == BODY_TOO_LARGE
        message = BODY_TOO_LARGE if is_long else b"Invalid JSON in request body."
        raise RequestError(400, message) from None
    if requested.name != name:
        raise RequestError(400, b"%b JSON name does not match the name in the URL" % kind)
    return requested
