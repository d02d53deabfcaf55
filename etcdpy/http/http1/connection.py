"""The HTTP/1 protocol for one client connection, which handles requests one at a time.

It behaves like etcd's server, for members and proxies alike. `receiver` parses requests by Go's
rules. Each request becomes an `exchange`, and pipelined requests wait until its handler ends it. A
client that half-closes the connection right after its requests still gets its responses. One that
does so later has given up, and its connection is closed. A connection has no task: an idle watch
costs only this object, its transport and the exchange's responder.

Source: spec/v2/keys.md section 19, spec/v2/watch.md section 5; RFC 9112.
"""

import asyncio
import socket
import struct
from contextlib import suppress
from typing import Final, cast

from etcdpy.base.system import tcp_options
from etcdpy.base.tasks import report
from etcdpy.http.exchange import Channel, Exchange, ServerState
from etcdpy.http.http1.receiver import BodyPart, Receiver, Rejection
from etcdpy.http.http2.frames import PREFACE
from etcdpy.http.messages import wire
from etcdpy.http.messages.body_buffer import Body
from etcdpy.http.messages.request_head import Head, HeadReader
from etcdpy.http.messages.wire import Framing, Response
from etcdpy.http.overload.limit_tracking import Limit
from etcdpy.http.overload.send_timeout import SendTimeout
from etcdpy.http.sockets.acceptor import ConnectionInfo
from etcdpy.http.usage.origin import NO_ORIGIN

#: How long a client may keep sending after our last response, so that a TCP reset does not destroy
#: that response. The value is Go's.
LINGER_S = 0.5
#: How long a handler has to begin its response, once its client seems to have given up.
LAST_RESPONSE_S = 0.1
#: The limit on pipelined bytes that are read ahead of the current request. It is not 0, because
#: only reading detects that the client has disconnected.
_READ_AHEAD_BYTES_MAX = 64 * 1024
#: A body up to this size that arrives with its head is passed as bytes, without a `Body`.
_SHORT_BYTES_MAX: Final = 64 * 1024


