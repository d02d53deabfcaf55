"""A clock for durations that must include the time for which the machine was suspended."""

import time


def steady_ns() -> int:
    """Return a monotonic time that includes system suspend, where the platform supports it."""
    return time.clock_gettime_ns(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))
