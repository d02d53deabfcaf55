"""Encodes and decodes the checksummed frames of a peer stream.

    frame = length:u32 kind:u32 crc:u32 payload       all little-endian

Each CRC is chained from the previous one, starting from a random seed that the accepting side
chooses for the stream. A frame that is corrupt, lost, reordered, replayed or from another stream
therefore closes the stream. TCP's checksum misses one corrupt segment in 65,536, and appended
entries go straight into the receiver's log, so the cost of 2 µs per 20 kB is justified.
"""

import struct
from enum import IntEnum
from typing import Final

from zlib_ng.zlib_ng import crc32

from etcdpy.base.errors import PeerError

_HEADER: Final = struct.Struct("<III")
_COVERED: Final = struct.Struct("<II")  # the header fields that the CRC covers
HEADER_BYTES: Final = _HEADER.size

# Size limit for the payload of a PONG or GOODBYE frame.
CONTROL_BYTES_MAX = 4096


class FrameKind(IntEnum):
    """The type of a frame. The numbers are part of the wire format."""

    MESSAGES = 1  # one batch of Raft messages, encoded by `consensus.codec`
    PING = 2  # a token for PONG to echo; it can also request the peer's clock time
    PONG = 3  # from the accepting side: the ping's token, and the time if requested
    GOODBYE = 4  # from the accepting side: the reason for closing the stream
    SERVICE_MESSAGE = 5  # a message between the API services of two members, outside the Raft log


#: A complete, verified frame: its kind and payload.
Frame = tuple[FrameKind, bytes]

# Looking a member up in its enum costs as much as a function call.
MESSAGES: Final = FrameKind.MESSAGES


class FrameEncoder:
    """Encodes the frames for one direction of one stream."""

    __slots__ = ("_crc",)

    def __init__(self, seed: int) -> None:
        self._crc = seed

    def encode(self, kind: int, payload: bytes) -> bytes:
        """Return the frame header for `payload`. Frames must be written in the order encoded."""
        length = len(payload)
        self._crc = crc32(payload, crc32(_COVERED.pack(length, kind), self._crc))
        return _HEADER.pack(length, kind, self._crc)


class FrameDecoder:
    """Incrementally decodes the frames for one direction of one stream."""

    __slots__ = ("_bytes_max", "_crc", "_kinds", "_pending", "_wanted_bytes")

    def __init__(self, seed: int, kinds: frozenset[FrameKind], bytes_max: int) -> None:
        """Accept only `kinds`, with payloads up to `bytes_max`.

        The decoder buffers at most one incomplete frame plus the data of one read.
        """
        self._crc = seed
        self._kinds = {int(kind): kind for kind in kinds}
        self._bytes_max = bytes_max
        self._pending = bytearray()
        self._wanted_bytes = 0  # the size that `_pending` needs to complete a header or a frame

    @property
    def is_between_frames(self) -> bool:
        """Whether no partial frame is buffered."""
        return not self._pending

    def feed(self, data: bytes) -> list[Frame]:
        """Return the frames that `data` completes.

        Raises: PeerError at the first invalid frame.
        """
        pending = self._pending
        if not pending:
            return self._split(data)
        pending += data
        if len(pending) < self._wanted_bytes:
            return []
        self._pending = bytearray()
        return self._split(memoryview(pending))

    def _split(self, data: bytes | memoryview) -> list[Frame]:
        """Return the complete frames in `data`, and buffer the rest."""
        frames = []
        offset = 0
        size = len(data)
        end = HEADER_BYTES
        while end <= size:
            length, number, crc = _HEADER.unpack_from(data, offset)
            if length > self._bytes_max:
                raise PeerError(f"a frame of {length} bytes exceeds the limit of {self._bytes_max}")
            kind = self._kinds.get(number)
            if kind is None:
                raise PeerError(f"unexpected frame kind {number}")
            end += length
            if end > size:
                break
            payload = bytes(data[end - length : end])
            self._crc = crc32(payload, crc32(data[offset : offset + _COVERED.size], self._crc))
            if crc != self._crc:
                raise PeerError("frame checksum mismatch")
            frames.append((kind, payload))
            offset, end = end, end + HEADER_BYTES
        if offset < size:
            self._pending += data[offset:]
            self._wanted_bytes = end - offset
        return frames
