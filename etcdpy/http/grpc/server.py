"""The state that all HTTP/2 connections of one port share.

It holds the methods, the limits and a few shared timers, which check for expired deadlines, stalled
messages and dead connections.
"""

import asyncio
import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from time import monotonic
from typing import Any, Final, NamedTuple, Protocol

from etcdpy.base.fair_queue import FairQueue
from etcdpy.http.grpc.deadlines import Deadlines
from etcdpy.http.grpc.metering import CallMeter, Policy
from etcdpy.http.grpc.methods import Method
from etcdpy.http.grpc.metrics import CallMetrics
from etcdpy.http.grpc.ping_policy import BANDWIDTH_ACK_DELAY_S
from etcdpy.http.grpc.request_head import Head
from etcdpy.http.grpc.sender import Sender, SenderGroup
from etcdpy.http.overload.limit_tracking import Limit, LimitCounts, Limits
from etcdpy.http.overload.slow_log import SlowLog
from etcdpy.http.usage.limits import RateLimiter
from etcdpy.http.usage.usage import Usage

log = logging.getLogger("etcdpy.etcdserver.api.v2http")

#: The limit on open calls per connection. An idle call costs half a kilobyte.
STREAMS_MAX: Final = 100_000
#: How many times connections are checked during one `GrpcLimits.ping_interval_s`.
_IDLE_CHECKS: Final = 4
#: How much queued data all connections together send per event loop iteration: a few milliseconds.
BULK_BYTES_MAX: Final = 1024 * 1024


@dataclass(frozen=True, slots=True)
class GrpcLimits:
    """The configurable gRPC limits, with etcd's defaults."""

    message_bytes_max: int = 2 * 1024 * 1024
    streams_max: int = STREAMS_MAX
    ping_min_s: float = 5.0  # the minimum interval between a client's pings
    ping_interval_s: float = 7200.0  # a client that is silent for this long is pinged
    ping_timeout_s: float = 20.0  # how long the client has to respond to that ping
    slow_ns: int = 100_000_000  # a call that takes longer is logged


DEFAULT_GRPC_LIMITS: Final = GrpcLimits()


class GrpcConfig(NamedTuple):
    """The methods to serve, by path, and their limits."""

    methods: dict[bytes, Method]
    limits: GrpcLimits = DEFAULT_GRPC_LIMITS
    #: A client's EOF cancels its calls. That is a proxy's only way to pass the EOF on to a member,
    #: which would otherwise resend the writes of a client that has left.
    cancels_at_eof: bool = False
    #: Invalid HTTP/2 settings are rejected with TLS. etcd does that only where Go's HTTP server
    #: carries its gRPC calls: on a member's TLS port that is shared with HTTP.
    checks_settings: bool = True


class ConnectionOwner(Protocol):
    """The owner of the connections: an HTTP server, or the in-process `InProcessServer`."""

    limits: Limits
    reached: LimitCounts

    def connection_made(self, connection: Any) -> None:
        """Register a new `connection.Connection`."""

    def connection_lost(self, connection: Any) -> None:
        """Unregister a closed connection."""


class MonitoredConnection(Protocol):
    """What the shared timers need of a `connection.Connection`, which imports this module."""

    has_received: bool
    idle_checks: int

    @property
    def has_partial_message(self) -> bool:
        """Whether part of a request message has arrived."""

    def abort_if_stalled(self) -> bool:
        """Close the connection if such a message has made no progress; return whether it did."""

    def send_ping(self) -> None:
        """Ping the client, and close the connection unless it responds in time."""


def _can_be_slow(method: Method) -> bool:
    return not (method.is_stream or method.is_endless or method.may_block)


def _log_and_abort(sender: Sender) -> None:
    log.exception("failed to write to an HTTP/2 connection; closing it")
    if sender.transport is not None:
        sender.transport.abort()


def _flush_queued(sender: Sender) -> int:
    """Flush a sender, and return how much of its queued data it has sent."""
    window = sender.window
    try:
        sender.flush()
    except Exception:  # the other connections must still be flushed
        _log_and_abort(sender)
    return window - sender.window


