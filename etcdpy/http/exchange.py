"""An exchange is one HTTP request together with the means to respond to it.

It is a handler's only view of the client. The handler ends each exchange exactly once: with a
complete response (`respond`, `finish`), by rejecting a malformed request (`reject`), or by closing
the connection in mid-response (`abort`). Until then, no other request on that connection is
processed. After the client has disconnected, these methods do nothing.

An exchange sees its connection as a `Channel`, and its server as a `ServerState`. They are base
classes rather than protocols, because compiled code accesses only a class's attributes directly.

A client that disconnects retries at another member, so its abandoned write would later undo its
newer ones. Every wait before a write is proposed must therefore end when the client has left. Two
cases remain, as in etcd: a client whose machine vanishes closes nothing, and a process that was
stopped reads the requests on its open HTTP/2 connections before their ends.

Source: RFC 9112.
"""

import asyncio
from collections.abc import Callable, Hashable
from functools import partial
from time import monotonic_ns
from typing import Any, Final, Protocol

from etcdpy.base.go.durations import NS_PER_S
from etcdpy.base.system import tcp_options
from etcdpy.base.system.request_memory import find_shares
from etcdpy.http.http1.receiver import BodyPart
from etcdpy.http.messages import wire
from etcdpy.http.messages.body_buffer import Body, BodyError
from etcdpy.http.messages.request_head import Head
from etcdpy.http.messages.wire import Caller, DateLine, Framing, Response
from etcdpy.http.overload.large_requests import LargeRequests
from etcdpy.http.overload.limit_tracking import Limit, LimitCounts, Limits
from etcdpy.http.overload.read_budget import ReadBudget, ReleaseBudget
from etcdpy.http.overload.stalls import count_unsent
from etcdpy.http.sockets.acceptor import ConnectionInfo, host_of
from etcdpy.http.sockets.write_batch import WriteBatch
from etcdpy.http.usage.clients import Client
from etcdpy.http.usage.limits import RateLimiter
from etcdpy.http.usage.origin import NO_ORIGIN, Origin
from etcdpy.http.usage.usage import Usage

#: An unread body below this size is discarded; a larger one closes the connection.
_UNREAD_BYTES_MAX = 256 * 1024
#: A larger body is written by itself. Many clients can then wait for the same bytes, because uvloop
#: keeps a reference to what it cannot send yet. A smaller one is joined with its framing, which
#: saves system calls.
_COPIED_BYTES_MAX: Final = 256 * 1024
#: The error text for a body that exceeds its handler's limit.
BODY_TOO_LARGE = b"http: request body too large"
#: Why a stalled upload, or one whose early data does not fit, gets status 429.
_NO_MEMORY = ": no memory for this body, which has stalled or is one of too many; try again"


class Responder(Protocol):
    """The producer of a pending response, which is notified of backpressure and disconnects."""

    def on_disconnect(self) -> None:
        """Stop responding because the client has disconnected."""

    def on_half_close(self) -> None:
        """Handle EOF from the client, which may still be reading."""

    def on_shutdown(self) -> None:
        """End the response if the server must not wait for it. This is called repeatedly."""

    def pause_writing(self) -> None:
        """Pause the response because the client has stopped reading."""

    def resume_writing(self) -> None:
        """Resume the response because the client is reading again."""


