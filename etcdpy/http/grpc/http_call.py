"""An HTTP/2 stream that carries an ordinary HTTP request instead of a gRPC call.

It shares the connection's flow control, stream limit and send order with gRPC calls. Its bodies are
plain bytes in both directions, and its response ends without trailers. The body and send timeouts
apply to each stream and reset only that stream.

Source: RFC 9113 section 8.1.
"""

import asyncio
from collections.abc import Callable
from typing import Final

from etcdpy.http.grpc.admission import UNREAD_BYTES_MAX
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.messages import pack
from etcdpy.http.grpc.methods import Method
from etcdpy.http.grpc.metrics import CallMetrics
from etcdpy.http.grpc.request_head import Head
from etcdpy.http.grpc.sender import Sender
from etcdpy.http.grpc.server import GrpcServer
from etcdpy.http.http1.chunks import TRUNCATED
from etcdpy.http.http1.receiver import BodyPart
from etcdpy.http.http2 import frames
from etcdpy.http.messages.body_buffer import Body
from etcdpy.http.overload.large_requests import SMALL_BYTES_MAX
from etcdpy.http.overload.limit_tracking import Limit

_UNREPORTED: Final = CallMetrics()  # HTTP requests do not appear in the gRPC metrics


class _StreamBody(Body):
    """A body that reports every read, so that the connection's byte count stays exact."""

    __slots__ = ()

    def _make_room(self, size: int) -> None:
        self.buffered_bytes -= size
        self._on_change()


