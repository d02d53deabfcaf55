"""The Lease service. A lease is a time to live (TTL) that several keys can share.

Source: spec/v3/lease.md sections 1 to 3, spec/v3/auth.md section 4.
"""

import random
from functools import partial
from math import ceil
from typing import Final

from etcdpy.base.errors import EtcdError
from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.methods import Method, RpcError
from etcdpy.http.grpc.stream_method import StreamMethod
from etcdpy.mvcc.auth.authorization import authorize_request
from etcdpy.mvcc.auth.permissions import UserPermissions
from etcdpy.mvcc.auth.users import ROOT
from etcdpy.mvcc.command import LEASE_GRANT, LEASE_REVOKE, Command
from etcdpy.mvcc.lease.requests import TTL_MAX_S, LeaseGrant, LeaseRevoke
from etcdpy.mvcc.lease.state import Lease
from etcdpy.mvcc.results import Result
from etcdpy.mvcc.work_budget import KEYS_PER_SLICE, Work, WorkBudget, sort
from etcdpy.pb.errors import LEASE_TTL_TOO_LARGE, PERMISSION_DENIED, V3Error
from etcdpy.pb.generated import rpc_pb2
from etcdpy.pb.keep_alive import read_keep_alive
from etcdpy.pb.tags import (
    LEASE_KEEP_ALIVE_RESPONSE_TTL,
    LEASE_LEASES_RESPONSE_LEASES,
    LEASE_STATUS_ID,
    LEASE_TIME_TO_LIVE_RESPONSE_GRANTED_TTL,
    LEASE_TIME_TO_LIVE_RESPONSE_ID,
    LEASE_TIME_TO_LIVE_RESPONSE_KEYS,
    LEASE_TIME_TO_LIVE_RESPONSE_TTL,
)
from etcdpy.pb.wire import MalformedError, length_delimited, number_field
from etcdpy.server.credentials.simple_tokens import TokenIdentity
from etcdpy.server.v3.context import Proposal, ResponseJob, ServiceContext, Unary
from etcdpy.server.v3.deletions import DeletingProposal
from etcdpy.server.v3.errors import NO_LEADER, rpc_error_of, stream_decode_error
from etcdpy.server.v3.lease.leader_queries import LeaderQueries
from etcdpy.server.v3.lease.lessor import Lessor, TimeLeft
from etcdpy.server.v3.messages import parse
from etcdpy.server.v3.require_leader import LeaderMonitor
from etcdpy.server.v3.responses import ResponseBody
from etcdpy.server.v3.waiters import CallWaiter

#: The minimum TTL in election timeouts. A shorter lease could expire before a new leader renews it.
ELECTIONS_MIN: Final = 1.5
#: Reading from a stream pauses while this many of its renewals are pending.
RENEWALS_MAX: Final = 10_000
#: Not the global generator, which a program that embeds the member may seed.
_RANDOM: Final = random.SystemRandom()


def lease_methods(
    context: ServiceContext, lessor: Lessor, queries: LeaderQueries, leader_monitor: LeaderMonitor
) -> dict[bytes, Method]:
    """Return the service's methods by gRPC path."""
    return {
        b"/etcdserverpb.Lease/LeaseGrant": Grant(context),
        b"/etcdserverpb.Lease/LeaseRevoke": Revoke(context),
        b"/etcdserverpb.Lease/LeaseKeepAlive": KeepAlive(context, queries, leader_monitor),
        b"/etcdserverpb.Lease/LeaseTimeToLive": TimeToLive(context, queries),
        b"/etcdserverpb.Lease/LeaseLeases": Leases(context, lessor),
    }


def _ttl_fields(id_: int, left: TimeLeft) -> bytes:
    """Encode the ID and TTL fields of a lease response."""
    id_field = number_field(LEASE_TIME_TO_LIVE_RESPONSE_ID, id_)
    return id_field + number_field(LEASE_TIME_TO_LIVE_RESPONSE_TTL, left.left_s)


def _find_restricted_user(context: ServiceContext, call: Call) -> TokenIdentity | None:
    """Return the caller if its key permissions apply; None for root or if auth is disabled.

    As in etcd, root may use a signed token from before the last change of users or roles.
    Raises: V3Error for an anonymous call or an invalid token.
    """
    if not context.users.is_enabled:
        return None
    bearer = context.get_user(call)
    user = context.users.by_name.get(bearer.user)
    return None if user is not None and ROOT in user.roles else bearer


