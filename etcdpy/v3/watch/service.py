"""Watch: the service that tells of changes, with any number of watches on one call.

Source: spec/v3/watch.md.
"""

import random
from collections.abc import Callable
from functools import partial
from time import perf_counter_ns
from typing import Final

from etcdpy.base.errors import EtcdError
from etcdpy.base.grpc_codes import Code, describe_status
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.methods import Method
from etcdpy.http.grpc.stream_method import StreamMethod
from etcdpy.mvcc.watch.groups import Watcher
from etcdpy.pb import rpc_pb2, tags
from etcdpy.pb.errors import COMPACTED, V3Error
from etcdpy.pb.requests import RangeRequest
from etcdpy.pb.wire import MalformedError, number_field, sized
from etcdpy.v3.context import ServiceContext
from etcdpy.v3.errors import NO_LEADER, rpc_error_of, stream_decode_error
from etcdpy.v3.loop import Loop, Timer
from etcdpy.v3.messages import parse
from etcdpy.v3.require_leader import LeaderMonitor
from etcdpy.v3.watch.blocked import SLICE_WATCHES, BlockedWatches
from etcdpy.v3.watch.dispatcher import Dispatcher
from etcdpy.v3.watch.memory import WatchMemory
from etcdpy.v3.watch.subscription import CANCELED, CREATED, Subscription, interval_of

#: The id in answers that are about no watch, or about none that there is.
NO_WATCH: Final = -1
#: Streams tell of progress so much later than they would, at most, that they do not do it at once.
PROGRESS_JITTER: Final = 0.1

DUPLICATE: Final = "mvcc: duplicate watch ID provided on the WatchStream"
EMPTY_RANGE: Final = "mvcc: watcher range is empty"


def watch_methods(
    context: ServiceContext, dispatcher: Dispatcher, leader_monitor: LeaderMonitor, loop: Loop
) -> dict[bytes, Method]:
    """Return the service's methods by their paths."""
    return {b"/etcdserverpb.Watch/Watch": Watch(context, dispatcher, leader_monitor, loop)}


class Watch(StreamMethod):
    """Takes the requests of streams, each of which has its own `WatchStream`."""

    is_endless = True  # also when the client sends no more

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
        self._loop = loop

    def open(self, call: Call) -> None:
        """Accept a stream, before its first request.  Raises: RpcError."""
        self._context.admit(call)
        self._leader_monitor.add(call, partial(call.abort, Code.UNAVAILABLE, NO_LEADER))

    def on_message(self, call: Call, message: bytes) -> None:
        """Take a WatchRequest."""
        if call.state is None:
            stream = WatchStream(call, self._context, self._dispatcher, self._loop, self.memory)
            call.state = stream
            if self._context.users.is_enabled and self._context.is_login_pending(call):
                stream.wait_for_login()
        try:
            _stream_of(call).take(parse(rpc_pb2.WatchRequest, message))
        except MalformedError as error:
            raise stream_decode_error(error) from None

    def on_half_close(self, call: Call) -> None:
        """Go on: events are told until the client cancels the call."""

    def resume_writing(self, call: Call) -> None:
        """Go on with those who had to rest."""
        _stream_of(call).resume()

    def on_cancel(self, call: Call) -> None:
        """Forget all watches of a call."""
        _stream_of(call).close()


def _stream_of(call: Call) -> "WatchStream":
    assert isinstance(call.state, WatchStream)
    return call.state


