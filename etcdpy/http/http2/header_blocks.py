"""Header blocks that have padding or a priority, or that span several frames.

Few clients send these. The frame reader handles the common case itself.

Source: RFC 9113 sections 6.2, 6.3 and 6.10.
"""

from typing import Final

from etcdpy.http.http2 import frames
from etcdpy.http.http2.frames import Http2ConnectionError
from etcdpy.http.http2.hpack import FIELDS_BYTES_MAX

#: Twice as many frames as the largest header list needs. The limit is low because each frame causes
#: a copy of the block received so far.
CONTINUATIONS_MAX: Final = 8


def strip(flags: int, payload: bytes) -> bytes:
    """Return a HEADERS payload without padding and priority. Raises: Http2ConnectionError."""
    if flags & frames.PADDED:
        payload = frames.unpad(payload)
    if flags & frames.PRIORITISED:
        if len(payload) < frames.PRIORITY_SIZE:
            raise Http2ConnectionError(frames.FRAME_SIZE_ERROR, "truncated priority in HEADERS")
        payload = payload[frames.PRIORITY_SIZE :]
    return payload


class PartialHeaderBlock:
    """An incomplete header block. Only its CONTINUATION frames may arrive until it ends."""

    __slots__ = ("_count", "data", "flags", "stream")

    def __init__(self, stream: bytes, flags: int, data: bytes) -> None:
        """`flags` are the flags of the header block's first frame."""
        self.stream = stream
        self.flags = flags
        self.data = data
        self._count = 0

    def add(self, data: bytes) -> None:
        """Append the payload of a CONTINUATION frame. Raises: Http2ConnectionError."""
        self.data += data
        self._count += 1
        if self._count > CONTINUATIONS_MAX or len(self.data) > FIELDS_BYTES_MAX:
            raise Http2ConnectionError(frames.ENHANCE_YOUR_CALM, "header block too large")