class Grant(Unary):
    """Creates a lease."""

    def handle_request(self, call: Call, message: bytes) -> None:
        """Handle a LeaseGrantRequest."""
        request = parse(rpc_pb2.LeaseGrantRequest, message)
        context = self._context
        context.check_available(call)
        context.check_user(call)
        if request.TTL > TTL_MAX_S:
            raise V3Error(LEASE_TTL_TOO_LARGE)
        ttl_min_s = ceil(ELECTIONS_MIN * context.backend.times.election_s)
        grant = LeaseGrant(request.ID or self._draw_id(), max(request.TTL, ttl_min_s))
        if context.check_quota(call, grant):
            context.propose_for(_GrantProposal(context, call, grant), Command(LEASE_GRANT, grant))

    def _draw_id(self) -> int:
        """Return a random positive ID that is not in use on this member."""
        leases = self._context.kv_machine.store.leases
        while True:
            id_ = _RANDOM.getrandbits(63)
            if id_ and leases.find(id_) is None:
                return id_


class _GrantProposal(Proposal):
    """Waits until a grant is applied, then sends the response."""

    __slots__ = ("_grant",)

    def __init__(self, context: ServiceContext, call: Call, grant: LeaseGrant) -> None:
        super().__init__(context, call)
        self._grant = grant

    def finish(self, result: Result) -> None:
        """Respond with the lease's ID and TTL."""
        grant = self._grant
        fields = _ttl_fields(grant.id, TimeLeft(grant.ttl_s, grant.ttl_s))
        self.call.reply(self.context.headers.at(result.revision) + fields)


class Revoke(Unary):
    """Revokes a lease and deletes its keys."""

    def handle_request(self, call: Call, message: bytes) -> None:
        """Handle a LeaseRevokeRequest."""
        request = parse(rpc_pb2.LeaseRevokeRequest, message)
        self._context.check_available(call)
        self._context.check_user(call)  # key permissions are checked at apply time
        command = Command(LEASE_REVOKE, LeaseRevoke(request.ID))
        self._context.propose_for(DeletingProposal(self._context, call, command), command)


class KeepAlive(StreamMethod):
    """Renews leases, and responds in the order of the requests on the stream."""

    def __init__(
        self, context: ServiceContext, queries: LeaderQueries, leader_monitor: LeaderMonitor
    ) -> None:
        self._context = context
        self._queries = queries
        self._leader_monitor = leader_monitor

    def open(self, call: Call) -> None:
        """Accept a stream, before its first request. Raises: RpcError."""
        self._context.check_available(call)
        self._leader_monitor.renewals.add(call)
        if call.head.requires_leader:
            self._leader_monitor.add(call, partial(call.fail, Code.UNAVAILABLE, NO_LEADER))

    def on_message(self, call: Call, message: bytes) -> None:
        """Handle a LeaseKeepAliveRequest."""
        renewals = call.state
        if not isinstance(renewals, _Renewals):
            renewals = self._begin(call)
        try:
            id_, id_field = read_keep_alive(message)
        except MalformedError as error:
            raise stream_decode_error(error) from None
        context = self._context
        store = context.kv_machine.store
        renewal = renewals.add(context.headers.at(store.revision) + id_field)
        if renewals.deferred is not None:
            renewals.deferred.append((id_, renewal))
        elif store.users.is_enabled or renewals.rejection is not None:
            self._renew(renewals, id_, renewal)
        else:
            self._queries.renew(id_, renewal)

    def _begin(self, call: Call) -> _Renewals:
        """Set up a stream on its first request. Renewals wait while its login is pending."""
        context = self._context
        renewals = _Renewals(call)
        call.state = renewals
        if context.users.is_enabled and context.is_login_pending(call):
            renewals.deferred = []
            try:
                context.after_read_index(call, partial(self._renew_deferred, renewals))
            except EtcdError as error:
                raise rpc_error_of(error) from None
        return renewals

    def _renew_deferred(self, renewals: _Renewals) -> None:
        deferred = renewals.deferred or []
        renewals.deferred = None
        for id_, renewal in deferred:
            self._renew(renewals, id_, renewal)

    def _renew(self, renewals: _Renewals, id_: int, renewal: _Renewal) -> None:
        """Renew a lease if the caller may revoke it, which needs write access to all its keys."""
        if renewals.rejection is not None:
            return
        try:
            bearer = _find_restricted_user(self._context, renewals.call)
            if bearer is not None:
                store = self._context.kv_machine.store
                authorize_request(store, LeaseRevoke(id_), bearer.user, bearer.auth_revision)
        except V3Error as error:
            renewals.reject(renewal.number, rpc_error_of(error))
        else:
            self._queries.renew(id_, renewal)

    def on_half_close(self, call: Call) -> None:
        """End the call once the pending renewals have been responded to."""
        if isinstance(call.state, _Renewals):
            call.state.finish()
        else:
            call.finish()


