"""Recommends the compiled build, once, when a pure Python member keeps its core busy."""

import logging
from collections.abc import Callable
from time import monotonic, process_time
from typing import Final

from etcdpy.base.logs import NOTICE
from etcdpy.base.loops import sleep
from etcdpy.base.system.process import is_compiled

log = logging.getLogger("etcdpy.etcdmain")

#: The member is busy if its process uses this much of a core over a whole period. The period is
#: long enough to ignore a burst of requests or a compaction.
BUSY_PERCENT: Final = 75
PERIOD_S: Final = 30


async def recommend_compiled_build(
    cpu_clock: Callable[[], float] = process_time, clock: Callable[[], float] = monotonic
) -> None:
    """Wait for a busy period, log the advice and return. A compiled member returns at once."""
    if is_compiled():
        return
    while True:
        began_s = clock()
        cpu_before_s = cpu_clock()
        await sleep(PERIOD_S)
        percent = 100 * (cpu_clock() - cpu_before_s) / (clock() - began_s)
        if percent >= BUSY_PERCENT:
            break
    log.log(
        NOTICE,
        "this member runs in pure Python and has used %d%% of a core for %d seconds; the compiled"
        " build needs less CPU time per request: install a compiled wheel, or run"
        " `ETCDPY_COMPILE=1 pip install .` in a checkout, and restart the member",
        percent,
        PERIOD_S,
    )
