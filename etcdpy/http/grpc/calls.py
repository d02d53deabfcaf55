"""The server side of one gRPC call, which is one HTTP/2 stream.

A response joins the connection's next write at once if flow control allows all of it. Otherwise it
is queued, and sent frame by frame (see `sender`).
"""

import logging
from collections.abc import Iterator
from time import perf_counter_ns
from typing import Final

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.admission import CALL_BYTES
from etcdpy.http.grpc.failures import as_rpc_error
from etcdpy.http.grpc.messages import PREFIX_BYTES, pack
from etcdpy.http.grpc.methods import Method
from etcdpy.http.grpc.metrics import CallMetrics
from etcdpy.http.grpc.receive_queue import ReceiveQueue
from etcdpy.http.grpc.request_head import GZIP, Head
from etcdpy.http.grpc.send_queue import Producer, SendQueue
from etcdpy.http.grpc.sender import Sender
from etcdpy.http.grpc.trailers import status_block
from etcdpy.http.http2 import frames
from etcdpy.http.http2.frames import FRAME_BYTES_MAX, WINDOW_MAX, Http2ConnectionError
from etcdpy.http.http2.rate_limit import UPDATE_BYTES_MIN

log = logging.getLogger("etcdpy.etcdserver.api.v2http")

#: A longer response is never compressed: compressing a megabyte blocks the event loop for 30 ms.
COMPRESSED_BYTES_MAX: Final = 64 * 1024
#: A shorter unary response overtakes the queued responses of other calls.
_SHORT_MAX: Final = 4096


