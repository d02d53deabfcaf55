"""Keeps all but v2's root from the v3 methods, in the mode in which `V3_CALLS` demands that.

Locks and elections consist of calls to the guarded methods.
"""

import asyncio
from base64 import b64encode
from collections.abc import Awaitable
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from etcdpy.base.api_warnings import ACTIVITY_PATH, API_STATUS_PATH
from etcdpy.base.errors import EtcdError
from etcdpy.base.tasks import spawn
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.methods import Method
from etcdpy.http.grpc.requester import CallRequester
from etcdpy.http.grpc.stream_method import StreamMethod
from etcdpy.http.messages.wire import Caller
from etcdpy.pb.errors import PERMISSION_DENIED, V2_ROOT_NEEDED, V3Error
from etcdpy.pb.generated import rpc_pb2
from etcdpy.pb.requests import read_range
from etcdpy.pb.wire import MalformedError
from etcdpy.server.access.checks import v2_caller
from etcdpy.server.access.policy import V2_ROOT, V3_CALLS
from etcdpy.server.v3.backend import Backend
from etcdpy.server.v3.errors import rpc_error_of
from etcdpy.server.v3.messages import parse, parse_with_password
from etcdpy.server.v3.waiters import wait_for_read_index

_ALARM: Final = b"/etcdserverpb.Maintenance/Alarm"
_LOGIN: Final = b"/etcdserverpb.Auth/Authenticate"
_RANGE: Final = b"/etcdserverpb.KV/Range"
#: Every other method is guarded, so a new one is too.
_OPEN: Final = (
    ACTIVITY_PATH.encode(),  # it has its own rule, `REPORT`
    API_STATUS_PATH.encode(),
    b"/etcdserverpb.Auth/AuthStatus",
    b"/etcdserverpb.Cluster/MemberList",
    b"/etcdserverpb.Maintenance/Status",
)
#: The prefixes of the methods that administer the cluster. As with v2's routes, the member catches
#: up before it checks their caller, so that a role revoked on another member takes effect. The
#: other methods are checked against local state, because some must work without a quorum.
_ADMINISTRATION: Final = (
    b"/etcdserverpb.Auth/",
    b"/etcdserverpb.Cluster/",
    b"/etcdpy.Cluster/",
    _ALARM,
    b"/etcdserverpb.Maintenance/Downgrade",
    b"/etcdserverpb.Maintenance/MoveLeader",
)
#: `etcdctl endpoint health` reads this key, and tolerates only etcd's own text of a denial.
_HEALTH_KEY: Final = b"health"


def require_v2_root(backend: Backend, path: bytes, method: Method) -> Method:
    """Return the method with the guard that it needs, if any."""
    if path in _OPEN:
        return method
    if path == _LOGIN:
        return _V2RootLogin(method, backend)
    if method.is_stream:
        return _StreamNeedsV2Root(method, backend)
    return _NeedsV2Root(method, backend)


def _lists_alarms(call: Call, message: bytes) -> bool:
    if call.head.path != _ALARM:
        return False
    try:
        return parse(rpc_pb2.AlarmRequest, message).action == rpc_pb2.AlarmRequest.GET
    except MalformedError:
        return False


@dataclass(slots=True, eq=False, repr=False)
class _Check:
    """The check of one message. No further message of its call is delivered meanwhile."""

    task: asyncio.Task[None]
    is_half_closed: bool = False  # the client's half-close has to follow the message


