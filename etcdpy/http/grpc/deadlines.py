"""Deadlines: ends calls whose clients have waited for as long as they would.

Most calls are answered before anybody asks: a timer for each would cost more than the answer.  So
only calls that wait are noted, and looked through ten times a second; the client itself gives up on
time, whatever we do.
"""

from collections.abc import Callable
from typing import Final

from etcdpy.base.durations import NS_PER_S
from etcdpy.base.grpc_codes import Code
from etcdpy.http.grpc.calls import Call
from etcdpy.http.http2.frames import CANCEL

SWEEP_S: Final = 0.1


class Deadlines:
    """The waiting calls of all connections that have a deadline."""

    __slots__ = ("_calls", "_clock", "_is_sweep_due", "_later")

    def __init__(
        self,
        later: Callable[[float, Callable[[], None]], object],
        clock: Callable[[], float],
    ) -> None:
        """`later` is the loop's call_later, `clock` one that never goes back."""
        self._later = later
        self._clock = clock
        self._calls: list[tuple[float, Call]] = []  # with the time at which each is late
        self._is_sweep_due = False

    def add(self, call: Call, timeout_ns: int) -> None:
        """Note a call that was not answered at once."""
        self._calls.append((self._clock() + timeout_ns / NS_PER_S, call))
        self._sweep_later()

    def sweep(self) -> None:
        """End what is late, and forget what is over."""
        self._is_sweep_due = False
        now_s = self._clock()
        calls, self._calls = self._calls, []
        for until_s, call in calls:
            if call.is_over:
                continue
            if until_s > now_s:
                self._calls.append((until_s, call))
            else:
                expire(call)
        self._sweep_later()

    def _sweep_later(self) -> None:
        if self._calls and not self._is_sweep_due:
            self._is_sweep_due = True
            self._later(SWEEP_S, self.sweep)


def expire(call: Call) -> None:
    """End a call whose client does not wait any more."""
    if call.waiting_bytes:  # the middle of an answer is no place for a status
        call.reset(CANCEL)
    else:
        call.abort(Code.DEADLINE_EXCEEDED, "context deadline exceeded")
