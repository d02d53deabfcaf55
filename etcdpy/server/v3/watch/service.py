"""The Watch service, which streams changes. One call can carry any number of watches.

Source: spec/v3/watch.md.
"""

import logging
import random
from collections import deque
from collections.abc import Awaitable, Callable
from functools import partial
from itertools import islice
from time import perf_counter_ns
from typing import Final, NamedTuple

from etcdpy.base.errors import EtcdError
from etcdpy.base.go.grpc_codes import Code, describe_status
from etcdpy.base.loop_protocol import Loop, Timer
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.stream_method import StreamMethod
from etcdpy.mvcc.auth.permissions import KeyRangeSet
from etcdpy.mvcc.watch.groups import Watcher
from etcdpy.pb import tags
from etcdpy.pb.errors import COMPACTED, PERMISSION_DENIED, V3Error
from etcdpy.pb.generated import rpc_pb2
from etcdpy.pb.requests import RangeRequest
from etcdpy.pb.wire import MalformedError, length_delimited, number_field
from etcdpy.server.access.policy import ANYONE, V3_CALLS
from etcdpy.server.v3.context import ServiceContext
from etcdpy.server.v3.errors import NO_LEADER, rpc_error_of, stream_decode_error
from etcdpy.server.v3.messages import parse
from etcdpy.server.v3.require_leader import LeaderMonitor
from etcdpy.server.v3.stream_gate import is_resumed
from etcdpy.server.v3.watch.access import StreamAccess
from etcdpy.server.v3.watch.announcer import Announcer, Audience
from etcdpy.server.v3.watch.blocked import WAITING_BYTES_MAX, WATCHES_PER_SLICE, BlockedWatches
from etcdpy.server.v3.watch.dispatcher import Dispatcher
from etcdpy.server.v3.watch.memory import WatchMemory
from etcdpy.server.v3.watch.subscription import CANCELED, CREATED, Subscription, interval_of

log = logging.getLogger("etcdpy.etcdserver.api.v3rpc")

#: The watch ID in responses that concern the whole stream or a rejected watch.
NO_WATCH: Final = -1
#: Progress intervals are randomly lengthened by up to this fraction, to spread out the streams.
PROGRESS_JITTER: Final = 0.1

DUPLICATE: Final = "mvcc: duplicate watch ID provided on the WatchStream"
EMPTY_RANGE: Final = "mvcc: watcher range is empty"

_NO_KEYS: Final = KeyRangeSet([])
_NO_PERMISSION: Final = (PERMISSION_DENIED.status, PERMISSION_DENIED.text)


class WatchMethod(StreamMethod):
    """The Watch method. It creates a `WatchStream` for each call."""

    is_endless = True  # even after the client has half-closed the stream

    def __init__(
        self,
        context: ServiceContext,
        dispatcher: Dispatcher,
        leader_monitor: LeaderMonitor,
        loop: Loop,
    ) -> None:
        self._context = context
        self._dispatcher = dispatcher
        self._leader_monitor = leader_monitor
        self.memory = WatchMemory(loop.call_later)
        self._announcer = Announcer(context.kv_machine, dispatcher, loop)
        self._loop = loop
        self._streams: dict[WatchStream, None] = {}

    def recheck(self) -> None:
        """Silence the watches that the present users and roles do not allow, and end them soon."""
        if V3_CALLS[self._context.backend.access.policy.mode()] is ANYONE:
            return
        denials: deque[_Denial] = deque()
        for stream in list(self._streams):
            denial = stream.recheck()
            if denial is not None:
                denials.append(denial)
        if denials:
            count = sum([len(denial.watches) for denial in denials])
            log.warning("auth: ended v3 watches that lost their access: %d", count)
            self._context.scheduler.add(_DenyJob(denials))

    def open(self, call: Call) -> None:
        """Accept a stream, before its first request. Raises: RpcError."""
        self._context.check_available(call)
        if is_resumed(call.head):
            self._leader_monitor.watches.add(call)
        self._leader_monitor.add(call, partial(call.abort, Code.UNAVAILABLE, NO_LEADER))

    def on_message(self, call: Call, message: bytes) -> None:
        """Handle a WatchRequest."""
        if call.state is None:
            stream = WatchStream(
                call,
                self._context,
                self._dispatcher,
                self._loop,
                self.memory,
                announcer=self._announcer,
            )
            call.state = stream
            self._streams[stream] = None
            if self._context.users.is_enabled and self._context.is_login_pending(call):
                stream.wait_for_login()
        try:
            _stream_of(call).handle_request(parse(rpc_pb2.WatchRequest, message))
        except MalformedError as error:
            raise stream_decode_error(error) from None

    def on_half_close(self, call: Call) -> None:
        """Do nothing: events are sent until the client cancels the call."""

    def resume_writing(self, call: Call) -> None:
        """Resume the blocked watches, because the client has caught up."""
        _stream_of(call).resume()

    def on_cancel(self, call: Call) -> None:
        """End all watches of a cancelled call."""
        stream = _stream_of(call)
        self._streams.pop(stream, None)
        stream.close()

    def prepare_shutdown(self) -> Awaitable[None]:
        """Tell the watches that want progress notifications where they can resume."""
        return self._announcer.announce_last()