class Call:
    """One gRPC call. Its handler may read `head`, `state`, `is_over` and `waiting_bytes`."""

    __slots__ = (
        "_ending", "_receive_queue", "_send_queue", "began_ns", "charged_bytes", "has_message",
        "head", "is_audited", "is_begun", "is_input_over", "is_over", "is_read_only", "method",
        "metrics", "opened_bytes", "producer", "received_bytes", "request", "response_bytes",
        "sender", "state", "stream", "waiting_bytes", "window",
    )  # fmt: skip

    def __init__(
        self, sender: Sender, stream: bytes, head: Head, method: Method, metrics: CallMetrics
    ) -> None:
        """`stream` is the stream ID as four bytes, as it appears in frames."""
        self.metrics = metrics
        if head.metadata:
            metrics.count_version(head.metadata)
        self.began_ns = perf_counter_ns()
        self.request = b""  # kept for the slow-request log until the call ends
        self.response_bytes = 0
        self.is_read_only = False  # set by a method that measures reads and writes separately
        self.is_audited = False  # the audit log records its proposal instead of its status
        self.sender = sender
        self.stream = stream
        self.head = head
        self.method = method
        self.state: object = None  # owned by the method; cleared at the end to break cycles
        self.producer: Producer | None = None
        self.window = sender.initial_window
        self.received_bytes = 0  # size of the DATA frames, unless one frame held the whole request
        self.opened_bytes = 0  # the sum of the stream's window updates
        self.charged_bytes = 0  # charged to the connection's `admission`
        self.has_message = False
        self.is_input_over = False
        self.is_begun = False
        self.is_over = False
        self.waiting_bytes = 0  # response bytes that are queued because of backpressure
        self._receive_queue: ReceiveQueue | None = None
        self._send_queue: SendQueue | None = None
        # The trailers, which are sent after the queued data. Empty bytes stand for the status OK.
        self._ending: bytes | None = None

    @property
    def certificate_names(self) -> tuple[str, ...]:
        """The common names in the client's verified certificate chain, leaf first."""
        return self.sender.certificate_names

    @property
    def is_incomplete(self) -> bool:
        """Whether a request message is incomplete, and the server is not the one delaying it."""
        return self._receive_queue is not None and self._receive_queue.is_incomplete

    @property
    def buffered_bytes(self) -> int:
        """The part of `waiting_bytes` that is buffered, rather than produced on demand."""
        return 0 if self._send_queue is None else self._send_queue.buffered_bytes

    # Requests

    def on_whole_message(self, message: bytes) -> None:
        """Handle a request that consists of one message in one frame."""
        sender = self.sender
        method = self.method
        meter = self.metrics.request_meter
        if sender.admission.is_busy or (meter is not None and method.is_stream):
            self.on_data(pack(message), is_last=True)
            return
        self.is_input_over = True
        sender.dispatched_count += 1
        if meter is not None and not meter.count_and_limit(self, message):
            return
        self.has_message = True
        self.request = message
        self.metrics.received += 1
        try:
            method.on_message(self, message)
            if self.is_over:
                return
            if method.is_stream:
                method.on_half_close(self)
            elif not (method.is_endless or method.may_block):  # inlines `may_be_delayed`
                buffered_bytes = self.buffered_bytes if self.waiting_bytes else 0
                sender.admission.charge(self, CALL_BYTES + len(message) + buffered_bytes)
        except Exception as error:
            self.abort_with_error(error)

    def on_data(self, data: bytes, *, is_last: bool) -> None:
        """Handle the payload of a DATA frame."""
        if self._receive_queue is None:
            self._receive_queue = ReceiveQueue(self)
        self.is_input_over = is_last
        self._receive_queue.feed(data)

    def dispatch(self) -> None:
        """Pass a request that `admission` has delayed to its method."""
        assert self._receive_queue is not None
        self._receive_queue.drain(is_admitted=True)

    def grant_receive_window(self) -> None:
        """Let the client send more, if the call is ready for it."""
        if self._receive_queue is not None:
            self._receive_queue.grant_receive_window()

    def pause_reading(self) -> None:
        """Deliver no more messages of a stream; flow control then stops the client."""
        if self._receive_queue is not None:
            self._receive_queue.is_reading_paused = True

    def resume_reading(self) -> None:
        """Deliver messages again, from the next event loop iteration on."""
        if self._receive_queue is not None and self._receive_queue.is_reading_paused:
            self._receive_queue.is_reading_paused = False
            self.sender.soon(self._receive_queue.drain)

    def end_input(self) -> None:
        """Handle the client's half-close."""
        self.is_input_over = True
        if self._receive_queue is not None:
            self._receive_queue.drain()
            return
        try:
            self.complete_input(0)
        except Exception as error:
            self.abort_with_error(error)

    def complete_input(self, left_bytes: int) -> None:
        """Handle the end of the messages; `left_bytes` is the size of an incomplete last one."""
        if self.method.is_stream and not left_bytes:
            self.method.on_half_close(self)
        elif not self.has_message or self.method.is_stream:
            self.abort(Code.UNKNOWN, "unexpected EOF" if left_bytes else "EOF")

    # Responses

    def reply(self, message: bytes) -> None:
        """Send one message, and end the call successfully."""
        sender = self.sender
        size = len(message)
        data_bytes = size + PREFIX_BYTES
        if (
            data_bytes > sender.window
            or data_bytes > self.window
            or (size >= _SHORT_MAX and (data_bytes > FRAME_BYTES_MAX or sender.ready))
            or self.is_begun
            or not sender.has_fast_path
            or not self.is_input_over
            or not self.head.has_default_headers
        ):
            self.send(message)
            self.finish()
            return
        if self.is_over:
            return
        self.is_over = True
        self.state = None
        self.response_bytes = size
        self.metrics.sent += 1
        self.metrics.finish(self)
        del sender.calls[self.stream]
        sender.put_response(self.stream, message)
        if self.charged_bytes:
            sender.admission.release(self)
        if self._receive_queue is not None:
            self.drop_receive_queue()

    def reply_parts(self, size: int, parts: Iterator[bytes]) -> None:
        """Send one message as `send_parts` does, and end the call successfully."""
        self.send_parts(size, parts)
        self.finish()

    def send(self, message: bytes) -> None:
        """Send one message of a response stream."""
        if self.is_over or self._ending is not None:
            return
        size = self.response_bytes = len(message)
        self.metrics.sent += 1
        if self.metrics.part_meter is not None:
            self.metrics.part_meter.count_part(self, size)
        if not self.is_begun:  # saves a call for each watch event
            self.begin()
        if self.head.encoding == GZIP and size <= COMPRESSED_BYTES_MAX:
            data = pack(message, is_gzip=True)
            if self.sender.reserve_window(self, len(data)):
                self.sender.put(frames.frame(frames.DATA, 0, self.stream, data))
            else:
                self._enqueue(data)
        elif (
            size + PREFIX_BYTES <= self.window
            and not self.waiting_bytes
            and self.sender.try_put_message(self.stream, message)
        ):
            self.window -= size + PREFIX_BYTES
        else:
            self._enqueue(pack(message))

    def send_parts(self, size: int, parts: Iterator[bytes]) -> None:
        """Send one message of `size` bytes, drawn from `parts` as the client reads it."""
        if not self.is_over and self._ending is None:
            self.begin_message(size)
            self.continue_message(size, parts)

    def begin_message(self, size: int) -> None:
        """Announce a message of `size` bytes. The call must not have ended."""
        self.metrics.sent += 1
        if self.metrics.part_meter is not None:
            self.metrics.part_meter.count_part(self, size)
        self.begin()
        self.response_bytes = size
        # The prefix of a message is its compressed flag and its length.
        self._enqueue(b"\x00" + size.to_bytes(4, "big"))

    def continue_message(self, size: int, parts: Iterator[bytes]) -> None:
        """Send the next `size` bytes of the announced message, as the client reads them."""
        assert self._send_queue is not None
        self._send_queue.add_parts(size, parts)
        self.waiting_bytes += size
        if self.window > 0:
            self.sender.ready[self.stream] = self
        self.sender.flush_soon()

    def begin(self) -> None:
        """Send the response headers, unless they have been sent."""
        if not self.is_begun and not self.is_over:
            self.is_begun = True
            if self.head.has_default_headers:
                self.sender.put_headers(self.stream)
            else:
                self.sender.put(frames.headers(0, self.stream, self._begin_block()))

    def finish(self) -> None:
        """End the call with the status OK."""
        if not self.is_over and self._ending is None:
            self.metrics.finish(self)
        self.begin()
        self._end(b"")

    def fail(self, code: int, text: str) -> None:
        """End the call with an error status; a trailers-only response if nothing was sent yet."""
        if not self.is_over and self._ending is None:
            self.metrics.fail(self, code, text)
        self._end(status_block(code, text))

    def fail_with_headers(self, block: bytes) -> None:
        """End the call with this header block as its whole response."""
        self.is_begun = True
        self._end(block)

    def fail_with_error(self, error: Exception) -> None:
        """End the call with the status for an exception; log the exception if it is unexpected."""
        if isinstance(error, Http2ConnectionError):
            raise error
        failure = as_rpc_error(error, self.head.path)
        self.fail(failure.code, failure.text)

    def abort_with_error(self, error: Exception) -> None:
        """Call `fail_with_error`, then the method's `on_cancel` if the call has state."""
        state = self.state
        self.fail_with_error(error)
        if state is not None:
            self._cancel_handler(state)

    def _begin_block(self) -> bytes:
        head = self.head
        if head.has_default_headers:
            return self.sender.next_response_headers()
        return self.sender.with_table_update(head.begin_block)

    def _enqueue(self, data: bytes) -> None:
        if self._send_queue is None:
            self._send_queue = SendQueue()
        self._send_queue.add(data)
        self.sender.buffered_bytes += len(data)
        if self.charged_bytes:
            self.sender.admission.charge(self, len(data))
        self.waiting_bytes += len(data)
        if self.window > 0:
            self.sender.queue(self)

    def _end(self, block: bytes) -> None:
        if not self.is_over and self._ending is None:
            self._ending = block
            if not self.waiting_bytes:
                self._close()
            elif self.sender.admission.claims:  # a slow download must not hold up requests
                self.sender.admission.release_claim(self)

    def _close(self) -> None:
        """Send the trailers, and release the call."""
        sender = self.sender
        block = self._ending
        assert block is not None
        if block:
            if not self.is_begun:
                block = self._begin_block() + block
            block = sender.with_table_update(block)
        elif self.head.has_default_headers:
            block = sender.next_ok_trailers()
        else:
            block = sender.with_table_update(status_block(Code.OK, ""))
        sender.put(frames.headers(frames.END_STREAM, self.stream, block))
        sender.sent_count += 1
        if not self.is_input_over:  # the client need not send the rest
            sender.put(frames.reset(self.stream, frames.NO_ERROR))
        self.is_over = True
        self.state = None
        sender.calls.pop(self.stream, None)
        self._release()

    # Flow control

    def send_frame(self, available_bytes: int) -> int:
        """Send up to `available_bytes` of queued data, and any trailers after it; return the data
        size.
        """
        send_queue = self._send_queue
        size = min(available_bytes, self.window, self.waiting_bytes)
        if send_queue is None or size <= 0:  # the window has shrunk since the call was queued
            return 0
        buffered_before = send_queue.buffered_bytes
        try:
            pieces = send_queue.pop(size)
        except Exception as error:
            log.error(
                "failed to send the response to %s; resetting the stream",
                self.head.path,
                exc_info=error,
            )
            self.reset(frames.INTERNAL_ERROR)
            return 0
        self.window -= size
        self.waiting_bytes -= size
        self.sender.buffered_bytes -= buffered_before - send_queue.buffered_bytes
        self.sender.put_data(self.stream, pieces, size)
        if size >= UPDATE_BYTES_MIN or not self.waiting_bytes:
            self.sender.sent_count += 1
        if self.waiting_bytes:
            if self.window > 0:
                self.sender.ready[self.stream] = self
        elif self._ending is not None:
            self._close()
        else:
            self._resume()
        return size

    def _resume(self) -> None:
        """Let the handler write again and deliver its queued requests. The send queue is empty."""
        try:
            if self.producer is not None:
                self.producer.resume()
            self.method.resume_writing(self)
        except Exception as error:
            self.abort_with_error(error)
        if self._receive_queue is not None:
            self._receive_queue.drain()

    def open_window(self, size: int) -> None:
        """Add `size` bytes to the stream's send window."""
        self.window += size
        if self.window > WINDOW_MAX:
            self.reset(frames.FLOW_CONTROL_ERROR)
        elif self.waiting_bytes and self.window > 0:
            self.sender.queue(self)

    # Cancellation

    def reset(self, code: int) -> None:
        """Reset the stream, and cancel the call."""
        if not self.is_over:
            self.sender.put(frames.reset(self.stream, code))
            self.cancel()

    def cancel(self) -> None:
        """Cancel the call because its stream was reset or its connection was lost."""
        if not self.is_over:
            self.is_over = True
            if self._ending is None:
                self.metrics.fail(self, Code.CANCELED)
            self.sender.calls.pop(self.stream, None)
            self._release()
            self._cancel_handler(self.state)

    def abort(self, code: int, text: str) -> None:
        """End the call with an error from outside its method, and call the method's `on_cancel`."""
        if not self.is_over:
            state = self.state
            self.fail(code, text)
            self._cancel_handler(state)

    def _cancel_handler(self, state: object) -> None:
        """Call the method's `on_cancel`, if the method has received a message of this call."""
        if not self.has_message:
            return
        self.state = state  # restored for the duration of `on_cancel`
        try:
            self.method.on_cancel(self)
        except Exception as error:  # the connection's other calls must still be cancelled
            log.error("failed to cancel the handler for %s", self.head.path, exc_info=error)
        if self.is_over:
            self.state = None

    def _release(self) -> None:
        """Release the call's queues, and its share of the connection's budgets."""
        sender = self.sender
        self.drop_receive_queue()
        if self.producer is not None:
            self.producer.release()
        if self.charged_bytes:
            sender.admission.release(self)
        if self._send_queue is not None:
            sender.unqueue(self.stream)
            sender.buffered_bytes -= self._send_queue.buffered_bytes
            self._send_queue = None
        self.waiting_bytes = 0

    def drop_receive_queue(self) -> None:
        """Discard the buffered requests."""
        receive_queue, self._receive_queue = self._receive_queue, None
        if receive_queue is not None:
            receive_queue.close()
