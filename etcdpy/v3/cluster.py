"""Cluster: the service that tells who the members are, and changes it; and who leads them.

A member that was added through the v2 API is the same member here.
Source: spec/v3/cluster-maintenance.md section 1: its headers have no revision.
"""

import asyncio
from collections.abc import Iterable
from functools import partial
from typing import Final

from etcdpy.base.errors import EtcdError, ReconfigurationError
from etcdpy.base.grpc_codes import Code
from etcdpy.base.urls import UrlError, parse_urls
from etcdpy.clustering.handover import BAD_TRANSFEREE, NOT_LEADER
from etcdpy.clustering.reconfiguration import NOT_ENOUGH_STARTED, TOO_MANY_LEARNERS
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.methods import Method, RpcError
from etcdpy.pb import rpc_pb2
from etcdpy.tree.members import Member, MembershipFailure
from etcdpy.v3.async_methods import AsyncMethod
from etcdpy.v3.context import ServiceContext, Unary
from etcdpy.v3.errors import rpc_error_of
from etcdpy.v3.lease.leader_queries import LeaderQueries
from etcdpy.v3.lease.lessor import TimeLeft
from etcdpy.v3.messages import parse

_NO_REVISION: Final = 0
_BAD_URLS: Final = "etcdserver: given member URLs are invalid"
_NOT_FOUND: Final = Code.NOT_FOUND, "etcdserver: member not found"
_KNOWN_URL: Final = Code.FAILED_PRECONDITION, "etcdserver: Peer URLs already exists"
_NOT_READY: Final = "etcdserver: can only promote a learner member which is in sync with leader"
#: What a client is told of a change that is refused; of every other cause, that it may try again.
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


def cluster_methods(context: ServiceContext, times: LeaderQueries) -> dict[bytes, Method]:
    """Return the service's methods by their paths."""
    return {
        b"/etcdserverpb.Cluster/MemberList": MemberList(context),
        b"/etcdserverpb.Cluster/MemberAdd": MemberAdd(context),
        b"/etcdserverpb.Cluster/MemberRemove": MemberRemove(context),
        b"/etcdserverpb.Cluster/MemberUpdate": MemberUpdate(context),
        b"/etcdserverpb.Cluster/MemberPromote": MemberPromote(context, times),
        b"/etcdserverpb.Maintenance/MoveLeader": MoveLeader(context),
    }


class MemberList(Unary):
    """Lists the members, as this one knows them or as the cluster does."""

    def handle_request(self, call: Call, message: bytes) -> None:
        """Answer a MemberListRequest."""
        request = parse(rpc_pb2.MemberListRequest, message)
        self._context.admit(call)
        if request.linearizable:
            self._context.after_read_index(call, partial(self._respond, call))
        else:
            self._respond(call)

    def _respond(self, call: Call) -> None:
        self._context.check_user(call)
        response = rpc_pb2.MemberListResponse(members=_to_proto(self._context.backend.members()))
        call.reply(_header(self._context) + response.SerializeToString())


class _Change(AsyncMethod):
    """A change of the members."""

    def __init__(self, context: ServiceContext) -> None:
        self._context = context

    async def run(self, call: Call, message: bytes) -> None:
        """Answer when it is applied, with the members that there are then."""
        self._context.admit(call)
        try:
            response = await self.change(call, message)
        except EtcdError as error:
            raise rpc_error_of(error) from None
        except ReconfigurationError as refusal:
            raise _rpc_error_of(refusal) from None
        response.members.extend(_to_proto(self._context.backend.members()))
        call.reply(_header(self._context) + response.SerializeToString())

    async def change(self, call: Call, message: bytes) -> "_Response":
        """Do what a message asks for, and return the answer without the members.

        Raises: EtcdError, MalformedError, ReconfigurationError, RpcError.
        """
        raise NotImplementedError


async def _check_root(context: ServiceContext, call: Call) -> None:
    """Reject a caller without the role root, by the cluster's current state.  Raises: EtcdError."""
    if context.users.is_enabled:
        current: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        context.backend.linearize(current)
        await current
        context.check_root(call)


_Response = (
    rpc_pb2.MemberAddResponse
    | rpc_pb2.MemberRemoveResponse
    | rpc_pb2.MemberUpdateResponse
    | rpc_pb2.MemberPromoteResponse
)


class MemberAdd(_Change):
    """Adds a member, with a vote or as a learner."""

    async def change(self, call: Call, message: bytes) -> _Response:
        """Add one."""
        request = parse(rpc_pb2.MemberAddRequest, message)
        urls = _read_urls(request.peerURLs)
        await _check_root(self._context, call)
        changes = self._context.backend.reconfiguration
        member = await changes.add(urls, is_learner=request.isLearner)
        return rpc_pb2.MemberAddResponse(member=_to_proto([member])[0])


class MemberRemove(_Change):
    """Removes a member for good."""

    async def change(self, call: Call, message: bytes) -> _Response:
        """Remove one."""
        request = parse(rpc_pb2.MemberRemoveRequest, message)
        await _check_root(self._context, call)
        await self._context.backend.reconfiguration.remove(request.ID)
        return rpc_pb2.MemberRemoveResponse()


class MemberUpdate(_Change):
    """Has a member reached at other URLs."""

    async def change(self, call: Call, message: bytes) -> _Response:
        """Update one."""
        request = parse(rpc_pb2.MemberUpdateRequest, message)
        urls = _read_urls(request.peerURLs)
        await _check_root(self._context, call)
        await self._context.backend.reconfiguration.update(request.ID, urls)
        return rpc_pb2.MemberUpdateResponse()


class MemberPromote(_Change):
    """Gives a learner a vote, once it has nearly all of the log: only the leader knows that."""

    def __init__(self, context: ServiceContext, times: LeaderQueries) -> None:
        super().__init__(context)
        self._times = times

    async def change(self, call: Call, message: bytes) -> _Response:
        """Promote one."""
        request = parse(rpc_pb2.MemberPromoteRequest, message)
        await _check_root(self._context, call)
        changes = self._context.backend.reconfiguration
        changes.find_learner(request.ID)
        reply: asyncio.Future[TimeLeft] = asyncio.get_running_loop().create_future()
        self._times.check_learner(request.ID, reply)
        if not (await reply).left_s:
            raise RpcError(Code.FAILED_PRECONDITION, _NOT_READY)
        await changes.promote(request.ID)
        return rpc_pb2.MemberPromoteResponse()


class MoveLeader(AsyncMethod):
    """Has another member lead; only the leader does that."""

    def __init__(self, context: ServiceContext) -> None:
        self._context = context

    async def run(self, call: Call, message: bytes) -> None:
        """Answer when the other one leads."""
        request = parse(rpc_pb2.MoveLeaderRequest, message)
        self._context.admit(call)
        try:
            await _check_root(self._context, call)
            await self._context.backend.move_leader(request.targetID)
        except EtcdError as error:
            raise rpc_error_of(error) from None
        except ReconfigurationError as refusal:
            raise _rpc_error_of(refusal) from None
        call.reply(b"")


def _rpc_error_of(refusal: ReconfigurationError) -> RpcError:
    return RpcError(*_FAILURES.get(refusal.cause, (Code.UNAVAILABLE, refusal.cause)))


def _read_urls(texts: Iterable[str]) -> tuple[str, ...]:
    """Return peer URLs that can be dialled.  Raises: RpcError."""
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
