"""Send long directory listings in time slices of a millisecond, yielding in between.

Rendering a million nodes takes seconds of event loop time. All concurrent listings together use at
most one time slice per loop iteration. A slow client costs only the connection's usual buffer,
because the rest of its listing is not rendered until it can be sent. Listings share the member's
memory for responses, and its slots for large reads, with the v3 API.

HTTP/1.0 has no chunks, so only a length lets its client notice that a listing was cut. A listing
that is too large to keep is therefore rendered twice, first to count its bytes.
Source: spec/v2/keys.md section 8.
"""

import asyncio
import logging
from collections.abc import Callable, Coroutine, Hashable
from typing import Any

from etcdpy.base.loops import sleep
from etcdpy.http.exchange import Exchange
from etcdpy.http.messages.wire import JSON_TYPE, Response
from etcdpy.http.overload.flow_control import FlowControl
from etcdpy.http.overload.response_memory import ResponseMemory, TaskHolder
from etcdpy.server.v2.listing_body import SHARED_BYTES_MAX, SLICE_BYTES, ListingBody, SharedBodies
from etcdpy.server.v2.plans import ReadPlan
from etcdpy.server.v2.raw import CONTENT_HEADERS
from etcdpy.server.v2.responses import KeysResponses

log = logging.getLogger("etcdpy.etcdserver.api.v2http")

#: What a listing claims: its buffers, and two references to each name in its directory.
_BUFFER_BYTES = 4 * SLICE_BYTES
_NAME_BYTES = 16


class _Reader(TaskHolder):
    """The client of one listing."""

    def __init__(self, memory: ResponseMemory, exchange: Exchange) -> None:
        connection = exchange.connection
        client = connection.origin.v2_client(exchange.head.fields.authorization)
        super().__init__(memory, client, connection.find_transport())
        self.sent_bytes = 0
        self._exchange = exchange

    def find_stall(self) -> Hashable:
        """Return None unless the listing waits for its client; then a measure of the progress."""
        stall = self._exchange.connection.find_stall()
        return None if stall is None else (self.sent_bytes, stall)

    def reset(self) -> None:
        """Abort the response, whose client has stopped reading."""
        self.grant.release()
        self._exchange.abort()


class ListingSender:
    """Renders the listings of one server, and sends each long one in a task of its own."""

    def __init__(
        self, responses: KeysResponses, spawn: Callable[[Exchange, Coroutine[Any, Any, None]], None]
    ) -> None:
        self._metering = responses.metering
        self._backend = backend = responses.backend
        self._renderer = responses.renderer
        self._spawn = spawn
        self._shared = SharedBodies(backend.tree)
        self._slice_lock = asyncio.Lock()  # held for each slice; first come, first served

    def render_or_send(
        self, plan: ReadPlan, exchange: Exchange, method: str, now_ns: int
    ) -> bytes | None:
        """Return the body of an existing directory's listing if it is short, or else send it."""
        backend = self._backend
        if plan.after is None:
            body = ListingBody(backend.tree, plan, now_ns)
        else:
            body = self._shared.open(plan, now_ns)
        if body.whole is not None:
            return body.whole
        if exchange.head.is_http10:
            body.try_share()  # so that it is rendered only once
        content = CONTENT_HEADERS if plan.is_raw else JSON_TYPE
        headers = self._renderer.head_lines(backend.tree.index, backend.raft_status(), content)
        self._spawn(exchange, self._send(body, headers, exchange, method))
        return None

    async def _send(
        self, body: ListingBody, headers: bytes, exchange: Exchange, method: str
    ) -> None:
        """Respond with `body` and release it. The request is counted under `method`."""
        reader = _Reader(self._backend.response_memory, exchange)
        try:
            if exchange.framing.is_head:
                is_closing = exchange.framing.is_http10
                exchange.respond(
                    Response(200, headers, is_length_hidden=True, is_closing=is_closing)
                )
            else:
                await self._send_response(body, headers, exchange, reader)
        finally:
            reader.grant.release()
            body.release()
        self._backend.monitor.traffic.succeeded(method, exchange.path, exchange.took_ns())
        if self._metering is not None:
            self._metering.count_response(exchange, 200, 0)

    async def _send_response(
        self, body: ListingBody, headers: bytes, exchange: Exchange, reader: _Reader
    ) -> None:
        needs_length = exchange.head.is_http10
        if not needs_length:
            exchange.begin(headers)
        size = _BUFFER_BYTES + body.listing.child_count * _NAME_BYTES
        if body.is_shared:
            size += SHARED_BYTES_MAX
        reader.grant.claim(size, is_large=True)
        await reader.wait()
        if needs_length:
            length = await self._render(body, exchange, reader, is_sending=False)
            body.rewind()
            exchange.begin(headers + b"Content-Length: %d\r\n" % length)
        await self._render(body, exchange, reader, is_sending=True)
        exchange.end()

    async def _render(
        self, body: ListingBody, exchange: Exchange, reader: _Reader, *, is_sending: bool
    ) -> int:
        """Return the body's length. If `is_sending`, send it as fast as the client reads it."""
        flow = FlowControl(exchange)
        length = 0
        is_last = False
        while not is_last and not exchange.is_done:
            reader.grant.take_turn()
            await reader.wait()
            async with self._slice_lock:
                data, is_last = body.take(length)
                if body.listing.is_invalidated:
                    log.warning("aborted a listing: too many keys changed while the client read it")
                    exchange.abort()
                    return length
                if is_sending:
                    exchange.send(data)
                    reader.sent_bytes += len(data)
                    if self._metering is not None:
                        self._metering.count_part(exchange, len(data))
                await sleep(0)  # let other work run before the next slice
            length += len(data)
            await flow.drain()
        return length