class ServerState:
    """What the connections and exchanges of a server share: the base class of `server.Server`."""

    read_budget: ReadBudget  # the subclass shares it with its HTTP/2 connections

    def __init__(
        self, loop: asyncio.AbstractEventLoop, limits: Limits, reached: LimitCounts, cors: bytes
    ) -> None:
        self.loop = loop
        self.write_batch = WriteBatch(self.loop)
        self.date = DateLine().current
        self.cors = cors
        self.limits = limits
        self.reached = reached
        self.serving_count = 0  # open exchanges, including watches
        self.large_requests = LargeRequests(self.loop, find_shares().request_bytes)
        self.usage: Usage | None = None
        self.limiter: RateLimiter | None = None
        #: The audit log's hook. It gets the status, or 0 for an abort, and the response body.
        self.on_response: Callable[[Exchange, int, bytes], None] | None = None

    def set_usage(self, usage: Usage, limiter: RateLimiter | None) -> None:
        """Identify the clients that connect from now on, to count and limit them."""
        self.usage = usage
        self.limiter = limiter

    def origin_of(self, transport: asyncio.BaseTransport, info: ConnectionInfo) -> Origin:
        """Return the origin of a new connection."""
        peer = transport.get_extra_info("peername")
        names = info.certificate_names
        if self.usage is not None:
            return self.usage.origin_of(peer, names)
        name = names[0] if names else ""  # nothing is counted, but queuing is still fair
        return Origin(host_of(peer), name, NO_ORIGIN.v2_users, NO_ORIGIN.v3_users, True)

    def serve(self, exchange: Exchange) -> None:
        """Handle a request, now or later. This must not raise."""
        raise NotImplementedError

    def detect_protocol(self, connection: Any, data: bytes) -> None:
        """Replace an HTTP/1 connection whose first bytes, `data`, may be the HTTP/2 preface."""
        raise NotImplementedError

    def connection_made(self, connection: Any) -> None:
        """Register a new connection of any protocol."""
        raise NotImplementedError

    def connection_lost(self, connection: Any) -> None:
        """Unregister a closed connection."""
        raise NotImplementedError


class Channel:
    """What carries an exchange: a `connection.Connection`, or a `stream.HttpStream` over HTTP/2."""

    __slots__ = ("info", "is_half_closed", "is_writing_paused", "origin", "server")

    def __init__(self, server: ServerState, info: ConnectionInfo, origin: Origin) -> None:
        self.server = server
        self.info = info
        self.origin = origin
        self.is_half_closed = False  # never set on a stream, which a departing client resets
        self.is_writing_paused = False

    def find_transport(self) -> asyncio.Transport | None:
        """Return the transport, unless the client has disconnected. HTTP/2 streams share it."""
        raise NotImplementedError

    def has_input_ended(self) -> bool:
        """Return whether the client has closed at least its sending side, as far as was read."""
        return self.is_half_closed

    def find_stall(self) -> Hashable:
        """Return None unless writing is paused; then a value that changes as the client reads."""
        return count_unsent(self.find_transport()) if self.is_writing_paused else None

    @property
    def client_host(self) -> str:
        """The client's IP address, or an empty string for a unix socket."""
        transport = self.find_transport()
        return "" if transport is None else host_of(transport.get_extra_info("peername"))

    def write(self, data: bytes) -> None:
        """Send bytes of the response."""
        raise NotImplementedError

    def write_soon(self, data: bytes) -> None:
        """Send bytes of the response by the end of this event loop iteration."""
        self.write(data)

    def respond_soon(self, exchange: Exchange, data: bytes) -> None:
        """Send a whole response, and end its exchange."""
        raise NotImplementedError

    def exchange_done(self, exchange: Exchange, is_keep_alive: bool) -> None:
        """Continue after an exchange has sent its response."""
        raise NotImplementedError

    def reject(self, response: bytes) -> None:
        """Send the response to an invalid request, and close."""
        raise NotImplementedError

    def abort(self) -> None:
        """Close now, even in the middle of a response."""
        raise NotImplementedError

    def reset_if_cut(self) -> None:
        """Note that only the end of the connection marks the end of this HTTP/1.0 response."""
        raise NotImplementedError

    def process_input(self) -> None:
        """Handle buffered input, because the handler has read a part of the body."""
        raise NotImplementedError


