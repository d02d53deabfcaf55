"""One time budget per event loop iteration for reading the requests of all clients of a server.

Within the budget, a connection handles its input as it arrives. Beyond it, connections wait in a
fair queue, so that timers, peers and the disk are served every few milliseconds however many
clients send. A client or a connection that has used little gets the next turn.

The first iteration of a busy period may also use the rest of the previous budget. In return, an
uncontended request costs only one reading of the clock.

A read that has waited, usually for the quorum, is released later, and one event can release
thousands. These have a budget of the same size, so that under a steady load a request does not
queue a second time. Beyond it, they join the same queue.
"""

from collections import deque
from collections.abc import Callable, Hashable
from math import inf
from time import perf_counter
from typing import Final

from etcdpy.base.fair_queue import FairQueue
from etcdpy.base.system.processors import thread_time
from etcdpy.base.tasks import report

ITERATION_BUDGET_S: Final = 0.005
#: Waiting HTTP/2 connections keep reading until they hold this much together. Only then is the age
#: of a request known. Otherwise an overloaded member would serve only requests that have timed out.
READ_AHEAD_BYTES_MAX: Final = 32 * 1024 * 1024
#: A connection that begins to wait with more input than this is busy.
QUIET_BYTES_MAX: Final = 2 * 1024

#: Input that arrives within this time is handled together, up to `_BATCH_BYTES_MAX`.
_BATCH_S: Final = 0.1
_BATCH_BYTES_MAX: Final = 256 * 1024
#: How many released reads join the fair queue in one iteration, which takes two milliseconds.
_QUEUED_PER_ITERATION: Final = 250


class ReadBudget:
    """A connection may read if `clock() < until_s or renew()`, and otherwise must `wait`."""

    __slots__ = (
        "_end_s",
        "_is_due",
        "_is_release_due",
        "_release_end_s",
        "_released",
        "_soon",
        "clock",
        "cpu_clock",
        "held_bytes",
        "until_s",
        "waiting",
    )

    def __init__(
        self,
        soon: Callable[[Callable[[], None]], object],
        clock: Callable[[], float] = perf_counter,
    ) -> None:
        """`soon` is the event loop's `call_soon`."""
        self._soon = soon
        self.clock = clock
        # Turns are charged in CPU time. A quiet connection would otherwise pay for a preemption
        # during its turn, and wait until each of a hundred others has used as much.
        self.cpu_clock: Callable[[], float] = thread_time
        self.waiting: FairQueue[Callable[[], None]] = FairQueue()
        self.held_bytes = 0  # in all backlogs
        self._end_s = -inf
        # This equals `_end_s`, but is -inf while connections wait, so that none overtakes them.
        self.until_s = -inf
        self._is_due = False  # `_run` is scheduled or running
        self._release_end_s = -inf
        # The arguments of `wait` for each released read that has not joined `waiting` yet.
        self._released: deque[tuple[Hashable, Hashable, Callable[[], None]]] = deque()
        self._is_release_due = False  # `_queue_released` is scheduled

    def renew(self) -> bool:
        """Begin a new budget if the loop has iterated since the last one; return whether it did."""
        if self._is_due:
            return False
        self._is_due = True
        self._soon(self._run)
        self.until_s = self._end_s = self.clock() + ITERATION_BUDGET_S
        return True

    def has_time(self) -> bool:
        """Return whether a connection that is already reading may continue."""
        return self.clock() < self._end_s or self.renew()

    def wait(
        self, client: Hashable, connection: Hashable, work: Callable[[], None], size: int = 0
    ) -> None:
        """Call `work` in a later iteration, when it is this connection's turn to handle `size`."""
        self.waiting.add(client, connection, work, size <= QUIET_BYTES_MAX)
        self.until_s = -inf
        if not self._is_due:
            self._is_due = True
            self._soon(self._run)

    def admit_released(self) -> bool:
        """Return whether a released read may run now. If not, pass it to `wait_released`."""
        now_s = self.clock()
        if now_s < self._release_end_s:
            return True
        if self._is_release_due:  # the loop has not iterated, or earlier reads still wait
            return False
        self._is_release_due = True
        self._soon(self._queue_released)
        self._release_end_s = now_s + ITERATION_BUDGET_S
        return True

    def wait_released(
        self, client: Hashable, connection: Hashable, work: Callable[[], None]
    ) -> None:
        """Like `wait`, but cheap enough to be called for thousands of reads in one callback."""
        assert self._is_release_due
        self._released.append((client, connection, work))

    def _queue_released(self) -> None:
        released = self._released
        for _ in range(min(len(released), _QUEUED_PER_ITERATION)):
            client, connection, work = released.popleft()
            self.wait(client, connection, work)
        if released:
            self._soon(self._queue_released)
        else:
            self._is_release_due = False

    def _run(self) -> None:
        waiting = self.waiting
        if waiting:
            self._take_turns()
            if waiting:
                self._soon(self._run)
                return
            self.until_s = self._end_s
        self._is_due = False

    def _take_turns(self) -> None:
        self._end_s = self.clock() + ITERATION_BUDGET_S
        used_s = self.cpu_clock()
        for _ in range(len(self.waiting)):  # a lone connection yields after each turn
            try:
                work = self.waiting.pop()
                work()
            except Exception as error:  # the other connections must still be served
                report("failed to handle a client's requests", error)
            before_s = used_s
            used_s = self.cpu_clock()
            self.waiting.charge(used_s - before_s)
            if self.clock() >= self._end_s:
                return


