"""The Cluster service, which lists and changes members, and the MoveLeader method.

The v2 and v3 APIs manage the same members. Response headers of this service have no revision.
Source: spec/v3/cluster-maintenance.md section 1.
"""

import asyncio
from collections.abc import Iterable
from functools import partial
from typing import Any, Final

from etcdpy.base.error_texts import NOT_ENOUGH_STARTED
from etcdpy.base.errors import EtcdError, ReconfigurationError
from etcdpy.base.go.grpc_codes import Code
from etcdpy.base.go.urls import UrlError, parse_urls
from etcdpy.cluster.membership.handover import BAD_TRANSFEREE, NOT_LEADER
from etcdpy.cluster.membership.reconfiguration import TOO_MANY_LEARNERS
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.methods import Method, RpcError
from etcdpy.pb.generated import rpc_pb2
from etcdpy.server.v3.async_methods import AsyncMethod
from etcdpy.server.v3.context import ServiceContext, Unary
from etcdpy.server.v3.errors import rpc_error_of
from etcdpy.server.v3.lease.leader_queries import LeaderQueries
from etcdpy.server.v3.lease.lessor import TimeLeft
from etcdpy.server.v3.messages import parse
from etcdpy.tree.stored_membership import Member, MembershipFailure

_NO_REVISION: Final = 0
_BAD_URLS: Final = "etcdserver: given member URLs are invalid"
_NOT_FOUND: Final = Code.NOT_FOUND, "etcdserver: member not found"
_KNOWN_URL: Final = Code.FAILED_PRECONDITION, "etcdserver: Peer URLs already exists"
_NOT_READY: Final = "etcdserver: can only promote a learner member which is in sync with leader"
#: The gRPC status for each reason to reject a change. Other reasons are UNAVAILABLE (retryable).
_FAILURES: Final = {
    MembershipFailure.ID_NOT_FOUND.value: _NOT_FOUND,
    MembershipFailure.ID_REMOVED.value: _NOT_FOUND,
    MembershipFailure.ID_EXISTS.value: _KNOWN_URL,
    MembershipFailure.PEER_URL_EXISTS.value: _KNOWN_URL,
    MembershipFailure.NOT_A_LEARNER.value: (
        Code.FAILED_PRECONDITION,
        "etcdserver: can only promote a learner member",
    ),
    TOO_MANY_LEARNERS: (
        Code.FAILED_PRECONDITION,
        "etcdserver: too many learner members in cluster",
    ),
    NOT_ENOUGH_STARTED: (Code.UNKNOWN, NOT_ENOUGH_STARTED),
    NOT_LEADER: (Code.FAILED_PRECONDITION, NOT_LEADER),
    BAD_TRANSFEREE: (Code.FAILED_PRECONDITION, BAD_TRANSFEREE),
}


def cluster_methods(context: ServiceContext, queries: LeaderQueries) -> dict[bytes, Method]:
    """Return the service's methods by gRPC path."""
    return {
        b"/etcdserverpb.Cluster/MemberList": MemberList(context),
        b"/etcdserverpb.Cluster/MemberAdd": MemberAdd(context),
        b"/etcdserverpb.Cluster/MemberRemove": MemberRemove(context),
        b"/etcdserverpb.Cluster/MemberUpdate": MemberUpdate(context),
        b"/etcdserverpb.Cluster/MemberPromote": MemberPromote(context, queries),
        b"/etcdserverpb.Maintenance/MoveLeader": MoveLeader(context),
    }


class MemberList(Unary):
    """Lists the members, from local state or after a read index."""

    def handle_request(self, call: Call, message: bytes) -> None:
        """Handle a MemberListRequest."""
        request = parse(rpc_pb2.MemberListRequest, message)
        self._context.check_available(call)
        if request.linearizable:
            self._context.after_read_index(call, partial(self._respond, call))
        else:
            self._respond(call)

    def _respond(self, call: Call) -> None:
        self._context.check_user(call)
        response = rpc_pb2.MemberListResponse(members=_to_proto(self._context.backend.members()))
        call.reply(_header(self._context) + response.SerializeToString())


class _Change(AsyncMethod):
    """Base class of the methods that change the membership."""

    def __init__(self, context: ServiceContext) -> None:
        self._context = context

    async def run(self, call: Call, message: bytes) -> None:
        """Make the change, and respond with the resulting member list."""
        self._context.check_available(call)
        try:
            response = await self.change(call, message)
        except EtcdError as error:
            raise rpc_error_of(error) from None
        except ReconfigurationError as rejection:
            raise _rpc_error_of(rejection) from None
        response.members.extend(_to_proto(self._context.backend.members()))
        call.reply(_header(self._context) + response.SerializeToString())

    async def change(self, call: Call, message: bytes) -> Any:
        """Make the requested change, and return the response without the member list.

        Raises: EtcdError, MalformedError, ReconfigurationError, RpcError.
        """
        raise NotImplementedError


