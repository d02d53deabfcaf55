"""The request handler of the keys API. Each listener has its own.

Nearly every request passes through here, so this module puts speed before style;
tests/http/measure.py measures each step. It only coordinates: `keys` parses the request,
`auth.access` authorizes it, and the member executes it. A read gets its response immediately, a
write or a quorum read gets it from a callback, and a watch lasts until either side ends it. Only
slow work gets a task: a long form, a password check or a large listing.
Source: spec/v2/keys.md, spec/v2/watch.md section 5.
"""

import asyncio
import logging
from collections.abc import Callable, Coroutine
from functools import partial
from typing import TYPE_CHECKING, Any

from etcdpy.base.error_texts import RAFT_INTERNAL
from etcdpy.base.errors import EtcdError
from etcdpy.base.http_defaults import BODY_BYTES_MAX
from etcdpy.base.loops import running_loop, to_thread
from etcdpy.cluster.apply.applier import Outcome
from etcdpy.http.body_buffer import BodyError
from etcdpy.http.exchange import Exchange
from etcdpy.http.wire import PLAIN, Request, Response
from etcdpy.http.write_batch import BUFFERED_BYTES_MAX
from etcdpy.server.v2 import keys
from etcdpy.server.v2.auth.access import PendingCheck
from etcdpy.server.v2.backend import Backend
from etcdpy.server.v2.deletions import RecordedDeletion
from etcdpy.server.v2.events import render_read, render_value
from etcdpy.server.v2.keys import KeysRenderer, Plan, Read, Watch, Write
from etcdpy.server.v2.listing import ListingSender
from etcdpy.server.v2.metering import Metering
from etcdpy.server.v2.traffic import QUORUM_GET
from etcdpy.server.v2.watch import EventRenderer, ReplayQueue, WatchFeed, turn_away
from etcdpy.tree.event import Event
from etcdpy.tree.paths import KEYS_ROOT
from etcdpy.tree.reading import find_value

if TYPE_CHECKING:
    from etcdpy.server.v2.audit.keys import KeysAudit

log = logging.getLogger("etcdpy.etcdserver.api.v2http")

# A longer form may hold millions of fields and escapes, so it is parsed in a thread.
_SHORT_FORM_BYTES_MAX = 256 * 1024
_PREFIX_SIZE = len(keys.PREFIX)
_WRITE_FAILED = "failed to write a response"


