"""Render directory listings: a short one at once, a long one in time slices of a millisecond.

Rendering a million nodes takes seconds of event loop time. All concurrent listings together use at
most one time slice per loop iteration. A slow client costs only the connection's usual buffer,
because the rest of its listing is not rendered until it can be sent. Listings share the member's
memory for responses, and its slots for large reads, with the v3 API.
Source: spec/v2/keys.md section 8.
"""

import asyncio
import logging
import time
from collections.abc import Callable, Coroutine, Hashable, Iterator
from typing import Any

from etcdpy.base.loops import sleep
from etcdpy.http.exchange import Exchange
from etcdpy.http.flow_control import FlowControl
from etcdpy.http.response_memory import ResponseMemory, TaskHolder
from etcdpy.http.wire import Response
from etcdpy.server.v2.backend import Backend
from etcdpy.server.v2.events import render_rows
from etcdpy.server.v2.keys import KeysRenderer, Read
from etcdpy.server.v2.metering import Metering
from etcdpy.tree.frozen_listing import FrozenListing

log = logging.getLogger("etcdpy.etcdserver.api.v2http")

#: A listing is short up to this many nodes, which take a millisecond, and this size of its paths
#: and values.
INLINE_LISTING_NODES_MAX = 500
INLINE_LISTING_BYTES_MAX = 256 * 1024
#: The time and size limits of one slice, and how many pieces are rendered between clock checks.
SLICE_S = 0.001
SLICE_BYTES = 64 * 1024
PIECES_PER_CLOCK_CHECK = 32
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
        self,
        backend: Backend,
        renderer: KeysRenderer,
        metering: Metering | None,
        spawn: Callable[[Exchange, Coroutine[Any, Any, None]], None],
    ) -> None:
        self._metering = metering
        self._backend = backend
        self._renderer = renderer
        self._spawn = spawn
        self._slice_lock = asyncio.Lock()  # held for each slice; first come, first served

    def render_or_send(self, plan: Read, exchange: Exchange, method: str) -> bytes | None:
        """Return the body of an existing directory's listing if it is short, or else send it."""
        backend = self._backend
        listing = FrozenListing(
            backend.tree,
            plan.path,
            is_recursive=plan.is_recursive,
            is_sorted=plan.is_sorted,
            now_ns=backend.now_ns(),
        )
        size = listing.find_size(INLINE_LISTING_NODES_MAX)
        if size is None or size > INLINE_LISTING_BYTES_MAX:
            self._spawn(exchange, self._send(listing, exchange, method))
            return None
        body = b"".join(render_rows(listing.rows()))
        listing.close()
        return body

    async def _send(self, listing: FrozenListing, exchange: Exchange, method: str) -> None:
        """Respond with `listing` and close it. The request is counted under `method`."""
        headers = self._renderer.head_lines(listing.index, self._backend.raft_status())
        reader = _Reader(self._backend.response_memory, exchange)
        try:
            if exchange.framing.is_head:
                is_closing = exchange.framing.is_http10
                exchange.respond(
                    Response(200, headers, is_length_hidden=True, is_closing=is_closing)
                )
            else:
                exchange.begin(headers)
                reader.grant.claim(_BUFFER_BYTES + listing.child_count * _NAME_BYTES, is_large=True)
                await reader.wait()
                await self._send_body(listing, exchange, reader)
        finally:
            reader.grant.release()
            listing.close()
        self._backend.monitor.traffic.succeeded(method, exchange.path, exchange.took_ns())
        if self._metering is not None:
            self._metering.count_response(exchange, 200, 0)

    async def _send_body(self, listing: FrozenListing, exchange: Exchange, reader: _Reader) -> None:
        """Send the body as fast as the client reads it."""
        pieces = render_rows(listing.rows())
        flow = FlowControl(exchange)
        is_last = False
        while not is_last and not exchange.is_done:
            reader.grant.take_turn()
            await reader.wait()
            async with self._slice_lock:
                data, is_last = _take_slice(pieces)
                if listing.is_invalidated:
                    log.warning("aborted a listing: too many keys changed while the client read it")
                    exchange.abort()
                    return
                exchange.send(data)
                if self._metering is not None:
                    self._metering.count_part(exchange, len(data))
                await sleep(0)  # let other work run before the next slice
            reader.sent_bytes += len(data)
            await flow.drain()
        exchange.end()


def _take_slice(pieces: Iterator[bytes]) -> tuple[bytes, bool]:
    """Render one slice, and return its bytes and whether it is the last one."""
    due_s = time.perf_counter() + SLICE_S
    parts: list[bytes] = []
    size = 0
    for count, piece in enumerate(pieces, 1):
        parts.append(piece)
        size += len(piece)
        if size >= SLICE_BYTES:
            return b"".join(parts), False
        if (not piece or count % PIECES_PER_CLOCK_CHECK == 0) and time.perf_counter() >= due_s:
            return b"".join(parts), False
    return b"".join(parts), True
