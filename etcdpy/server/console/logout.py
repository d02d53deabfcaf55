"""The route `/ui/api/logout`, which ends the caller's v3 token at every member.

Its log entry is a login that nobody can use and that names the token. The replicated state and the
result are those of any login, so it needs no feature level.
"""

import asyncio
import secrets
from typing import Final

from etcdpy.base.errors import EtcdError
from etcdpy.http.exchange import Exchange
from etcdpy.http.messages import wire
from etcdpy.http.messages.wire import Response
from etcdpy.mvcc.auth.requests import logout_request
from etcdpy.mvcc.command import USERS, Command
from etcdpy.mvcc.results import Result
from etcdpy.pb.errors import INVALID_TOKEN, V3Error
from etcdpy.server.console.failures import failure_of
from etcdpy.server.v3.backend import Backend
from etcdpy.server.v3.errors import rpc_error_of
from etcdpy.server.v3.waiters import wait_for_read_index

_DIGEST_BYTES: Final = 32


async def serve_logout(backend: Backend, exchange: Exchange) -> None:
    """Respond once the token in the Authorization header has ended."""
    if exchange.head.method != "POST":
        exchange.respond(wire.method_not_allowed(b"POST"))
        return
    token = exchange.caller.authorization.removeprefix(b"Bearer ")
    try:
        await _end_token(backend, token)
    except EtcdError as error:
        exchange.respond(failure_of(rpc_error_of(error)))
    else:
        exchange.respond(Response(200, wire.JSON_TYPE, b"{}"))


async def _end_token(backend: Backend, token: bytes) -> None:
    """Raises: EtcdError if the token is invalid or there is no quorum."""
    # The login may have been at another member.
    await wait_for_read_index(backend)
    user = backend.kv_machine.store.users.by_name.get(backend.tokens.peek(token))
    if user is None:
        raise V3Error(INVALID_TOKEN)
    token_id = backend.tokens.id_of(token)
    request = logout_request(user.name, user.since, token_id, secrets.token_bytes(_DIGEST_BYTES))
    applied: asyncio.Future[Result] = asyncio.get_running_loop().create_future()
    backend.propose(Command(USERS, request), applied)
    await applied
