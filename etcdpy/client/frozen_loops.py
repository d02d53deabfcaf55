"""Detects an event loop whose clock freezegun has stopped, so that no timer would ever fire."""

import asyncio
import time
from types import BuiltinFunctionType
from typing import Final

from etcdpy.base.system.real_clock import monotonic

#: Longer than a tick of any system's clock.
_TICK_S: Final = 0.02

ADVICE: Final = (
    "the event loop's clock is frozen, so AsyncClient can neither time out nor renew leases;"
    " use freeze_time(..., real_asyncio=True), or the blocking etcdpy.Client"
)


def is_frozen(loop: asyncio.AbstractEventLoop | None) -> bool:
    """Return whether the loop's clock stands still."""
    # uvloop has its own clock, which advances only between iterations.
    if type(time.monotonic) is BuiltinFunctionType or not isinstance(loop, asyncio.BaseEventLoop):
        return False
    if not type(loop).time.__module__.startswith("asyncio"):
        return False  # freezegun's `real_asyncio`, or a virtual clock that advances when idle
    first_s = loop.time()
    end_s = monotonic() + _TICK_S
    while loop.time() == first_s and monotonic() <= end_s:
        pass
    return loop.time() == first_s