class Connection(Channel):
    """The asyncio protocol of a client's connection, which has at most one exchange at a time."""

    __slots__ = (
        "_authorization",
        "_exchange",
        "_has_given_up",
        "_is_closing",
        "_is_draining",
        "_is_processing",
        "_is_reading_paused",
        "_is_reset_armed",
        "_is_turn_due",
        "_received_s",
        "_receiver",
        "_send_timeout",
        "_timer",
        "may_be_http2",
        "transport",
    )

    def __init__(self, server: ServerState, info: ConnectionInfo, heads: HeadReader) -> None:
        super().__init__(server, info, NO_ORIGIN)  # `connection_made` finds the origin
        self._receiver = Receiver(heads, server.limits.head_bytes_max)
        self._received_s = server.read_budget.clock()
        self.transport: asyncio.Transport | None = None
        self.may_be_http2 = False  # on a port for both protocols, until the first bytes arrive
        self._exchange: Exchange | None = None
        # A connection waits for the rest of a head, for more of a body, for a last response, or to
        # close, but never for two of these at once. One timer therefore serves all four.
        self._timer: asyncio.TimerHandle | None = None
        self._send_timeout: SendTimeout | None = None  # created on the first `pause_writing`
        self._authorization = b""  # of the latest request; it identifies the client
        # Input processing is idle (neither flag), running (only `_is_processing`), or queued for a
        # turn in the read budget (both). `process_input` starts it only when it is idle.
        self._is_processing = False
        self._is_turn_due = False
        self._is_reading_paused = False
        self._is_draining = False  # close after the current response
        self._has_given_up = False  # the EOF came too late for a client that still reads
        self._is_closing = False  # further input is discarded
        self._is_reset_armed = False  # see `reset_if_cut`

    @property
    def has_pending_request(self) -> bool:
        """Whether a request is waiting for its response."""
        return self._exchange is not None

    def find_transport(self) -> asyncio.Transport | None:
        """Return the transport, unless the client has disconnected."""
        return self.transport

    def has_input_ended(self) -> bool:
        """Return whether the client, or the client of a v2 proxy, has closed its sending side.

        The proxy cannot half-close a TLS connection, so it sends the bytes `CLIENT_EOF` after the
        request instead.
        """
        return self.is_half_closed or self._receiver.has_unread_suffix(wire.CLIENT_EOF)

    # Called by exchanges

    def write(self, data: bytes) -> None:
        """Send bytes, unless the client has disconnected."""
        if self.transport is not None:
            self.server.write_batch.flush(self.transport)
            self.transport.write(data)

    def write_soon(self, data: bytes) -> None:
        """Send bytes together with the other responses of this event loop iteration."""
        if self.transport is not None:
            self.server.write_batch.add(self.transport, data)

    def respond_soon(self, exchange: Exchange, data: bytes) -> None:
        """Send a complete response by the end of this event loop iteration, and end its exchange.

        The request must have the default framing, `wire.DEFAULT_FRAMING`.
        """
        if not exchange.is_done and self.transport is not None:
            exchange.is_done = True
            self.server.write_batch.add(self.transport, data)
            self.exchange_done(exchange, True)

    def exchange_done(self, exchange: Exchange, is_keep_alive: bool) -> None:
        """Continue with the next request, or close the connection."""
        self._exchange = None
        self.server.serving_count -= 1
        body = exchange.body
        if not is_keep_alive or self._is_draining or (body is not None and body.error_text):
            self._close(is_more_due=body is not None and not body.is_over)
        elif not self._is_processing:
            has_input = self._is_reading_paused or self.is_half_closed or not self._receiver.is_idle
            if has_input:
                self._wait_for_turn()

    def _wait_for_turn(self) -> None:
        if not self._is_turn_due:
            self._is_turn_due = True
            self._is_processing = True
            client = self.origin.http_client(self._authorization)
            self.server.read_budget.wait(client, self, self._take_turn)

    def _take_turn(self) -> None:
        """Call `process_input`; as in `data_received`, an exception closes only this connection."""
        self._is_turn_due = False
        self._is_processing = False
        try:
            self.process_input()
        except Exception as error:
            report("failed to read a pipelined request; closing the connection", error)
            self.abort()

    def reject(self, response: bytes) -> None:
        """Send an error response, which may be empty, and close the connection."""
        self._leave_exchange()
        self.write(response)
        self._close(is_more_due=bool(response))

    def abort(self) -> None:
        """Close the connection now, even in the middle of a request or response."""
        self._is_closing = True
        self._stop_timer()
        transport, self.transport = self.transport, None
        self._leave_exchange()
        if transport is None:
            return
        if self._is_reset_armed:
            transport.abort()  # `close` would end a TLS session cleanly
        else:
            self.server.write_batch.flush(transport)
            if transport.get_write_buffer_size():
                self._timer = self.server.loop.call_later(LINGER_S, transport.abort)
            if not transport.is_closing():  # a second call breaks asyncio's TLS transport
                transport.close()

    def reset_if_cut(self) -> None:
        """Have the kernel send a reset if the socket closes before it has the whole response.

        That also works if the process is killed. A client takes any other end for a complete body.
        """
        self._arm_reset(True)

    def _arm_reset(self, is_armed: bool) -> None:
        if is_armed == self._is_reset_armed or self.transport is None:
            return
        self._is_reset_armed = is_armed
        sock = self.transport.get_extra_info("socket")
        if sock is not None:
            with suppress(OSError):  # the client may have disconnected
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", is_armed, 0))

    def close_gracefully(self) -> None:
        """Close the connection after the current response, or now if it is idle."""
        self._is_draining = True
        if self._exchange is None:
            self.abort()
        else:
            self._exchange.framing = self._exchange.framing._replace(is_keep_alive=False)

    def end_streams(self) -> None:
        """End the current response if it would not end by itself."""
        if self._exchange is not None and self._exchange.responder is not None:
            self._exchange.responder.on_shutdown()

    def _leave_exchange(self) -> None:
        """Abandon the current exchange, and notify its responder that the client is gone."""
        exchange, self._exchange = self._exchange, None
        if exchange is None:
            return
        self.server.serving_count -= 1
        exchange.is_done = True
        if exchange.body is not None:
            exchange.body.abort(self._receiver.truncation)
        responder, exchange.responder = exchange.responder, None
        if responder is not None:
            responder.on_disconnect()

    # Called by the transport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Store the transport, and register with the server."""
        self.transport = cast(asyncio.Transport, transport)
        self.origin = self.server.origin_of(transport, self.info)
        self.server.connection_made(self)

    def data_received(self, data: bytes) -> None:
        """Handle the received bytes now, or when it is this connection's turn."""
        server = self.server
        if self.may_be_http2:
            self.may_be_http2 = False
            if self.transport is not None and PREFACE.startswith(data[: len(PREFACE)]):
                server.detect_protocol(self, data)
                return
        budget = server.read_budget
        before_s = self._received_s
        self._received_s = budget.clock()
        if self._received_s - before_s > tcp_options.RESET_WAIT_S and self._is_abandoned(data):
            # The client has given up on this write, which could undo those that it has made since.
            self.abort()  # this sets `_is_closing`, so the data is discarded
        if not self._is_closing:
            self._receiver.feed(data)
            if self._received_s < budget.until_s or budget.renew():
                self.process_input()
            else:
                self._wait_for_turn()
                self._update_reading()

    def _is_abandoned(self, data: bytes) -> bool:
        if self.transport is None or self._exchange is not None or not self._receiver.is_idle:
            return False  # a client that has half-closed may still be reading earlier responses
        sock = self.transport.get_extra_info("socket")
        wait_s = tcp_options.HALF_CLOSE_WAIT_S
        return not data.startswith(b"GET ") and tcp_options.is_closed_by_peer(sock, wait_s)

    def eof_received(self) -> bool:
        """Keep the sending side open while a response is pending."""
        self.is_half_closed = True
        self._has_given_up = self._is_eof_final()
        if self._exchange is not None and self._exchange.responder is not None:
            self._exchange.responder.on_half_close()
        if self.info.is_tls and self._is_turn_due:
            # A TLS transport closes when this method returns, so the input cannot wait for its
            # turn. That turn stays in the queue, and only calls `process_input` once more.
            self._take_turn()
        self.process_input()  # handles the EOF, unless a queued turn is going to
        if self.transport is None or self.transport.is_closing():
            return False
        # A TLS transport closes both directions, whatever this returns.
        self.server.write_batch.flush(self.transport)
        return not self.info.is_tls

    def _is_eof_final(self) -> bool:
        """Return whether an EOF is that of a closed socket, which looks like a half-close."""
        if self._receiver.has_unread_suffix(wire.CLIENT_EOF):
            return True  # the v2 proxy sends those bytes in place of a half-close
        sock = None if self.transport is None else self.transport.get_extra_info("socket")
        delay_s = tcp_options.find_eof_delay_s(sock)
        silent_s = self.server.read_budget.clock() - self._received_s
        if delay_s is None:
            delay_s = silent_s
        elif self._receiver.unread_bytes:
            # An EOF behind a pipeline is read late. The client has acknowledged responses since,
            # and the kernel reports the time of the last acknowledgement as that of the EOF.
            delay_s = min(delay_s, silent_s)
        return delay_s >= tcp_options.PROMPT_EOF_S

    def connection_lost(self, exc: BaseException | None) -> None:
        """Stop the timers, abandon the current exchange, and unregister from the server."""
        self.transport = None
        self._is_closing = True
        self._stop_timer()
        if self._send_timeout is not None:
            self._send_timeout.stop()
        self._leave_exchange()
        self.server.connection_lost(self)

    def pause_writing(self) -> None:
        """Pause the response because the client has stopped reading."""
        self.is_writing_paused = True
        server = self.server
        if self._send_timeout is None and self.transport is not None:
            self._send_timeout = SendTimeout(
                server.loop, self.transport, server.limits, server.reached
            )
        if self._send_timeout is not None:
            self._send_timeout.start()
        if self._exchange is not None and self._exchange.responder is not None:
            self._exchange.responder.pause_writing()

    def resume_writing(self) -> None:
        """Resume the response, or pipelined requests, because the client is reading again."""
        self.is_writing_paused = False
        if self._send_timeout is not None:
            self._send_timeout.stop()
        if self._is_closing:
            # `_close` has set the high-water mark to 0, so this call means that the buffer is
            # empty. The kernel now has the whole response.
            self._arm_reset(False)
            self._linger()
        elif self._exchange is None:
            self.process_input()
        elif self._exchange.responder is not None:
            self._exchange.responder.resume_writing()

    # Reading

    def process_input(self) -> None:
        """Process buffered requests and body parts until the next one has to wait."""
        if self._is_processing:
            return
        receiver = self._receiver
        self._is_processing = True
        self._process_events(receiver)
        self._is_processing = self._is_turn_due  # idle again, unless a turn was queued meanwhile
        if self._is_closing:
            return
        exchange = self._exchange
        has_body = exchange is not None and exchange.body is not None
        # After most requests none of these holds, and both updates would do nothing. The test only
        # saves their calls (see `tests.budgets`).
        if has_body or self._timer is not None or not receiver.is_idle or self._is_reading_paused:
            self._update_timeout()
            self._update_reading()
        if self.is_half_closed:
            if not receiver.unread_bytes:
                self._end_input()
            if self._has_given_up and self._exchange is not None:
                self._stop_timer()
                self._timer = self.server.loop.call_later(LAST_RESPONSE_S, self._close_unanswered)

    def _process_events(self, receiver: Receiver) -> None:
        while not self._is_closing:
            exchange = self._exchange
            if exchange is None:
                if self.is_writing_paused:
                    break
            elif exchange.body is None or exchange.body.is_over:
                break
            event = receiver.next_event()
            if event is None:
                break
            if isinstance(event, Head):
                self._begin(event)
                if not receiver.unread_bytes:
                    break
                if not self.server.read_budget.has_time():
                    self._wait_for_turn()
                    break
            elif isinstance(event, BodyPart):
                self._handle_body(event)
            else:
                self._handle_rejection(event)

    def _begin(self, head: Head) -> None:
        """Start an exchange with as much of the body as has arrived, and pass it to the server."""
        if self._timer is not None:
            self._stop_timer()  # this head is complete; the next one gets a new timeout
        server = self.server
        fields = head.fields
        self._authorization = fields.authorization
        framing = wire.DEFAULT_FRAMING
        if head.method == "HEAD" or head.is_http10 or not fields.is_keep_alive:
            framing = Framing(head.method == "HEAD", head.is_http10, fields.is_keep_alive)
        data = b""  # a short body that has arrived in full
        body = None  # any other body
        if fields.body_size:
            is_short = fields.body_size <= _SHORT_BYTES_MAX and not fields.has_expectation
            whole_body = self._receiver.take_whole_body() if is_short else None
            if whole_body is None:
                body = self._begin_body(head)
            else:
                data = whole_body
        exchange = Exchange(self, head, framing, data, body)
        self._exchange = exchange
        server.serving_count += 1
        if fields.has_expectation and not _is_supported(fields.headers.get("Expect", "")):
            close = b"Connection: close\r\n" if head.is_http10 else b""
            exchange.respond(Response(417, close, is_bare=True, is_closing=True))
        else:
            server.serve(exchange)

    def _begin_body(self, head: Head) -> Body:
        """Return a body buffer that holds the part of the body that has arrived."""
        expects_continue = bool(head.fields.headers.get("Expect")) and not head.is_http10
        body = Body(head.fields.body_size, self.process_input, expects_continue=expects_continue)
        while not body.is_over:
            part = self._receiver.next_event()
            if not isinstance(part, BodyPart):
                break
            body.feed(part)
        return body

    def _handle_body(self, part: BodyPart) -> None:
        exchange = self._exchange
        if exchange is not None and exchange.body is not None:
            exchange.body.feed(part)
        elif part.error_text:  # the response was sent, and the rest of the body is being discarded
            self._close(is_more_due=False)

    def _handle_rejection(self, rejection: Rejection) -> None:
        if rejection.is_too_long:
            self.server.reached[Limit.HEAD_BYTES] += 1
        self.reject(rejection.data)

    def _end_input(self) -> None:
        """Handle an incomplete request at EOF, and close unless a response is pending."""
        exchange = self._exchange
        if exchange is not None:
            if exchange.body is not None and not exchange.body.is_over:
                exchange.body.end(self._receiver.truncation)
            return
        rejection = self._receiver.end()
        if rejection is not None:
            self._handle_rejection(rejection)
        else:
            self._close(is_more_due=False)

    def _update_reading(self) -> None:
        """Pause reading while too much input is buffered, and otherwise resume it."""
        exchange = self._exchange
        must_pause = self._receiver.unread_bytes > _READ_AHEAD_BYTES_MAX
        if not must_pause and exchange is not None and exchange.body is not None:
            must_pause = exchange.body.is_full
        if must_pause == self._is_reading_paused or self.transport is None or self.is_half_closed:
            return
        self._is_reading_paused = must_pause
        if must_pause:
            self.transport.pause_reading()
        else:
            # The time of our own pause must not count as silence of the client.
            self._received_s = self.server.read_budget.clock()
            self.transport.resume_reading()

    # Timeouts and closing

    def _update_timeout(self) -> None:
        """Start or stop the timeout of an incomplete head or body.

        The body timeout restarts whenever data arrives. No timeout runs while the server itself
        delays the request, or for a body that the handler does not wait for.
        """
        limits = self.server.limits
        if self._exchange is None:
            is_due = self._receiver.has_begun_head and not self.is_writing_paused
            if not is_due:
                self._stop_timer()
            elif self._timer is None:
                self._start_timer(limits.head_timeout_s, Limit.HEAD_TIMEOUT)
            return
        body = self._exchange.body
        self._stop_timer()
        if body is not None and body.is_awaited and not body.is_over and not body.is_full:
            self._start_timer(limits.body_timeout_s, Limit.BODY_TIMEOUT)

    def _start_timer(self, time_s: float | None, limit: Limit) -> None:
        if time_s is not None:
            self._timer = self.server.loop.call_later(time_s, self._close_slow_client, limit)

    def _close_slow_client(self, limit: Limit) -> None:
        """Disconnect a client that has stalled in the middle of a request."""
        self._timer = None
        if self._is_turn_due:
            # The rest may already have arrived. If it has not, the turn starts a new timer.
            return
        self.server.reached[limit] += 1
        self.abort()

    def _close_unanswered(self) -> None:
        """Free the descriptor of a client that has given up, unless its response has begun."""
        self._timer = None
        if self._exchange is not None and not self._exchange.is_begun:
            self.abort()

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _close(self, *, is_more_due: bool) -> None:
        """Close the connection once all written bytes have been sent.

        If the client may still be sending, linger, so that a TCP reset does not destroy the
        response.
        """
        self._is_closing = True
        self._stop_timer()
        transport = self.transport
        if transport is None or transport.is_closing():
            return
        self.server.write_batch.flush(transport)
        if transport.get_write_buffer_size():
            # With a high-water mark of 0, the transport calls `pause_writing` now, which starts the
            # send timeout, and calls `resume_writing` once its buffer is empty.
            transport.set_write_buffer_limits(high=0)
        else:
            self._arm_reset(False)
        is_more_due = is_more_due or self._receiver.unread_bytes > 0
        if not is_more_due or self.is_half_closed or not transport.can_write_eof():
            transport.close()
            return
        if self._is_reading_paused:
            self._is_reading_paused = False
            transport.resume_reading()
        try:
            transport.write_eof()
        except OSError:  # the client has gone, and the response has caused a reset
            transport.abort()
        self._linger()

    def _linger(self) -> None:
        """Abort the connection `LINGER_S` after the last byte has been sent."""
        transport = self.transport
        if transport is not None and not transport.is_closing() and not self.is_writing_paused:
            self._stop_timer()
            self._timer = self.server.loop.call_later(LINGER_S, transport.abort)


def _is_supported(expectation: str) -> bool:
    """Return whether the value of an Expect header is supported."""
    return not expectation or "100-continue" in expectation.lower().replace(",", " ").split()