class Backlog:
    """The input of a connection that waits for its turn, with the times of its arrival.

    A batch is dated by its last input. A deadline that ended early would make Go's client repeat a
    write.
    """

    __slots__ = ("_budget", "_is_new", "_opened_s", "_parts", "arrival_s", "size_bytes")

    def __init__(self, budget: ReadBudget) -> None:
        self._budget = budget
        self._parts: deque[tuple[float, bytearray]] = deque()
        self.size_bytes = 0
        self._is_new = True  # the connection has not had a turn
        self._opened_s = 0.0  # when the last batch got its first input
        self.arrival_s = budget.clock()  # when the input that was last taken arrived

    @property
    def is_empty(self) -> bool:
        """Whether all input has been taken."""
        return not self._parts

    @property
    def is_full(self) -> bool:
        """Whether the connection must stop reading."""
        return bool(self._parts) and self._budget.held_bytes >= READ_AHEAD_BYTES_MAX

    def add(self, data: bytes) -> None:
        """Keep input that has just arrived."""
        now_s = self._budget.clock()
        parts = self._parts
        self._count(len(data))
        # The first input stays apart: a connection's first turn must be short, because a quiet one
        # waits for those of all connections that began to wait before it.
        apart_count = 1 if self._is_new else 0
        if len(parts) > apart_count:
            _, batch = parts[-1]
            if len(batch) < _BATCH_BYTES_MAX and now_s - self._opened_s < _BATCH_S:
                batch.extend(data)
                parts[-1] = (now_s, batch)
                return
        self._opened_s = now_s
        parts.append((now_s, bytearray(data)))

    def take(self) -> bytes:
        """Remove and return the oldest batch, if there is one."""
        self._is_new = False
        if not self._parts:
            return b""
        parts = self._parts
        self.arrival_s, data = parts.popleft()
        # Join small batches, or a connection that takes one in each turn would never catch up.
        while parts:
            arrival_s, batch = parts[0]
            if len(data) + len(batch) > QUIET_BYTES_MAX:
                break
            parts.popleft()
            self.arrival_s = arrival_s
            data += batch
        self._count(-len(data))
        return bytes(data)

    def clear(self) -> None:
        """Discard the input."""
        self._count(-self.size_bytes)
        self._parts.clear()

    def _count(self, size: int) -> None:
        self.size_bytes += size
        self._budget.held_bytes += size
