"""A gRPC connection with no more than a load needs: calls go out, frames are counted.

Its windows are wide open and it decodes no head, so that a call costs it a few microseconds.
"""

import socket

import hpack

from etcdpy.http.http2 import frames
from etcdpy.http.http2.frames import FRAME_BYTES_MAX, NO_STREAM, WINDOW_DEFAULT, WINDOW_MAX, frame
from tests.harness.process import ServerError

PORTION_BYTES = 64 * 1024
GREETING = (
    frames.PREFACE
    + frames.settings({frames.INITIAL_WINDOW_SIZE: WINDOW_MAX})
    + frames.window_update(NO_STREAM, WINDOW_MAX - WINDOW_DEFAULT)
)


class BareConnection:
    """Calls one method, a call at a time; `data` is what has come of the answer's messages."""

    def __init__(self, port: int, path: str, source: str = "") -> None:
        """Connect, from the loopback address `source` if one is given."""
        # A bound socket cannot share its port, so rounds of 10,000 would use up all ports.
        address = (source, 0) if source else None
        self.socket = socket.create_connection(("127.0.0.1", port), source_address=address)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.sendall(GREETING)
        self.data: list[bytes] = []
        self._unread = b""
        self._stream = -1
        fields = {":method": "POST", ":scheme": "http", ":path": path, ":authority": "bench"}
        fields |= {"content-type": "application/grpc", "te": "trailers"}
        encoder = hpack.Encoder()
        self._head = encoder.encode(fields, huffman=False)
        self._known_head = encoder.encode(fields)

    def call(self, messages: bytes, *, is_last: bool = True) -> None:
        """Begin a call with packed messages, which fit into a frame."""
        assert len(messages) <= FRAME_BYTES_MAX
        self._stream += 2
        self.data = []
        stream = self._stream.to_bytes(4, "big")
        self.socket.sendall(
            frame(frames.HEADERS, frames.END_HEADERS, stream, self._head)
            + frame(frames.DATA, frames.END_STREAM if is_last else 0, stream, messages)
        )
        self._head = self._known_head

    def take(self, received: bytes) -> bool:
        """Take what the socket has brought; tell whether the call has ended."""
        if not received:
            raise ServerError("the connection was closed")
        data = self._unread + received
        at = 0
        has_ended = False
        while at + 9 <= len(data):
            end = at + 9 + int.from_bytes(data[at : at + 3], "big")
            if end > len(data):
                break
            kind = data[at + 3]
            flags = data[at + 4]
            if kind == frames.DATA:
                self.data.append(data[at + 9 : end])
            elif kind == frames.HEADERS and flags & frames.END_STREAM:
                has_ended = True
            elif kind == frames.SETTINGS and not flags & frames.ACK:
                self.socket.sendall(frame(frames.SETTINGS, frames.ACK, NO_STREAM, b""))
            at = end
        self._unread = data[at:]
        return has_ended
