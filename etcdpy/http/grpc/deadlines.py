"""Ends calls whose deadline (`grpc-timeout`) has passed.

Most calls get their response immediately, and a timer would cost more than the response. So only
their stream IDs are recorded, and the calls that still wait are checked ten times a second. That is
precise enough, because the client enforces its own deadline.
"""

from collections.abc import Callable
from typing import Final

from etcdpy.base.go.durations import NS_PER_S
from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.calls import Call
from etcdpy.http.http2.frames import CANCEL

SWEEP_INTERVAL_S: Final = 0.1


class Deadlines:
    """The waiting calls of all connections that have a deadline."""

    __slots__ = ("_calls", "_clock", "_is_sweep_due", "_later", "_new")

    def __init__(
        self,
        later: Callable[[float, Callable[[], None]], object],
        clock: Callable[[], float],
    ) -> None:
        """`later` is the event loop's `call_later`, and `clock` is a monotonic clock."""
        self._later = later
        self._clock = clock
        self._calls: list[tuple[float, Call]] = []  # each with its deadline
        # The arrival time, calls and streams of each `add` since the last sweep.
        self._new: list[tuple[float, dict[bytes, Call], list[bytes]]] = []
        self._is_sweep_due = False

    def add(self, calls: dict[bytes, Call], streams: list[bytes], waited_ns: int) -> None:
        """Track the `streams` among a connection's `calls` that arrived `waited_ns` ago."""
        self._new.append((self._clock() - waited_ns / NS_PER_S, calls, streams))
        if not self._is_sweep_due:
            self._sweep_later()

    def sweep(self) -> None:
        """End the calls whose deadline has passed, and drop those that have finished."""
        self._is_sweep_due = False
        now_s = self._clock()
        calls, self._calls = self._calls, []
        new, self._new = self._new, []
        for began_s, open_calls, streams in new:
            for stream in streams:
                if stream in open_calls:
                    call = open_calls[stream]
                    calls.append((began_s + (call.head.timeout_ns or 0) / NS_PER_S, call))
        for until_s, call in calls:
            if call.is_over:
                continue
            if until_s > now_s:
                self._calls.append((until_s, call))
            else:
                expire(call)
        self._sweep_later()

    def _sweep_later(self) -> None:
        if (self._calls or self._new) and not self._is_sweep_due:
            self._is_sweep_due = True
            self._later(SWEEP_INTERVAL_S, self.sweep)


def expire(call: Call) -> None:
    """End a call whose deadline has passed."""
    if call.waiting_bytes:  # trailers cannot be sent in the middle of a message
        call.reset(CANCEL)
    else:
        call.abort(Code.DEADLINE_EXCEEDED, "context deadline exceeded")
