"""A cooperative scheduler that gives long jobs one millisecond per event loop iteration.

A read of a million keys takes seconds. All jobs share one budget, so many such reads delay other
work no more than a single one does. A short job runs immediately if there is budget left.
"""

from collections.abc import Callable, Hashable
from time import perf_counter
from typing import Final, Protocol

from etcdpy.base.fair_queue import FairQueue

#: The time budget per event loop iteration. A single step of a job can exceed it.
ITERATION_BUDGET_S: Final = 0.001


class Job(Protocol):
    """Work that runs in short steps (time slices). It must handle its own errors."""

    def step(self) -> bool:
        """Run one step, and return whether more remain."""


class Scheduler:
    """Runs jobs one step at a time. Queuing is fair by client, and round-robin within one."""

    __slots__ = ("_clock", "_is_due", "_left_s", "_soon", "turns")

    def __init__(
        self,
        soon: Callable[[Callable[[], None]], object],
        clock: Callable[[], float] = perf_counter,
    ) -> None:
        """`soon` is the event loop's `call_soon`."""
        self._soon = soon
        self._clock = clock
        self.turns: FairQueue[tuple[Job, Hashable, Hashable]] = FairQueue()
        self._left_s = ITERATION_BUDGET_S
        self._is_due = False

    def add(self, job: Job, client: Hashable = None, connection: Hashable = None) -> None:
        """Run a job's first step now if there is budget left, and the rest in later iterations.

        The jobs without a client count as those of one client.
        """
        if self._left_s > 0:
            began_s = self._clock()
            has_more = job.step()
            self._left_s -= self._clock() - began_s
        else:
            has_more = True
        if has_more:
            self.turns.add(client, connection, (job, client, connection))
        self._schedule()

    def try_begin_step(self) -> float | None:
        """Return the time, for `end_step`, if there is budget left for a step without a job."""
        return self._clock() if self._left_s > 0 else None

    def end_step(self, began_s: float) -> None:
        """Charge the budget for a step that began with `try_begin_step`."""
        self._left_s -= self._clock() - began_s
        if not self._is_due:
            self._schedule()

    def _schedule(self) -> None:
        """Schedule the next iteration if jobs are queued or the budget needs refilling."""
        if not self._is_due and (self._left_s < ITERATION_BUDGET_S or self.turns):
            self._is_due = True
            self._soon(self._run)

    def _run(self) -> None:
        self._is_due = False
        self._left_s = ITERATION_BUDGET_S
        turns = self.turns
        while self._left_s > 0 and turns:
            job, client, connection = item = turns.pop()
            began_s = self._clock()
            has_more = job.step()
            took_s = self._clock() - began_s
            self._left_s -= took_s
            turns.charge(took_s)
            if has_more:
                turns.add(client, connection, item)
        self._schedule()
