"""Count the CPUs that this process may use, for sizing thread pools.

`os.cpu_count` reports all CPUs of the machine. In a container limited to 2 of 64 CPUs, one thread
per CPU would starve the event loop.
Source: sched_getaffinity(2); the kernel's pages on cgroup v2 (`cpu.max`) and on CFS bandwidth
control (`cpu.cfs_quota_us`); proc_pid_mountinfo(5).
"""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path


def usable_count(root: Path = Path("/")) -> int:
    """Return the number of CPUs allowed by both CPU affinity and cgroup limits, at least 1.

    `root` is the directory that contains `proc` and `sys`.
    """
    count = os.cpu_count() or 1
    if hasattr(os, "sched_getaffinity"):
        with suppress(OSError):  # the system call may be blocked
            count = len(os.sched_getaffinity(0))
    for directory in _groups(root):
        limit = _read_limit(directory)
        if limit is not None:
            count = min(count, int(limit))
    return max(1, count)


def _groups(root: Path) -> Iterator[Path]:
    """Yield the directories of this process's cgroups and of their ancestors."""
    try:
        groups = (root / "proc/self/cgroup").read_text().splitlines()
        mounts = (root / "proc/self/mountinfo").read_text().splitlines()
    except OSError:
        return
    inside: dict[bool, str] = {}  # cgroup path, keyed by whether it is cgroup v1
    for line in groups:
        _, controllers, path = line.split(":", 2)
        if not controllers or "cpu" in controllers.split(","):
            inside[bool(controllers)] = path
    for line in mounts:
        mount, _, system = line.partition(" - ")
        kind, _, options = system.split(" ", 2)
        is_v1 = kind == "cgroup" and "cpu" in options.split(",")
        if not (is_v1 or kind == "cgroup2") or is_v1 not in inside:
            continue
        # A container's mount may be rooted at its own cgroup, which is listed by its host path.
        _, _, _, begin, point, *_ = mount.split(" ")
        steps = (inside[is_v1] + "/").removeprefix(begin.rstrip("/") + "/").strip("/").split("/")
        for depth in range(len(steps) + 1):
            yield root.joinpath(point.lstrip("/"), *steps[:depth])


def _read_limit(directory: Path) -> float | None:
    """Return a cgroup's CPU limit as a number of CPUs, or None if it has no limit."""
    try:
        if (directory / "cpu.max").exists():
            quota, period = (directory / "cpu.max").read_text().split()
        else:
            quota = (directory / "cpu.cfs_quota_us").read_text()
            period = (directory / "cpu.cfs_period_us").read_text()
        return int(quota) / int(period) if int(quota) > 0 else None
    except (OSError, ValueError, ZeroDivisionError):  # no such file (root cgroup), or "max"
        return None
