"""The request handler of the keys API. Each listener has its own.

Nearly every request passes through here, so this module puts speed before style;
benchmarks/steps/v2_request.py measures each step. It only coordinates: `plans` or `raw` parses a
request, `auth.access` authorizes it, and the member executes it. A read gets its response
immediately, a write or a quorum read gets it from a callback, and a watch lasts until either side
ends it. Only slow work gets a task: a long form, a password check or a large listing.
Source: spec/v2/keys.md, spec/v2/watch.md section 5.
"""

import asyncio
from collections.abc import Callable, Coroutine
from functools import partial
from typing import TYPE_CHECKING, Any

from etcdpy.base.error_texts import INVALID_FORM, KEY_NOT_FOUND, RAFT_INTERNAL
from etcdpy.base.errors import EtcdError
from etcdpy.base.http_defaults import BODY_BYTES_MAX
from etcdpy.base.loops import running_loop, to_thread
from etcdpy.base.tuples import fast_constructor
from etcdpy.cluster.apply.applier import ResultReceiver
from etcdpy.http.exchange import Exchange
from etcdpy.http.known_clients import is_command_line
from etcdpy.http.messages.body_buffer import BodyError
from etcdpy.http.messages.request_head import CHUNKED
from etcdpy.http.messages.wire import Request
from etcdpy.server.v2 import plans, raw
from etcdpy.server.v2.auth.access import PendingCheck
from etcdpy.server.v2.backend import Backend
from etcdpy.server.v2.deletions import RecordedDeletion
from etcdpy.server.v2.events import render_read, render_value
from etcdpy.server.v2.large_bodies import INLINE_VALUE_BYTES_MAX
from etcdpy.server.v2.listing import ListingSender
from etcdpy.server.v2.metering import Metering
from etcdpy.server.v2.params import EMPTY_OBJECT, NO_VALUE
from etcdpy.server.v2.plans import RAW_PREFIX, KeysRenderer, Plan, ReadPlan, WatchPlan, WritePlan
from etcdpy.server.v2.responses import KeysResponses, PendingWrite
from etcdpy.server.v2.traffic import QUORUM_GET
from etcdpy.server.v2.waiting import ChangeWait
from etcdpy.server.v2.watch import EventRenderer, ReplayQueue, WatchFeed
from etcdpy.tree.event import GET, Event, NodeView
from etcdpy.tree.node import view
from etcdpy.tree.paths import KEYS_ROOT
from etcdpy.tree.reading import find_value, may_have_changed

if TYPE_CHECKING:
    from etcdpy.server.v2.audit.keys import KeysAudit

# A longer form may hold millions of fields and escapes, so it is parsed in a thread.
_SHORT_FORM_BYTES_MAX = 256 * 1024
_PREFIX_SIZE = len(plans.PREFIX)
_new_request = fast_constructor(Request)


