"""PingPolicy: how often a client may ask whether we are alive.

etcd ends the connections of those who ask too often, and clients know its words for it: they then
ask half as often.  What is sent to a client allows it another ping, since it measures the way so.
Source: spec/v3/rpc.md section 4.
"""

from typing import Final

from etcdpy.http.http2.frames import ENHANCE_YOUR_CALM, ConnectionFault

#: So often while no call is open; nobody has to know then.
IDLE_S: Final = 7200.0
#: Pings that may come too early, one after the other.
STRIKES_MAX: Final = 2


class PingPolicy:
    """Counts the pings of one connection."""

    __slots__ = ("_last_s", "_min_s", "_sent_before", "_strikes")

    def __init__(self, min_s: float) -> None:
        """`min_s` is the time between two pings that an open call allows."""
        self._min_s = min_s
        self._last_s = -IDLE_S
        self._strikes = 0
        self._sent_before = 0

    def on_ping(self, now_s: float, sent_count: int, *, has_calls: bool) -> None:
        """Take note of a ping.  Raises: ConnectionFault."""
        last_s, self._last_s = self._last_s, now_s
        if sent_count != self._sent_before:
            self._sent_before = sent_count
            self._strikes = 0
        elif now_s - last_s < (self._min_s if has_calls else IDLE_S):
            self._strikes += 1
            if self._strikes > STRIKES_MAX:
                raise ConnectionFault(ENHANCE_YOUR_CALM, "too_many_pings")
