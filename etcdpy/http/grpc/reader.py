"""FrameReader: a client's HTTP/2 frames, to calls that are given to their methods.

This is on the path of every request: what a unary call needs comes first, and all else is seen to
further down.
Source: RFC 9113, spec/v3/rpc.md sections 1 to 4.
"""

from time import perf_counter_ns
from typing import Final

from etcdpy.base.durations import NS_PER_S
from etcdpy.http.grpc.admission import MESSAGES_AT_ONCE_MAX, STREAM_WINDOW, may_be_delayed
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.deadlines import expire
from etcdpy.http.grpc.methods import Method
from etcdpy.http.grpc.metrics import CallMetrics
from etcdpy.http.grpc.ping_policy import PingPolicy
from etcdpy.http.grpc.rejections import reject
from etcdpy.http.grpc.request_head import Head, HeadReader
from etcdpy.http.grpc.sender import Sender
from etcdpy.http.grpc.server import GrpcServer
from etcdpy.http.grpc.stream_method import StreamMethod
from etcdpy.http.http2 import frames
from etcdpy.http.http2.frames import FRAME_BYTES_MAX, NO_STREAM, ConnectionFault, unpad
from etcdpy.http.http2.header_blocks import OpenBlock, strip
from etcdpy.http.http2.rate_limit import (
    RAPID_RESET_S,
    SETTINGS_COST,
    UPDATE_BYTES_MIN,
    FrameRateLimiter,
)

#: What a client may send on all streams before we have said more.  It is opened again when half of
#: it is used: seldom.
CONNECTION_WINDOW: Final = 16 * 1024 * 1024
#: Buffered responses that are streamed, whose requests cannot be delayed.  Beyond this, new
#: streams and HTTP requests are refused until the client reads.
BUFFERED_BYTES_MAX: Final = 64 * 1024 * 1024
#: What a ping of ours carries that asks whether all has come that was sent before our GOAWAY.
DRAIN_PAYLOAD: Final = b"we leave"

_UPDATE_AT: Final = CONNECTION_WINDOW // 2
_PING_ACK: Final = b"\x00\x00\x08\x06\x01\x00\x00\x00\x00"
_NO_METHOD: Final = Method()
_NO_METRICS: Final = CallMetrics()


def _accept_stream(call: Call) -> bool:
    """Let the method check a stream that has just opened; return whether it continues."""
    method = call.method
    if isinstance(method, StreamMethod):
        try:
            method.open(call)
        except Exception as error:
            call.fail_with_error(error)
    return not call.is_over


