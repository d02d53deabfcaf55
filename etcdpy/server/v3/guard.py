"""What happens to a call before its method gets it: the wait for the quorum, then v2's root check.

`access.freshness` says which calls wait, and `V3_CALLS` in which mode they need v2's root. Locks
and elections consist of calls to the guarded methods.
"""

import asyncio
from base64 import b64encode
from collections.abc import Awaitable
from dataclasses import dataclass
from functools import partial
from typing import Final

from etcdpy.base.api_warnings import ACTIVITY_PATH, API_STATUS_PATH
from etcdpy.base.error_texts import RAFT_INTERNAL
from etcdpy.base.errors import EtcdError
from etcdpy.base.go.grpc_codes import Code
from etcdpy.base.tasks import spawn
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.methods import Method
from etcdpy.http.grpc.requester import CallRequester
from etcdpy.http.grpc.stream_method import StreamMethod
from etcdpy.http.messages.wire import Caller
from etcdpy.pb.errors import PERMISSION_DENIED, V2_ROOT_NEEDED, V3Error
from etcdpy.pb.generated import rpc_pb2
from etcdpy.pb.requests import read_range
from etcdpy.pb.snapshot_v2 import OWN_COPY
from etcdpy.pb.wire import MalformedError
from etcdpy.server.access.freshness import V2_ROOT_MODES, waiting_modes_of
from etcdpy.server.v3.context import ServiceContext
from etcdpy.server.v3.errors import fail_call, rpc_error_of
from etcdpy.server.v3.kv import is_serializable
from etcdpy.server.v3.messages import parse, parse_with_password
from etcdpy.server.v3.waiters import BackgroundWaiter

_ALARM: Final = b"/etcdserverpb.Maintenance/Alarm"
_LOGIN: Final = b"/etcdserverpb.Auth/Authenticate"
_RANGE: Final = b"/etcdserverpb.KV/Range"
_SNAPSHOT: Final = b"/etcdserverpb.Maintenance/Snapshot"
#: Every other method needs v2's root, so a new one does too.
_OPEN: Final = (
    ACTIVITY_PATH.encode(),  # it has its own rule, `REPORT`
    API_STATUS_PATH.encode(),
    b"/etcdserverpb.Auth/AuthStatus",
    b"/etcdserverpb.Cluster/MemberList",
    b"/etcdserverpb.Maintenance/Status",
)
#: `etcdctl endpoint health` reads this key, and tolerates only etcd's own text of a denial.
_HEALTH_KEY: Final = b"health"
_MAY_BE_STALE: Final = (
    "etcdserver: this member cannot confirm that it has all writes. For a backup, use another"
    " member. To save this member's own copy, as after the loss of the quorum, run etcdpy's"
    " `etcdctl snapshot save --consistency=s`"
)


def guard(context: ServiceContext, path: bytes, method: Method) -> Method:
    """Return the method with the guard that it needs, if any."""
    if path in _OPEN and not waiting_modes_of(path):
        return method
    if path == _LOGIN:
        return _LoginGuard(context, path, method)
    if path == _SNAPSHOT:
        return _SnapshotGuard(context, path, method)
    if method.is_stream:
        return _StreamGuard(context, path, method)
    return _Guard(context, path, method)


def _lists_alarms(call: Call, message: bytes) -> bool:
    if call.head.path != _ALARM:
        return False
    try:
        return parse(rpc_pb2.AlarmRequest, message).action == rpc_pb2.AlarmRequest.GET
    except MalformedError:
        return False


def _is_health_check(call: Call, message: bytes) -> bool:
    if call.head.path != _RANGE:
        return False
    try:
        return read_range(message).key == _HEALTH_KEY
    except MalformedError:
        return False


@dataclass(slots=True, eq=False, repr=False)
class _Check:
    """The check of one message. No further message of its call is delivered meanwhile."""

    task: asyncio.Task[None]
    is_half_closed: bool = False  # the client's half-close has to follow the message


