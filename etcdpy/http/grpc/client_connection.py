"""The client side of an HTTP/2 connection that carries gRPC calls, without I/O.

The caller moves bytes between this object and a socket. A server error never raises: the call ends
with a status, whose text is grpc-go's where possible, because users search for those texts.

Source: RFC 9113; gRPC over HTTP/2.
"""

from collections.abc import Sequence
from struct import Struct
from typing import Final

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.client_call import OK, ClientCall, Status, reset_status
from etcdpy.http.grpc.client_headers import HeaderCodec
from etcdpy.http.grpc.errors import RpcError
from etcdpy.http.grpc.messages import pack
from etcdpy.http.http2 import frames
from etcdpy.http.http2.frames import FRAME_BYTES_MAX, NO_STREAM, Http2ConnectionError
from etcdpy.http.http2.header_blocks import PartialHeaderBlock, strip
from etcdpy.http.http2.hpack import Field

#: The receive windows of one stream and of the whole connection.
STREAM_WINDOW: Final = 4 * 1024 * 1024
CONNECTION_WINDOW: Final = 64 * 1024 * 1024
#: gRPC's largest message size; callers may set a lower limit.
MESSAGE_BYTES_MAX: Final = 2**31 - 1

#: Reads a frame header: the length and type in one integer, the flags, and the stream.
_read_header: Final = Struct(">IB4s").unpack_from


