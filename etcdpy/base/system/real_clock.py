"""The clock for a client's deadlines, which keeps running while the host program fakes the time.

freezegun replaces `time.monotonic` in every module that has imported it, and time-machine 2 changes
the function itself. Neither affects `clock_gettime` with a monotonic clock.
"""

import time
from collections.abc import Callable
from functools import partial
from typing import Final

# `time.monotonic` reads the first clock on macOS and the second on Linux. Windows has neither.
_CLOCK: Final = getattr(time, "CLOCK_UPTIME_RAW", getattr(time, "CLOCK_MONOTONIC", None))

#: Returns what an unpatched `time.monotonic` returns.
monotonic: Final[Callable[[], float]] = (
    partial(time.monotonic) if _CLOCK is None else partial(time.clock_gettime, _CLOCK)
)
