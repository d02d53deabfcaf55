"""The frames of a peer stream: bytes in, whole and checked frames out.

    frame = length:u32 kind:u32 crc:u32 payload       all little-endian

Each CRC begins with the one before it, the first with the seed that the acceptor drew for this
stream: a frame that is damaged, lost, moved, of another stream or played twice ends the stream.
TCP's own checksum lets one damaged segment in 65,536 through, and what an append carries is
written to another member's log as it comes; 16 µs for 20 kB are a fair price.
"""

import struct
from enum import IntEnum
from typing import NamedTuple
from zlib import crc32

from etcdpy.base.errors import PeerError

_HEAD = struct.Struct("<III")
_COVERED = struct.Struct("<II")  # of the head, by the CRC
HEAD_BYTES = _HEAD.size

# What the accepting side answers is short; see FrameKind.
CONTROL_BYTES_MAX = 4096


class FrameKind(IntEnum):
    """What a frame holds; the numbers are a wire format."""

    MESSAGES = 1  # one batch, as the codec of consensus packs it
    PING = 2  # a token, which may ask for the time
    PONG = 3  # the token of the ping, and that time; from the accepting side
    GOODBYE = 4  # why the accepting side ends the stream, from it
    NOTE = 5  # what the services of two members have to say to each other, outside the log


class Frame(NamedTuple):
    """One frame that was received whole."""

    kind: FrameKind
    payload: bytes


class FrameEncoder:
    """Makes the frames of one direction of one stream."""

    __slots__ = ("_crc",)

    def __init__(self, seed: int) -> None:
        self._crc = seed

    def encode(self, kind: int, payload: bytes) -> bytes:
        """Return the head for `payload`, which must be the next to be written."""
        length = len(payload)
        self._crc = crc32(payload, crc32(_COVERED.pack(length, kind), self._crc))
        return _HEAD.pack(length, kind, self._crc)


class FrameDecoder:
    """Takes what arrives in one direction of one stream, in whatever pieces."""

    __slots__ = ("_bytes_max", "_crc", "_kinds", "_pending")

    def __init__(self, seed: int, kinds: frozenset[FrameKind], bytes_max: int) -> None:
        """Accept `kinds` only, of payloads up to `bytes_max`; that much may be held, and a read."""
        self._crc = seed
        self._kinds = {int(kind): kind for kind in kinds}
        self._bytes_max = bytes_max
        self._pending = bytearray()

    @property
    def is_between_frames(self) -> bool:
        """Whether no part of a frame waits for its rest."""
        return not self._pending

    def feed(self, data: bytes) -> list[Frame]:
        """Return the frames that `data` completes.

        Raises: PeerError at the first thing that is no frame of this stream.
        """
        pending = self._pending
        if pending:
            pending += data
            frames, offset = self._split(memoryview(pending))
            if offset:
                self._pending = pending[offset:]
            return frames
        frames, offset = self._split(memoryview(data))
        if offset != len(data):
            pending += data[offset:]
        return frames

    def _split(self, data: memoryview) -> tuple[list[Frame], int]:
        frames = []
        offset, size = 0, len(data)
        while size - offset >= HEAD_BYTES:
            length, kind, crc = _HEAD.unpack_from(data, offset)
            if length > self._bytes_max:
                raise PeerError(f"a frame of {length} bytes, more than {self._bytes_max}")
            if kind not in self._kinds:
                raise PeerError(f"a frame of kind {kind}")
            start = offset + HEAD_BYTES
            if start + length > size:
                break
            payload = bytes(data[start : start + length])
            self._crc = crc32(payload, crc32(_COVERED.pack(length, kind), self._crc))
            if crc != self._crc:
                raise PeerError("a frame whose checksum does not follow from the last one")
            offset = start + length
            frames.append(Frame(self._kinds[kind], payload))
        return frames, offset