class KeysApi:
    """Handles each exchange in three steps: parse and authorize, execute, and respond."""

    def __init__(
        self,
        backend: Backend,
        spawn: Callable[[Exchange, Coroutine[Any, Any, None]], None],
        body_bytes_max: int,
        metering: Metering | None = None,
        audit: "KeysAudit | None" = None,
    ) -> None:
        """`spawn` runs a coroutine in a task.

        The coroutine is responsible for ending the exchange.
        """
        self._short_bytes_max = min(body_bytes_max, _SHORT_FORM_BYTES_MAX)
        self._backend = backend
        self._tree = backend.tree
        self._authorizer = backend.authorizer
        self._traffic = backend.monitor.traffic
        self._renderer = KeysRenderer(backend.cluster_id)
        self._render_event = EventRenderer()
        self._replays = ReplayQueue(backend.tree, lambda work: running_loop().call_soon(work))
        self._listings = ListingSender(backend, self._renderer, metering, spawn)
        self._metering = metering
        self._audit = audit
        self._spawn = spawn

    # Parsing and authorization

    def serve(self, exchange: Exchange, *, is_plain: bool = False) -> None:
        """Handle a request, responding immediately or once its result is available.

        `is_plain` is true if the path needs no JSON escaping.
        """
        head, path, query = exchange.head, exchange.path, exchange.query
        method = head.method
        if is_plain and not query and method == "GET":
            # Call `is_enabled` once per request: as in etcd, it counts in `/v2/stats/store`.
            if not self._authorizer.store.is_enabled() or self._authorize(None, exchange):
                self._read_value(exchange, path[_PREFIX_SIZE:])
            return
        content_type = form = b""
        if method in keys.METHODS_WITH_FORM:
            content_type, form = head.fields.content_type, exchange.data
            if exchange.body is not None or len(form) > self._short_bytes_max:
                self._wait_for_form(exchange)
                return
        try:
            request = Request(method, path, query, content_type, form)
            plan = keys.parse(request, self._backend.now_ns())
        except EtcdError as error:
            self._reject(error, exchange)
            return
        if not self._authorizer.store.is_enabled() or self._authorize(plan, exchange):
            self._run(plan, exchange)

    def _wait_for_form(self, exchange: Exchange) -> None:
        """Serve a request once its body has arrived. A short body needs no task."""
        body = exchange.body
        if body is None or body.is_over or body.is_chunked or body.expects_continue:
            is_short = False
        else:
            is_short = body.buffered_bytes + body.left_bytes <= self._short_bytes_max
        if body is not None and is_short:
            body.call_when_complete(partial(self._serve_short, exchange))
        else:
            self._spawn(exchange, self._serve_long(exchange))

    def _serve_short(self, exchange: Exchange) -> None:
        """Serve a request whose short form has arrived or was truncated."""
        body = exchange.body
        assert body is not None
        if body.error_text:
            self._spawn(exchange, self._serve_long(exchange))
        else:
            exchange.data, exchange.body = body.read_available(), None
            self.serve(exchange)

    async def _serve_long(self, exchange: Exchange) -> None:
        """Serve a request whose form is long, of unknown length or truncated."""
        head = exchange.head
        request = Request(head.method, exchange.path, exchange.query, head.fields.content_type)
        if keys.has_form(request):
            try:
                form = await exchange.read_whole(BODY_BYTES_MAX, keys.FORM_TOO_LARGE)
                request = request._replace(body=form)
                exchange.data = form  # for its size, which a chunked request does not declare
            except BodyError as body_error:  # mypyc allows one type per name in a coroutine
                request = request._replace(body_error=body_error.cause)
        now_ns = self._backend.now_ns()
        try:
            if len(request.body) <= _SHORT_FORM_BYTES_MAX:
                plan = keys.parse(request, now_ns)
            else:
                plan = await to_thread(keys.parse, request, now_ns)
        except EtcdError as error:
            self._reject(error, exchange)
            return
        if not self._authorizer.store.is_enabled() or self._authorize(plan, exchange):
            self._run(plan, exchange)

    def _authorize(self, plan: Plan | None, exchange: Exchange) -> bool:
        """Return True if the request is authorized and can run now.

        Otherwise it has been rejected, or a task will run it after checking the password. `plan` is
        None for a GET without parameters, the most common request.
        """
        key = exchange.path[_PREFIX_SIZE:]  # as requested, not normalized
        is_write = isinstance(plan, Write)
        is_recursive = plan is not None and plan.is_recursive
        try:
            pending = self._authorizer.authorize_key(exchange.caller, key, is_write, is_recursive)
        except EtcdError as error:
            self._reject(error, exchange)
            return False
        if pending is not None:
            plan = Read(KEYS_ROOT + key) if plan is None else plan
            self._spawn(exchange, self._run_checked(plan, pending, exchange))
        return pending is None

    async def _run_checked(self, plan: Plan, pending: PendingCheck, exchange: Exchange) -> None:
        """Execute the plan once the caller's password has been checked."""
        try:
            await pending()
        except EtcdError as error:
            self._reject(error, exchange)
        else:
            self._run(plan, exchange)

    # Execution

    def _run(self, plan: Plan, exchange: Exchange) -> None:
        """Execute an authorized request."""
        backend, method = self._backend, exchange.head.method
        try:
            if isinstance(plan, Read):
                if not plan.is_quorum:
                    self._traffic.received[method] += 1
                    self._read(plan, exchange, method)
                    return
                method = QUORUM_GET
                self._traffic.received[method] += 1
                backend.linearized().add_done_callback(
                    partial(self._read_linearized, plan, exchange)
                )
            elif isinstance(plan, Write):
                self._traffic.received[method] += 1
                if backend.writes.is_open(plan.command):
                    self.submit(plan, exchange)
                else:
                    self._queue(plan, exchange)
            else:
                self._watch(plan, exchange)
        except EtcdError as error:
            is_left_behind = isinstance(plan, Watch) and error.code == RAFT_INTERNAL
            self.fail(error, exchange, method, is_left_behind=is_left_behind)

    def submit(self, plan: Write, exchange: Exchange) -> None:
        """Propose a write, and respond once it is applied. Raises: EtcdError."""
        command, is_value_hidden, _ = plan
        pending: Outcome = _Pending(self, exchange, is_value_hidden)
        if exchange.head.method == "DELETE" and self._metering is not None:
            deletions = self._metering.deletions
            pending = RecordedDeletion(deletions, self._backend, exchange, command, pending)
        if self._audit is not None:
            pending = self._audit.wrap(exchange, command, pending)
        self._backend.submit(command, pending)

    def _queue(self, plan: Write, exchange: Exchange) -> None:
        connection = exchange.connection
        client = connection.origin.v2_client(exchange.head.fields.authorization)
        size_bytes = len(exchange.path) + len(exchange.query) + len(exchange.data)
        self._backend.writes.add(client, connection, _QueuedWrite(self, plan, exchange), size_bytes)

    def _read_value(self, exchange: Exchange, key: bytes) -> None:
        """Serve an authorized GET without parameters."""
        traffic = self._traffic
        traffic.received["GET"] += 1
        found = find_value(self._tree, KEYS_ROOT + key)
        if found is None:
            self._read(Read(KEYS_ROOT + key), exchange, "GET")
            return
        body = render_value(key, found.value, found.modified_index, found.created_index)
        took_ns = exchange.took_ns()
        traffic.succeeded("GET", exchange.path, took_ns)
        if self._metering is not None:
            self._metering.count(exchange, len(body), took_ns)
        self._respond(200, self._tree.index, body, exchange)

    def _read(self, plan: Read, exchange: Exchange, method: str) -> None:
        """Serve a read from the current state of the tree."""
        if plan.is_recursive:
            self._traffic.recursive_reads_count += 1
        try:
            node = self._tree.get(plan.path, self._backend.now_ns())
        except EtcdError as error:
            self.fail(error, exchange, method)
            return
        if node.is_dir:
            body = self._listings.render_or_send(plan, exchange, method)
        else:
            body = render_read(node)
        if body is not None:
            self._count(exchange, method, body)
            self._respond(200, self._tree.index, body, exchange)

    def _read_linearized(
        self, plan: Read, exchange: Exchange, linearized: "asyncio.Future[int]"
    ) -> None:
        """Serve a quorum read, now that this member has applied all earlier acknowledged writes."""
        if linearized.cancelled():  # the member is stopping
            exchange.abort()
            return
        error = linearized.exception()
        if isinstance(error, EtcdError):
            self.fail(error, exchange, QUORUM_GET)
        else:
            assert error is None
            self._read(plan, exchange, QUORUM_GET)

    def _watch(self, plan: Watch, exchange: Exchange) -> None:
        """Begin a watch. Raises: EtcdError EVENT_INDEX_CLEARED."""
        if exchange.is_done:  # the client left during its password check; nothing would unwatch
            return
        backend = self._backend
        self._traffic.watches_count += 1
        watcher = backend.watch(
            plan.path, is_recursive=plan.is_recursive, is_stream=plan.is_stream, since=plan.since
        )
        usage = None if self._metering is None else self._metering.open_watch(exchange)
        render = self._render_event
        feed = WatchFeed(watcher, exchange, render, backend.unwatch, self._replays, usage=usage)
        headers = self._renderer.head_lines(watcher.start_index, backend.raft_status())
        feed.start(headers, is_plain=plan.is_plain, heartbeat_s=plan.heartbeat_s)

    # Responses

    def succeed(
        self, event: Event, exchange: Exchange, method: str, is_value_hidden: bool = False
    ) -> None:
        """Respond with an event, and count the success under `method`."""
        body = keys.body_of(event, is_value_hidden)
        self._count(exchange, method, body)
        self._respond(keys.status_of(event), event.index, body, exchange)

    def _count(self, exchange: Exchange, method: str, body: bytes) -> None:
        took_ns = exchange.took_ns()
        self._traffic.succeeded(method, exchange.path, took_ns)
        if self._metering is not None:
            self._metering.count(exchange, len(body), took_ns)

    def _respond(self, status: int, index: int, body: bytes, exchange: Exchange) -> None:
        """Send a success response at a store index."""
        renderer, raft = self._renderer, self._backend.raft_status()
        is_short = len(body) <= BUFFERED_BYTES_MAX
        if is_short and exchange.framing is PLAIN and exchange.body is None:
            connection = exchange.connection
            date = connection.server.date()
            data = renderer.encode_plain(status, index, raft, body, date=date, cors=exchange.cors)
            connection.respond_soon(exchange, data)
        else:
            exchange.respond(Response(status, renderer.head_lines(index, raft), body))

    def fail(
        self, error: EtcdError, exchange: Exchange, method: str, *, is_left_behind: bool = False
    ) -> None:
        """Respond with an error, and count the failure under `method`."""
        response = self._renderer.respond_error(error)
        self._traffic.failed[response.status, method] += 1
        self._record_error(error, response, exchange)
        if is_left_behind:
            turn_away(exchange, response)
        else:
            exchange.respond(response)

    def _reject(self, error: EtcdError, exchange: Exchange) -> None:
        """Reject an invalid or unauthorized request. It is not counted in the request metrics."""
        response = self._renderer.respond_error(error)
        self._record_error(error, response, exchange)
        exchange.respond(response)

    def _record_error(self, error: EtcdError, response: Response, exchange: Exchange) -> None:
        if self._audit is not None:
            self._audit.record_error(exchange, error)
        if self._metering is not None:
            self._metering.count_response(exchange, response.status, len(response.body))


