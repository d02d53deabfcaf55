"""The event loop of a simulated member's services, on the scheduler's virtual time."""

from collections.abc import Callable

from etcdpy.base.errors import FatalError
from tests.simulation.scheduler import SECOND, US, Scheduler

TURN = 50 * US  # the virtual time between two loop iterations


class VirtualTimer:
    """A callback that is scheduled for later."""

    def __init__(self, call_back: Callable[[], object]) -> None:
        self.call_back = call_back
        self.is_cancelled = False

    def cancel(self) -> None:
        self.is_cancelled = True


class VirtualLoop:
    """Implements the services' `Loop`.

    `paused_until` returns the time at which the member resumes, or -1 once it has ended.
    """

    def __init__(
        self,
        scheduler: Scheduler,
        paused_until: Callable[[], int],
        fail: Callable[[FatalError], None],
    ) -> None:
        """`fail` is called with the FatalError that a callback raises."""
        self._fail = fail
        self._scheduler = scheduler
        self._paused_until = paused_until

    def call_soon(self, call_back: Callable[[], object], /) -> object:
        return self._after(TURN, call_back)

    def call_later(self, delay_s: float, call_back: Callable[[], object], /) -> VirtualTimer:
        return self._after(int(delay_s * SECOND), call_back)

    def time(self) -> float:
        return self._scheduler.now / SECOND

    def _after(self, delay: int, call_back: Callable[[], object]) -> VirtualTimer:
        timer = VirtualTimer(call_back)
        self._scheduler.after(delay, self._run, timer)
        return timer

    def _run(self, timer: VirtualTimer) -> None:
        until = self._paused_until()
        if until < 0 or timer.is_cancelled:
            return
        if until > self._scheduler.now:
            self._scheduler.at(until, self._run, timer)
            return
        try:
            timer.call_back()
        except FatalError as error:
            self._fail(error)
