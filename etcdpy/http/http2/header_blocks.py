"""Header blocks that come with padding, with a priority, or in several frames.

Few clients send such; what nearly all send is read where it comes.
Source: RFC 9113 sections 6.2, 6.3 and 6.10.
"""

from typing import Final

from etcdpy.http.http2 import frames
from etcdpy.http.http2.frames import ConnectionFault
from etcdpy.http.http2.hpack import FIELDS_BYTES_MAX

#: As many frames as the longest list of fields needs, and as many again: each is joined to those
#: before it.
CONTINUATIONS_MAX: Final = 8
_PRIORITY_BYTES: Final = 5


def strip(flags: int, payload: bytes) -> bytes:
    """Return the block that a HEADERS frame has.  Raises: ConnectionFault."""
    if flags & frames.PADDED:
        payload = frames.unpad(payload)
    if flags & frames.PRIORITISED:
        if len(payload) < _PRIORITY_BYTES:
            raise ConnectionFault(frames.FRAME_SIZE_ERROR, "short priority")
        payload = payload[_PRIORITY_BYTES:]
    return payload


class OpenBlock:
    """A block whose end has not come; nothing else may come before it."""

    __slots__ = ("_count", "data", "flags", "stream")

    def __init__(self, stream: bytes, flags: int, data: bytes) -> None:
        """`flags` are those of its first frame."""
        self.stream = stream
        self.flags = flags
        self.data = data
        self._count = 0

    def add(self, data: bytes) -> None:
        """Take a CONTINUATION frame.  Raises: ConnectionFault."""
        self.data += data
        self._count += 1
        if self._count > CONTINUATIONS_MAX or len(self.data) > FIELDS_BYTES_MAX:
            raise ConnectionFault(frames.ENHANCE_YOUR_CALM, "endless header block")