class _Guard(Method):
    """Wraps a method, which gets a message only after the wait and the check that it needs."""

    def __init__(self, context: ServiceContext, path: bytes, method: Method) -> None:
        self.is_endless = method.is_endless
        self.may_block = method.may_block
        self._method = method
        self._context = context
        self._access = context.backend.access
        self._mode = self._access.policy.mode  # every request calls this
        self._waiting_modes = waiting_modes_of(path)
        self._checking_modes = frozenset() if path in _OPEN else V2_ROOT_MODES
        self._guarded_modes = self._waiting_modes | self._checking_modes
        self._checks: dict[Call, _Check] = {}

    def on_message(self, call: Call, message: bytes) -> None:
        """Pass the message on, now or later. Raises: RpcError."""
        mode = self._mode()
        if mode not in self._guarded_modes:
            self._method.on_message(call, message)
        elif mode in self._waiting_modes and not is_serializable(call.head.path, message):
            try:
                self._wait(call, message)
            except EtcdError as error:
                raise rpc_error_of(error) from None
        else:
            self._pass_on(call, message)

    def _wait(self, call: Call, message: bytes) -> None:
        """Call `_pass_on` once the data and the accounts are current. Raises: EtcdError."""
        self._context.check_available(call)
        self._context.after_read_index(call, partial(self._pass_on, call, message))

    def _pass_on(self, call: Call, message: bytes) -> None:
        """Give the method the message, after checking the caller if that is needed."""
        if self._mode() in self._checking_modes and not _lists_alarms(call, message):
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
        if not await self._access.is_v2_root(call):
            raise V3Error(PERMISSION_DENIED if _is_health_check(call, message) else V2_ROOT_NEEDED)
        return True


class _SnapshotGuard(_Guard):
    """Lets a client ask for this member's own copy, and names that remedy if there is no quorum."""

    def _wait(self, call: Call, message: bytes) -> None:
        backend = self._context.backend
        # A sole member never waits, so that its data can be saved while its disk hangs.
        if OWN_COPY in call.head.metadata or backend.raft.is_current:
            self._pass_on(call, message)
            return
        self._context.check_available(call, is_for_learners=True)
        resume = partial(self._resume, call, message)
        backend.linearize(BackgroundWaiter(resume, partial(self._fail, call)))

    def _resume(self, call: Call, message: bytes) -> None:
        try:
            if not call.is_over:
                self._pass_on(call, message)
        except Exception as error:  # this runs inside the apply loop, which must continue
            fail_call(call, error)

    def _fail(self, call: Call, error: EtcdError) -> None:
        if error.code == RAFT_INTERNAL:
            # After UNAVAILABLE, etcd's `etcdctl snapshot save` would retry without end.
            call.fail(Code.FAILED_PRECONDITION, _MAY_BE_STALE)
        else:
            fail_call(call, error)


class _StreamGuard(_Guard, StreamMethod):
    """Guards a method whose client streams messages."""

    def open(self, call: Call) -> None:
        """Let the wrapped method accept a stream, which gets no data yet. Raises: RpcError."""
        assert isinstance(self._method, StreamMethod)
        self._method.open(call)


class _LoginGuard(_Guard):
    """Wraps Authenticate, so that every v3 client can log in as v2's root.

    The token is the user's Basic header. Every member can check that, and the gRPC proxy passes it
    on. It becomes invalid when v3 gets authentication, and the client then logs in again.
    """

    def _wait(self, call: Call, message: bytes) -> None:
        # A learner serves v2's root too, whose login needs no entry in the log.
        self._context.check_available(call, is_for_learners=self._mode() in V2_ROOT_MODES)
        self._context.after_read_index(call, partial(self._pass_on, call, message))

    async def _admit(self, call: Call, message: bytes) -> bool:
        """Respond to v2's root. The wrapped method tells others that v3 has no authentication."""
        header = _basic_header_of(message)
        if not header:
            return True
        authorizer = self._access.v2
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
