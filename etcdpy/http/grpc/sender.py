"""Sender: the way out that all calls of a connection share.

What is made in one turn of the loop leaves in one write.  Short answers go into it at once; what is
long, or has no window, waits at its call, and the calls that have something to send take turns,
frame by frame, while the client reads: so an event or a keep-alive passes a large answer, and the
transport never holds much that could not be passed.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final

from etcdpy.http.acceptor import ConnectionInfo
from etcdpy.http.grpc.admission import Admission
from etcdpy.http.http2 import frames
from etcdpy.http.http2.frames import FRAME_BYTES_MAX, WINDOW_DEFAULT, WINDOW_MAX, ConnectionFault
from etcdpy.http.http2.hpack import literal

if TYPE_CHECKING:
    from etcdpy.http.grpc.calls import Call
    from etcdpy.http.grpc.server import GrpcServer

#: Pieces that are gathered before a write: more of them are no fewer wakings of a client.
_PARTS_MAX: Final = 64
#: What one connection sends of long answers before others have their turn of the loop.
_TURN_BYTES_MAX: Final = 256 * 1024

# ":status: 200" and "content-type: application/grpc", then "grpc-status: 0": written out, and put
# into the client's table, where they are found by a byte each from then on.
_HEAD_NEW: Final = b"\x88\x5f\x10application/grpc"
_HEAD_ALONE: Final = b"\x88\xbe"  # while the status has not been put there
HEAD_KNOWN: Final = b"\x88\xbf"
_OK_NEW: Final = b"\x40\x0bgrpc-status\x010"
OK_KNOWN: Final = b"\xbe"
# The same for a client that keeps no table.
_HEAD_PLAIN: Final = b"\x88" + literal(b"content-type", b"application/grpc")
_OK_PLAIN: Final = literal(b"grpc-status", b"0")
_NO_TABLE: Final = b"\x20"  # its size is nought from here on


class Sender:
    """Gathers what a connection sends, and counts what it may send."""

    __slots__ = (
        "_head_block",
        "_is_flush_due",
        "_is_in_pieces",
        "_keeps_table",
        "_ok_block",
        "_parts",
        "_server",
        "_table_notice",
        "_urgent",
        "admission",
        "buffered_bytes",
        "calls",
        "certificate_names",
        "dispatched_count",
        "has_fast_path",
        "has_rest",
        "initial_window",
        "is_draining",
        "is_tls",
        "is_writing_paused",
        "message_bytes_max",
        "ready",
        "sent_count",
        "transport",
        "unread_bytes",
        "window",
    )

    def __init__(self, server: "GrpcServer", info: ConnectionInfo) -> None:
        self._server = server
        self.message_bytes_max = server.limits.message_bytes_max
        self.certificate_names = info.certificate_names
        self.is_tls = info.is_tls
        self._parts: list[bytes | memoryview] = []
        self._is_in_pieces = False  # of a long answer, which is not to be copied again
        self._is_flush_due = False
        self.transport: asyncio.Transport | None = None
        self.calls: dict[bytes, Call] = {}  # by the four bytes of the stream's number
        self.ready: OrderedDict[bytes, Call] = OrderedDict()  # have data and a window, by turns
        self._urgent: OrderedDict[bytes, None] = OrderedDict()  # those with a short stream message
        self.admission = Admission()
        self.is_writing_paused = False  # the client does not read
        self.is_draining = False  # to be closed when nothing is owed any more
        self.has_rest = False  # there are frames that had to wait, maybe with calls
        self.window = WINDOW_DEFAULT
        self.initial_window = WINDOW_DEFAULT
        self.sent_count = 0  # answers and frames that were worth a client's frames
        self.dispatched_count = 0  # messages that were given to their methods
        self.buffered_bytes = 0  # of answers that wait here
        self.unread_bytes = 0  # of requests that are not whole, or not taken yet
        self._keeps_table = True
        self._table_notice = b""
        self._head_block = _HEAD_NEW
        self._ok_block = _OK_NEW
        self.has_fast_path = False  # the client's table has both of our fields, and it reads

    # Writes

    def put(self, data: bytes) -> None:
        """Send bytes with all else of this turn: one write wakes a client once."""
        self._parts.append(data)
        self.flush_soon()

    def flush_soon(self) -> None:
        """Have `flush` called at the end of the loop's turn."""
        if not self._is_flush_due:
            self._is_flush_due = True
            self._server.flush_soon(self)

    def flush(self) -> None:
        """Write what was gathered, and what waits at the calls."""
        if self.ready:
            self._send_ready()
        self._is_flush_due = False
        self.write_gathered()
        if self.ready and self.window > 0 and not self.is_writing_paused:
            self.flush_soon()
        if self.is_draining and not self.has_pending_request and self.transport is not None:
            self.transport.close()

    @property
    def has_pending_request(self) -> bool:
        """Whether a client has sent all of a call that is not answered, or may have.

        An ordinary HTTP request counts from its head on, as it does over HTTP/1.
        """
        calls = self.calls.values()
        return self.has_rest or any(
            (call.is_input_over and not call.method.is_endless) or call.head.http_fields is not None
            for call in calls
        )

    def write_gathered(self) -> None:
        """Write what was gathered so far."""
        if not self._parts:
            return
        parts, self._parts = self._parts, []
        is_in_pieces, self._is_in_pieces = self._is_in_pieces, False
        transport = self.transport
        if transport is None or transport.is_closing():
            return
        if is_in_pieces and not self.is_tls:  # there each piece would be a record of its own
            self._server.sent_bytes += sum(map(len, parts))
            transport.writelines(parts)
        else:
            data = b"".join(parts)
            self._server.sent_bytes += len(data)
            transport.write(data)

    def soon(self, what: Callable[[], None]) -> None:
        """Have something done in the loop's next turn."""
        self._server.soon(what)

    def queue(self, call: "Call") -> None:
        """Let a call have its turns: it has something to send, and a window for it."""
        self.ready[call.stream] = call
        if call.method.is_stream and call.waiting_bytes <= FRAME_BYTES_MAX:
            self._urgent[call.stream] = None
        self.flush_soon()

    def unqueue(self, stream: bytes) -> None:
        """Take a call out of the send order."""
        self.ready.pop(stream, None)
        self._urgent.pop(stream, None)

    def _send_ready(self) -> None:
        """Send a frame of each call that is ready, again and again.

        Every other frame is for urgent calls: otherwise an event or a keep-alive would wait for
        one frame of each of a thousand responses.
        """
        left_bytes, is_urgent = _TURN_BYTES_MAX, False
        while self.ready and self.window > 0 and not self.is_writing_paused and left_bytes > 0:
            is_urgent = bool(self._urgent) and not is_urgent
            stream = next(iter(self._urgent)) if is_urgent else next(iter(self.ready))
            call = self.ready[stream]
            self.unqueue(stream)
            left_bytes -= call.send_frame(min(self.window, FRAME_BYTES_MAX))
            if len(self._parts) >= _PARTS_MAX:
                self.write_gathered()

    def put_data(self, stream: bytes, pieces: list[bytes | memoryview], size: int) -> None:
        """Send one frame of an answer."""
        self.window -= size
        head = b"".join([size.to_bytes(3, "big"), b"\x00\x00", stream])
        self._parts.append(head)
        self._parts += pieces
        self._is_in_pieces = self._is_in_pieces or size > 1024

    # What the transport says

    def pause_writing(self) -> None:
        """Hear that the client does not read."""
        self.is_writing_paused = True
        self.has_fast_path = False

    def resume_writing(self) -> None:
        """Hear that it reads again."""
        self.is_writing_paused = False
        self.has_fast_path = self._ok_block is OK_KNOWN
        if self.ready:
            # Not at once: the transport would be full again before the event loop has read from
            # it, and keep-alives and pings would wait until all responses are sent.
            self.soon(partial(self.soon, self.flush_soon))

    # The client's table

    def take_head_block(self) -> bytes:
        """Return the block that begins an answer, and note what it does to the client's table."""
        block = self._table_notice + self._head_block
        self._table_notice = b""
        if self._head_block is _HEAD_NEW:
            self._head_block = _HEAD_ALONE
        return block

    def take_ok_block(self) -> bytes:
        """Return the block that ends an answer well, which has begun with `take_head_block`."""
        block = self._table_notice + self._ok_block
        self._table_notice = b""
        if self._ok_block is _OK_NEW:
            self._ok_block = OK_KNOWN
            self._head_block = HEAD_KNOWN
            self.has_fast_path = not self.is_writing_paused
        return block

    def take_block(self, block: bytes) -> bytes:
        """Return a block that leaves the client's table alone, with what has to be said of it."""
        notice, self._table_notice = self._table_notice, b""
        return notice + block

    def forget_table(self) -> None:
        """Use the client's table no more: it wants a smaller one."""
        if self._keeps_table:
            self._keeps_table = self.has_fast_path = False
            self._head_block = _HEAD_PLAIN
            self._ok_block = _OK_PLAIN
            self._table_notice = _NO_TABLE

    # Windows

    def open_window(self, size: int) -> None:
        """Hear that the client takes `size` bytes more on all streams together."""
        self.window += size
        if self.window > WINDOW_MAX:
            raise ConnectionFault(frames.FLOW_CONTROL_ERROR, "window too large")
        if self.ready:
            self.flush_soon()

    def drop_queued(self) -> None:
        """Send nothing more of the responses that wait."""
        self.ready.clear()
        self._urgent.clear()

    def change_initial_window(self, size: int) -> None:
        """Hear how much may be sent on a stream at first, which holds for open ones too."""
        if size > WINDOW_MAX:
            raise ConnectionFault(frames.FLOW_CONTROL_ERROR, "window too large")
        more, self.initial_window = size - self.initial_window, size
        for call in list(self.calls.values()):
            call.open_window(more)
