"""Lets the link proxy hold back the messages that the accepting side of a peer stream sends.

A stream carries messages in both directions, so a member whose outgoing link is cut could still use
the connection that its peer opened. This module parses the frames, holds back the messages and
passes on the responses to pings. It recomputes the checksums, because each depends on the previous
one.
"""

import re

from etcdpy.cluster.peers.frames import FrameDecoder, FrameEncoder, FrameKind

FRAME_BYTES_MAX = 1 << 27
#: The most bytes that are held during a cut. Further messages are dropped.
HELD_BYTES_MAX = 1 << 20

_ACCEPTANCE = re.compile(
    rb"HTTP/1\.1 101 .*\r\nx-etcdpy-stream: *([0-9a-f]+)\r\n", re.IGNORECASE | re.DOTALL
)
_ALL_ONES = 0xFFFFFFFF


class AcceptorStream:
    """The bytes from the accepting side of one stream."""

    def __init__(self) -> None:
        self.message_count = 0  # message frames seen so far
        self._head = b""
        self._decoder: FrameDecoder | None = None
        self._encoder = FrameEncoder(0)
        self._is_refusal = False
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
        for kind, payload in self._decoder.feed(data):
            self.message_count += kind is FrameKind.MESSAGES
            if kind is not FrameKind.MESSAGES or not is_held:
                passing += self._encoder.encode(kind, payload) + payload
            elif self._held_bytes < HELD_BYTES_MAX:
                self._held.append(payload)
                self._held_bytes += len(payload)
        return passing

    def release(self) -> bytes:
        """Return the held messages and clear the buffer."""
        held, self._held, self._held_bytes = self._held, [], 0
        return b"".join(
            self._encoder.encode(FrameKind.MESSAGES, payload) + payload for payload in held
        )
