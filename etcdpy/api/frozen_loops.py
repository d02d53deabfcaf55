"""Detects an event loop whose clock freezegun has stopped, so that no timer would ever fire."""

import asyncio
import time
from types import BuiltinFunctionType
from typing import Final

from etcdpy.base.real_clock import monotonic

#: Longer than a tick of any system's clock.
_TICK_S: Final = 0.02


def check_clock(loop: asyncio.AbstractEventLoop | None) -> None:
    """Raise RuntimeError if the loop's clock is frozen."""
    # uvloop has its own clock, which advances only between iterations.
    if type(time.monotonic) is BuiltinFunctionType or not isinstance(loop, asyncio.BaseEventLoop):
        return
    if not type(loop).time.__module__.startswith("asyncio"):
        return  # freezegun's `real_asyncio`, or a virtual clock that advances when the loop is idle
    first_s, end_s, is_late = loop.time(), monotonic() + _TICK_S, False
    while loop.time() == first_s:
        if is_late:
            raise RuntimeError(
                "the event loop's clock is frozen, so AsyncClient could neither time out nor renew"
                " leases. Use freeze_time(..., real_asyncio=True), or the blocking etcdpy.Client."
            )
        is_late = monotonic() > end_s
