"""Patience: what a client may send that brings nobody forward, before its connection is ended.

Each such frame is cheap, and its sender pays as much as we do; but some cost more here than there
(a new window is told to every open call, a call that is given up at once may have been proposed),
and none of them waits for an answer that would slow its sender down.  What clients really send
comes with calls and answers, or seldom: Go's asks by a window update and a ping before nearly every
request how fast the way is.  So a client earns frames by the answers that it takes.

Such frames also come once per stream, so a client with many open streams may send more at once.
"""

from collections.abc import Callable
from typing import Final

from etcdpy.http.http2.frames import ENHANCE_YOUR_CALM, ConnectionFault

#: Frames that a client may send at once without making progress.
FRAMES_MAX: Final = 10_000
#: And so many more for each stream that it had open at the same time: all may end together.
FRAMES_PER_STREAM: Final = 4
#: And in each second after that: a hundredth of what a core can read.
FRAMES_PER_S: Final = 1_000
#: What comes with one answer, or with one frame of it: an update of each window, a ping, an empty
#: frame at the end, and as much again.
FRAMES_PER_RESPONSE: Final = 10

#: To cancel a call that has waited this long is no rapid reset: the stream limit bounds the rate.
RAPID_RESET_S: Final = 1.0

#: Of new settings, in such frames: nobody changes them more than a few times.
SETTINGS_COST: Final = 100
#: A smaller window update lets us send less than it costs.
UPDATE_BYTES_MIN: Final = 1_000


class FrameRateLimiter:
    """What is left of it for one connection."""

    __slots__ = ("_clock", "_free_resets", "_left", "_seen_s", "_sent_before", "streams_peak")

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._seen_s = clock()
        self._left = float(FRAMES_MAX)
        self._sent_before = 0
        self._free_resets = 0
        self.streams_peak = 0

    def raise_peak(self) -> None:
        """Note that one more stream is open than ever before on this connection."""
        self.streams_peak += 1
        self._left += FRAMES_PER_STREAM

    def spend_late_reset(self, sent_count: int) -> None:
        """Note the reset of a stream that was responded to; one is free for each response.

        Raises: ConnectionFault.
        """
        if self._free_resets < sent_count:
            self._free_resets += 1
        else:
            self.spend(1, sent_count)

    def spend(self, cost: int, sent_count: int) -> None:
        """Take note of a frame for nothing; `sent_count` frames of answers have been sent.

        Raises: ConnectionFault.
        """
        self._left -= cost
        if self._left >= 0:
            return
        now_s = self._clock()
        left = self._left + (now_s - self._seen_s) * FRAMES_PER_S
        left += (sent_count - self._sent_before) * FRAMES_PER_RESPONSE
        self._left = min(left, float(FRAMES_MAX + FRAMES_PER_STREAM * self.streams_peak))
        self._seen_s = now_s
        self._sent_before = sent_count
        if self._left < 0:
            raise ConnectionFault(ENHANCE_YOUR_CALM, "too many frames for nothing")
