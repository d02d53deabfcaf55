"""Lets lease renewals, pings and window updates pass the requests that wait for the read budget.

Header blocks must be decoded in order, so only frames of calls that are already open can pass.
"""

from struct import Struct
from typing import Final

from etcdpy.http.grpc.calls import Call
from etcdpy.http.http2.frames import DATA, HEADER_SIZE, NO_STREAM, PING, WINDOW_UPDATE

#: The most bytes of one read that may overtake, because they are handled outside the read budget.
URGENT_BYTES_MAX: Final = 4096
_unpack_header: Final = Struct(">HBBB4s").unpack_from


def is_renewal(call: Call) -> bool:
    """Return whether a call is a stream of lease renewals."""
    return call.head.path == b"/etcdserverpb.Lease/LeaseKeepAlive"


class Overtaking:
    """Follows the frame boundaries of the input that waits."""

    __slots__ = ("_calls", "_ends", "_ends_max", "_header", "_queued_bytes", "_skip_bytes")

    def __init__(self, calls: dict[bytes, Call], skip_bytes: int) -> None:
        """The first frame begins after `skip_bytes`."""
        self._calls = calls
        self._skip_bytes = skip_bytes  # the rest of the current frame
        self._header = b""  # an incomplete frame header
        # The total size of the input that was queued instead of overtaking.
        self._queued_bytes = 0
        self._ends: dict[bytes, int] = {}  # the position after each stream's last queued DATA frame
        # `_ends` is pruned when it has more entries than this.
        self._ends_max = 0

    def split(self, data: bytes, waiting_bytes: int, *, may_pass: bool) -> tuple[bytes, bytes]:
        """Split `data` into the frames that overtake the `waiting_bytes` queued, and the rest."""
        done_bytes = self._queued_bytes - waiting_bytes
        # `begin` is the offset of the first byte that is not queued yet. The previous call has
        # already queued the incomplete header.
        begin = len(self._header)
        data = self._header + data
        at = self._skip_bytes
        urgent = b""
        rest = []
        while len(data) - at >= HEADER_SIZE:
            high, low, kind, flags, stream = _unpack_header(data, at)
            stop = at + HEADER_SIZE + high * 256 + low
            # A frame can overtake only if all of it is in this read, and within the size limit.
            room_bytes = URGENT_BYTES_MAX - len(urgent)
            fits = at >= begin and stop <= min(len(data), at + room_bytes)
            if may_pass and fits and not flags and self._is_urgent(kind, stream, done_bytes):
                rest.append(data[begin:at])
                self._queued_bytes += at - begin
                urgent = urgent + data[at:stop]
                begin = stop
            elif kind == DATA and not flags & 1:  # no frame can follow END_STREAM
                self._ends[stream] = self._queued_bytes + stop - begin
            at = stop
        self._header = data[at:]
        self._skip_bytes = max(at - len(data), 0)
        self._queued_bytes += len(data) - begin
        if len(self._ends) > self._ends_max:
            self._ends = {stream: end for stream, end in self._ends.items() if end > done_bytes}
            self._ends_max = 2 * len(self._ends)
        return urgent, b"".join([*rest, data[begin:]])

    def _is_urgent(self, kind: int, stream: bytes, done_bytes: int) -> bool:
        if kind != DATA:
            is_open = stream == NO_STREAM or stream in self._calls
            return is_open and kind in (PING, WINDOW_UPDATE)
        call = self._calls.get(stream)
        return call is not None and is_renewal(call) and self._ends.get(stream, 0) <= done_bytes