class GrpcServer(SenderGroup):
    """Serves the methods of `grpc` on every `Connection` that is created with this object."""

    __slots__ = (
        "_bulk",
        "_connections",
        "_due",
        "_grpc_received_bytes",
        "_grpc_sent_bytes",
        "_is_bulk_due",
        "_is_idle_check_due",
        "_is_stall_check_due",
        "_pinged",
        "_slow_log",
        "cancels_at_eof",
        "checks_settings",
        "clock",
        "deadlines",
        "has_grpc",
        "http_received_bytes",
        "http_sent_bytes",
        "limits",
        "loop",
        "methods",
        "metrics",
        "owner",
        "received_bytes",
        "send_turns",
        "serve_http",
    )

    def __init__(
        self,
        owner: ConnectionOwner,
        grpc: GrpcConfig | None,
        loop: asyncio.AbstractEventLoop,
        *,
        clock: Callable[[], float] = monotonic,
        serve_http: Callable[[Sender, bytes, Head, bool], None] | None = None,
    ) -> None:
        """`serve_http` handles the requests that are not gRPC, or all requests without `grpc`.

        It is called with the sender, the stream ID, the head, and whether the request has no body.
        """
        self.has_grpc = grpc is not None
        grpc = grpc or GrpcConfig({})
        super().__init__(loop, clock, grpc.limits.message_bytes_max)
        self.serve_http = serve_http
        self.owner = owner
        self.methods = grpc.methods
        self.cancels_at_eof = grpc.cancels_at_eof
        self.checks_settings = grpc.checks_settings
        self.loop = loop
        self.limits = grpc.limits
        self._slow_log = SlowLog(grpc.limits.slow_ns)
        self.metrics: dict[bytes, CallMetrics] = {}
        self.add_methods(grpc.methods)
        self.received_bytes = 0
        # The parts of `received_bytes` and `sent_bytes` that are not gRPC.
        self.http_received_bytes = 0
        self.http_sent_bytes = 0
        self._grpc_received_bytes = 0  # as last reported
        self._grpc_sent_bytes = 0
        self.clock = clock
        self.deadlines = Deadlines(loop.call_later, clock)
        self._connections: dict[MonitoredConnection, None] = {}
        self._is_idle_check_due = False
        self._is_stall_check_due = False
        self._due: list[Sender] = []
        self._is_bulk_due = False
        # The senders of the current flush that have queued data.
        self._bulk: list[Sender] = []
        # The senders whose queued data has to wait because the budget was used up.
        self.send_turns: FairQueue[Sender] = FairQueue()
        # The senders that may owe the ACK of a bandwidth ping.
        self._pinged: dict[Sender, None] = {}

    def add_methods(self, methods: dict[bytes, Method]) -> None:
        """Serve more methods, each with the metrics through which it is counted and audited."""
        self.methods.update(methods)
        for path, method in methods.items():
            self.metrics[path] = CallMetrics(self._slow_log if _can_be_slow(method) else None)

    def set_usage(
        self, usage: Usage, limiter: RateLimiter | None, policies: Mapping[bytes, Policy]
    ) -> None:
        """Count and limit the calls to the methods in `policies`, which is keyed by path."""
        for path, policy in policies.items():
            # The in-process server's lock and election methods are added after it is created.
            metrics = self.metrics.setdefault(path, CallMetrics())
            own_limiter = limiter if policy.is_limited else None
            meter = CallMeter(usage, own_limiter, policy)
            is_stream = self.methods[path].is_stream
            metrics.end_meter = None if is_stream else meter
            metrics.part_meter = meter if policy.counts_parts else None
            metrics.request_meter = meter if is_stream or own_limiter is not None else None

    def connection_made(self, connection: MonitoredConnection) -> None:
        """Register a new connection."""
        self._connections[connection] = None
        self._schedule_idle_check()
        self.owner.connection_made(connection)

    def connection_lost(self, connection: MonitoredConnection) -> None:
        """Unregister a closed connection."""
        self._connections.pop(connection, None)
        self.owner.connection_lost(connection)

    def count_grpc_received_bytes(self) -> int:
        """Return the bytes received, less the bodies of ordinary HTTP requests."""
        # The two terms are counted at different moments, and a counter must never decrease.
        size = self.received_bytes - self.http_received_bytes
        self._grpc_received_bytes = max(self._grpc_received_bytes, size)
        return self._grpc_received_bytes

    def count_grpc_sent_bytes(self) -> int:
        """Return the bytes sent, less ordinary HTTP responses."""
        self._grpc_sent_bytes = max(self._grpc_sent_bytes, self.sent_bytes - self.http_sent_bytes)
        return self._grpc_sent_bytes

    def flush_soon(self, sender: Sender) -> None:
        """Flush a sender at the end of this event loop iteration, together with all others.

        Waking a sleeping client process costs more than the write itself, so writes are batched.
        """
        if not self._due:
            self.soon(self._flush)
        self._due.append(sender)

    def _flush(self) -> None:
        """Write all short responses first, then as much queued data as the budget allows."""
        due, self._due = self._due, []
        for sender in due:
            if sender.ready:
                self._bulk.append(sender)
                self._is_bulk_due = True
                continue
            try:
                sender.flush()
            except Exception:  # the other connections must still be flushed
                _log_and_abort(sender)
        if self._is_bulk_due:
            self._flush_bulk(due[0])

    def _flush_bulk(self, any_sender: Sender) -> None:
        bulk, self._bulk = self._bulk, []
        turns = self.send_turns
        left_bytes = BULK_BYTES_MAX
        for sender in bulk:
            is_next = left_bytes > 0 and not turns
            if not (is_next or sender.is_waiting_for_turn) and sender.ready and sender.can_send:
                token = next(iter(sender.ready.values())).head.token
                turns.add(sender.origin.v3_client(token), sender, sender)
                sender.is_waiting_for_turn = True
            left_bytes -= _flush_queued(sender)
        while left_bytes > 0 and turns:
            sender = turns.pop()
            sender.is_waiting_for_turn = False
            size = _flush_queued(sender)
            turns.charge(size)
            left_bytes -= size
        self._is_bulk_due = len(turns) > 0
        if self._is_bulk_due and not self._due:  # the next iteration must flush too
            self.flush_soon(any_sender)

    def delay_bandwidth_ack(self, sender: Sender) -> None:
        """Have a sender send the ACK that it owes within `BANDWIDTH_ACK_DELAY_S`."""
        if not self._pinged:
            self.loop.call_later(BANDWIDTH_ACK_DELAY_S, self._send_bandwidth_acks)
        self._pinged[sender] = None

    def _send_bandwidth_acks(self) -> None:
        pinged, self._pinged = self._pinged, {}
        for sender in pinged:
            sender.send_owed_ack()

    def watch_partial_messages(self) -> None:
        """Schedule the body timeout check, because a connection has an incomplete message."""
        body_timeout_s = self.owner.limits.body_timeout_s
        if not self._is_stall_check_due and body_timeout_s is not None:
            self._is_stall_check_due = True
            self.loop.call_later(body_timeout_s, self._check_stalled)

    def _check_stalled(self) -> None:
        """Close the connections whose incomplete messages have made no progress since the last
        check.
        """
        self._is_stall_check_due = False
        for connection in list(self._connections):
            if connection.abort_if_stalled():
                self.owner.reached[Limit.BODY_TIMEOUT] += 1
            elif connection.has_partial_message:
                self.watch_partial_messages()

    def _schedule_idle_check(self) -> None:
        if self._connections and not self._is_idle_check_due:
            self._is_idle_check_due = True
            self.loop.call_later(self.limits.ping_interval_s / _IDLE_CHECKS, self._check_idle)

    def _check_idle(self) -> None:
        """Ping the clients that have been silent for `GrpcLimits.ping_interval_s`."""
        self._is_idle_check_due = False
        for connection in list(self._connections):
            if connection.has_received:
                connection.has_received = False
                connection.idle_checks = 0
            else:
                connection.idle_checks += 1
                if connection.idle_checks == _IDLE_CHECKS:
                    connection.send_ping()
        self._schedule_idle_check()
