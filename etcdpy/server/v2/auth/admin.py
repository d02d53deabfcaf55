"""The check for root on the HTTP routes that administer the cluster or a member."""

from etcdpy.base.error_texts import UNAUTHORIZED
from etcdpy.base.errors import EtcdError
from etcdpy.http.messages import wire
from etcdpy.http.messages.wire import Caller, Response
from etcdpy.server.access.checks import Access
from etcdpy.server.access.policy import OUTSIDE_APIS, V2_ADMINISTRATION, Rule
from etcdpy.server.v2 import internal_error_log


async def authorize_admin_route(access: Access, caller: Caller, path: bytes) -> Response | None:
    """Return the error response for a cluster-wide v2 route, or None if the caller may use it."""
    return await _authorize(access, V2_ADMINISTRATION[access.policy.counted_mode()], caller, path)


async def authorize_shared_route(access: Access, caller: Caller, path: bytes) -> Response | None:
    """Return the error response for a route outside both APIs, or None if the caller may use it."""
    return await _authorize(access, OUTSIDE_APIS[access.policy.mode()], caller, path)


async def _authorize(access: Access, rule: Rule, caller: Caller, path: bytes) -> Response | None:
    try:
        await access.check_root(rule, caller, path)
    except EtcdError as error:
        return _response_of(error)
    return None


def _response_of(error: EtcdError) -> Response:
    if error.code == UNAUTHORIZED:
        return wire.message(401, b'"%b"' % error.cause)
    internal_error_log.log_cause(error.cause.decode())
    return wire.message(500, b'"Internal Server Error"')
