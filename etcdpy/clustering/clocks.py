"""Clocks: this machine's, and how far those of the other members are from it.

Nothing here depends on them but keys that expire: whoever proposes a write brings the time along,
and the leader's says what has expired.  So a clock that is wrong makes keys live too long or too
short, and is said.
Source: spec/v2/cluster.md section 8, spec/v2/members.md section 6.
"""

import asyncio
import calendar
import logging
import re
import time
from collections.abc import Callable

from etcdpy.base.durations import format_duration
from etcdpy.base.gojson.writer import format_time
from etcdpy.peers.client import PeerClient
from etcdpy.peers.peer import Peer
from etcdpy.peers.transport import PeerTransport
from etcdpy.tls.contexts import ClientTls
from etcdpy.tree.tree import EXPIRATION_NS_MIN

log = logging.getLogger("etcdpy.peers")
own_log = logging.getLogger("etcdpy.etcdserver")

#: No clock that is right shows an earlier time: the beginning of the year of this release.
RELEASED_NS = calendar.timegm((2026, 1, 1, 0, 0, 0)) * 1_000_000_000

#: A larger difference is said; etcd's number.
DIFFERENCE_MAX_NS = 1_000_000_000
#: How often the others are asked, and how soon after the start.
INTERVAL_S = 30.0
FIRST_S = 3.0
#: How long one of them may take to answer, and how much it may say.
TIMEOUT_S = 5.0
ANSWER_BYTES_MAX = 1024

_NOW = re.compile(rb'"Now":"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?Z"')
_NS_PER_S = 1_000_000_000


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
        self._looked_ns = wall_ns() - steady_ns()  # the same when `look` was last called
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

    def look(self) -> None:
        """Say that the clock has been set since the last look, and, once, that it is off."""
        began_ns = self._steady_ns()
        now_ns = self._wall_ns()
        if self._steady_ns() - began_ns > DIFFERENCE_MAX_NS // 2:
            return  # the process stood still between the two clocks
        jump_ns = now_ns - began_ns - self._looked_ns
        self._looked_ns += jump_ns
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


class ClockWatch:
    """Asks each peer for its time, again and again; `start`, then `stop`, once each.

    `differences_ns` is by member id, of those that have answered when last asked: how much the
    other's clock is ahead of this one's, give or take half of the time that the answer took.
    """

    def __init__(
        self,
        transport: PeerTransport,
        tls: ClientTls | None,
        now_ns: Callable[[], int],
    ) -> None:
        self.differences_ns: dict[int, int] = {}
        self._transport = transport
        self._tls = tls
        self._now_ns = now_ns
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        """Begin to ask."""
        self._task = asyncio.get_running_loop().create_task(self._run())

    async def stop(self) -> None:
        """End it; harmless when it never began."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)

    async def _run(self) -> None:
        await asyncio.sleep(FIRST_S)
        async with PeerClient(self._tls, TIMEOUT_S) as client:
            while True:
                peers = [peer for peer in self._transport.peers if not peer.is_guest]
                found = await asyncio.gather(*(self._ask(client, peer) for peer in peers))
                self.differences_ns = {
                    peer.member_id: difference_ns
                    for peer, difference_ns in zip(peers, found, strict=True)
                    if difference_ns is not None
                }
                self._say()
                await asyncio.sleep(INTERVAL_S)

    async def _ask(self, client: PeerClient, peer: Peer) -> int | None:
        """Return how far a peer's clock is ahead, None when it does not tell."""
        asked_ns = self._now_ns()
        url = f"{peer.current_url}/raft/probing"
        answer = await client.find(url, TIMEOUT_S, ANSWER_BYTES_MAX)
        answered_ns = self._now_ns()
        theirs_ns = find_time(answer or b"")  # that it is not reached is the transport's to say
        return None if theirs_ns is None else theirs_ns - (asked_ns + answered_ns) // 2

    def _say(self) -> None:
        for member_id, difference_ns in sorted(self.differences_ns.items()):
            if abs(difference_ns) > DIFFERENCE_MAX_NS:
                log.warning(
                    "the clock difference against peer %x is too high [%s > %s]",
                    member_id,
                    format_duration(abs(difference_ns)),
                    format_duration(DIFFERENCE_MAX_NS),
                )


def find_time(answer: bytes) -> int | None:
    """Return the time that a peer's answer tells, Unix nanoseconds, None if it tells none."""
    match = _NOW.search(answer)
    if match is None:
        return None
    try:
        second = calendar.timegm(time.strptime(match[1].decode(), "%Y-%m-%dT%H:%M:%S"))
    except ValueError:
        return None
    return second * _NS_PER_S + int((match[2] or b"").ljust(9, b"0"))