class Exchange:
    """One request on a connection, with the methods that send its response."""

    __slots__ = (
        "began_ns",
        "body",
        "connection",
        "cors",
        "data",
        "framing",
        "head",
        "is_audited",
        "is_batched",
        "is_begun",
        "is_done",
        "path",
        "query",
        "responder",
    )

    def __init__(
        self,
        connection: Channel,
        head: Head,
        framing: Framing,
        data: bytes = b"",
        body: Body | None = None,
    ) -> None:
        """`data` is a body that arrived with its head; `body` buffers one that did not."""
        self.connection = connection
        self.head = head
        self.path = head.target  # the raw target, until routing decodes it
        self.query = b""  # the raw query, set by routing
        self.framing = framing
        self.data = data
        self.body = body
        self.cors = connection.server.cors  # the CORS header lines of the response
        self.responder: Responder | None = None
        self.is_batched = False  # set by a handler whose writes may wait for the iteration's end
        self.is_begun = False  # a streaming response has started
        self.is_done = False
        self.is_audited = False  # the audit log needs no notice of the response
        self.began_ns = monotonic_ns()  # monotonic, because the wall clock can jump

    @property
    def date(self) -> bytes:
        """The Date header line for the current time."""
        return self.connection.server.date()

    @property
    def caller(self) -> Caller:
        """The client's credentials, from the Authorization header and the TLS certificate."""
        return Caller(self.head.fields.authorization, self.connection.info.certificate_names, self)

    @property
    def client(self) -> Client:
        """The client by its certificate name or address, whatever user it claims to be."""
        return self.connection.origin.account.client

    @property
    def request_bytes(self) -> int:
        """The size of the request's target, and of its body if that has been read."""
        return len(self.path) + len(self.query) + len(self.data)

    @property
    def is_waiting(self) -> bool:
        """Whether the client still waits for the response.

        A closed socket looks like a half-close, so it only counts once the request is old.
        """
        connection = self.connection
        if self.is_done:
            return False
        if self.took_ns() < tcp_options.HALF_CLOSE_WAIT_S * NS_PER_S:
            return True
        transport = connection.find_transport()
        sock = None if transport is None else transport.get_extra_info("socket")
        return not (tcp_options.is_closed_by_peer(sock) or connection.is_half_closed)

    def is_awaited(self) -> bool:
        """Return whether the client shows no sign of having given up on the response.

        Unlike in `is_waiting`, any EOF counts, because curl's timeout looks like a half-close.
        """
        connection = self.connection
        transport = connection.find_transport()
        if self.is_done or transport is None or connection.has_input_ended():
            return False
        return not tcp_options.is_closed_by_peer(transport.get_extra_info("socket"))

    def run_in_turn(self, work: Callable[[], None]) -> None:
        """Continue a request after a wait: now, or when the read budget gives its client a turn.

        One event can end thousands of waits. `work` must handle its own errors.
        """
        if self._get_release_budget().admit():
            work()
        else:
            self.wait_for_turn(work)

    def wait_for_turn(self, work: Callable[[], None]) -> None:
        """Like `run_in_turn`, but never now."""
        connection = self.connection
        client = connection.origin.http_client(self.head.fields.authorization)
        self._get_release_budget().wait(client, connection, work)

    def _get_release_budget(self) -> ReleaseBudget:
        budget = self.connection.server.read_budget
        return budget.released_reads if self.head.method in ("GET", "HEAD") else budget.released

    def header(self, name: str) -> str:
        """Return the value of the first header with this name, or an empty string."""
        return self.head.fields.headers.get(name, "")

    def took_ns(self) -> int:
        """Return the time since the request arrived."""
        return monotonic_ns() - self.began_ns

    def frame(self) -> Framing:
        """Return the framing of the response, given how much of the request body was read.

        Keep-alive is disabled if the start of the next request is unknown, if the rest of the body
        may never arrive, or if the rest is too large to discard.
        """
        body = self.body
        if body is None:
            return self.framing
        if body.error_text:
            is_end_unknown = body.expects_continue or body.is_chunked
        else:
            # Without a "100 Continue", the client may or may not send a body that we did not read.
            is_end_unknown = body.expects_continue and not body.is_consumed
        if is_end_unknown or body.buffered_bytes + body.left_bytes >= _UNREAD_BYTES_MAX:
            return self.framing._replace(is_keep_alive=False)
        return self.framing

    def send_continue(self) -> None:
        """Send "100 Continue" if the client is waiting for it."""
        if self.body is not None and self.body.expects_continue:
            self.write(wire.CONTINUE)

    def open_body(self) -> Body:
        """Return the body as a buffer that can be read in parts."""
        if self.body is None:
            self.body = Body(len(self.data), self.connection.process_input)
            self.body.feed(BodyPart(self.data, is_last=True))
        return self.body

    async def read_body(self, bytes_max: int) -> bytes:
        """Return the body. Reading stops with the first part that exceeds `bytes_max`.

        Raises: BodyError if the body is truncated or malformed, ConnectionError if the client has
            disconnected.
        """
        if self.body is None:
            return self.data
        self.send_continue()
        connection = self.connection
        try:
            if not self.is_done:  # otherwise nothing would release the claim
                memory = connection.server.large_requests
                client = connection.origin.account.client
                reject = partial(self.reject, 429, _NO_MEMORY)
                await self.body.claim(memory, client, bytes_max, reject)
            return await self.body.read(bytes_max)
        finally:
            if self.body.is_delayed and not self.is_waiting:
                self.abort()
            if self.is_done:
                raise ConnectionResetError("the client has disconnected")

    async def read_whole(self, bytes_max: int, too_large: bytes = BODY_TOO_LARGE) -> bytes:
        """Return the body, which must not exceed `bytes_max` or the listener's limit.

        Raises: the errors of `read_body`; BodyError with `too_large` if the body is too long.
        """
        server = self.connection.server
        bytes_max = min(bytes_max, server.limits.body_bytes_max)
        body = await self.read_body(bytes_max)
        if len(body) > bytes_max:
            server.reached[Limit.BODY_BYTES] += 1
            raise BodyError(too_large)
        return body

    # Responses

    def respond(self, response: Response) -> None:
        """Send a complete response, and end the exchange."""
        self.audit(response.status, response.body)
        framing = self.frame()
        head, body, after = wire.encode_parts(response, framing, self.date, self.cors)
        self._write_framed(head, body, after)
        self.finish(is_keep_alive=wire.is_keep_alive(response, framing))

    def begin(self, headers: bytes, data: bytes = b"") -> None:
        """Start a streaming response, which continues with `send` until `end`."""
        self.framing = self.frame()
        self.is_begun = True
        head = wire.encode_stream_head(headers, self.framing, self.date, self.cors)
        self.write(head + self.pack(data))

    def pack(self, data: bytes) -> bytes:
        """Return a part of a streaming response in its wire format."""
        if self.framing.is_http10 or not data:
            return data
        return wire.chunk(data)

    def send(self, data: bytes) -> None:
        """Send a part of a streaming response."""
        self._send(data, b"")

    def end(self, data: bytes = b"") -> None:
        """End a streaming response, and the exchange."""
        framing = self.framing
        self._send(data, b"" if framing.is_http10 else wire.LAST_CHUNK)
        self.finish(is_keep_alive=framing.is_keep_alive and not framing.is_http10)

    def _send(self, data: bytes, after: bytes) -> None:
        if self.framing.is_http10 or not data:
            self.write(data + after)
        else:
            self._write_framed(b"%x\r\n" % len(data), data, b"\r\n" + after)

    def _write_framed(self, before: bytes, data: bytes, after: bytes) -> None:
        if len(data) <= _COPIED_BYTES_MAX:
            self.write(b"".join((before, data, after)))
            return
        for part in (before, data, after):
            if part and not self.is_done:
                self.connection.write(part)  # a batch would join them

    def write(self, data: bytes) -> None:
        """Send raw bytes."""
        if self.is_done:
            return
        if self.is_batched:
            self.connection.write_soon(data)
        else:
            self.connection.write(data)

    # Ending the exchange

    def finish(self, *, is_keep_alive: bool) -> None:
        """End the exchange after its response; `is_keep_alive` allows another request."""
        if not self.is_done:
            self.is_done = True
            self.responder = None
            if self.body is not None:
                self.body.release()
            self.connection.exchange_done(self, is_keep_alive)

    def reject(self, status: int, detail: str = "") -> None:
        """Reject the request with a plain-text error, and close the connection."""
        self.audit(status, b"")
        if not self.is_done:
            self.is_done = True
            self.connection.reject(wire.rejection(status, detail))

    def abort(self) -> None:
        """Close the connection in mid-response, so that the client sees that it is incomplete."""
        self.audit(0, b"")
        if not self.is_done:
            self.connection.abort()

    def audit(self, status: int, body: bytes) -> None:
        """Report the outcome to the audit log once, even if the client has disconnected."""
        on_response = self.connection.server.on_response
        if on_response is not None and not self.is_audited:
            self.is_audited = True
            on_response(self, status, body)
