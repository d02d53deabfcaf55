"""Clocks: this machine's, and how far those of the other members are from it.

Nothing here depends on them but keys that expire: whoever proposes a write brings the time along,
and the leader's says what has expired.  So a clock that is wrong makes keys live too long or too
short, and is said.
Source: spec/v2/cluster.md section 8, spec/v2/members.md section 6.
"""

import calendar
import logging
import time
from collections.abc import Callable

from etcdpy.base.durations import NS_PER_S, format_duration
from etcdpy.base.gojson.writer import format_time
from etcdpy.peers.transport import PeerTransport
from etcdpy.tree.tree import EXPIRATION_NS_MIN

log = logging.getLogger("etcdpy.rafthttp")
own_log = logging.getLogger("etcdpy.etcdserver")

#: No clock that is right shows an earlier time: the beginning of the year of this release.
RELEASED_NS = calendar.timegm((2026, 1, 1, 0, 0, 0)) * NS_PER_S

#: A larger difference is said; etcd's number.
DIFFERENCE_MAX_NS = 1_000_000_000
#: How often; etcd's number too.
WARNING_INTERVAL_NS = 30_000_000_000


def steady_ns() -> int:
    """Return a time that nobody sets; where there is one, that goes on while the machine sleeps."""
    return time.clock_gettime_ns(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


class WallClock:
    """This machine's clock, as commands carry it.

    The tree takes an expiration before 2000 for none, and has to, since logs were applied so.  A
    machine without a battery begins in 1970: such a clock is read as 30 years ahead until it is
    set, since what expires goes by differences alone.
    """

    def __init__(
        self,
        wall_ns: Callable[[], int] = time.time_ns,
        steady_ns: Callable[[], int] = steady_ns,
    ) -> None:
        self._wall_ns = wall_ns
        self._steady_ns = steady_ns
        self._ahead_ns = 0  # of the machine's clock
        self._ahead_since_ns = 0  # the clock less the steady one, when that was last found right
        self._checked_ns = wall_ns() - steady_ns()  # the same when `look` was last called
        self._is_off = False

    def now_ns(self) -> int:
        """Return the time, Unix nanoseconds, never one before 2000."""
        now_ns = self._wall_ns()
        if now_ns >= EXPIRATION_NS_MIN and not self._ahead_ns:
            return now_ns
        since_ns = now_ns - self._steady_ns()
        # One that only goes on past 2000 stays ahead: else what expires soon would in 30 years.
        if not self._ahead_ns or abs(since_ns - self._ahead_since_ns) > DIFFERENCE_MAX_NS:
            self._ahead_ns = EXPIRATION_NS_MIN if now_ns < EXPIRATION_NS_MIN else 0
        self._ahead_since_ns = since_ns
        return now_ns + self._ahead_ns

    def check(self) -> None:
        """Say that the clock has been set since the last look, and, once, that it is off."""
        began_ns = self._steady_ns()
        now_ns = self._wall_ns()
        if self._steady_ns() - began_ns > DIFFERENCE_MAX_NS // 2:
            return  # the process stood still between the two clocks
        jump_ns = now_ns - began_ns - self._checked_ns
        self._checked_ns += jump_ns
        if abs(jump_ns) > DIFFERENCE_MAX_NS:
            own_log.warning(
                "the clock of this machine was set %s by %s: keys with a TTL expire %s",
                "forward" if jump_ns > 0 else "back",
                format_duration(abs(jump_ns)),
                "sooner" if jump_ns > 0 else "later",
            )
        if now_ns < RELEASED_NS and not self._is_off:
            own_log.warning(
                "the clock of this machine is off: it shows %s, when there was no etcdpy yet;"
                " keys with a TTL expire at once when it is set",
                format_time(now_ns),
            )
        self._is_off = now_ns < RELEASED_NS


class ClockDriftMonitor:
    """Says whose clock is far from this one, by the time that the peers' pongs tell."""

    def __init__(self, transport: PeerTransport) -> None:
        self._transport = transport
        self._next_ns = 0  # before which nothing is said again

    @property
    def differences_ns(self) -> dict[int, int]:
        """How much each clock is ahead of this one, by ascending member id, where it is known."""
        return dict(
            sorted(
                (peer.member_id, peer.clock_ahead_ns)
                for peer in self._transport.peers
                if not peer.is_unknown and peer.clock_ahead_ns is not None
            )
        )

    def check(self) -> None:
        """Say the differences that are too large, unless that was done a short time ago."""
        if steady_ns() < self._next_ns:
            return
        for member_id, difference_ns in self.differences_ns.items():
            if abs(difference_ns) > DIFFERENCE_MAX_NS:
                self._next_ns = steady_ns() + WARNING_INTERVAL_NS
                log.warning(
                    "the clock difference against peer %x is too high [%s > %s]",
                    member_id,
                    format_duration(abs(difference_ns)),
                    format_duration(DIFFERENCE_MAX_NS),
                )