class _Renewals:
    """The numbered renewals of one stream, whose responses are sent in request order.

    `rejection`, the error that ends the stream, is also sent in order, so that a client or a gRPC
    proxy can identify the rejected renewal. `deferred` lists the renewals that wait for a pending
    login.
    """

    __slots__ = (
        "_early",
        "_is_finished",
        "_is_paused",
        "_rejected_number",
        "_request_count",
        "_sent_count",
        "_ttl",
        "_ttl_s",
        "call",
        "deferred",
        "rejection",
    )

    def __init__(self, call: Call) -> None:
        self.call = call
        self._request_count = 0
        self._sent_count = 0
        self._early: dict[int, bytes] = {}  # responses that wait for earlier ones, by number
        self._is_finished = False
        self._is_paused = False
        self._rejected_number = 0
        self.rejection: RpcError | None = None
        self.deferred: list[tuple[int, _Renewal]] | None = None
        self._ttl_s = 0
        self._ttl = b""

    def ttl_field(self, ttl_s: int) -> bytes:
        """Return the encoded TTL field. It is cached, because a stream's TTLs are mostly equal."""
        if ttl_s != self._ttl_s:
            self._ttl_s = ttl_s
            self._ttl = number_field(LEASE_KEEP_ALIVE_RESPONSE_TTL, max(0, ttl_s))
        return self._ttl

    def add(self, head: bytes) -> _Renewal:
        """Return the waiter for the next renewal, whose response starts with `head`."""
        self._request_count += 1
        if self._request_count - self._sent_count >= RENEWALS_MAX:
            self._is_paused = True
            self.call.pause_reading()
        return _Renewal(self, self._request_count, head)

    def finish(self) -> None:
        """End the call once all responses have been sent."""
        self._is_finished = True
        if self._sent_count == self._request_count:
            self.call.finish()

    def reject(self, number: int, rejection: RpcError) -> None:
        """End the call with an error once the responses before `number` have been sent."""
        self._rejected_number = number
        self.rejection = rejection
        if number == self._sent_count + 1:
            self.call.fail_with_error(rejection)

    def send(self, number: int, response: bytes) -> None:
        """Send a response after all earlier ones, followed by any later ones that are ready."""
        if number > self._sent_count + 1:
            self._early[number] = response
            return
        while response:
            self._sent_count += 1
            self.call.send(response)
            response = self._early.pop(self._sent_count + 1, b"") if self._early else b""
        if self._is_paused:
            self._is_paused = False
            self.call.resume_reading()
        if self.rejection is not None:
            self.reject(self._rejected_number, self.rejection)
        elif self._is_finished:
            self.finish()


class _Renewal:
    """The waiter for one renewal. It does not extend `CallWaiter`, to keep renewals cheap."""

    __slots__ = ("_head", "_renewals", "number")

    def __init__(self, renewals: _Renewals, number: int, head: bytes) -> None:
        self._renewals = renewals
        self.number = number
        self._head = head

    def done(self) -> bool:
        """Return whether the call has ended."""
        return self._renewals.call.is_over

    def set_result(self, left: TimeLeft, /) -> None:
        """Send the response. The TTL is 0 if the lease does not exist."""
        renewals = self._renewals
        renewals.send(self.number, self._head + renewals.ttl_field(left.left_s))

    def set_exception(self, error: EtcdError, /) -> None:
        """End the call, so that the client retries on another member."""
        self._renewals.call.fail_with_error(rpc_error_of(error))


