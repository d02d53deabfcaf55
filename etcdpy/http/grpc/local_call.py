"""Both ends of a call that a process makes to its own services, without HTTP/2 between them.

The service gets an ordinary `Call`, so metrics, limits and backpressure work as for any client.
Only its output differs: what would become frames is passed to the caller as bytes and a `Status`.
"""

import asyncio
from collections import deque
from time import perf_counter_ns
from typing import Final

from etcdpy.base.error_texts import RATE_LIMITED
from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.client_call import CANCELED, OK, TIMED_OUT, CallResult, Status, reset_status
from etcdpy.http.grpc.messages import PREFIX_BYTES, MessageReader, pack
from etcdpy.http.grpc.methods import Method
from etcdpy.http.grpc.metrics import CallMetrics
from etcdpy.http.grpc.opening import NO_METHOD, NO_METRICS, accept_stream, check_head
from etcdpy.http.grpc.request_head import Head
from etcdpy.http.grpc.requester import is_late
from etcdpy.http.grpc.sender import Sender
from etcdpy.http.grpc.server import GrpcServer
from etcdpy.http.http2.frames import FRAME_BYTES_MAX, WINDOW_MAX

#: A longer request goes through the call's receive queue, which checks its size.
_WHOLE_BYTES_MAX: Final = FRAME_BYTES_MAX - PREFIX_BYTES


class LocalSender(Sender):
    """The connection of an in-process client. It passes response data on, and sends no frames."""

    __slots__ = ()

    def put(self, data: bytes) -> None:
        """Discard a control frame."""

    def put_headers(self, stream: bytes) -> None:
        """Discard the response headers."""

    def try_put_message(self, stream: bytes, message: bytes) -> bool:
        """Pass on a message that fits its call's window."""
        self.sent_count += 1
        self._deliver(stream, pack(message))
        return True

    def put_data(self, stream: bytes, pieces: list[bytes | memoryview], size: int) -> None:
        """Pass on a part of a queued message."""
        self.window -= size
        self.dequeued_bytes += size
        self._deliver(stream, b"".join(pieces))

    def _deliver(self, stream: bytes, data: bytes) -> None:
        call = self.calls[stream]
        assert isinstance(call, LocalCall)
        if not self.origin.is_internal:
            self._server.sent_bytes += len(data)
        if call.status is None:
            call.unread.append(data)
            call.wake()


class LocalCall(Call):
    """The service's end. `unread` and `status` hold its output for the `LocalStream`."""

    __slots__ = ("_outcome", "status", "unread", "waiter")

    def __init__(
        self, sender: Sender, stream: bytes, head: Head, method: Method, metrics: CallMetrics
    ) -> None:
        super().__init__(sender, stream, head, method, metrics)
        self.unread: deque[bytes] = deque()  # response data, with message prefixes
        self.status: Status | None = None
        self.waiter: asyncio.Future[None] | None = None
        self._outcome = OK  # becomes `status` after the queued data

    def wake(self) -> None:
        """Resume the task that waits for output."""
        waiter, self.waiter = self.waiter, None
        if waiter is not None and not waiter.done():
            waiter.set_result(None)

    def set_status(self, status: Status) -> None:
        """End the call for its caller, unless it has ended."""
        if self.status is None:
            self.status = status
            self.wake()

    def fail(self, code: int, text: str) -> None:
        """End the call with an error status."""
        if self._ending is None:
            self._outcome = Status(int(code), text.encode("utf-8", "replace").decode())
        super().fail(code, text)

    def fail_with_headers(self, block: bytes) -> None:
        """End the call because its metadata is invalid."""
        rejection = self.head.rejection
        assert rejection is not None
        self._outcome = Status(int(rejection.code), rejection.text)
        super().fail_with_headers(block)

    def reset(self, code: int) -> None:
        """Cancel the call, with the status that a client derives from this HTTP/2 error code."""
        self.set_status(reset_status(code))
        self.cancel()

    def _close(self) -> None:
        self.sender.sent_count += 1
        self.is_over = True
        self.state = None
        self.sender.calls.pop(self.stream, None)
        self._release()
        self.set_status(self._outcome)