class _QueuedWrite:
    """A write that waits for its turn. See `write_queue.Write`."""

    __slots__ = ("_api", "_exchange", "_plan")

    def __init__(self, api: KeysApi, plan: Write, exchange: Exchange) -> None:
        self._api = api
        self._plan = plan
        self._exchange = exchange

    def is_abandoned(self) -> bool:
        """Return whether the client has disconnected."""
        return self._exchange.is_done

    def start(self) -> None:
        """Propose the write."""
        try:
            self._api.submit(self._plan, self._exchange)
        except EtcdError as error:
            self.reject(error)

    def reject(self, error: EtcdError) -> None:
        """Respond with the error."""
        _Pending(self._api, self._exchange, False).set_exception(error)


class _Pending:
    """A write in flight, which receives its result from `Backend.submit` and sends the response."""

    __slots__ = ("_api", "_exchange", "_is_value_hidden")

    def __init__(self, api: KeysApi, exchange: Exchange, is_value_hidden: bool) -> None:
        self._api = api
        self._exchange = exchange
        self._is_value_hidden = is_value_hidden

    def done(self) -> bool:
        """Return False, because the result is always wanted."""
        return False

    def set_result(self, event: Event) -> None:
        """Respond with the write's event."""
        exchange = self._exchange
        try:
            self._api.succeed(event, exchange, exchange.head.method, self._is_value_hidden)
        except Exception:  # one failed response must not stop the apply loop
            log.exception(_WRITE_FAILED)
            exchange.abort()

    def set_exception(self, error: EtcdError) -> None:
        """Respond with the write's error."""
        exchange = self._exchange
        try:
            self._api.fail(error, exchange, exchange.head.method)
        except Exception:  # one failed response must not stop the apply loop
            log.exception(_WRITE_FAILED)
            exchange.abort()