class TimeToLive(Unary):
    """Returns the remaining TTL of a lease and, if requested, its keys."""

    def __init__(self, context: ServiceContext, queries: LeaderQueries) -> None:
        super().__init__(context)
        self._queries = queries

    def handle_request(self, call: Call, message: bytes) -> None:
        """Handle a LeaseTimeToLiveRequest."""
        request = parse(rpc_pb2.LeaseTimeToLiveRequest, message)
        self._context.check_available(call)
        self._context.check_user(call)
        self._queries.time_to_live(request.ID, _TimeToLiveWaiter(self._context, call, request))


class _TimeToLiveWaiter(CallWaiter):
    """Waits for the leader to report the remaining TTL, then sends the response."""

    __slots__ = ("_context", "_request")

    def __init__(
        self, context: ServiceContext, call: Call, request: rpc_pb2.LeaseTimeToLiveRequest
    ) -> None:
        super().__init__(call)
        self._context = context
        self._request = request

    def finish(self, left: TimeLeft, /) -> None:
        """Send the response."""
        self._context.scheduler.add(ResponseJob(self.call, self._encode(left)))

    def _encode(self, left: TimeLeft) -> Work[ResponseBody]:
        store = self._context.kv_machine.store
        id_ = self._request.ID
        body = ResponseBody()
        body.add(self._context.headers.at(store.revision) + _ttl_fields(id_, left))
        body.add(number_field(LEASE_TIME_TO_LIVE_RESPONSE_GRANTED_TTL, left.granted_s))
        keys: list[bytes] = []
        permissions = None
        if self._request.keys:
            keys = list(store.leases.keys_of(id_))
            if store.users.is_enabled:
                permissions = store.users.permissions_of(*self._context.identify(self.call))
        for begin in range(0, len(keys), KEYS_PER_SLICE):
            if begin:
                yield
            part = keys[begin : begin + KEYS_PER_SLICE]
            if permissions is not None and not permissions.can_read(part):
                raise V3Error(PERMISSION_DENIED)
            body.add(
                b"".join([length_delimited(LEASE_TIME_TO_LIVE_RESPONSE_KEYS, key) for key in part])
            )
        return body


class Leases(Unary):
    """Lists the leases. The leader sorts them by expiry time."""

    def __init__(self, context: ServiceContext, lessor: Lessor) -> None:
        super().__init__(context)
        self._lessor = lessor

    def handle_request(self, call: Call, message: bytes) -> None:
        """Handle a LeaseLeasesRequest."""
        parse(rpc_pb2.LeaseLeasesRequest, message)
        self._context.check_available(call)
        bearer = _find_restricted_user(self._context, call)
        permissions = None if bearer is None else self._context.users.permissions_of(*bearer)
        self._context.scheduler.add(ResponseJob(call, self._encode(permissions)))

    def _encode(self, permissions: UserPermissions | None) -> Work[ResponseBody]:
        store = self._context.kv_machine.store
        body = ResponseBody()
        body.add(self._context.headers.at(store.revision))
        leases = yield from sort(list(store.leases), WorkBudget(), self._lessor.order)
        if permissions is not None:
            yield from _check_readable(leases, permissions)
        for begin in range(0, len(leases), KEYS_PER_SLICE):
            if begin:
                yield
            part = leases[begin : begin + KEYS_PER_SLICE]
            statuses = [number_field(LEASE_STATUS_ID, lease.id) for lease in part]
            body.add(
                b"".join(
                    [length_delimited(LEASE_LEASES_RESPONSE_LEASES, status) for status in statuses]
                )
            )
        return body


def _check_readable(leases: list[Lease], permissions: UserPermissions) -> Work[None]:
    """Raise V3Error unless every key of every lease is readable."""
    count = 0
    for lease in leases:
        keys = list(lease.keys or ())  # a copy: the set may change between steps
        # The lease itself counts as one more key, so that empty leases also end a step.
        for begin in range(0, len(keys) + 1, KEYS_PER_SLICE):
            part = keys[begin : begin + KEYS_PER_SLICE]
            if not permissions.can_read(part):
                raise V3Error(PERMISSION_DENIED)
            count += len(part) + 1
            if count >= KEYS_PER_SLICE:
                count = 0
                yield
