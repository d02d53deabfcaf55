"""Parses a client's HTTP/2 frames, and dispatches its calls to their methods.

This is on the path of every request. The code for unary calls comes first, and the rarer frames
follow.

A malformed frame is rejected only on a port on which etcd rejects it, and by checks that need no
memory of closed streams. So a well-formed frame on a closed stream is ignored, because it may have
been in flight at a reset.

Source: RFC 9113, spec/v3/rpc.md sections 1 to 4.
"""

from struct import Struct
from time import perf_counter_ns
from typing import Final

from etcdpy.base.error_texts import RATE_LIMITED
from etcdpy.base.go.durations import NS_PER_MS, NS_PER_S
from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.admission import CONCURRENT_MESSAGES_MAX, STREAM_WINDOW, may_be_delayed
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.messages import PREFIX_BYTES, unpack_prefix
from etcdpy.http.grpc.methods import Method
from etcdpy.http.grpc.opening import NO_METHOD, NO_METRICS, accept_stream, check_head
from etcdpy.http.grpc.ping_policy import BANDWIDTH_PAYLOAD, PingPolicy
from etcdpy.http.grpc.request_head import Head, HeadReader
from etcdpy.http.grpc.requester import is_late
from etcdpy.http.grpc.sender import Sender
from etcdpy.http.grpc.server import GrpcServer
from etcdpy.http.http2 import frames
from etcdpy.http.http2.frames import (
    DATA,
    END_HEADERS,
    END_STREAM,
    FRAME_BYTES_MAX,
    HEADER_SIZE,
    HEADERS,
    LAST_STREAM,
    NO_STREAM,
    Http2ConnectionError,
    check_ignored,
    check_setting,
    unpad,
)
from etcdpy.http.http2.header_blocks import PartialHeaderBlock, strip
from etcdpy.http.http2.rate_limit import (
    RAPID_RESET_MS,
    SETTINGS_COST,
    UPDATE_BYTES_MIN,
    FrameRateLimiter,
)

#: The connection's receive window. It is replenished when half of it is used, which is rare.
CONNECTION_WINDOW: Final = 16 * 1024 * 1024
#: The limit on buffered streaming responses, whose requests `admission` cannot delay. Beyond it,
#: new streams and HTTP requests get REFUSED_STREAM until the client reads.
BUFFERED_BYTES_MAX: Final = 64 * 1024 * 1024
#: The payload of the ping after our first GOAWAY. Its ACK shows that all earlier calls have
#: arrived.
DRAIN_PAYLOAD: Final = b"we leave"

_WINDOW_UPDATE_THRESHOLD: Final = CONNECTION_WINDOW // 2
#: Decodes a frame header into the high 16 and low 8 bits of its size, its type, flags and stream.
_unpack_header: Final = Struct(">HBBB4s").unpack_from