class LocalStream:
    """The caller's end. Call `receive` until it returns None; `status` then holds the result."""

    __slots__ = (
        "_call", "_delayed_ns", "_has_input", "_is_due", "_is_finished", "_read_bytes", "_reader",
        "_server", "_unsent",
    )  # fmt: skip

    def __init__(
        self, server: GrpcServer, sender: Sender, stream: bytes, head: Head, is_raw: bool
    ) -> None:
        """Start a call. If it `is_raw`, `receive` returns bytes as they arrive, with prefixes."""
        self._server = server
        self._reader = None if is_raw else MessageReader(WINDOW_MAX, is_gzip=False)
        self._read_bytes = 0  # since the call's window was last replenished
        self._unsent: list[bytes] = []
        self._has_input = False  # `_dispatch` has passed input to the call
        self._is_finished = False
        self._is_due = False  # `_flush` is scheduled
        # The time at which the requests began to wait for their turn, or 0 if they do not wait.
        self._delayed_ns = 0
        if head.is_valid and not head.has_default_headers:  # compressing would only cost time
            head = head.with_timeout(head.timeout_ns)
        metrics = server.metrics.get(head.path, NO_METRICS)
        if sender.origin.is_internal:
            metrics = metrics.for_internal_calls()
        metrics.started += 1
        method = server.methods.get(head.path, NO_METHOD)
        call = LocalCall(sender, stream, head, method, metrics)
        self._call = call
        if check_head(call, server.methods):
            sender.calls[stream] = call
            if head.timeout_ns is not None:
                server.deadlines.add(sender.calls, [stream], 0)
            if method.is_stream:
                accept_stream(call)

    @property
    def status(self) -> Status | None:
        """The final status, or None while the call is in progress."""
        return self._call.status

    def send(self, message: bytes, *, is_last: bool = False) -> None:
        """Send a message. Those of a stream are batched until the next event loop iteration."""
        if self._call.status is not None or self._is_finished:
            return
        if not self._call.sender.origin.is_internal:
            self._server.received_bytes += len(message)
        self._unsent.append(message)
        if is_last:
            self.finish()
        elif not self._is_due:
            self._is_due = True
            self._server.soon(self._flush)

    def finish(self) -> None:
        """Half-close the stream: no more messages will be sent."""
        self._is_finished = True
        self._flush()

    def _flush(self) -> None:
        """Pass the requests to the call now, or when it is this client's turn."""
        self._is_due = False
        call = self._call
        budget = self._server.read_budget
        if self._delayed_ns or call.is_over or call.is_input_over:
            return
        if budget.clock() < budget.until_s or budget.renew():
            self._dispatch()
        else:
            self._delayed_ns = perf_counter_ns()
            call.sender.schedule_read(call.head.token, self._take_turn, sum(map(len, self._unsent)))

    def _take_turn(self) -> None:
        call = self._call
        waited_ns = perf_counter_ns() - self._delayed_ns
        self._delayed_ns = 0
        if not self._has_input and is_late(call, waited_ns):
            call.fail(Code.RESOURCE_EXHAUSTED, RATE_LIMITED)
        elif not call.is_over:
            self._dispatch()

    def _dispatch(self) -> None:
        messages, self._unsent = self._unsent, []
        is_whole = self._is_finished and not self._has_input and len(messages) == 1
        self._has_input = True
        if is_whole and len(messages[0]) <= _WHOLE_BYTES_MAX:
            self._call.on_whole_message(messages[0])
        else:
            data = b"".join([pack(message) for message in messages])
            self._call.on_data(data, is_last=self._is_finished)

    def cancel(self) -> None:
        """Cancel the call. As on a connection, the messages before that still arrive."""
        self._call.set_status(CANCELED)
        if self._unsent:
            self._flush()
        self._call.cancel()

    def on_shutdown(self) -> bool:
        """Fail the call and return True, unless a server that stops waits for it."""
        return self._call.method.on_shutdown(self._call)

    async def receive(self) -> bytes | None:
        """Wait for the next message; return None once the call has ended."""
        call = self._call
        while True:
            data = self._take()
            if data is not None or call.status is not None:
                return data
            waiter = call.waiter = self._server.loop.create_future()
            await waiter

    def _take(self) -> bytes | None:
        call = self._call
        reader = self._reader
        message = None if reader is None else reader.next()
        while message is None and call.unread:
            data = call.unread.popleft()
            self._replenish(len(data))
            if reader is None:
                return data
            reader.feed(data)
            message = reader.next()
        return message

    def _replenish(self, size: int) -> None:
        """Let the service send as much as has been read, once that is half of the window."""
        call = self._call
        sender = self._call.sender
        self._read_bytes += size
        if self._read_bytes >= sender.initial_window // 2 and not call.is_over:
            size, self._read_bytes = self._read_bytes, 0
            sender.open_window(WINDOW_MAX - sender.window)
            call.open_window(size)

    async def read_response(self, *, outlives_task: bool = False) -> CallResult:
        """Wait for the response of a unary call.

        Cancelling the task also cancels the call, unless it `outlives_task`.
        """
        try:
            message = await self.receive()
            while await self.receive() is not None:
                pass
        except asyncio.CancelledError:
            if not outlives_task:
                self.cancel()
            raise
        return CallResult.of(self.status or TIMED_OUT, message)
