"""One time budget per event loop iteration for reading the requests of all clients of a server.

Within the budget, a connection handles its input as it arrives. Beyond it, connections wait in a
fair queue, so that timers, peers and the disk are served every few milliseconds however many
clients send. A client or a connection that has used little gets the next turn.

The first iteration of a busy period may also use the rest of the previous budget. In return, an
uncontended request costs only one reading of the clock.

A request that has waited, usually for the quorum, is released later, and one event can release
thousands. These have a `ReleaseBudget` with a queue of its own, so that they do not delay the
input. HTTP's reads have another one, because a burst of listings takes seconds, and the renewal of
a TTL must not wait for it. v3's long reads go on to their own scheduler.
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
#: How many released requests join the fair queue in one iteration, which takes two milliseconds.
_QUEUED_PER_ITERATION: Final = 250


class ReadBudget:
    """A connection may read if `clock() < until_s or renew()`, and otherwise must `wait`."""

    __slots__ = (
        "_end_s",
        "_is_due",
        "clock",
        "cpu_clock",
        "held_bytes",
        "is_contended",
        "released",
        "released_reads",
        "soon",
        "until_s",
        "waiting",
    )

    def __init__(
        self,
        soon: Callable[[Callable[[], None]], object],
        clock: Callable[[], float] = perf_counter,
    ) -> None:
        """`soon` is the event loop's `call_soon`."""
        self.soon = soon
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
        self.is_contended = False  # cheaper to read than the length of `waiting`
        self.released = ReleaseBudget(self)
        self.released_reads = ReleaseBudget(self)  # for GET and HEAD

    def renew(self) -> bool:
        """Begin a new budget if the loop has iterated since the last one; return whether it did."""
        if self._is_due:
            return False
        self._is_due = True
        self.soon(self._run)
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
        self.is_contended = True
        if not self._is_due:
            self._is_due = True
            self.soon(self._run)

    def list_queues(self) -> list[FairQueue[Callable[[], None]]]:
        """Return the queues of the input and of the released requests, for monitoring."""
        return [self.waiting, self.released.waiting, self.released_reads.waiting]

    def _run(self) -> None:
        waiting = self.waiting
        if waiting:
            self._end_s = self.clock() + ITERATION_BUDGET_S
            self.take_turns(waiting, self._end_s)
            if waiting:
                self.soon(self._run)
                return
            self.until_s = self._end_s
            self.is_contended = False
        self._is_due = False

    def take_turns(self, waiting: FairQueue[Callable[[], None]], end_s: float) -> None:
        """Do the work of a queue until `end_s`, and charge each client for its part."""
        used_s = self.cpu_clock()
        for _ in range(len(waiting)):  # a lone connection yields after each turn
            try:
                work = waiting.pop()
                work()
            except Exception as error:  # the other connections must still be served
                report("failed to handle a client's requests", error)
            before_s = used_s
            used_s = self.cpu_clock()
            waiting.charge(used_s - before_s)
            if self.clock() >= end_s:
                return


class ReleaseBudget:
    """A request whose wait has ended may continue if `admit()`, and otherwise must `wait`.

    Each iteration has one budget for the requests that it releases, and one for the queue. So under
    a steady load a request does not queue a second time, and a later one passes a burst.
    """

    __slots__ = ("_arrivals", "_budget", "_end_s", "_is_due", "_is_renewed", "waiting")

    def __init__(self, budget: ReadBudget) -> None:
        """`budget` supplies the event loop and the clocks."""
        self._budget = budget
        self.waiting: FairQueue[Callable[[], None]] = FairQueue()
        # The arguments of `wait` for each request that has not joined `waiting` yet.
        self._arrivals: deque[tuple[Hashable, Hashable, Callable[[], None]]] = deque()
        self._end_s = -inf
        self._is_renewed = False  # `_end_s` was set in this iteration
        self._is_due = False  # `_run` is scheduled

    def admit(self) -> bool:
        """Return whether a request may continue now."""
        now_s = self._budget.clock()
        if now_s < self._end_s:
            return True
        if self._is_renewed or self._arrivals:
            return False
        self._is_renewed = True
        self._end_s = now_s + ITERATION_BUDGET_S
        self._schedule()
        return True

    def wait(self, client: Hashable, connection: Hashable, work: Callable[[], None]) -> None:
        """Call `work` in its turn. This is cheap enough for thousands of calls in one callback."""
        self._arrivals.append((client, connection, work))
        self._schedule()

    def _schedule(self) -> None:
        if not self._is_due:
            self._is_due = True
            self._budget.soon(self._run)

    def _run(self) -> None:
        self._is_due = False
        self._is_renewed = False
        arrivals = self._arrivals
        waiting = self.waiting
        if not (arrivals or waiting):
            return
        budget = self._budget
        end_s = budget.clock() + ITERATION_BUDGET_S
        for _ in range(min(len(arrivals), _QUEUED_PER_ITERATION)):
            client, connection, work = arrivals.popleft()
            waiting.add(client, connection, work)
        budget.take_turns(waiting, end_s)
        if arrivals or waiting:
            self._schedule()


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