class HttpCall(Call):
    """One request. `method` is notified when the response has drained or the stream is reset."""

    __slots__ = (
        "_body",
        "_body_bytes",
        "_body_timer",
        "_counted_bytes",
        "_handler",
        "_send_timer",
        "_server",
        "_total_queued_bytes",
    )

    def __init__(
        self, server: GrpcServer, sender: Sender, stream: bytes, head: Head, method: Method
    ) -> None:
        super().__init__(sender, stream, head, method, _UNREPORTED)
        self._server = server
        self.has_message = True  # the method is notified of a reset from the start
        self._body: Body | None = None
        self._handler: Callable[[], None] | None = None  # set while `admission` delays the request
        self._body_bytes = 0  # received so far
        self._counted_bytes = 0  # this stream's share of `sender.unread_bytes`
        self._total_queued_bytes = 0  # total of the response that had to wait for flow control
        self._body_timer: asyncio.TimerHandle | None = None
        self._send_timer: asyncio.TimerHandle | None = None

    # The request

    def open_body(self, size: int, *, expects_continue: bool) -> Body:
        """Return the buffer for the request body, whose `size` may be CHUNKED."""
        self._body = _StreamBody(size, self._on_body_change, expects_continue=expects_continue)
        self._body.account = self.sender.admission.account
        return self._body

    def submit(self, handler: Callable[[], None]) -> None:
        """Call the request's handler now, or when the client has read enough earlier responses."""
        admission = self.sender.admission
        if admission.is_busy and not admission.dispatch_or_queue(self):
            self._handler = handler
        else:
            handler()

    def dispatch(self) -> None:
        """Call the handler of a request that `admission` has delayed."""
        handler, self._handler = self._handler, None
        assert handler is not None
        try:
            handler()
        except Exception as error:
            self.abort_with_error(error)
        self._on_body_change()

    def on_whole_message(self, message: bytes) -> None:
        """Handle a body that happens to look like one gRPC message, by restoring its prefix."""
        self.on_data(pack(message), is_last=True)

    def on_data(self, data: bytes, *, is_last: bool) -> None:
        """Pass a part of the body to the handler, or discard it if the handler has finished."""
        self.is_input_over = is_last
        self._server.http_received_bytes += frames.HEADER_SIZE + len(data)
        body = self._body
        if body is None:
            return
        size = len(data)
        if not body.is_chunked and (size > body.left_bytes or (is_last and size < body.left_bytes)):
            self.reset(frames.PROTOCOL_ERROR)  # the body contradicts its content-length
            return
        if data:
            self._body_bytes += size
            self._stop_body_timer()
        try:
            body.feed(BodyPart(data, is_last))
        except Exception as error:
            self.abort_with_error(error)
        self._on_body_change()
        sender = self.sender
        sender.admission.regulate(sender, is_http=True)
        size_max = UNREAD_BYTES_MAX + self._server.owner.limits.body_bytes_max
        if is_last and self._handler is None:
            sender.admission.forget(self)
        elif sender.unread_bytes > size_max:  # the client ignores flow control
            self.reset(frames.ENHANCE_YOUR_CALM)
        elif body.is_held:
            sender.admission.on_waiting(sender, frames.WINDOW_DEFAULT)

    def grant_receive_window(self) -> None:
        """Let the client send more, if the handler is ready for it."""
        self._on_body_change()

    def end_input(self) -> None:
        """End the body because trailers have arrived, which are ignored."""
        self.on_data(b"", is_last=True)

    def _on_body_change(self) -> None:
        """Update the connection's byte count, the stream's window and the body timeout."""
        body = self._body
        if body is None:
            return
        # A handler that wants the whole body keeps the parts that it has read.
        is_collected = body.is_awaited and not body.is_over
        self._count(self._body_bytes if is_collected or body.is_held else body.buffered_bytes)
        if self._handler is not None:  # a delayed request gets no more window, and no timeout
            return
        is_ready = (not body.is_full) if is_collected else (not body.buffered_bytes)
        if is_ready and not (body.is_held or self.is_input_over or self.waiting_bytes):
            # If the length is unknown, the window grows with the body.
            missing_bytes = body.left_bytes or max(self._body_bytes, SMALL_BYTES_MAX)
            # Java's HttpClient resumes a blocked request after a WINDOW_UPDATE, but not after a
            # SETTINGS frame. So do not count on a larger initial window than it may have seen.
            admission = self.sender.admission
            left = admission.lowest_window + self.opened_bytes - self.received_bytes
            admission.open_window(self, missing_bytes if is_collected else 0, left)
        body_timeout_s = self._server.owner.limits.body_timeout_s
        if not is_collected or body.is_full or body.is_held:
            self._stop_body_timer()
        elif self._body_timer is None and body_timeout_s is not None:
            self._body_timer = self._server.loop.call_later(body_timeout_s, self._time_out_body)

    def _count(self, size: int) -> None:
        self.sender.unread_bytes += size - self._counted_bytes
        self._counted_bytes = size

    def _drop_body(self) -> None:
        body, self._body = self._body, None
        if body is not None:
            self._count(0)
            self.sender.admission.forget(self)
            self._stop_body_timer()
            body.abort(TRUNCATED)
            self.sender.admission.widen(self.sender, self._body_bytes)

    # The response

    def send_head(self, block: bytes) -> None:
        """Send an informational or the final header block, which must not use the dynamic table."""
        if not self.is_over:
            self._put(frames.headers(0, self.stream, self.sender.with_table_update(block)))

    def send_body(self, data: bytes) -> None:
        """Send a part of the body, or queue it until flow control allows it."""
        if self.is_over or not data:
            return
        if self.sender.reserve_window(self, len(data)):
            self._put(frames.frame(frames.DATA, 0, self.stream, data))
            return
        self._enqueue(data)
        self._total_queued_bytes += len(data)
        if self._send_timer is None:
            self._check_progress(-1)  # the first check always passes, and starts the timer

    def send_frame(self, available_bytes: int) -> int:
        """Send at most `available_bytes` of the queued body, and return how many were sent."""
        size = super().send_frame(available_bytes)
        if size:
            self._server.http_sent_bytes += frames.HEADER_SIZE + size
        return size

    def finish(self) -> None:
        """End the response after the queued data has been sent."""
        self._drop_body()
        # Only a complete response is charged to `admission`. Until then the request may be a watch
        # or a lock, and other requests must not wait for it.
        if self.waiting_bytes:
            self.sender.admission.charge(self, self.waiting_bytes)
        self._end(b"")

    def fail(self, code: int, text: str) -> None:
        """Reset the stream after an internal error: an HTTP client cannot read a gRPC status."""
        self.reset(frames.INTERNAL_ERROR)

    def _put(self, data: bytes) -> None:
        self._server.http_sent_bytes += len(data)
        self.sender.put(data)

    def _resume(self) -> None:
        super()._resume()
        # Reopen the request's window, which stayed closed while the response was queued.
        self._on_body_change()

    def _close(self) -> None:
        sender = self.sender
        self._put(frames.frame(frames.DATA, frames.END_STREAM, self.stream, b""))
        sender.sent_count += 1
        if not self.is_input_over:  # the client need not send the rest
            self._put(frames.reset(self.stream, frames.NO_ERROR))
        self.is_over = True
        self.state = None
        sender.calls.pop(self.stream, None)
        self._release()

    def _release(self) -> None:
        super()._release()
        if self._handler is not None:
            self._handler = None
            self.sender.admission.forget(self)
        self._drop_body()
        if self._send_timer is not None:
            self._send_timer.cancel()
            self._send_timer = None

    # Timeouts

    def _stop_body_timer(self) -> None:
        if self._body_timer is not None:
            self._body_timer.cancel()
            self._body_timer = None

    def _time_out_body(self) -> None:
        self._server.owner.reached[Limit.BODY_TIMEOUT] += 1
        self.reset(frames.CANCEL)

    def _check_progress(self, sent_before_bytes: int) -> None:
        """Reset the stream if none of its queued response was sent since the previous check."""
        self._send_timer = None
        owner = self._server.owner
        send_timeout_s = owner.limits.send_timeout_s
        if not self.waiting_bytes or send_timeout_s is None:
            return
        sent_bytes = self._total_queued_bytes - self.waiting_bytes
        if sent_bytes > sent_before_bytes:
            self._send_timer = self._server.loop.call_later(
                send_timeout_s, self._check_progress, sent_bytes
            )
        else:
            owner.reached[Limit.SEND_TIMEOUT] += 1
            self.reset(frames.CANCEL)
