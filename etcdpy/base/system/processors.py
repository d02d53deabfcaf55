"""The CPUs that this process may use, for sizing thread pools, and the time used on them.

`os.cpu_count` reports all CPUs of the machine. In a container limited to 2 of 64 CPUs, one thread
per CPU would starve the event loop.
Source: sched_getaffinity(2); the kernel's pages on cgroup v2 (`cpu.max`) and on CFS bandwidth
control (`cpu.cfs_quota_us`).
"""

import os
import time
from contextlib import suppress
from pathlib import Path

from etcdpy.base.system import cgroups
from etcdpy.base.system.paths import exists


def usable_count(root: Path = Path("/")) -> int:
    """Return the number of CPUs allowed by both CPU affinity and cgroup limits, at least 1.

    `root` is the directory that contains `proc` and `sys`.
    """
    count = os.cpu_count() or 1
    if hasattr(os, "sched_getaffinity"):
        with suppress(OSError):  # the system call may be blocked
            count = len(os.sched_getaffinity(0))
    for directory in cgroups.directories("cpu", root):
        limit = _read_limit(directory)
        if limit is not None:
            count = min(count, int(limit))
    return max(1, count)


def _read_limit(directory: Path) -> float | None:
    """Return a cgroup's CPU limit as a number of CPUs, or None if it has no limit."""
    try:
        if exists(directory / "cpu.max"):
            quota, period = (directory / "cpu.max").read_text().split()
        else:
            quota = (directory / "cpu.cfs_quota_us").read_text()
            period = (directory / "cpu.cfs_period_us").read_text()
        return int(quota) / int(period) if int(quota) > 0 else None
    except OSError, ValueError, ZeroDivisionError:  # no such file (root cgroup), or "max"
        return None


def thread_time() -> float:
    """Return this thread's CPU time in seconds, or the process's if that is unavailable."""
    return time.thread_time() if hasattr(time, "thread_time") else time.process_time()
