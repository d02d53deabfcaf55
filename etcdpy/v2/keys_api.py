"""KeysApi: answers the requests for keys of one listener.

Form may give way to speed here, for nearly every request passes: tests/http/measure.py has what
each step costs.  It decides nothing: `keys` says what is asked for, `auth.access` whether it is
allowed, the member does it.  A read is answered at once, a write or a quorum read when its result
is called back, a watch lasts until either side ends it.  A task is made only for what takes its
time: a long form, a password, a large listing.
Source: spec/v2/keys.md, spec/v2/watch.md section 5.
"""

import asyncio
import logging
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any

from etcdpy.base.errors import EtcdError
from etcdpy.http.body_buffer import BodyError
from etcdpy.http.exchange import Exchange
from etcdpy.http.form import FORM_TYPE
from etcdpy.http.traffic import QUORUM_GET
from etcdpy.http.wire import PLAIN, UNCHUNKED_BYTES_MAX, Request, Response
from etcdpy.settings.flags.limits import BODY_BYTES_MAX
from etcdpy.tree.event import Event
from etcdpy.tree.frozen_listing import FrozenListing
from etcdpy.tree.node import LargeListingError
from etcdpy.tree.paths import KEYS_PART
from etcdpy.tree.reading import find_value
from etcdpy.v2 import keys
from etcdpy.v2.auth.access import PendingCheck
from etcdpy.v2.backend import Backend
from etcdpy.v2.events import render_value
from etcdpy.v2.keys import KeysRenderer, Plan, Read, Watch, Write
from etcdpy.v2.listing import ListingSender
from etcdpy.v2.watch import EventRenderer, WatchFeed

log = logging.getLogger("etcdpy.etcdserver.api.v2http")

# A longer form may hold millions of fields and escapes: it is read beside the loop.
_SHORT_FORM_BYTES_MAX = 256 * 1024
_PREFIX_SIZE = len(keys.PREFIX)
_UNWRITTEN = "an answer could not be written"


