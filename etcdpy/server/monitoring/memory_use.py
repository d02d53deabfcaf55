"""How close a member is to its memory limit, for the metrics and the cluster status."""

from collections.abc import Iterator
from typing import Final

from etcdpy.base.loops import is_embedded
from etcdpy.base.manual import MANUAL
from etcdpy.base.problems import Name, Problem
from etcdpy.base.system import memory
from etcdpy.server.monitoring import process_stats

#: The share of the limit above which the status warns. `EtcdpyMemoryScarce` uses the same.
SCARCE_RATIO: Final = 0.8


def find_limit_bytes() -> int | None:
    """Return the current memory limit, or None if it is unknown or the member is embedded.

    An embedded member cannot tell its own memory from that of its host program. The limit is not
    cached, because an operator may raise it while the member runs.
    """
    if is_embedded():
        return None
    try:
        return memory.find_usable_bytes()
    except ValueError:  # a mount point's name is not UTF-8, which must not fail a scrape
        return None


def measure() -> tuple[int, int]:
    """Return the resident memory and its limit in bytes. Each is 0 if it is unknown."""
    return process_stats.find_resident_bytes() or 0, find_limit_bytes() or 0


def check(name: str, resident_bytes: int, limit_bytes: int) -> Iterator[Problem]:
    """Yield a warning if the named member is near its memory limit. It is still healthy."""
    if 0 < SCARCE_RATIO * limit_bytes < resident_bytes:
        yield Problem(
            Name.MEMORY,
            f"{name} uses {resident_bytes / limit_bytes:.0%} of its memory limit"
            f" ({resident_bytes >> 20} of {limit_bytes >> 20} MiB)",
            f"raise the limit, or delete keys and compact; see {MANUAL}/runbooks/memory.md",
        )
