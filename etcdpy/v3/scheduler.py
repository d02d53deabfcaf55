"""Turns: work that may take long, in slices, with a millisecond of each turn of the loop.

Whoever asks for a million keys takes seconds, and all who do so at once together take no more of a
turn than one of them.  What is short is done at once, as long as there is time in the turn.
"""

from collections import deque
from collections.abc import Callable
from time import perf_counter
from typing import Final, Protocol

#: How long a turn of the loop may be kept from others; a single slice can exceed it.
TURN_S: Final = 0.001


class Job(Protocol):
    """Work that can be interrupted.  It handles its own errors."""

    def step(self) -> bool:
        """Do a slice, and tell whether there is more."""


class Scheduler:
    """The jobs of one member; each has its slice when all before it have had theirs."""

    __slots__ = ("_clock", "_is_due", "_jobs", "_left_s", "_soon")

    def __init__(
        self,
        soon: Callable[[Callable[[], None]], object],
        clock: Callable[[], float] = perf_counter,
    ) -> None:
        """`soon` calls back in the loop's next turn."""
        self._soon = soon
        self._clock = clock
        self._jobs: deque[Job] = deque()
        self._left_s = TURN_S
        self._is_due = False

    def add(self, job: Job) -> None:
        """Begin a job now if there is time, and go on with it in later turns."""
        if self._left_s > 0:
            self._step(job)
        else:
            self._jobs.append(job)
        self._schedule()

    def _schedule(self) -> None:
        """Have the next turn's time when it begins."""
        if not self._is_due and (self._jobs or self._left_s < TURN_S):
            self._is_due = True
            self._soon(self._run)

    def _step(self, job: Job) -> None:
        began_s = self._clock()
        if job.step():
            self._jobs.append(job)
        self._left_s -= self._clock() - began_s

    def _run(self) -> None:
        self._is_due = False
        self._left_s = TURN_S
        while self._jobs and self._left_s > 0:
            self._step(self._jobs.popleft())
        self._schedule()
