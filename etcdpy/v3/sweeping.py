"""KeysSweeper: removes what compactions have given up, in slices, while clients are served.

The state machine has no clock: how long others have in between is decided here.
"""

from collections.abc import Callable
from time import perf_counter_ns, time
from typing import Final

from etcdpy.mvcc.machine import Keys
from etcdpy.v3.loop import Timer
from etcdpy.v3.quota import KeysSize

#: Changes in one slice: about a millisecond.
SLICE_CHANGES: Final = 500
#: How long the loop is left to others between two slices.
PAUSE_S: Final = 0.004


class KeysSweeper:
    """Sweeps the keys of one member; on its loop."""

    def __init__(self, keys: Keys, later: Callable[[float, Callable[[], None]], Timer]) -> None:
        """`later` calls back after so many seconds."""
        self._keys = keys
        self._later = later
        self.size = KeysSize(keys)
        self._timer: Timer | None = None
        self._waiting: list[Callable[[], None]] = []
        self._began_ns = 0  # with what is being swept, 0 while nothing is

    def look(self) -> None:
        """Begin, if there is something to sweep and nothing begun."""
        if self._timer is None and not self._keys.sweeper.is_done:
            self._timer = self._later(PAUSE_S, self._sweep)

    def when_done(self, call_back: Callable[[], None]) -> None:
        """Call back once nothing is left that could go now."""
        if self._keys.sweeper.is_done:
            call_back()
        else:
            self._waiting.append(call_back)
            self.look()

    def stop(self) -> None:
        """Leave the rest to the next start."""
        if self._timer is not None:
            self._timer.cancel()

    def _sweep(self) -> None:
        self._timer = None
        self.size.look()
        figures, began_ns = self._keys.figures, perf_counter_ns()
        self._began_ns = self._began_ns or began_ns
        figures.compacted_count += self._keys.sweeper.sweep(SLICE_CHANGES)
        now_ns = perf_counter_ns()
        figures.pauses.observe(now_ns - began_ns)
        if self._keys.sweeper.is_done:
            figures.compactions.observe(now_ns - self._began_ns)
            figures.compacted_s = time()
            self._began_ns = 0
            waiting, self._waiting = self._waiting, []
            for call_back in waiting:
                call_back()
        self.look()
