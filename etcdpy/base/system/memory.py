"""Find how much memory this process may use, for sizing caches.

Source: cgroups(7), and the kernel's pages on cgroup v2 (`memory.max`, `memory.high`) and on the
memory controller of cgroup v1 (`memory.limit_in_bytes`).
"""

import os
from contextlib import suppress
from pathlib import Path

from etcdpy.base.system import cgroups

#: Above `memory.high` a process is not killed but throttled, which would cost a leader its role.
_LIMIT_FILES = ("memory.max", "memory.high", "memory.limit_in_bytes")


def find_usable_bytes(root: Path = Path("/")) -> int | None:
    """Return the least of physical memory and all cgroup limits, or None if none is known.

    `root` is the directory that contains `proc` and `sys`.
    """
    limits = []
    with suppress(OSError, ValueError):  # the system does not report it
        limits.append(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"))
    for directory in cgroups.directories("memory", root):
        for name in _LIMIT_FILES:
            with suppress(OSError, ValueError):  # no such file, or "max"
                limits.append(int((directory / name).read_text()))
    return min((limit for limit in limits if limit > 0), default=None)
