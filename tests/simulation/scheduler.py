"""Virtual time. Events run in time order, and ties run in the order they were scheduled."""

from collections.abc import Callable
from heapq import heappop, heappush
from typing import Any

US = 1_000  # virtual nanoseconds
MS = 1_000_000
SECOND = 1_000_000_000

#: Far more events than any plan needs. A run that reaches this is in an endless loop.
STEPS_MAX = 1_000_000

Handler = Callable[[Any], None]


class Scheduler:
    """A heap of future events.

    `now` is in virtual nanoseconds, and `steps` counts handled events.
    """

    __slots__ = ("_heap", "_sequence", "now", "steps")

    def __init__(self) -> None:
        self.now = 0
        self.steps = 0
        self._heap: list[tuple[int, int, Handler, Any]] = []
        self._sequence = 0

    def at(self, when: int, handler: Handler, argument: Any) -> None:
        """Schedule `handler(argument)` for `when`, which must not be in the past."""
        assert when >= self.now
        self._sequence = sequence = self._sequence + 1
        heappush(self._heap, (when, sequence, handler, argument))

    def after(self, delay: int, handler: Handler, argument: Any) -> None:
        """Schedule `handler(argument)` to run after `delay`."""
        assert delay >= 0
        self._sequence = sequence = self._sequence + 1
        heappush(self._heap, (self.now + delay, sequence, handler, argument))

    def run_until(self, end: int) -> None:
        """Handle all events up to and including `end`, and advance the time to `end`.

        Raises: RuntimeError after a total of `STEPS_MAX` events.
        """
        heap = self._heap
        while heap and heap[0][0] <= end:
            self.now, _, handler, argument = heappop(heap)
            self.steps = steps = self.steps + 1
            handler(argument)
            # A traceback can outlive this frame, and must not keep a replaced store's files.
            del handler, argument
            if steps > STEPS_MAX:
                raise RuntimeError(f"{steps} events and no end: some of them cause each other")
        self.now = end