def reason_field(reason: str) -> bytes:
    """Return the field of a WatchResponse that says why a watch was cancelled."""
    return length_delimited(tags.WATCH_RESPONSE_CANCEL_REASON, reason.encode())


def _stream_of(call: Call) -> WatchStream:
    assert isinstance(call.state, WatchStream)
    return call.state


class WatchStream:
    """The watches of one call, by watch ID."""

    def __init__(
        self,
        call: Call,
        context: ServiceContext,
        dispatcher: Dispatcher,
        loop: Loop,
        memory: WatchMemory,
        *,
        announcer: Announcer,
    ) -> None:
        self._call = call
        self._access = StreamAccess(call, context)
        self._announcer = announcer
        self._audience: Audience | None = None  # once a watch wants progress notifications
        self._context = context
        self._dispatcher = dispatcher
        self._loop = loop
        self._subscriptions: dict[int, Subscription] = {}
        self._blocked = BlockedWatches(call, dispatcher.scheduler, dispatcher.ticker, memory)
        self._next_id = 0
        self._timer: Timer | None = None
        self._deferred: list[rpc_pb2.WatchRequest] | None = None  # queued while a login is pending

    def handle_request(self, request: rpc_pb2.WatchRequest) -> None:
        """Create or cancel a watch, or report progress. An empty request is ignored."""
        if self._deferred is not None:
            self._deferred.append(request)
            return
        kind = request.WhichOneof("request_union")
        began_ns = perf_counter_ns()
        if kind == "create_request":
            self._create(request.create_request)
        elif kind == "cancel_request":
            self._cancel(request.cancel_request.watch_id)
        elif kind == "progress_request":
            self._after_delivery(self._send_progress)
        self._context.kv_machine.metrics.watch_controls.observe(perf_counter_ns() - began_ns)

    def resume(self) -> None:
        """Resume the blocked watches."""
        self._blocked.resume()
        if self._audience is not None:
            self._announcer.resume(self._audience)

    def wait_for_login(self) -> None:
        """Queue requests until a read index shows that the login is applied. Raises: RpcError."""
        self._deferred = []
        try:
            self._context.after_read_index(self._call, self._handle_deferred)
        except EtcdError as error:
            raise rpc_error_of(error) from None

    def _handle_deferred(self) -> None:
        """Handle the queued requests."""
        deferred = self._deferred or []
        self._deferred = None
        try:
            for request in deferred:
                self.handle_request(request)
        except Exception as error:  # abort, so that the watches created so far end too
            self._call.abort_with_error(error)

    def close(self) -> None:
        """End all watches in batches. The call has already ended, so they send nothing more."""
        subscriptions, self._subscriptions = self._subscriptions, {}
        self._blocked.close()
        if self._audience is not None:
            self._announcer.remove(self._audience)
            self._audience = None
        if subscriptions:
            self._context.scheduler.add(_CloseJob(subscriptions))
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    @property
    def _revision(self) -> int:
        """The store's current revision, for response headers."""
        return self._context.kv_machine.store.revision

    def _create(self, request: rpc_pb2.WatchCreateRequest) -> None:
        if request.start_revision < 0:
            self._reject(COMPACTED.text)
            return
        try:
            self._context.authorize(
                self._call, RangeRequest(request.key or b"\0", request.range_end)
            )
            self._access.check()
        except V3Error as error:
            # The stream itself continues, so report the rejected watch to the audit log here.
            if (record := self._call.metrics.on_failure) is not None:
                message = rpc_pb2.WatchRequest(create_request=request).SerializeToString()
                record(self._call, error.code, str(error), message)
            self._reject(describe_status(error.code, str(error)))
            return
        if interval_of(request).is_empty:
            self._reject(EMPTY_RANGE)
            return
        if request.watch_id in self._subscriptions and request.watch_id != 0:
            self._reject(DUPLICATE)
            return
        id_ = request.watch_id or self._allocate_id()
        subscription = Subscription(self._blocked, self._context, self._dispatcher, id_, request)
        self._subscriptions[id_] = subscription
        subscription.send(self._revision, CREATED)
        subscription.start(request.start_revision)
        if request.progress_notify and self._timer is None:
            self._audience = self._announcer.add(
                self._call, self._blocked.lane, self._subscriptions
            )
            self._schedule_progress()

    def _allocate_id(self) -> int:
        """Return the next unused watch ID. Automatically assigned IDs are never reused."""
        while self._next_id in self._subscriptions:
            self._next_id += 1
        self._next_id += 1
        return self._next_id - 1

    def _reject(self, reason: str) -> None:
        """Reject a create request with a reason. The other watches continue."""
        self._send_stream_response(self._revision, CREATED + CANCELED + reason_field(reason))

    def _send_stream_response(self, revision: int, fields: bytes = b"") -> None:
        """Send a response that belongs to no particular watch."""
        id_field = number_field(tags.WATCH_RESPONSE_WATCH_ID, NO_WATCH)
        self._call.send(self._context.headers.at(revision) + id_field + fields)

    def _cancel(self, id_: int, reason: bytes = b"") -> None:
        subscription = self._subscriptions.pop(id_, None)
        if subscription is not None:
            subscription.end()
            subscription.send(self._revision, CANCELED + reason)

    # Lost permissions

    def recheck(self) -> _Denial | None:
        """Silence the watches whose keys the client may no longer read, and return them.

        The apply loop waits while this runs for thousands of streams, so it sends nothing.
        """
        if not self._subscriptions:
            return None
        try:
            readable = self._access.check()
            return None if readable is None else self._deny_others(readable, _NO_PERMISSION)
        except V3Error as error:
            return self._deny_others(_NO_KEYS, (error.code, str(error)))
        except Exception as error:  # an error must not stop the apply loop
            self._call.abort_with_error(error)
            return None

    def _deny_others(self, readable: KeyRangeSet, status: tuple[int, str]) -> _Denial | None:
        """Silence the watches of other keys.

        If none remains, the call fails with `status`, because etcd's Go client and python-etcd3 do
        not report why a single watch was cancelled.
        """
        denied: dict[int, Subscription] = {}
        has_others = False
        for id_, subscription in self._subscriptions.items():
            if subscription.is_denied or subscription.is_over:
                continue
            if readable.cover(subscription.interval):
                has_others = True
            else:
                subscription.is_denied = True
                denied[id_] = subscription
        return _Denial(self, denied, None if has_others else status) if denied else None

    def end_denied(self, denial: _Denial) -> bool:
        """Fail the call or cancel one batch of the watches, and return whether more remain."""
        watches = denial.watches
        try:
            if denial.status is not None:
                self._call.abort(*denial.status)
                return False
            reason = reason_field(describe_status(*_NO_PERMISSION))
            for id_ in list(islice(watches, WATCHES_PER_SLICE)):
                # The client may have cancelled the watch, and used its ID again.
                if watches.pop(id_) is self._subscriptions.get(id_):
                    self._cancel(id_, reason)
        except Exception as error:  # the other streams must still be ended
            self._call.abort_with_error(error)
            return False
        return bool(watches)

    # Progress

    def _after_delivery(self, notify: Callable[[int], None]) -> None:
        """Call `notify` with a revision up to which every synced watch has been sent all events."""
        self._dispatcher.after_delivery(
            self._blocked.lane,
            partial(self._notify_if_unchanged, notify, self._revision, self._synced_watchers()),
        )

    def _notify_if_unchanged(
        self, notify: Callable[[int], None], revision: int, current: set[Watcher | None]
    ) -> None:
        try:
            if self._synced_watchers() <= current:
                notify(revision)
            else:  # a watch has caught up meanwhile, and its events are still queued
                self._after_delivery(notify)
        except Exception as error:  # an error must not affect the dispatcher's other streams
            self._call.abort_with_error(error)

    def _synced_watchers(self) -> set[Watcher | None]:
        return {
            subscription.watcher
            for subscription in self._subscriptions.values()
            if subscription.is_current
        }

    def _send_progress(self, revision: int) -> None:
        """Send a progress response if every watch has been sent all events up to `revision`."""
        subscriptions = self._subscriptions.values()
        if subscriptions and all(
            subscription.may_report(revision) for subscription in subscriptions
        ):
            self._send_stream_response(revision)

    def _schedule_progress(self) -> None:
        jitter = PROGRESS_JITTER * random.SystemRandom().random()
        progress_s = self._context.backend.times.progress_s * (1 + jitter)
        self._timer = self._loop.call_later(progress_s, self._on_progress_timer)

    def _on_progress_timer(self) -> None:
        """Send progress notifications to the idle watches that requested them."""
        self._schedule_progress()
        self._after_delivery(self._send_periodic_progress)

    def _send_periodic_progress(self, revision: int) -> None:
        if self._call.waiting_bytes > WAITING_BYTES_MAX:
            # Progress notifications would pile up for a client that does not read.
            return
        began_ns = perf_counter_ns()
        for subscription in self._subscriptions.values():
            if subscription.wants_progress:
                if subscription.may_report(revision) and not subscription.has_sent_events:
                    subscription.send(revision)
                subscription.has_sent_events = False
        self._context.kv_machine.metrics.watch_progress.observe(perf_counter_ns() - began_ns)


class _Denial(NamedTuple):
    """The watches of one stream that have lost their permission, by ID."""

    stream: WatchStream
    watches: dict[int, Subscription]
    #: The code and text with which the whole call fails, or None if other watches continue.
    status: tuple[int, str] | None


class _DenyJob:
    """A job that ends the watches which one change of the users or roles has silenced."""

    def __init__(self, denials: deque[_Denial]) -> None:
        self._denials = denials

    def step(self) -> bool:
        """Continue with the first stream, and return whether more remains."""
        denial = self._denials[0]
        if not denial.stream.end_denied(denial):
            self._denials.popleft()
        return bool(self._denials)


class _CloseJob:
    """A job that ends the watches of a closed stream. Ending 100,000 at once takes half a
    second.
    """

    def __init__(self, subscriptions: dict[int, Subscription]) -> None:
        self._subscriptions = subscriptions

    def step(self) -> bool:
        """End one batch of watches, and return whether more remain."""
        for _ in range(min(WATCHES_PER_SLICE, len(self._subscriptions))):
            _, subscription = self._subscriptions.popitem()
            subscription.end()
        return bool(self._subscriptions)