class KeysApi:
    """Parses, authorizes and executes each request, and passes its result to `responses`."""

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
        self.responses = KeysResponses(backend, self._renderer, metering, audit)
        self._render_event = EventRenderer()
        self._replays = ReplayQueue(backend.tree, lambda work: running_loop().call_soon(work))
        self._listings = ListingSender(backend, self._renderer, metering, spawn)
        self._metering = metering
        self._audit = audit
        self._spawn = spawn

    # Parsing and authorization

    def serve(self, exchange: Exchange, *, is_json_safe: bool = False) -> None:
        """Handle a request, responding immediately or once its result is available.

        `is_json_safe` is true if the path is under `/v2/keys`, and needs no JSON escaping.
        """
        head, path, query = exchange.head, exchange.path, exchange.query
        method = head.method
        if head.fields.is_from_browser and exchange.cors and plans.EXPOSED not in exchange.cors:
            exchange.cors += plans.EXPOSED
        if is_json_safe and not query and method == "GET":
            # Call `is_enabled` once per request: as in etcd, it counts in `/v2/stats/store`.
            if not self._authorizer.store.is_enabled() or self._authorize(None, exchange):
                self._read_value(exchange, path[_PREFIX_SIZE:])
            return
        content_type = form = b""
        if method in plans.METHODS_WITH_BODY:
            content_type, form = head.fields.content_type, exchange.data
            if exchange.body is not None or len(form) > self._short_bytes_max:
                self._wait_for_form(exchange)
                return
        try:
            request = _new_request((method, path, query, content_type, form, b"", False))
            now_ns = self._backend.now_ns()
            plan = (
                plans.parse(request, now_ns) if is_json_safe else _parse(request, exchange, now_ns)
            )
        except EtcdError as error:
            self.responses.reject(error, exchange)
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
        try:
            if plans.needs_body(request) or head.fields.body_size == len(EMPTY_OBJECT):
                form = await exchange.read_whole(BODY_BYTES_MAX, plans.FORM_TOO_LARGE)
                request = request._replace(body=form)
                exchange.data = form  # for its size, which a chunked request does not declare
            else:
                has_body = head.fields.body_size != CHUNKED or bool(await exchange.read_body(0))
                request = request._replace(has_unread_body=has_body)
        except BodyError as body_error:  # mypyc allows one type per name in a coroutine
            request = request._replace(body_error=body_error.cause, has_unread_body=True)
        now_ns = self._backend.now_ns()
        try:
            if len(request.body) <= _SHORT_FORM_BYTES_MAX:
                plan = _parse(request, exchange, now_ns)
            else:
                plan = await to_thread(_parse, request, exchange, now_ns)
        except EtcdError as error:
            self.responses.reject(error, exchange)
            return
        self._run_if_allowed(plan, exchange)

    def _run_if_allowed(self, plan: Plan, exchange: Exchange) -> None:
        if not self._authorizer.store.is_enabled() or self._authorize(plan, exchange):
            self._run(plan, exchange)

    def _authorize(self, plan: Plan | None, exchange: Exchange) -> bool:
        """Return True if the request is authorized and can run now.

        Otherwise it has been rejected, or a task will run it after checking the password. `plan` is
        None for a GET without parameters, the most common request.
        """
        key = plans.key_of(exchange.path)  # as requested, not normalized
        is_write = isinstance(plan, WritePlan)
        is_recursive = plan is not None and plan.is_recursive
        try:
            pending = self._authorizer.authorize_key(exchange.caller, key, is_write, is_recursive)
        except EtcdError as error:
            self.responses.reject(error, exchange)
            return False
        if pending is not None:
            plan = ReadPlan(KEYS_ROOT + key) if plan is None else plan
            self._spawn(exchange, self._run_checked(plan, pending, exchange))
        return pending is None

    async def _run_checked(self, plan: Plan, pending: PendingCheck, exchange: Exchange) -> None:
        """Execute the plan once the caller's password has been checked."""
        try:
            await pending()
        except EtcdError as error:
            self.responses.reject(error, exchange)
            return
        if exchange.is_waiting:
            self._run(plan, exchange)
        else:
            exchange.abort()

    # Execution

    def _run(self, plan: Plan, exchange: Exchange) -> None:
        """Execute an authorized request."""
        backend, method = self._backend, exchange.head.method
        try:
            if isinstance(plan, ReadPlan):
                if not plan.is_quorum:
                    self._traffic.received[method] += 1
                    self._read(plan, exchange, method)
                    return
                method = QUORUM_GET
                if backend.writes.refusal:
                    self._turn_away(exchange, method)
                    return
                if plan.after is None:  # otherwise the read after the wait is counted
                    self._traffic.received[method] += 1
                backend.linearized().add_done_callback(
                    partial(self._read_linearized, plan, exchange)
                )
            elif isinstance(plan, WritePlan):
                if plan.needs_directory and self._is_file(plan.command.path):
                    self.responses.reject(EtcdError(INVALID_FORM, NO_VALUE), exchange)
                    return
                self._traffic.received[method] += 1
                if backend.writes.refusal:
                    self._turn_away(exchange, method)
                elif backend.writes.has_room_for(plan.command):
                    self.submit(plan, exchange)
                else:
                    self._queue(plan, exchange)
            else:
                self._watch(plan, exchange)
        except EtcdError as error:
            is_left_behind = isinstance(plan, WatchPlan) and error.code == RAFT_INTERNAL
            self.responses.fail(error, exchange, method, is_left_behind=is_left_behind)

    def _turn_away(self, exchange: Exchange, method: str) -> None:
        error = EtcdError(RAFT_INTERNAL, self._backend.writes.refusal.encode())
        can_fail_over = not is_command_line(exchange.head)
        self.responses.fail(error, exchange, method, is_left_behind=can_fail_over)

    def _is_file(self, path: bytes) -> bool:
        node = self._tree.find_node(path)
        return node is not None and node.children is None

    def submit(self, plan: WritePlan, exchange: Exchange) -> None:
        """Propose a write, and respond once it is applied. Raises: EtcdError."""
        command = plan.command
        pending: ResultReceiver = PendingWrite(self.responses, plan, exchange)
        if exchange.head.method == "DELETE" and self._metering is not None:
            deletions = self._metering.deletions
            pending = RecordedDeletion(deletions, self._backend, exchange, command, pending)
        if self._audit is not None:
            pending = self._audit.wrap(exchange, command, pending)
        self._backend.submit(command, pending)

    def _queue(self, plan: WritePlan, exchange: Exchange) -> None:
        connection = exchange.connection
        client = connection.origin.v2_client(exchange.head.fields.authorization)
        size_bytes = len(exchange.path) + len(exchange.query) + len(exchange.data)
        self._backend.writes.add(client, connection, _QueuedWrite(self, plan, exchange), size_bytes)

    def _read_value(self, exchange: Exchange, key: bytes) -> None:
        """Serve an authorized GET without parameters."""
        self._traffic.received["GET"] += 1
        found = find_value(self._tree, KEYS_ROOT + key)
        if found is None:
            self._read(ReadPlan(KEYS_ROOT + key), exchange, "GET")
        elif len(found.value) > INLINE_VALUE_BYTES_MAX:
            self._respond_file(view(found, KEYS_ROOT + key, 0), exchange, "GET")
        else:
            body = render_value(key, found.value, found.modified_index, found.created_index)
            self.responses.respond(200, self._tree.index, body, exchange, "GET")

    def _respond_file(self, file: NodeView, exchange: Exchange, method: str) -> None:
        index = self._tree.index
        if len(file.value or b"") > INLINE_VALUE_BYTES_MAX:
            self.responses.respond_large(200, Event(GET, file, None, index), exchange, method)
        else:
            self.responses.respond(200, index, render_read(file), exchange, method)

    def _read(self, plan: ReadPlan, exchange: Exchange, method: str) -> None:
        """Serve a read from the current state of the tree."""
        if plan.is_recursive:
            self._traffic.recursive_reads_count += 1
        tree, now_ns = self._tree, self._backend.now_ns()
        try:
            node = tree.get(plan.path, now_ns)
            if plan.is_raw:
                raw.check_kind(plan, node, tree.index)
        except EtcdError as error:
            if plan.is_raw and plan.is_recursive and error.code == KEY_NOT_FOUND:
                self.responses.respond_raw(200, b"", None, exchange, method)  # it has no keys
            else:
                self.responses.fail(error, exchange, method)
            return
        if node.is_dir:
            body = self._listings.render_or_send(plan, exchange, method, now_ns)
        elif plan.is_raw:
            body = node.value
        else:
            self._respond_file(node, exchange, method)
            return
        if body is not None and plan.is_raw:
            self.responses.respond_raw(200, body, None if node.is_dir else node, exchange, method)
        elif body is not None:
            self.responses.respond(200, tree.index, body, exchange, method)

    def _read_linearized(
        self, plan: ReadPlan, exchange: Exchange, linearized: "asyncio.Future[int]"
    ) -> None:
        """Serve a quorum read, now that this member has applied all earlier acknowledged writes."""
        if linearized.cancelled():  # the member is stopping
            exchange.abort()
            return
        error = linearized.exception()
        if isinstance(error, EtcdError):
            self.responses.fail(error, exchange, QUORUM_GET)
        elif plan.after is None:
            assert error is None
            self._read(plan, exchange, QUORUM_GET)
        elif not exchange.is_done:
            self._wait_for_change(plan, plan.after, exchange)

    def _wait_for_change(self, plan: ReadPlan, after: int, exchange: Exchange) -> None:
        """Serve a read once its path has changed. The client is then authorized again."""
        backend = self._backend
        is_due = not after or exchange.connection.is_half_closed
        if is_due or may_have_changed(self._tree, plan.path, after):
            self._run_if_allowed(plan._replace(is_quorum=False, after=0), exchange)
            return
        self._traffic.watches_count += 1
        try:
            watcher = backend.watch(plan.path, is_recursive=True, is_stream=False, since=0)
        except EtcdError as error:
            self.responses.fail(error, exchange, QUORUM_GET)
            return
        usage = None if self._metering is None else self._metering.open_watch(exchange)
        resume, unwatch = self._run_if_allowed, backend.unwatch
        ChangeWait(plan, watcher, exchange, resume=resume, unwatch=unwatch, usage=usage)

    def _watch(self, plan: WatchPlan, exchange: Exchange) -> None:
        """Begin a watch. Raises: EtcdError EVENT_INDEX_CLEARED."""
        if exchange.is_done:  # the client left during its password check; nothing would unwatch
            return
        backend = self._backend
        self._traffic.watches_count += 1
        watcher = backend.watch(
            plan.path, is_recursive=plan.is_recursive, is_stream=plan.is_stream, since=plan.since
        )
        usage = None
        if self._metering is not None:
            self._metering.count(exchange, 0, 0)
            usage = self._metering.open_watch(exchange)
        render = self._render_event
        feed = WatchFeed(
            watcher,
            exchange,
            render,
            backend.unwatch,
            self._replays,
            large_bodies=self.responses.large_bodies,
            usage=usage,
        )
        headers = self._renderer.head_lines(watcher.start_index, backend.raft_status())
        feed.start(headers, may_skip_events=plan.may_skip_events, heartbeat_s=plan.heartbeat_s)


def _parse(request: Request, exchange: Exchange, now_ns: int) -> Plan:
    if request.path.startswith(RAW_PREFIX):
        return raw.parse(request, exchange.head.fields.headers, now_ns)
    return plans.parse(request, now_ns)


class _QueuedWrite:
    """A write that waits for its turn. See `write_queue.Write`."""

    __slots__ = ("_api", "_exchange", "_plan")

    def __init__(self, api: KeysApi, plan: WritePlan, exchange: Exchange) -> None:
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
        PendingWrite(self._api.responses, self._plan, self._exchange).set_exception(error)