class FrameReader:
    """The receiving side of one connection. Responses go to its `sender`."""

    __slots__ = (
        "_block",
        "_heads",
        "_last_before",
        "_methods",
        "_pings",
        "_rate_limiter",
        "_received_bytes",
        "_sender",
        "_server",
        "_timed",
        "has_more",
        "has_preface",
        "is_final",
        "last",
        "token",
        "waited_ns",
    )

    def __init__(self, server: GrpcServer, sender: Sender) -> None:
        self._server = server
        self._methods = server.methods
        self._sender = sender
        # As in etcd, HTTP/2 without TLS carries only gRPC.
        has_http = sender.is_tls and server.serve_http is not None
        self._heads = HeadReader(has_grpc=server.has_grpc, has_http=has_http)
        self._rate_limiter = FrameRateLimiter(server.clock)
        self._pings = PingPolicy(server.limits.ping_min_s)
        self.last = NO_STREAM  # the highest stream ID that the client has opened
        self._last_before = NO_STREAM  # `last` before the current `read`
        self._received_bytes = 0  # since the last window update
        self.has_preface = False
        self._block: PartialHeaderBlock | None = None
        self.has_more = False  # `read` stopped early so that other connections can run
        self.is_final = False  # the final GOAWAY was sent, so new streams are refused
        self._timed: list[bytes] = []  # the streams with a deadline from the current `read`
        # The auth token of the latest call, which identifies the client.
        self.token: bytes | None = None
        self.waited_ns = 0  # how long the input of the current `read` has waited for its turn

    def read(self, data: bytes) -> int:
        """Handle the complete frames; return the offset of the rest.

        Raises: Http2ConnectionError.
        """
        at = 0
        end = len(data)
        if not self.has_preface:
            at = self._handle_preface(data)
            if not at:
                return 0
        sender = self._sender
        self.has_more = False
        self._last_before = self.last
        dispatched_max = sender.dispatched_count + CONCURRENT_MESSAGES_MAX
        while end - at >= HEADER_SIZE and not sender.is_writing_paused:
            if sender.dispatched_count >= dispatched_max:
                self.has_more = True
                break
            high, low, kind, flags, stream = _unpack_header(data, at)
            size = high * 256 + low
            begin = at + HEADER_SIZE
            stop = begin + size
            if size > FRAME_BYTES_MAX:
                raise Http2ConnectionError(frames.FRAME_SIZE_ERROR, "frame too large")
            if stop > end:
                break
            at = stop
            if stream > LAST_STREAM:  # a reserved bit, to be ignored
                stream = bytes((stream[0] & 0x7F,)) + stream[1:]
            if self._block is not None and kind != frames.CONTINUATION:
                raise Http2ConnectionError(frames.PROTOCOL_ERROR, "expected a CONTINUATION frame")
            if kind == DATA:
                self._handle_data(stream, flags, data, begin, size)
            elif kind == HEADERS and flags == END_HEADERS:
                self._open(stream, False, data[begin:stop])
            else:
                self._handle_other(kind, flags, stream, data[begin:stop])
        if self._timed:
            self._server.deadlines.add(sender.calls, self._timed, self.waited_ns)
            self._timed = []
        return at

    @property
    def is_in_header_block(self) -> bool:
        """Whether only a CONTINUATION frame may follow."""
        return self._block is not None

    def read_urgent(self, data: bytes) -> None:
        """Handle complete frames that have passed earlier ones. Raises: Http2ConnectionError."""
        at = 0
        while at < len(data):
            high, low, kind, flags, stream = _unpack_header(data, at)
            size = high * 256 + low
            at = at + HEADER_SIZE
            if kind == DATA:
                self._handle_data(stream, flags, data, at, size)
            else:
                self._handle_other(kind, flags, stream, data[at : at + size])
            at += size

    def _handle_preface(self, data: bytes) -> int:
        """Return the offset of the first frame, or 0 if the preface is incomplete."""
        size = len(frames.PREFACE)
        if not frames.PREFACE.startswith(data[:size]):
            raise Http2ConnectionError(frames.PROTOCOL_ERROR, "invalid connection preface")
        if len(data) < size:
            return 0
        self.has_preface = True
        return size

    def _open(self, stream: bytes, is_last: bool, block: bytes) -> None:
        """Start a call, or handle the client's trailers on an open stream."""
        if not stream[3] & 1:
            raise Http2ConnectionError(frames.PROTOCOL_ERROR, "client stream IDs must be odd")
        if stream <= self.last:
            self._handle_trailers(stream, is_last, block)
            return
        head = self._heads.read(block)
        sender = self._sender
        self.last = stream
        if head.http_fields is not None:
            self._open_http(stream, is_last, head)
            return
        metrics = self._server.metrics.get(head.path, NO_METRICS)
        metrics.started += 1
        method = self._methods.get(head.path, NO_METHOD)
        call = Call(sender, stream, head, method, metrics)
        call.is_input_over = is_last
        timeout_ns = head.timeout_ns
        self.token = head.token
        if self._is_full(method):
            call.reset(frames.REFUSED_STREAM)
        elif check_head(call, self._methods) and (not self.waited_ns or self._admit_delayed(call)):
            sender.calls[stream] = call
            if timeout_ns is not None:
                self._timed.append(stream)
            if method.is_stream and not accept_stream(call):
                return
            if is_last:
                call.end_input()

    def _handle_trailers(self, stream: bytes, is_last: bool, block: bytes) -> None:
        """Handle a second header block, which may only end the request."""
        fields = self._heads.read_trailers(block)  # always decode, to keep the HPACK table in sync
        is_valid = is_last and not any(name.startswith(b":") for name, _ in fields)
        call = self._sender.calls.get(stream)
        if call is None:
            # Valid trailers may have been in flight when the stream was closed.
            if not is_valid:
                raise Http2ConnectionError(frames.PROTOCOL_ERROR, "HEADERS on a closed stream")
        elif is_valid and not call.is_input_over:
            call.end_input()
        else:
            self._reject(
                call, frames.STREAM_CLOSED if call.is_input_over else frames.PROTOCOL_ERROR
            )

    def _reject(self, call: Call, code: int) -> None:
        """Reset a stream for the client's fault, which must cost as much as its own reset would."""
        self._spend(1)
        call.reset(code)

    def _admit_delayed(self, call: Call) -> bool:
        """Date a call back to its arrival. Reject it, and return False, if it is too late."""
        call.began_ns -= self.waited_ns
        if not is_late(call, self.waited_ns):
            return True
        self._sender.dispatched_count += 1
        call.fail(Code.RESOURCE_EXHAUSTED, RATE_LIMITED)
        return False

    def _open_http(self, stream: bytes, is_last: bool, head: Head) -> None:
        """Start an ordinary HTTP request."""
        sender = self._sender
        serve = self._server.serve_http
        assert serve is not None
        if self._is_full(None):
            sender.put(frames.reset(stream, frames.REFUSED_STREAM))
        else:
            sender.dispatched_count += 1
            serve(sender, stream, head, is_last)

    def _is_full(self, method: Method | None) -> bool:
        """Return whether to refuse a new stream, which the client can safely retry elsewhere."""
        sender = self._sender
        if (
            sender.buffered_bytes
            and sender.buffered_bytes - sender.admission.active_bytes > BUFFERED_BYTES_MAX
            and (method is None or not may_be_delayed(method))
        ):
            return True
        count = len(sender.calls)
        if count >= self._rate_limiter.streams_peak:
            if count >= self._server.limits.streams_max:
                return True
            self._rate_limiter.raise_peak()
        return self.is_final

    def _handle_data(self, stream: bytes, flags: int, data: bytes, at: int, size: int) -> None:
        """Handle the DATA payload at offset `at`. A complete unary request is copied only once."""
        self._received_bytes += size
        if self._received_bytes >= _WINDOW_UPDATE_THRESHOLD:
            self._sender.put(frames.window_update(NO_STREAM, self._received_bytes))
            self._received_bytes = 0
        call = self._sender.calls.get(stream)
        if call is None:
            if stream > self.last or stream == NO_STREAM:
                raise Http2ConnectionError(frames.PROTOCOL_ERROR, "DATA on an unopened stream")
            if flags & frames.PADDED:
                unpad(data[at : at + size])  # this rejects invalid padding
            if size < UPDATE_BYTES_MIN:
                self._spend(1)  # the call has already finished or was cancelled
        elif (
            flags == END_STREAM
            and size >= PREFIX_BYTES
            and unpack_prefix(data, at) == (0, size - PREFIX_BYTES)
            and not (call.received_bytes or call.is_input_over)
        ):
            call.on_whole_message(data[at + PREFIX_BYTES : at + size])
        else:
            self._handle_part(call, flags, data[at : at + size])

    def _handle_part(self, call: Call, flags: int, payload: bytes) -> None:
        """Handle a DATA frame that is not a complete unary request."""
        if call.is_input_over:
            self._reject(call, frames.STREAM_CLOSED)
            return
        size = len(payload)
        call.received_bytes += size
        if call.received_bytes - call.opened_bytes > STREAM_WINDOW:
            call.reset(frames.FLOW_CONTROL_ERROR)
            return
        if flags & frames.PADDED:
            payload = unpad(payload)
        is_last = (flags & END_STREAM) != 0
        if not payload and not is_last:
            self._spend(1)
        call.on_data(payload, is_last=is_last)

    def _handle_ping(self, stream: bytes, flags: int, payload: bytes) -> None:
        """Handle a PING, or the ACK of one of ours."""
        if len(payload) != 8:
            raise Http2ConnectionError(frames.FRAME_SIZE_ERROR, "invalid PING length")
        if stream != NO_STREAM:
            raise Http2ConnectionError(frames.PROTOCOL_ERROR, "PING with a stream ID")
        sender = self._sender
        self._spend(1)
        if not flags & frames.ACK:
            if not sender.is_tls:  # etcd does not enforce its ping policy over TLS
                now_s = self._server.clock() - self.waited_ns / NS_PER_S
                self._pings.on_ping(now_s, sender.sent_count, has_calls=len(sender.calls) > 0)
            if payload == BANDWIDTH_PAYLOAD:
                sender.on_bandwidth_ping()
            else:
                sender.put(frames.PING_ACK + payload)
        elif payload == DRAIN_PAYLOAD:  # all calls sent before our GOAWAY have arrived
            sender.put(frames.goaway(self.last, frames.NO_ERROR, ""))
            sender.is_draining = self.is_final = True
            sender.end_streams()

    def _open_window(self, stream: bytes, payload: bytes) -> None:
        if len(payload) != 4:
            raise Http2ConnectionError(frames.FRAME_SIZE_ERROR, "invalid WINDOW_UPDATE length")
        size = int.from_bytes(payload, "big") & frames.WINDOW_MAX
        if size < UPDATE_BYTES_MIN:
            self._spend(1)
        if stream == NO_STREAM:
            if not size:
                raise Http2ConnectionError(frames.PROTOCOL_ERROR, "WINDOW_UPDATE of 0 bytes")
            self._sender.open_window(size)
            return
        call = self._sender.calls.get(stream)
        if call is not None:
            if size:
                call.open_window(size)
                if call.is_over:  # the window has overflowed, which resets the stream
                    self._spend(1)
            else:
                call.reset(frames.PROTOCOL_ERROR)
        elif stream > self.last:
            raise Http2ConnectionError(frames.PROTOCOL_ERROR, "WINDOW_UPDATE on an unopened stream")
        elif not size:
            self._sender.put(frames.reset(stream, frames.PROTOCOL_ERROR))

    def _handle_other(self, kind: int, flags: int, stream: bytes, payload: bytes) -> None:
        """Handle any frame other than DATA and a simple, complete HEADERS."""
        if kind == frames.RST_STREAM:
            self._handle_reset(stream, payload)
        elif kind == frames.PING:
            self._handle_ping(stream, flags, payload)
        elif kind == frames.WINDOW_UPDATE:
            self._open_window(stream, payload)
        elif kind == HEADERS:
            block = strip(flags, payload)
            if flags & END_HEADERS:
                self._open(stream, (flags & END_STREAM) != 0, block)
            else:
                self._block = PartialHeaderBlock(stream, flags, block)
        elif kind == frames.SETTINGS:
            self._handle_settings(flags, stream, payload)
        elif kind == frames.CONTINUATION:
            self._handle_continuation(flags, stream, payload)
        elif kind == frames.PUSH_PROMISE:
            raise Http2ConnectionError(frames.PROTOCOL_ERROR, "PUSH_PROMISE from a client")
        else:  # PRIORITY, GOAWAY (the client will close by itself) or an unknown type
            check_ignored(kind, stream, payload)
            self._spend(1)

    def _handle_continuation(self, flags: int, stream: bytes, payload: bytes) -> None:
        block = self._block
        if block is None or stream != block.stream:
            raise Http2ConnectionError(frames.PROTOCOL_ERROR, "unexpected continuation")
        block.add(payload)
        if flags & END_HEADERS:
            self._block = None
            self._open(stream, (block.flags & END_STREAM) != 0, block.data)

    def _handle_reset(self, stream: bytes, payload: bytes) -> None:
        if stream > self.last or stream == NO_STREAM:
            raise Http2ConnectionError(frames.PROTOCOL_ERROR, "RST_STREAM on an unopened stream")
        if len(payload) != 4:
            raise Http2ConnectionError(frames.FRAME_SIZE_ERROR, "invalid RST_STREAM length")
        call = self._sender.calls.get(stream)
        if call is None or call.is_begun:
            self._rate_limiter.spend_late_reset(self._sender.sent_count)
        # Clients reset the calls that time out, and a slow member may read both frames at once.
        # So those resets are free. A short deadline could end a call without a response anyway.
        elif call.head.timeout_ns is None:
            age_ns = perf_counter_ns() - self.waited_ns - call.began_ns
            if stream > self._last_before or age_ns < RAPID_RESET_MS * NS_PER_MS:
                self._spend(1)
        if call is not None:
            call.cancel()

    def _handle_settings(self, flags: int, stream: bytes, payload: bytes) -> None:
        if stream != NO_STREAM:
            raise Http2ConnectionError(frames.PROTOCOL_ERROR, "SETTINGS with a stream ID")
        if len(payload) % 6 or (flags & frames.ACK and payload):
            raise Http2ConnectionError(frames.FRAME_SIZE_ERROR, "invalid SETTINGS length")
        if flags & frames.ACK:
            return
        sender = self._sender
        self._spend(SETTINGS_COST)
        # Acknowledge first: the client applies its new settings only to frames after the ACK.
        sender.put(frames.frame(frames.SETTINGS, frames.ACK, NO_STREAM, b""))
        # Each setting has a key of two bytes and a value of four.
        for at in range(0, len(payload), 6):
            key = int.from_bytes(payload[at : at + 2], "big")
            value = int.from_bytes(payload[at + 2 : at + 6], "big")
            if sender.is_tls and self._server.checks_settings:
                check_setting(key, value)
            if key == frames.INITIAL_WINDOW_SIZE:
                # This setting changes the window of every open call.
                self._spend(len(sender.calls) // 10)
                sender.change_initial_window(value)
            elif key == frames.HEADER_TABLE_SIZE and value < frames.TABLE_BYTES_DEFAULT:
                sender.forget_table()

    def _spend(self, cost: int) -> None:
        """Charge the rate limiter for a frame without progress. Raises: Http2ConnectionError."""
        self._rate_limiter.spend(cost, self._sender.sent_count)