class FrameReader:
    """The incoming side of one connection; what is answered goes to its `sender`."""

    __slots__ = (
        "_block",
        "_has_preface",
        "_heads",
        "_methods",
        "_pings",
        "_rate_limiter",
        "_received_bytes",
        "_sender",
        "_server",
        "_timed",
        "has_more",
        "is_final",
        "last",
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
        self.last = NO_STREAM  # the highest stream that the client has opened
        self._received_bytes = 0  # since the window was opened last
        self._has_preface = False
        self._block: OpenBlock | None = None
        self.has_more = False  # the rest may hold whole frames, and others have their turn first
        self.is_final = False  # no stream after the last one is taken
        self._timed: list[Call] = []  # have a deadline, and came just now

    def read(self, data: bytes) -> int:
        """Do what whole frames say; return where the rest begins.  Raises: ConnectionFault."""
        at, end = 0, len(data)
        if not self._has_preface:
            at = self._handle_preface(data)
            if not at:
                return 0
        sender = self._sender
        self.has_more = False
        enough = sender.dispatched_count + MESSAGES_AT_ONCE_MAX
        while end - at >= 9 and not sender.is_writing_paused:
            if sender.dispatched_count >= enough:
                self.has_more = True
                break
            size = data[at] << 16 | data[at + 1] << 8 | data[at + 2]
            begin = at + 9
            stop = begin + size
            if size > FRAME_BYTES_MAX:
                raise ConnectionFault(frames.FRAME_SIZE_ERROR, "frame too large")
            if stop > end:
                break
            kind, flags, stream = data[at + 3], data[at + 4], data[at + 5 : begin]
            at = stop
            if data[begin - 4] >= 0x80:  # a reserved bit, to be ignored
                stream = bytes((stream[0] & 0x7F,)) + stream[1:]
            if self._block is not None and kind != frames.CONTINUATION:
                raise ConnectionFault(frames.PROTOCOL_ERROR, "a header block was not ended")
            if kind == frames.DATA:
                self._handle_data(stream, flags, data[begin:stop])
            elif kind == frames.HEADERS and flags & 0x2C == frames.END_HEADERS:
                self._open(stream, flags, data[begin:stop])
            else:
                self._handle_other(kind, flags, stream, data[begin:stop])
        if self._timed:
            self._track_deadlines()
        return at

    def _handle_preface(self, data: bytes) -> int:
        """Return where the first frame begins, 0 while that is not known."""
        size = len(frames.PREFACE)
        if not frames.PREFACE.startswith(data[:size]):
            raise ConnectionFault(frames.PROTOCOL_ERROR, "no preface")
        if len(data) < size:
            return 0
        self._has_preface = True
        return size

    def _open(self, stream: bytes, flags: int, block: bytes) -> None:
        """Begin a call, or end what a client sends by trailers."""
        head = self._heads.read(block)  # always: it may change the table
        sender = self._sender
        if stream <= self.last:
            call = sender.calls.get(stream)
            if call is not None and not call.is_input_over:
                if not flags & frames.END_STREAM:
                    raise ConnectionFault(frames.PROTOCOL_ERROR, "a second head")
                call.end_input()
            return
        if not stream[3] & 1:
            raise ConnectionFault(frames.PROTOCOL_ERROR, "not a client's stream")
        self.last = stream
        if head.http_fields is not None:
            self._open_http(stream, flags, head)
            return
        metrics = self._server.metrics.get(head.path, _NO_METRICS)
        metrics.started += 1
        call = Call(sender, stream, head, self._methods.get(head.path, _NO_METHOD), metrics)
        call.is_input_over = flags & frames.END_STREAM != 0
        if self._is_full(call.method):
            call.reset(frames.REFUSED_STREAM)
        elif call.method is _NO_METHOD or not head.is_valid:
            reject(call, self._methods)
        elif head.timeout_ns is not None and head.timeout_ns <= 0:
            expire(call)
        else:
            sender.calls[stream] = call
            if head.timeout_ns is not None:
                self._timed.append(call)
            if call.method.is_stream and not _accept_stream(call):
                return
            if call.is_input_over:
                call.end_input()

    def _open_http(self, stream: bytes, flags: int, head: Head) -> None:
        """Begin an ordinary HTTP request."""
        sender, serve = self._sender, self._server.serve_http
        assert serve is not None
        if self._is_full(None):
            sender.put(frames.reset(stream, frames.REFUSED_STREAM))
        else:
            sender.dispatched_count += 1
            serve(sender, stream, head, flags & frames.END_STREAM != 0)

    def _is_full(self, method: Method | None) -> bool:
        """Tell whether no more calls are taken; who makes one can make it again elsewhere."""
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

    def _handle_data(self, stream: bytes, flags: int, payload: bytes) -> None:
        """Take a part of a call's messages, or the only one as a whole."""
        size = len(payload)
        self._received_bytes += size
        if self._received_bytes >= _UPDATE_AT:
            self._sender.put(frames.window_update(NO_STREAM, self._received_bytes))
            self._received_bytes = 0
        call = self._sender.calls.get(stream)
        if call is None:
            if stream > self.last or stream == NO_STREAM:
                raise ConnectionFault(frames.PROTOCOL_ERROR, "data of no stream")
            if size < UPDATE_BYTES_MIN:
                self._spend(1)  # it was answered already, or given up
        elif (
            flags == frames.END_STREAM
            and size >= 5
            and not call.received_bytes
            and not payload[0]
            and payload[1] << 24 | payload[2] << 16 | payload[3] << 8 | payload[4] == size - 5
            and not call.is_input_over
        ):
            call.on_whole_message(payload[5:])
        else:
            self._handle_part(call, flags, payload)

    def _handle_part(self, call: Call, flags: int, payload: bytes) -> None:
        """Take data that is not one whole message."""
        if call.is_input_over:
            call.reset(frames.STREAM_CLOSED)
            return
        size = len(payload)
        call.received_bytes += size
        if call.received_bytes - call.opened_bytes > STREAM_WINDOW:
            call.reset(frames.FLOW_CONTROL_ERROR)
            return
        if flags & frames.PADDED:
            payload = unpad(payload)
        is_last = flags & frames.END_STREAM != 0
        if not payload and not is_last:
            self._spend(1)
        call.on_data(payload, is_last=is_last)

    def _handle_ping(self, stream: bytes, flags: int, payload: bytes) -> None:
        """Answer a ping.  Go's client asks so for the way's bandwidth, before nearly every call."""
        if len(payload) != 8:
            raise ConnectionFault(frames.FRAME_SIZE_ERROR, "ping of another size")
        if stream != NO_STREAM:
            raise ConnectionFault(frames.PROTOCOL_ERROR, "ping of a stream")
        sender = self._sender
        self._spend(1)
        if not flags & frames.ACK:
            if not sender.is_tls:  # etcd's does not count them there
                now_s = self._server.clock()
                self._pings.on_ping(now_s, sender.sent_count, has_calls=len(sender.calls) > 0)
            sender.put(_PING_ACK + payload)
        elif payload == DRAIN_PAYLOAD:  # all that was sent before our GOAWAY is here
            sender.put(frames.goaway(self.last, frames.NO_ERROR, ""))
            sender.is_draining = self.is_final = True

    def _open_window(self, stream: bytes, payload: bytes) -> None:
        if len(payload) != 4:
            raise ConnectionFault(frames.FRAME_SIZE_ERROR, "window update of another size")
        size = int.from_bytes(payload, "big") & frames.WINDOW_MAX
        if size < UPDATE_BYTES_MIN:
            self._spend(1)
        if stream == NO_STREAM:
            if not size:
                raise ConnectionFault(frames.PROTOCOL_ERROR, "window update of nothing")
            self._sender.open_window(size)
            return
        call = self._sender.calls.get(stream)
        if call is not None:
            if size:
                call.open_window(size)
            else:
                call.reset(frames.PROTOCOL_ERROR)
        elif stream > self.last:
            raise ConnectionFault(frames.PROTOCOL_ERROR, "window update of no stream")

    def _handle_other(self, kind: int, flags: int, stream: bytes, payload: bytes) -> None:
        """Take any frame but data, and heads that are whole and no more than that."""
        if kind == frames.PING:
            self._handle_ping(stream, flags, payload)
        elif kind == frames.WINDOW_UPDATE:
            self._open_window(stream, payload)
        elif kind == frames.HEADERS:
            block = strip(flags, payload)
            if flags & frames.END_HEADERS:
                self._open(stream, flags, block)
            else:
                self._block = OpenBlock(stream, flags, block)
        elif kind == frames.SETTINGS:
            self._handle_settings(flags, stream, payload)
        elif kind == frames.RST_STREAM:
            self._handle_reset(stream, payload)
        elif kind == frames.CONTINUATION:
            self._handle_continuation(flags, stream, payload)
        elif kind == frames.PUSH_PROMISE:
            raise ConnectionFault(frames.PROTOCOL_ERROR, "a client promised something")
        else:  # PRIORITY, GOAWAY (its sender opens no more streams, and closes), unknown kinds
            self._spend(1)

    def _handle_continuation(self, flags: int, stream: bytes, payload: bytes) -> None:
        block = self._block
        if block is None or stream != block.stream:
            raise ConnectionFault(frames.PROTOCOL_ERROR, "unexpected continuation")
        block.add(payload)
        if flags & frames.END_HEADERS:
            self._block = None
            self._open(stream, block.flags, block.data)

    def _handle_reset(self, stream: bytes, payload: bytes) -> None:
        if stream > self.last or stream == NO_STREAM:
            raise ConnectionFault(frames.PROTOCOL_ERROR, "reset of no stream")
        if len(payload) != 4:
            raise ConnectionFault(frames.FRAME_SIZE_ERROR, "reset of another size")
        call = self._sender.calls.get(stream)
        if call is None or call.is_begun:
            self._rate_limiter.spend_late_reset(self._sender.sent_count)
        elif perf_counter_ns() - call.began_ns < RAPID_RESET_S * NS_PER_S:
            self._spend(1)
        if call is not None:
            call.cancel()

    def _handle_settings(self, flags: int, stream: bytes, payload: bytes) -> None:
        if stream != NO_STREAM:
            raise ConnectionFault(frames.PROTOCOL_ERROR, "settings of a stream")
        if len(payload) % 6 or (flags & frames.ACK and payload):
            raise ConnectionFault(frames.FRAME_SIZE_ERROR, "settings of another size")
        if flags & frames.ACK:
            return
        sender = self._sender
        self._spend(SETTINGS_COST)
        # First of all: a client goes by its new settings from our acknowledgement on.
        sender.put(frames.frame(frames.SETTINGS, frames.ACK, NO_STREAM, b""))
        for at in range(0, len(payload), 6):
            key = int.from_bytes(payload[at : at + 2], "big")
            value = int.from_bytes(payload[at + 2 : at + 6], "big")
            if key == frames.INITIAL_WINDOW_SIZE:
                self._spend(len(sender.calls) // 10)  # it changes the windows of all open calls
                sender.change_initial_window(value)
            elif key == frames.HEADER_TABLE_SIZE and value < frames.TABLE_BYTES_DEFAULT:
                sender.forget_table()

    def _spend(self, cost: int) -> None:
        """Take note of a frame that brings nobody forward.  Raises: ConnectionFault."""
        self._rate_limiter.spend(cost, self._sender.sent_count)

    def _track_deadlines(self) -> None:
        """Note the deadlines of calls that came just now and wait."""
        timed, self._timed = self._timed, []
        for call in timed:
            timeout_ns = call.head.timeout_ns
            if not call.is_over and timeout_ns is not None:
                self._server.deadlines.add(call, timeout_ns)
