"""A cooperative scheduler that gives long jobs one millisecond per event loop iteration.

A read of a million keys takes seconds. All jobs share one budget, so many such reads delay other
work no more than a single one does. A short job runs immediately if there is budget left.
"""

from collections import deque
from collections.abc import Callable
from time import perf_counter
from typing import Final, Protocol

#: The time budget per event loop iteration. A single step of a job can exceed it.
ITERATION_BUDGET_S: Final = 0.001


class Job(Protocol):
    """Work that runs in short steps (time slices). It must handle its own errors."""

    def step(self) -> bool:
        """Run one step, and return whether more remain."""


class Scheduler:
    """Runs jobs round-robin, one step at a time."""

    __slots__ = ("_clock", "_is_due", "_jobs", "_left_s", "_soon")

    def __init__(
        self,
        soon: Callable[[Callable[[], None]], object],
        clock: Callable[[], float] = perf_counter,
    ) -> None:
        """`soon` is the event loop's `call_soon`."""
        self._soon = soon
        self._clock = clock
        self._jobs: deque[Job] = deque()
        self._left_s = ITERATION_BUDGET_S
        self._is_due = False

    def add(self, job: Job) -> None:
        """Run a job's first step now if there is budget left, and the rest in later iterations."""
        if self._left_s > 0:
            self._step(job)
        else:
            self._jobs.append(job)
        self._schedule()

    def _schedule(self) -> None:
        """Schedule the next iteration if jobs are queued or the budget needs refilling."""
        if not self._is_due and (self._jobs or self._left_s < ITERATION_BUDGET_S):
            self._is_due = True
            self._soon(self._run)

    def _step(self, job: Job) -> None:
        began_s = self._clock()
        if job.step():
            self._jobs.append(job)
        self._left_s -= self._clock() - began_s

    def _run(self) -> None:
        self._is_due = False
        self._left_s = ITERATION_BUDGET_S
        while self._jobs and self._left_s > 0:
            self._step(self._jobs.popleft())
        self._schedule()
