"""Lets the link proxy hold back the messages that the accepting side of a peer stream sends.

A stream carries messages in both directions, so a member whose outgoing link is cut could still use
the connection that its peer opened. This module parses the frames, holds back the messages and
passes on the responses to pings. It recomputes the checksums, because each depends on the previous
one. In a WebSocket, it unwraps the binary messages first, and wraps each frame again.
"""

import re

from websockets.frames import Frame, Opcode

from etcdpy.cluster.peers.frames import FrameDecoder, FrameEncoder, FrameKind

FRAME_BYTES_MAX = 1 << 27
#: The most bytes that are held during a cut. Further messages are dropped.
HELD_BYTES_MAX = 1 << 20

_ACCEPTANCE = re.compile(
    rb"HTTP/1\.1 101 .*\r\nx-etcdpy-stream: *([0-9a-f]+)\r\n", re.IGNORECASE | re.DOTALL
)
_ALL_ONES = 0xFFFFFFFF
_PIECE_BYTES = 32 << 10


class AcceptorStream:
    """The bytes from the accepting side of one stream."""

    def __init__(self) -> None:
        self.message_count = 0  # message frames seen so far
        self._head = b""
        self._decoder: FrameDecoder | None = None
        self._encoder = FrameEncoder(0)
        self._is_refusal = self._is_websocket = False
        self._wrapped = bytearray()
        self._held: list[bytes] = []
        self._held_bytes = 0

    def take(self, data: bytes, *, is_held: bool = False) -> bytes:
        """Return the bytes to forward now. With `is_held`, messages are held back."""
        if self._is_refusal:
            return data
        passing = b""
        if self._decoder is None:
            self._head += data
            head, end, data = self._head.partition(b"\r\n\r\n")
            if not end:
                return b""
            passing = head + end
            found = _ACCEPTANCE.match(passing)
            if found is None:
                self._is_refusal = True
                return passing + data
            seed = int(found[1], 16) ^ _ALL_ONES
            self._decoder = FrameDecoder(seed, frozenset(FrameKind), FRAME_BYTES_MAX)
            self._encoder = FrameEncoder(seed)
            self._is_websocket = b"\r\nsec-websocket-accept:" in passing.lower()
        data, control = self._unwrap(data) if self._is_websocket else (data, b"")
        for kind, payload in self._decoder.feed(data):
            self.message_count += kind is FrameKind.MESSAGES
            if kind is not FrameKind.MESSAGES or not is_held:
                passing += self._encode(kind, payload)
            elif self._held_bytes < HELD_BYTES_MAX:
                self._held.append(payload)
                self._held_bytes += len(payload)
        return passing + control

    def _unwrap(self, data: bytes) -> tuple[bytes, bytes]:
        """Return the content of the binary messages that `data` completes, and the other ones."""
        wrapped = self._wrapped
        content = b""
        control = b""
        wrapped += data
        while len(wrapped) >= 2:
            start = {126: 4, 127: 10}.get(wrapped[1], 2)
            end = start + (int.from_bytes(wrapped[2:start]) if start > 2 else wrapped[1])
            if len(wrapped) < end:
                break
            if wrapped[0] & 0xF == Opcode.BINARY:
                content += wrapped[start:end]
            else:
                control += wrapped[:end]
            del wrapped[:end]
        return content, control

    def _encode(self, kind: FrameKind, payload: bytes) -> bytes:
        data = self._encoder.encode(kind, payload) + payload
        if not self._is_websocket:
            return data
        pieces = (data[at : at + _PIECE_BYTES] for at in range(0, len(data), _PIECE_BYTES))
        return b"".join(Frame(Opcode.BINARY, piece).serialize(mask=False) for piece in pieces)

    def release(self) -> bytes:
        """Return the held messages and clear the buffer."""
        held, self._held, self._held_bytes = self._held, [], 0
        return b"".join(self._encode(FrameKind.MESSAGES, payload) for payload in held)