class MemberAdd(_Change):
    """Adds a voting member or a learner."""

    async def change(self, call: Call, message: bytes) -> rpc_pb2.MemberAddResponse:
        """Handle a MemberAddRequest."""
        request = parse(rpc_pb2.MemberAddRequest, message)
        urls = _read_urls(request.peerURLs)
        self._context.check_root(call)
        changes = self._context.backend.reconfiguration
        member = await changes.add(urls, is_learner=request.isLearner)
        return rpc_pb2.MemberAddResponse(member=_to_proto([member])[0])


class MemberRemove(_Change):
    """Removes a member permanently."""

    async def change(self, call: Call, message: bytes) -> rpc_pb2.MemberRemoveResponse:
        """Handle a MemberRemoveRequest."""
        request = parse(rpc_pb2.MemberRemoveRequest, message)
        self._context.check_root(call)
        await self._context.backend.reconfiguration.remove(request.ID)
        return rpc_pb2.MemberRemoveResponse()


class MemberUpdate(_Change):
    """Changes the peer URLs of a member."""

    async def change(self, call: Call, message: bytes) -> rpc_pb2.MemberUpdateResponse:
        """Handle a MemberUpdateRequest."""
        request = parse(rpc_pb2.MemberUpdateRequest, message)
        urls = _read_urls(request.peerURLs)
        self._context.check_root(call)
        await self._context.backend.reconfiguration.update(request.ID, urls)
        return rpc_pb2.MemberUpdateResponse()


class MemberPromote(_Change):
    """Promotes a learner to a voting member, if the leader confirms that it has caught up."""

    def __init__(self, context: ServiceContext, queries: LeaderQueries) -> None:
        super().__init__(context)
        self._queries = queries

    async def change(self, call: Call, message: bytes) -> rpc_pb2.MemberPromoteResponse:
        """Handle a MemberPromoteRequest."""
        request = parse(rpc_pb2.MemberPromoteRequest, message)
        self._context.check_root(call)
        changes = self._context.backend.reconfiguration
        changes.get_learner(request.ID)  # raises unless the member is a learner
        reply: asyncio.Future[TimeLeft] = asyncio.get_running_loop().create_future()
        self._queries.check_learner(request.ID, reply)
        # The reply to a learner query reuses the TTL field as a flag.
        is_caught_up = (await reply).left_s != 0
        if not is_caught_up:
            raise RpcError(Code.FAILED_PRECONDITION, _NOT_READY)
        await changes.promote(request.ID)
        return rpc_pb2.MemberPromoteResponse()


class MoveLeader(AsyncMethod):
    """Transfers leadership to another member. Only the leader accepts this call."""

    def __init__(self, context: ServiceContext) -> None:
        self._context = context

    async def run(self, call: Call, message: bytes) -> None:
        """Respond once the target member is the leader."""
        request = parse(rpc_pb2.MoveLeaderRequest, message)
        self._context.check_available(call)
        try:
            self._context.check_root(call)
            await self._context.backend.move_leader(request.targetID)
        except EtcdError as error:
            raise rpc_error_of(error) from None
        except ReconfigurationError as rejection:
            raise _rpc_error_of(rejection) from None
        call.reply(b"")


def _rpc_error_of(error: ReconfigurationError) -> RpcError:
    code, text = _FAILURES.get(error.cause, (Code.UNAVAILABLE, error.cause))
    return RpcError(code, text)


def _read_urls(texts: Iterable[str]) -> tuple[str, ...]:
    """Parse peer URLs. Raises: RpcError if one is invalid or there are none."""
    try:
        urls = parse_urls(texts)
    except UrlError:
        urls = ()
    if not urls:
        raise RpcError(Code.INVALID_ARGUMENT, _BAD_URLS)
    return urls


def _header(context: ServiceContext) -> bytes:
    return context.headers.at(_NO_REVISION)


def _to_proto(members: Iterable[Member]) -> list[rpc_pb2.Member]:
    return [
        rpc_pb2.Member(
            ID=member.id,
            name=member.name,
            peerURLs=member.peer_urls,
            clientURLs=member.client_urls,
            isLearner=member.is_learner,
        )
        for member in members
    ]
