"""Makes the authentication of one API protect the cluster-wide operations of the other API.

The v2 and v3 APIs have separate users but share one cluster. A cluster-wide operation needs a root
user of the API that it arrives through. If only the other API has authentication enabled, the
operation needs a root user of that other API. Managing users and roles counts as cluster-wide:
otherwise any client could prepare a root user for the day when authentication is enabled.

A snapshot includes the v2 store. While v2 has authentication, only its root user gets that part.

The checks run before a command is proposed, so they never change how a log entry is applied.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from etcdpy.base.errors import EtcdError
from etcdpy.base.tasks import spawn
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.methods import Method
from etcdpy.http.grpc.requester import CallRequester
from etcdpy.http.messages.wire import Caller
from etcdpy.pb.errors import V2_ROOT_NEEDED, V3Error
from etcdpy.pb.generated import rpc_pb2
from etcdpy.pb.snapshot_v2 import V2_AUTHORIZATION
from etcdpy.pb.wire import MalformedError
from etcdpy.server.v2.auth.access import read_basic
from etcdpy.server.v2.backend import Backend
from etcdpy.server.v3.auth.root_check import RootCheck
from etcdpy.server.v3.errors import rpc_error_of
from etcdpy.server.v3.maintenance.snapshot import Snapshot
from etcdpy.server.v3.messages import parse
from etcdpy.tree.tree import Tree

_ALARM: Final = b"/etcdserverpb.Maintenance/Alarm"
_SNAPSHOT: Final = b"/etcdserverpb.Maintenance/Snapshot"
#: Services whose methods are all cluster-wide except `_OPEN`, so a new method is protected by
#: default.
_SERVICES: Final = (b"/etcdserverpb.Auth/", b"/etcdserverpb.Cluster/", b"/etcdpy.Cluster/")
_OPEN: Final = (
    b"/etcdserverpb.Auth/Authenticate",
    b"/etcdserverpb.Auth/AuthStatus",
    b"/etcdserverpb.Cluster/MemberList",
)
#: The cluster-wide Maintenance methods. Alarm is included because an active alarm fails `/health`
#: for the clients of both APIs.
_MAINTENANCE: Final = (
    _ALARM,
    b"/etcdserverpb.Maintenance/Downgrade",
    b"/etcdserverpb.Maintenance/MoveLeader",
)


def is_cluster_wide(path: bytes) -> bool:
    """Return whether a gRPC method needs v2's root user while only v2 has authentication."""
    return path in _MAINTENANCE or (path.startswith(_SERVICES) and path not in _OPEN)


def guard_both_apis(v2: Backend, v3: RootCheck, methods: dict[bytes, Method]) -> None:
    """Connect the two APIs: v2's routes consult `v3`, and cluster-wide `methods` consult `v2`."""
    v2.authorizer.v3_root = v3
    for path in filter(is_cluster_wide, methods):
        is_exempt = _lists_alarms if path == _ALARM else None
        methods[path] = _NeedsV2Root(methods[path], v2, v3, is_exempt)
    snapshot = methods[_SNAPSHOT]
    assert isinstance(snapshot, Snapshot)
    snapshot.v2 = _V2Source(v2)


def v2_caller(call: Call) -> Caller:
    """Return the v2 credentials of a gRPC call."""
    header = dict(call.head.metadata).get(V2_AUTHORIZATION) or call.head.token or b""
    # A token of the v3 API must not hide a client certificate.
    return Caller(
        header if read_basic(header) else b"", call.certificate_names, CallRequester(call)
    )


class _V2Source:
    """Implements the Snapshot method's `V2Source` from local state, so it needs no quorum."""

    def __init__(self, v2: Backend) -> None:
        self._v2 = v2

    @property
    def tree(self) -> Tree:
        return self._v2.tree

    def has_auth(self) -> bool:
        return self._v2.authorizer.store.peek_enabled()

    async def is_root(self, call: Call) -> bool:
        caller = v2_caller(call)
        authorizer = self._v2.authorizer
        if caller.authorization and await authorizer.is_root(caller, call.head.path):
            return True
        authorizer.report_if_wrong(call.sender.origin, caller.authorization)
        # etcdctl also offers its v3 password, which must not hide a client certificate.
        names = caller.certificate_names
        return bool(names) and await authorizer.is_root(Caller(b"", names), call.head.path)


def _lists_alarms(message: bytes) -> bool:
    try:
        return parse(rpc_pb2.AlarmRequest, message).action == rpc_pb2.AlarmRequest.GET
    except MalformedError:
        return False


@dataclass(slots=True, eq=False, repr=False)
class _Checking:
    """The state of a call whose credentials are being checked."""

    task: asyncio.Task[None]


class _NeedsV2Root(Method):
    """Wraps a unary method, which then needs v2's root user while only v2 has authentication."""

    def __init__(
        self, method: Method, v2: Backend, v3: RootCheck, is_exempt: Callable[[bytes], bool] | None
    ) -> None:
        assert not method.is_stream
        self._method = method
        self._v2 = v2
        self._v3 = v3
        self._is_exempt = is_exempt

    def on_message(self, call: Call, message: bytes) -> None:
        """Pass the request on, after checking the caller if that is needed."""
        if (
            self._v3.is_enabled()
            or not self._v2.authorizer.store.peek_enabled()
            or (self._is_exempt is not None and self._is_exempt(message))
        ):
            self._method.on_message(call, message)
        else:
            call.state = _Checking(spawn(self._check(call, message), "v2 root check"))

    def describe(self, call: Call) -> dict[str, bytes]:
        """Return the wrapped method's description of a slow call."""
        return self._method.describe(call)

    def resume_writing(self, call: Call) -> None:
        """Notify the wrapped method that the client has read everything."""
        if not isinstance(call.state, _Checking):
            self._method.resume_writing(call)

    def on_cancel(self, call: Call) -> None:
        """Cancel the check, or the wrapped method if it already has the call."""
        if isinstance(call.state, _Checking):
            call.state.task.cancel()
        else:
            self._method.on_cancel(call)

    async def _check(self, call: Call, message: bytes) -> None:
        caller = v2_caller(call)
        try:
            if not caller.authorization and not caller.certificate_names:
                raise V3Error(V2_ROOT_NEEDED)
            # Catch up, so that a role revoked on another member takes effect here.
            await self._v2.linearized()
            if not await self._v2.authorizer.is_root(caller, call.head.path):
                raise V3Error(V2_ROOT_NEEDED)
            call.state = None
            self._method.on_message(call, message)
        except EtcdError as error:
            call.fail_with_error(rpc_error_of(error))
        except Exception as error:
            call.fail_with_error(error)
        finally:
            if isinstance(call.state, _Checking):
                call.state = None  # break a reference cycle: the task refers to the call