class WatchStream:
    """The watches of one call, by their ids."""

    def __init__(
        self,
        call: Call,
        context: ServiceContext,
        dispatcher: Dispatcher,
        loop: Loop,
        memory: WatchMemory,
    ) -> None:
        self._call = call
        self._context = context
        self._dispatcher = dispatcher
        self._loop = loop
        self._subscriptions: dict[int, Subscription] = {}
        self._blocked = BlockedWatches(call, dispatcher.scheduler, loop, memory)
        self._next_id = 0
        self._timer: Timer | None = None
        self._held: list[rpc_pb2.WatchRequest] | None = None  # until the login is applied here

    def take(self, request: rpc_pb2.WatchRequest) -> None:
        """Do what a request asks for; an empty one is none."""
        if self._held is not None:
            self._held.append(request)
            return
        kind, began_ns = request.WhichOneof("request_union"), perf_counter_ns()
        if kind == "create_request":
            self._create(request.create_request)
        elif kind == "cancel_request":
            self._cancel(request.cancel_request.watch_id)
        elif kind == "progress_request":
            self._after_delivery(self._send_progress)
        self._context.keys.metrics.watch_controls.observe(perf_counter_ns() - began_ns)

    def resume(self) -> None:
        """Have the watches that rest go on."""
        self._blocked.resume()

    def wait_for_login(self) -> None:
        """Do nothing before all is applied that was done until now.  Raises: RpcError."""
        self._held = []
        try:
            self._context.after_read_index(self._call, self._handle_held)
        except EtcdError as error:
            raise rpc_error_of(error) from None

    def _handle_held(self) -> None:
        """Do what had to wait."""
        held, self._held = self._held or [], None
        try:
            for request in held:
                self.take(request)
        except Exception as error:  # the watches that it has created have to end too
            self._call.abort_with_error(error)

    def close(self) -> None:
        """End all watches, in slices; the call has ended and sends nothing of them any more."""
        subscriptions, self._subscriptions = self._subscriptions, {}
        self._blocked.close()
        if subscriptions:
            self._context.scheduler.add(_Closing(subscriptions))
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    @property
    def _revision(self) -> int:
        """The store's, for headers."""
        return self._context.keys.store.revision

    def _create(self, request: rpc_pb2.WatchCreateRequest) -> None:
        if request.start_revision < 0:
            self._reject(COMPACTED.text)
            return
        try:
            self._context.authorize(
                self._call, RangeRequest(request.key or b"\0", request.range_end)
            )
        except V3Error as error:
            self._reject(describe_status(error.code, str(error)))
            return
        if interval_of(request).is_empty:
            self._reject(EMPTY_RANGE)
            return
        if request.watch_id in self._subscriptions and request.watch_id != 0:
            self._reject(DUPLICATE)
            return
        id_ = request.watch_id or self._take_id()
        subscription = Subscription(self._blocked, self._context, self._dispatcher, id_, request)
        self._subscriptions[id_] = subscription
        subscription.send(self._revision, CREATED)
        subscription.start(request.start_revision)
        if request.progress_notify and self._timer is None:
            self._schedule_progress()

    def _take_id(self) -> int:
        """Return the next number that is free; one that was is not given again."""
        while self._next_id in self._subscriptions:
            self._next_id += 1
        self._next_id += 1
        return self._next_id - 1

    def _reject(self, reason: str) -> None:
        """Say why a watch is not made: the others go on."""
        self._send_stream_response(
            self._revision,
            CREATED + CANCELED + sized(tags.WATCH_RESPONSE_CANCEL_REASON, reason.encode()),
        )

    def _send_stream_response(self, revision: int, fields: bytes = b"") -> None:
        """Send an answer that is about no watch."""
        id_field = number_field(tags.WATCH_RESPONSE_WATCH_ID, NO_WATCH)
        self._call.send(self._context.headers.at(revision) + id_field + fields)

    def _cancel(self, id_: int) -> None:
        subscription = self._subscriptions.pop(id_, None)
        if subscription is not None:
            subscription.end()
            subscription.send(self._revision, CANCELED)

    # Progress

    def _after_delivery(self, notify: Callable[[int], None]) -> None:
        """Call `notify` with a revision up to which each current watch has been told all."""
        self._dispatcher.after_delivery(
            partial(self._notify_if_unchanged, notify, self._revision, self._current())
        )

    def _notify_if_unchanged(
        self, notify: Callable[[int], None], revision: int, current: set[Watcher | None]
    ) -> None:
        try:
            if self._current() <= current:
                notify(revision)
            else:  # one has caught up meanwhile, and its history waits behind this
                self._after_delivery(notify)
        except Exception as error:  # a boundary: the dispatcher serves all other streams too
            self._call.abort_with_error(error)

    def _current(self) -> set[Watcher | None]:
        return {each.watcher for each in self._subscriptions.values() if each.is_current}

    def _send_progress(self, revision: int) -> None:
        """Say that all up to a revision was told, if that is so of each watch."""
        subscriptions = self._subscriptions.values()
        if subscriptions and all(each.may_report(revision) for each in subscriptions):
            self._send_stream_response(revision)

    def _schedule_progress(self) -> None:
        progress_s = self._context.backend.times.progress_s * (
            1 + PROGRESS_JITTER * random.random()
        )
        self._timer = self._loop.call_later(progress_s, self._on_progress_timer)

    def _on_progress_timer(self) -> None:
        """Tell those of progress who want to hear of it, and have heard nothing else."""
        self._schedule_progress()
        self._after_delivery(self._send_periodic_progress)

    def _send_periodic_progress(self, revision: int) -> None:
        began_ns = perf_counter_ns()
        for subscription in self._subscriptions.values():
            if subscription.wants_progress:
                if subscription.may_report(revision) and not subscription.has_sent_events:
                    subscription.send(revision)
                subscription.has_sent_events = False
        self._context.keys.metrics.watch_progress.observe(perf_counter_ns() - began_ns)


class _Closing:
    """The watches of a stream that has ended: to end 100,000 at once takes half a second."""

    def __init__(self, subscriptions: dict[int, Subscription]) -> None:
        self._subscriptions = subscriptions

    def step(self) -> bool:
        """End some of them, and return whether there are more."""
        for _ in range(min(SLICE_WATCHES, len(self._subscriptions))):
            self._subscriptions.popitem()[1].end()
        return bool(self._subscriptions)
