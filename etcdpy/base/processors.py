"""How many processors this process may use: what a number of threads is derived from.

`os.cpu_count` tells how many the machine has: in a container with 2 of 64, a thread for each would
leave the event loop nothing.
Source: sched_getaffinity(2); the kernel's pages on cgroup v2 (`cpu.max`) and on CFS bandwidth
control (`cpu.cfs_quota_us`); proc_pid_mountinfo(5).
"""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path


def usable_count(root: Path = Path("/")) -> int:
    """Return the least of what affinity and the control groups allow, at least 1.

    `root` is where `proc` and `sys` are.
    """
    count = os.cpu_count() or 1
    if hasattr(os, "sched_getaffinity"):
        with suppress(OSError):  # forbidden
            count = len(os.sched_getaffinity(0))
    for directory in _groups(root):
        limit = _read_limit(directory)
        if limit is not None:
            count = min(count, int(limit))
    return max(1, count)


def _groups(root: Path) -> Iterator[Path]:
    """Yield the directories of the control groups that this process is in, and of those around."""
    try:
        groups = (root / "proc/self/cgroup").read_text().splitlines()
        mounts = (root / "proc/self/mountinfo").read_text().splitlines()
    except OSError:
        return
    inside: dict[bool, str] = {}  # by whether it is of the first version
    for line in groups:
        _, controllers, path = line.split(":", 2)
        if not controllers or "cpu" in controllers.split(","):
            inside[bool(controllers)] = path
    for line in mounts:
        mount, _, system = line.partition(" - ")
        kind, _, options = system.split(" ", 2)
        is_first = kind == "cgroup" and "cpu" in options.split(",")
        if not (is_first or kind == "cgroup2") or is_first not in inside:
            continue
        # A container's mount can begin at its own group, whose name there is the host's.
        _, _, _, begin, point, *_ = mount.split(" ")
        steps = (inside[is_first] + "/").removeprefix(begin.rstrip("/") + "/").strip("/").split("/")
        for depth in range(len(steps) + 1):
            yield root.joinpath(point.lstrip("/"), *steps[:depth])


def _read_limit(directory: Path) -> float | None:
    """Return how many processors' time a control group has, None where it has no limit."""
    try:
        if (directory / "cpu.max").exists():
            quota, period = (directory / "cpu.max").read_text().split()
        else:
            quota = (directory / "cpu.cfs_quota_us").read_text()
            period = (directory / "cpu.cfs_period_us").read_text()
        return int(quota) / int(period) if int(quota) > 0 else None
    except (OSError, ValueError, ZeroDivisionError):  # the topmost has no such file; "max"
        return None