class KeysApi:
    """Takes each exchange through three steps: what is asked for, doing it, the answer."""

    def __init__(
        self,
        backend: Backend,
        spawn: Callable[[Exchange, Coroutine[Any, Any, None]], None],
        body_bytes_max: int,
    ) -> None:
        """`spawn` runs what takes its time in a task, for an exchange that it is to end."""
        self._short_bytes_max = min(body_bytes_max, _SHORT_FORM_BYTES_MAX)
        self._backend = backend
        self._tree = backend.tree
        self._authority = backend.authority
        self._traffic = backend.monitor.traffic
        self._renderer = KeysRenderer(backend.cluster_id)
        self._render_event = EventRenderer()
        self._listings = ListingSender(backend, self._renderer)
        self._spawn = spawn

    # What is asked for, and whether it may be

    def serve(self, exchange: Exchange, *, is_plain: bool = False) -> None:
        """Answer a request, now or when what it waits for has come.

        The path of one that `is_plain` is as JSON shows it.
        """
        head, path, query = exchange.head, exchange.path, exchange.query
        method = head.method
        if is_plain and not query and method == "GET":
            # Asked once for each request: clients see it in `/v2/stats/store`, as with etcd.
            if not self._authority.store.is_enabled() or self._may_now(None, exchange):
                self._read_value(exchange, path[_PREFIX_SIZE:])
            return
        content_type = form = b""
        if method in keys.METHODS_WITH_FORM:
            content_type, form = head.fields.content_type, exchange.data
            if exchange.body is not None or len(form) > self._short_bytes_max:
                self._wait_for_form(exchange)
                return
        try:
            plan: Plan | None = None
            if not query and method == "PUT" and content_type == FORM_TYPE:
                plan = keys.find_plain_put(path, form, self._backend.now_ns())
            if plan is None:
                request = Request(method, path, query, content_type, form)
                plan = keys.parse(request, self._backend.now_ns())
        except EtcdError as error:
            self._refuse(error, exchange)
            return
        if not self._authority.store.is_enabled() or self._may_now(plan, exchange):
            self._run(plan, exchange)

    def _wait_for_form(self, exchange: Exchange) -> None:
        """Have a request served when its body is here, without a task for a short one."""
        body = exchange.body
        if body is None or body.is_over or body.is_chunked or body.expects_continue:
            is_short = False
        else:
            is_short = body.buffered_bytes + body.left_bytes <= self._short_bytes_max
        if body is not None and is_short:
            body.call_when_over(partial(self._serve_short, exchange))
        else:
            self._spawn(exchange, self._serve_long(exchange))

    def _serve_short(self, exchange: Exchange) -> None:
        """Serve a request whose short form is here, or breaks off."""
        body = exchange.body
        assert body is not None
        if body.fault:
            self._spawn(exchange, self._serve_long(exchange))
        else:
            exchange.data, exchange.body = body.read_available(), None
            self.serve(exchange)

    async def _serve_long(self, exchange: Exchange) -> None:
        """Serve a request whose form is long, may be, or breaks off."""
        head = exchange.head
        request = Request(head.method, exchange.path, exchange.query, head.fields.content_type)
        if keys.has_form(request):
            try:
                form = await exchange.read_whole(BODY_BYTES_MAX, keys.FORM_TOO_LARGE)
                request = request._replace(body=form)
            except BodyError as broken:
                request = request._replace(body_error=broken.cause)
        now_ns = self._backend.now_ns()
        try:
            if len(request.body) <= _SHORT_FORM_BYTES_MAX:
                plan = keys.parse(request, now_ns)
            else:
                plan = await asyncio.to_thread(keys.parse, request, now_ns)
        except EtcdError as error:
            self._refuse(error, exchange)
            return
        if not self._authority.store.is_enabled() or self._may_now(plan, exchange):
            self._run(plan, exchange)

    def _may_now(self, plan: Plan | None, exchange: Exchange) -> bool:
        """Tell whether the caller may; if not, it is refused, or served after a password's check.

        A GET without parameters, the commonest request, needs no plan for that.
        """
        key = exchange.path[_PREFIX_SIZE:]  # as it was asked for: not put right
        is_write = isinstance(plan, Write)
        is_recursive = plan is not None and plan.is_recursive
        try:
            pending = self._authority.authorize_key(exchange.caller, key, is_write, is_recursive)
        except EtcdError as error:
            self._refuse(error, exchange)
            return False
        if pending is not None:
            plan = Read(KEYS_PART + key) if plan is None else plan
            self._spawn(exchange, self._run_checked(plan, pending, exchange))
        return pending is None

    async def _run_checked(self, plan: Plan, pending: PendingCheck, exchange: Exchange) -> None:
        """Do what is planned once the caller's password has been checked."""
        try:
            await pending()
        except EtcdError as error:
            self._refuse(error, exchange)
        else:
            self._run(plan, exchange)

    # What is done

    def _run(self, plan: Plan, exchange: Exchange) -> None:
        """Do what was asked by a caller who may."""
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
                backend.submit(plan.command, _Pending(self, exchange, plan.is_value_hidden))
            else:
                self._watch(plan, exchange)
        except EtcdError as error:
            self.fail(error, exchange, method)

    def _read_value(self, exchange: Exchange, key: bytes) -> None:
        """Answer a GET without parameters, of whoever may."""
        traffic = self._traffic
        traffic.received["GET"] += 1
        found = find_value(self._tree, KEYS_PART + key)
        if found is None:
            self._read(Read(KEYS_PART + key), exchange, "GET")
            return
        body = render_value(key, found.value, found.modified_index, found.created_index)
        traffic.succeeded("GET", exchange.path, exchange.took_ns())
        self._answer(200, self._tree.index, body, exchange)

    def _read(self, plan: Read, exchange: Exchange, method: str) -> None:
        """Answer a read from the tree as it is now."""
        backend = self._backend
        path, is_recursive, is_sorted, _ = plan
        if is_recursive:
            self._traffic.recursive_reads_count += 1
        try:
            event = backend.get(path, is_recursive=is_recursive, is_sorted=is_sorted)
        except LargeListingError:
            # Taken at once: in the task's first turn the directory may be gone.
            now_ns = backend.now_ns()
            listing = FrozenListing(
                self._tree, path, is_recursive=is_recursive, is_sorted=is_sorted, now_ns=now_ns
            )
            self._spawn(exchange, self._listings.serve(listing, exchange, method))
        except EtcdError as error:
            self.fail(error, exchange, method)
        else:
            self.succeed(event, exchange, method)

    def _read_linearized(
        self, plan: Read, exchange: Exchange, linearized: "asyncio.Future[int]"
    ) -> None:
        """Read, now that this member has all that was acknowledged before it was asked."""
        if linearized.cancelled():  # the member stops
            exchange.abort()
            return
        error = linearized.exception()
        if isinstance(error, EtcdError):
            self.fail(error, exchange, QUORUM_GET)
        else:
            assert error is None
            self._read(plan, exchange, QUORUM_GET)

    def _watch(self, plan: Watch, exchange: Exchange) -> None:
        """Begin a watch.  Raises: EtcdError 401."""
        backend = self._backend
        self._traffic.watches_count += 1
        watcher = backend.watch(
            plan.path, is_recursive=plan.is_recursive, is_stream=plan.is_stream, since=plan.since
        )
        feed = WatchFeed(watcher, exchange, self._render_event, backend.unwatch)
        feed.start(self._renderer.head_lines(watcher.start_index, backend.raft_status()))

    # Answers

    def succeed(
        self, event: Event, exchange: Exchange, method: str, is_value_hidden: bool = False
    ) -> None:
        """Answer with what was done; `method` is what it is counted as."""
        self._traffic.succeeded(method, exchange.path, exchange.took_ns())
        status, body = keys.status_of(event), keys.body_of(event, is_value_hidden)
        self._answer(status, event.index, body, exchange)

    def _answer(self, status: int, index: int, body: bytes, exchange: Exchange) -> None:
        """Send a success at a store index."""
        renderer, raft = self._renderer, self._backend.raft_status()
        is_short = len(body) <= UNCHUNKED_BYTES_MAX
        if is_short and exchange.framing is PLAIN and exchange.body is None:
            connection = exchange.connection
            date = connection.server.date()
            data = renderer.encode_plain(status, index, raft, body, date=date, cors=exchange.cors)
            connection.respond_soon(exchange, data)
        else:
            exchange.respond(Response(status, renderer.head_lines(index, raft), body))

    def fail(self, error: EtcdError, exchange: Exchange, method: str) -> None:
        """Answer with why something was not done."""
        response = self._renderer.respond_error(error)
        self._traffic.failed[response.status, method] += 1
        exchange.respond(response)

    def _refuse(self, error: EtcdError, exchange: Exchange) -> None:
        """Answer what may not even be tried, which counts as nothing."""
        exchange.respond(self._renderer.respond_error(error))


class _Pending:
    """A write on its way: the proposal's result, as `Backend.submit` wants it."""

    __slots__ = ("_api", "_exchange", "_is_value_hidden")

    def __init__(self, api: KeysApi, exchange: Exchange, is_value_hidden: bool) -> None:
        self._api = api
        self._exchange = exchange
        self._is_value_hidden = is_value_hidden

    def done(self) -> bool:
        """Tell whether nobody waits any more: somebody always does."""
        return False

    def set_result(self, event: Event) -> None:
        """Answer with what was done."""
        exchange = self._exchange
        try:
            self._api.succeed(event, exchange, exchange.head.method, self._is_value_hidden)
        except Exception:  # an edge: whoever applies entries must not stumble over one answer
            log.exception(_UNWRITTEN)
            exchange.abort()

    def set_exception(self, error: EtcdError) -> None:
        """Answer with why it was not done."""
        exchange = self._exchange
        try:
            self._api.fail(error, exchange, exchange.head.method)
        except Exception:  # as above: entries are refused where they are applied
            log.exception(_UNWRITTEN)
            exchange.abort()