class _NeedsV2Root(Method):
    """Wraps a method, whose messages then need v2's root user while only v2 has authentication."""

    def __init__(self, method: Method, backend: Backend) -> None:
        self.is_endless = method.is_endless
        self.may_block = method.may_block
        self._method = method
        self._backend = backend
        self._mode = backend.access.policy.mode  # every request calls this
        self._checks: dict[Call, _Check] = {}

    def on_message(self, call: Call, message: bytes) -> None:
        """Pass the message on, after checking the caller if that is needed."""
        if V3_CALLS[self._mode()] is V2_ROOT and not _lists_alarms(call, message):
            call.pause_reading()
            self._checks[call] = _Check(spawn(self._check(call, message), "v2 root check"))
        else:
            self._method.on_message(call, message)

    def on_half_close(self, call: Call) -> None:
        """Pass the half-close on, after the message that is being checked."""
        check = self._checks.get(call)
        if check is None:
            self._method.on_half_close(call)
        else:
            check.is_half_closed = True

    def describe(self, call: Call) -> dict[str, bytes]:
        """Return the wrapped method's description of a slow call."""
        return self._method.describe(call)

    def resume_writing(self, call: Call) -> None:
        """Notify the wrapped method that the client has read everything."""
        self._method.resume_writing(call)

    def on_cancel(self, call: Call) -> None:
        """Cancel the check, and the wrapped method if it already has the call."""
        check = self._checks.pop(call, None)
        if check is not None:
            check.task.cancel()
        if call.state is not None:
            self._method.on_cancel(call)

    def prepare_shutdown(self) -> Awaitable[None] | None:
        """Let the wrapped method send its last messages."""
        return self._method.prepare_shutdown()

    async def _check(self, call: Call, message: bytes) -> None:
        try:
            is_admitted = await self._admit(call, message)
            check = self._checks.pop(call)
            if is_admitted and not call.is_over:
                self._method.on_message(call, message)
            if check.is_half_closed and not call.is_over:
                self._method.on_half_close(call)
            call.resume_reading()
        except Exception as error:
            self._checks.pop(call, None)
            call.abort_with_error(rpc_error_of(error) if isinstance(error, EtcdError) else error)

    async def _admit(self, call: Call, message: bytes) -> bool:
        """Return whether the message is for the wrapped method. Raises: EtcdError to deny it."""
        if not await self._is_root(call):
            raise await self._find_denial(call, message)
        return True

    async def _is_root(self, call: Call) -> bool:
        caller = v2_caller(call)
        if not caller.authorization and not caller.certificate_names:
            return False
        if call.head.path.startswith(_ADMINISTRATION):
            await wait_for_read_index(self._backend)
        return await self._backend.access.is_v2_root(call)

    async def _find_denial(self, call: Call, message: bytes) -> V3Error:
        """Return the error for another caller. Raises: EtcdError if a read has no quorum."""
        if call.head.path == _RANGE:
            with suppress(MalformedError):
                request = read_range(message)
                # Health checks take the denial of a read as proof that there is a quorum.
                if not request.serializable:
                    await wait_for_read_index(self._backend)
                if request.key == _HEALTH_KEY:
                    return V3Error(PERMISSION_DENIED)
        return V3Error(V2_ROOT_NEEDED)


class _StreamNeedsV2Root(_NeedsV2Root, StreamMethod):
    """The same for a method whose client streams messages."""

    def open(self, call: Call) -> None:
        """Let the wrapped method accept a stream, which gets no data yet. Raises: RpcError."""
        assert isinstance(self._method, StreamMethod)
        self._method.open(call)


class _V2RootLogin(_NeedsV2Root):
    """Wraps Authenticate, so that every v3 client can log in as v2's root.

    The token is the user's Basic header. Every member can check that, and the gRPC proxy passes it
    on. It becomes invalid when v3 gets authentication, and the client then logs in again.
    """

    async def _admit(self, call: Call, message: bytes) -> bool:
        """Respond to v2's root. The wrapped method tells others that v3 has no authentication."""
        # The client may have just enabled v3's authentication through another member.
        await wait_for_read_index(self._backend)
        header = _basic_header_of(message)
        if self._backend.access.v3.users.is_enabled or not header:
            return True
        authorizer = self._backend.access.v2
        if await authorizer.is_root(Caller(header, (), CallRequester(call)), call.head.path):
            call.reply(rpc_pb2.AuthenticateResponse(token=header.decode()).SerializeToString())
            return False
        authorizer.report_if_wrong(call.sender.origin, header)
        return True


def _basic_header_of(login: bytes) -> bytes:
    """Return the credentials of an AuthenticateRequest, or b"" if it has none."""
    try:
        request, password = parse_with_password(rpc_pb2.AuthenticateRequest, login)
    except MalformedError:
        return b""
    credentials = request.name.encode() + b":" + password.encode("utf-8", "surrogateescape")
    return b"Basic " + b64encode(credentials)
