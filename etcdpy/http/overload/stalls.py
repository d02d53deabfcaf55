"""The one rule for stalled clients, and how to tell a slow client from one that has stopped.

A client loses a request, a response or a watch stream after `STALL_S` without progress, if others
wait for the memory that it holds.

Progress belongs to the connection. Its streams are served round-robin, so one of them may get
nothing for a long time, and the socket's buffer can hold many seconds of data for a slow link.
"""

import asyncio
import logging
from collections.abc import Hashable
from time import monotonic
from typing import Final

from etcdpy.base.log_thinning import LogThinner
from etcdpy.base.system.tcp_options import count_unacknowledged

log = logging.getLogger("etcdpy.etcdserver.api.v2http")

#: TCP's retransmissions on a congested link, or a client's own pause, can take several seconds.
STALL_S: Final = 15.0
#: Progress is checked at this interval.
CHECK_S: Final = 1.0


class Stall:
    """Measures for how long a client has made no progress."""

    __slots__ = ("_progress", "_stalled_s")

    def __init__(self) -> None:
        self._progress: Hashable = None
        self._stalled_s = 0.0

    def check(self, progress: Hashable) -> float:
        """Return the seconds without progress. Call it every `CHECK_S` with a `find_stall`."""
        if progress is not None and progress == self._progress:
            self._stalled_s += CHECK_S
        else:
            self._stalled_s = 0.0
        self._progress = progress
        return self._stalled_s


class Resets:
    """Counts and logs the stalled clients that have lost one kind of memory."""

    def __init__(self, kind: str) -> None:
        """`kind` is "request", "response" or "watch stream"."""
        self.count = 0
        self._kind = kind
        self._thinner = LogThinner(log)

    def add(self, reason: str = "others need its memory") -> None:
        """Record one reset."""
        self.count += 1
        level = self._thinner.level_for(f"a stalled {self._kind}", monotonic(), logging.WARNING)
        log.log(level, "resetting a stalled %s because %s", self._kind, reason)


def count_unsent(transport: asyncio.Transport | None) -> int:
    """Return the bytes that were written to a transport and have not reached the client."""
    if transport is None or transport.is_closing():
        return 0
    sock = transport.get_extra_info("socket")
    return transport.get_write_buffer_size() + (0 if sock is None else count_unacknowledged(sock))
