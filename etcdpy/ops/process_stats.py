"""What the system tells of this process, read when somebody asks.

That is Linux: each figure is left out where the system does not have it.
"""

import os
import resource
import time
from functools import cache
from pathlib import Path

from etcdpy.base.system import OPEN_FILES, get_limits

_PROC = Path("/proc/self")
_DESCRIPTORS = "/proc/self/fd"
_INFINITE = 2**64 - 1  # how an address space without a limit is shown
_START_FIELD, _VIRTUAL_FIELD, _RESIDENT_FIELD = 19, 20, 21  # of stat, after the name


def cpu_s() -> float:
    """Return the processor time used so far, in seconds."""
    return time.process_time()


def find_resident_bytes() -> int | None:
    """Return how much of the process is in memory, None where there is no /proc."""
    fields = _read_stat()
    return None if fields is None else int(fields[_RESIDENT_FIELD]) * resource.getpagesize()


def find_virtual_bytes() -> int | None:
    """Return how large the process' address space is, None where there is no /proc."""
    fields = _read_stat()
    return None if fields is None else int(fields[_VIRTUAL_FIELD])


@cache
def find_start_s() -> float | None:
    """Return when the process started, Unix seconds; None where the system does not tell.

    Always the same: a change tells others that the process was started anew.  Not by /proc/uptime,
    which in some containers is that of the container.
    """
    fields = _read_stat()
    if fields is None or not hasattr(time, "CLOCK_BOOTTIME"):
        return None
    booted_s = time.time() - time.clock_gettime(time.CLOCK_BOOTTIME)
    return round(booted_s + int(fields[_START_FIELD]) / os.sysconf("SC_CLK_TCK"), 2)


def _read_stat() -> list[bytes] | None:
    """Return the fields after the name, which may hold anything, brackets too."""
    try:
        stat = (_PROC / "stat").read_bytes()
    except OSError:
        return None
    return stat[stat.rindex(b")") + 2 :].split()


def find_descriptor_count() -> int | None:
    """Return how many descriptors are open, None where the system does not tell."""
    try:
        # Newer kernels tell it as the size; listing 50,000 names would take the loop's time.
        return os.stat(_DESCRIPTORS).st_size or len(os.listdir(_DESCRIPTORS))
    except OSError:
        return None


def descriptors_max() -> int:
    """Return how many descriptors may be open."""
    return get_limits(resource.RLIMIT_NOFILE, OPEN_FILES)[0]


def virtual_bytes_max() -> int:
    """Return how large the address space may be."""
    limit = get_limits(resource.RLIMIT_AS, "Max address space")[0]
    return _INFINITE if limit == resource.RLIM_INFINITY else limit