class ClientConnection:
    """One connection. Pass received bytes to `receive`, and send those from `take_output`."""

    def __init__(
        self,
        authority: str,
        *,
        is_tls: bool,
        size_max: int = MESSAGE_BYTES_MAX,
        first_window: int = 0,
    ) -> None:
        """With `first_window`, a call that is held receives only that much until `widen`."""
        first_window = self._first_window = first_window or STREAM_WINDOW
        self._headers = HeaderCodec(authority, is_tls=is_tls)
        self._size_max = size_max
        self._output = [
            frames.PREFACE,
            frames.settings({frames.ENABLE_PUSH: 0, frames.INITIAL_WINDOW_SIZE: first_window}),
            frames.window_update(NO_STREAM, CONNECTION_WINDOW - frames.WINDOW_DEFAULT),
        ]
        self._unread = b""
        self._block: PartialHeaderBlock | None = None
        self._calls: dict[bytes, ClientCall] = {}
        self._next_stream = 1
        self._window = self._initial_window = frames.WINDOW_DEFAULT
        self._streams_max = 2**32 - 1
        self._received_bytes = 0
        self.has_too_many_pings = False  # the server gave this as its reason to disconnect
        self.has_preface = False  # the server has sent its first SETTINGS frame
        self.is_draining = False  # the server accepts no new calls on this connection

    @property
    def can_begin(self) -> bool:
        """Whether another call can start on this connection."""
        return (
            not self.is_draining
            and len(self._calls) < self._streams_max
            and self._next_stream <= frames.WINDOW_MAX
        )

    @property
    def has_calls(self) -> bool:
        """Whether any call is in progress."""
        return bool(self._calls)

    @property
    def has_output(self) -> bool:
        """Whether there are bytes to send."""
        return bool(self._output)

    def send_ping(self) -> None:
        """Queue a keepalive ping."""
        self._output.append(frames.frame(frames.PING, 0, NO_STREAM, b"are you?"))

    def take_output(self) -> bytes:
        """Remove and return the bytes to send to the server."""
        output, self._output = self._output, []
        return b"".join(output)

    # Sending

    def begin(
        self,
        path: str,
        metadata: Sequence[Field] = (),
        timeout_s: float | None = None,
        is_held: bool = False,
    ) -> ClientCall:
        """Start a call. `timeout_s` is enforced by the server."""
        assert self.can_begin
        stream = self._next_stream.to_bytes(4, "big")
        self._next_stream += 2
        call = ClientCall(stream, self._initial_window, self._size_max)
        self._calls[stream] = call
        block = self._headers.encode(path, metadata, timeout_s)
        self._output.append(frames.headers(0, stream, block))
        call.is_held = is_held
        call.receive_window = self._first_window
        if self._first_window < STREAM_WINDOW and not is_held:
            self.widen(call, STREAM_WINDOW)
        return call

    def widen(self, call: ClientCall, window: int) -> None:
        """Give a call a larger window, and replenish the window unless the call is held."""
        if window > call.receive_window and call.status is None:
            self._output.append(frames.window_update(call.stream, window - call.receive_window))
            call.receive_window = window
        self._open_window(call)

    def send(self, call: ClientCall, message: bytes, *, is_last: bool = False) -> None:
        """Queue a message, which is sent as flow control allows."""
        if call.status is not None:
            return
        data = pack(message)
        if call.unsent or len(data) > min(call.window, self._window, FRAME_BYTES_MAX):
            call.unsent.append(memoryview(data))
            if is_last:
                call.unsent.append(None)
            self._pump(call)
            return
        flags = frames.END_STREAM if is_last else 0
        self._output.append(frames.frame(frames.DATA, flags, call.stream, data))
        call.window -= len(data)
        self._window -= len(data)
        call.is_finished = is_last

    def finish(self, call: ClientCall) -> None:
        """Half-close a call: no more messages will be sent."""
        if call.status is None:
            call.unsent.append(None)
            self._pump(call)

    def cancel(self, call: ClientCall, status: Status) -> None:
        """Reset a call's stream, and end the call with `status`."""
        if call.status is None:
            self._output.append(frames.reset(call.stream, frames.CANCEL))
            self._end(call, status)

    def next_message(self, call: ClientCall) -> bytes | None:
        """Return a call's next message, or None if there is none yet."""
        message = call.next_message()
        self._open_window(call)
        return message

    def _pump(self, call: ClientCall) -> None:
        while call.unsent:
            first = call.unsent[0]
            if first is None:
                call.unsent.clear()
                call.is_finished = True
                end = frames.frame(frames.DATA, frames.END_STREAM, call.stream, b"")
                self._output.append(end)
                return
            room = min(call.window, self._window, FRAME_BYTES_MAX)
            if room <= 0:
                return
            is_whole = len(first) <= room
            # If only the end marker follows, this frame also ends the stream.
            is_end = is_whole and len(call.unsent) == 2 and call.unsent[1] is None
            part = first if is_whole else first[:room]
            flags = frames.END_STREAM if is_end else 0
            self._output.append(frames.frame(frames.DATA, flags, call.stream, bytes(part)))
            call.window -= len(part)
            self._window -= len(part)
            if is_end:
                call.unsent.clear()
                call.is_finished = True
            elif is_whole:
                call.unsent.popleft()
            else:
                call.unsent[0] = first[room:]

    def _open_window(self, call: ClientCall) -> None:
        if call.needs_window(STREAM_WINDOW) and call.status is None:
            self._output.append(frames.window_update(call.stream, call.received_bytes))
            call.received_bytes = 0

    # Receiving

    def receive(self, data: bytes) -> list[ClientCall]:
        """Parse received bytes; return the calls that may have new messages or a status."""
        changed: dict[bytes, ClientCall] = {}
        data = self._unread + data
        at = 0
        size = len(data)
        try:
            while (begin := at + frames.HEADER_SIZE) <= size:
                word, flags, stream = _read_header(data, at)
                kind = word & 0xFF
                end = begin + (word >> 8)
                if end - begin > FRAME_BYTES_MAX:
                    raise Http2ConnectionError(frames.FRAME_SIZE_ERROR, "frame too large")
                if end > size:
                    break
                call = self._calls.get(stream)
                if kind == frames.HEADERS and (flags & ~frames.END_STREAM) == frames.END_HEADERS:
                    self._handle_headers(call, flags, data[begin:end])
                elif kind == frames.DATA:
                    self._handle_data(call, flags, data[begin:end])
                elif kind == frames.GOAWAY:
                    changed |= self._handle_goaway(data[begin:end])
                else:
                    self._take(kind, flags, stream, data[begin:end])
                if call is not None:
                    changed[stream] = call
                at = end
        except Http2ConnectionError as error:
            self._output.append(frames.goaway(NO_STREAM, error.code, error.text))
            return [*changed.values(), *self.fail_calls(f"error reading from server: {error.text}")]
        self._unread = data[at:]
        return list(changed.values())

    def fail_calls(self, text: str, code: int = Code.UNAVAILABLE) -> list[ClientCall]:
        """End all calls because the connection is lost, and return them."""
        self.is_draining = True
        calls = list(self._calls.values())
        for call in calls:
            call.is_unprocessed = not self.has_preface
            self._end(call, Status(code, text))
        return calls

    def _take(self, kind: int, flags: int, stream: bytes, payload: bytes) -> None:
        """Handle one of the less frequent frames. Raises: Http2ConnectionError."""
        call = self._calls.get(stream)
        if kind == frames.HEADERS and flags & frames.END_HEADERS:
            self._handle_headers(call, flags, strip(flags, payload))
        elif kind == frames.HEADERS:
            self._block = PartialHeaderBlock(stream, flags, strip(flags, payload))
        elif kind == frames.CONTINUATION and (block := self._block) is not None:
            block.add(payload)
            if flags & frames.END_HEADERS:
                self._block = None
                self._handle_headers(self._calls.get(block.stream), block.flags, block.data)
        elif kind == frames.SETTINGS:
            self._handle_settings(flags, payload)
        elif kind == frames.WINDOW_UPDATE:
            self._handle_window(
                call, int.from_bytes(payload, "big"), is_for_all=stream == NO_STREAM
            )
        elif kind == frames.PING and not flags & frames.ACK:
            self._output.append(frames.frame(frames.PING, frames.ACK, NO_STREAM, payload))
        elif kind == frames.RST_STREAM and call is not None:
            self._handle_reset(call, int.from_bytes(payload, "big"))

    def _handle_data(self, call: ClientCall | None, flags: int, payload: bytes) -> None:
        self._received_bytes += len(payload)
        if self._received_bytes >= CONNECTION_WINDOW // 2:
            self._output.append(frames.window_update(NO_STREAM, self._received_bytes))
            self._received_bytes = 0
        if call is None:
            return
        try:
            call.on_data(frames.unpad(payload) if flags & frames.PADDED else payload)
        except RpcError as error:
            self.cancel(call, Status(error.code, error.text))
            return
        self._open_window(call)
        if flags & frames.END_STREAM:
            text = "server closed the stream without sending trailers"
            self._end(call, Status(Code.INTERNAL, text))

    def _handle_headers(self, call: ClientCall | None, flags: int, block: bytes) -> None:
        head = self._headers.decode(block)
        if call is None:
            return
        if head is None:
            self.cancel(call, Status(Code.INTERNAL, "peer header list size exceeded limit"))
            return
        if call.http_status <= 0:
            call.http_status = head.http_status
            call.is_gzip = head.is_gzip
        if flags & frames.END_STREAM:
            if not call.is_finished:  # otherwise the server waits for our half-close
                self._output.append(frames.reset(call.stream, frames.NO_ERROR))
            self._end(call, OK if head.code == 0 else Status(*head.outcome(call.http_status)))
        elif call.http_status > 200:  # the body is an error page, not gRPC
            self.cancel(call, Status(*head.outcome(call.http_status)))

    def _handle_settings(self, flags: int, payload: bytes) -> None:
        if flags & frames.ACK:
            return
        self.has_preface = True
        self._output.append(frames.frame(frames.SETTINGS, frames.ACK, NO_STREAM, b""))
        # Each setting has a key of two bytes and a value of four.
        for at in range(0, len(payload), 6):
            key = int.from_bytes(payload[at : at + 2], "big")
            value = int.from_bytes(payload[at + 2 : at + 6], "big")
            if key == frames.MAX_CONCURRENT_STREAMS:
                self._streams_max = value
            elif key == frames.INITIAL_WINDOW_SIZE:
                more = value - self._initial_window
                self._initial_window = value
                for call in list(self._calls.values()):
                    self._handle_window(call, more, is_for_all=False)

    def _handle_window(self, call: ClientCall | None, size: int, *, is_for_all: bool) -> None:
        if is_for_all:
            self._window += size
            for open_call in list(self._calls.values()):
                self._pump(open_call)
        elif call is not None:
            call.window += size
            self._pump(call)

    def _handle_reset(self, call: ClientCall, code: int) -> None:
        call.is_unprocessed = code == frames.REFUSED_STREAM
        self._end(call, reset_status(code))

    def _handle_goaway(self, payload: bytes) -> dict[bytes, ClientCall]:
        """End the calls that the server will not process, and return them."""
        self.is_draining = True
        last_stream = payload[:4]
        reason = payload[8:]  # the error code is between the two
        self.has_too_many_pings = reason == b"too_many_pings"
        ended = {stream: call for stream, call in self._calls.items() if stream > last_stream}
        for call in ended.values():
            call.is_unprocessed = True
            self._end(call, Status(Code.UNAVAILABLE, "the connection is draining"))
        return ended

    def _end(self, call: ClientCall, status: Status) -> None:
        call.status = status
        call.unsent.clear()
        self._calls.pop(call.stream, None)
