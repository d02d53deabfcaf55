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
from etcdpy.v3.async_methods import Lengthy
from etcdpy.v3.context import Desk, Unary
from etcdpy.v3.errors import failure_of
from etcdpy.v3.lease.leader_queries import LeaseTimes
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


def cluster_methods(desk: Desk, times: LeaseTimes) -> dict[bytes, Method]:
    """Return the service's methods by their paths."""
    return {
        b"/etcdserverpb.Cluster/MemberList": MemberList(desk),
        b"/etcdserverpb.Cluster/MemberAdd": MemberAdd(desk),
        b"/etcdserverpb.Cluster/MemberRemove": MemberRemove(desk),
        b"/etcdserverpb.Cluster/MemberUpdate": MemberUpdate(desk),
        b"/etcdserverpb.Cluster/MemberPromote": MemberPromote(desk, times),
        b"/etcdserverpb.Maintenance/MoveLeader": MoveLeader(desk),
    }


class MemberList(Unary):
    """Lists the members, as this one knows them or as the cluster does."""

    def answer(self, call: Call, message: bytes) -> None:
        """Answer a MemberListRequest."""
        request = parse(rpc_pb2.MemberListRequest, message)
        self._desk.admit(call)
        if request.linearizable:
            self._desk.when_current(call, partial(self._tell, call))
        else:
            self._tell(call)

    def _tell(self, call: Call) -> None:
        self._desk.check_user(call)
        answer = rpc_pb2.MemberListResponse(members=_shown(self._desk.backend.members()))
        call.reply(_header(self._desk) + answer.SerializeToString())


class _Change(Lengthy):
    """A change of the members."""

    def __init__(self, desk: Desk) -> None:
        self._desk = desk

    async def run(self, call: Call, message: bytes) -> None:
        """Answer when it is applied, with the members that there are then."""
        self._desk.admit(call)
        try:
            answer = await self.change(call, message)
        except EtcdError as error:
            raise failure_of(error) from None
        except ReconfigurationError as refusal:
            raise _failure_of(refusal) from None
        answer.members.extend(_shown(self._desk.backend.members()))
        call.reply(_header(self._desk) + answer.SerializeToString())

    async def change(self, call: Call, message: bytes) -> "_Answer":
        """Do what a message asks for, and return the answer without the members.

        Raises: EtcdError, MalformedError, ReconfigurationError, RpcError.
        """
        raise NotImplementedError


async def _check_root(desk: Desk, call: Call) -> None:
    """Reject a caller without the role root, by the cluster's current state.  Raises: EtcdError."""
    if desk.users.is_enabled:
        current: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        desk.backend.linearize(current)
        await current
        desk.check_root(call)


_Answer = (
    rpc_pb2.MemberAddResponse
    | rpc_pb2.MemberRemoveResponse
    | rpc_pb2.MemberUpdateResponse
    | rpc_pb2.MemberPromoteResponse
)


class MemberAdd(_Change):
    """Adds a member, with a vote or as a learner."""

    async def change(self, call: Call, message: bytes) -> _Answer:
        """Add one."""
        request = parse(rpc_pb2.MemberAddRequest, message)
        urls = _read_urls(request.peerURLs)
        await _check_root(self._desk, call)
        changes = self._desk.backend.reconfiguration
        member = await changes.add(urls, is_learner=request.isLearner)
        return rpc_pb2.MemberAddResponse(member=_shown([member])[0])


class MemberRemove(_Change):
    """Removes a member for good."""

    async def change(self, call: Call, message: bytes) -> _Answer:
        """Remove one."""
        request = parse(rpc_pb2.MemberRemoveRequest, message)
        await _check_root(self._desk, call)
        await self._desk.backend.reconfiguration.remove(request.ID)
        return rpc_pb2.MemberRemoveResponse()


class MemberUpdate(_Change):
    """Has a member reached at other URLs."""

    async def change(self, call: Call, message: bytes) -> _Answer:
        """Update one."""
        request = parse(rpc_pb2.MemberUpdateRequest, message)
        urls = _read_urls(request.peerURLs)
        await _check_root(self._desk, call)
        await self._desk.backend.reconfiguration.update(request.ID, urls)
        return rpc_pb2.MemberUpdateResponse()


class MemberPromote(_Change):
    """Gives a learner a vote, once it has nearly all of the log: only the leader knows that."""

    def __init__(self, desk: Desk, times: LeaseTimes) -> None:
        super().__init__(desk)
        self._times = times

    async def change(self, call: Call, message: bytes) -> _Answer:
        """Promote one."""
        request = parse(rpc_pb2.MemberPromoteRequest, message)
        await _check_root(self._desk, call)
        changes = self._desk.backend.reconfiguration
        changes.find_learner(request.ID)
        told: asyncio.Future[TimeLeft] = asyncio.get_running_loop().create_future()
        self._times.tell_caught_up(request.ID, told)
        if not (await told).left_s:
            raise RpcError(Code.FAILED_PRECONDITION, _NOT_READY)
        await changes.promote(request.ID)
        return rpc_pb2.MemberPromoteResponse()


class MoveLeader(Lengthy):
    """Has another member lead; only the leader does that."""

    def __init__(self, desk: Desk) -> None:
        self._desk = desk

    async def run(self, call: Call, message: bytes) -> None:
        """Answer when the other one leads."""
        request = parse(rpc_pb2.MoveLeaderRequest, message)
        self._desk.admit(call)
        try:
            await _check_root(self._desk, call)
            await self._desk.backend.move_leader(request.targetID)
        except EtcdError as error:
            raise failure_of(error) from None
        except ReconfigurationError as refusal:
            raise _failure_of(refusal) from None
        call.reply(b"")


def _failure_of(refusal: ReconfigurationError) -> RpcError:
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


def _header(desk: Desk) -> bytes:
    return desk.headers.at(_NO_REVISION)


def _shown(members: Iterable[Member]) -> list[rpc_pb2.Member]:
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
