"""Divides the memory that a process may use for requests and responses, of all clients together."""

from typing import Final, NamedTuple

from etcdpy.base.system import memory

TOTAL_BYTES_MAX: Final = 512 * 1024 * 1024
#: The share of the memory limit. The rest is for the index, the value cache and the log.
_SHARE: Final = 1 / 4


class Shares(NamedTuple):
    """The bounds on the memory for requests and for responses."""

    request_bytes: int
    response_bytes: int


def find_shares() -> Shares:
    """Return the bounds. Each call reads the memory limit from `/proc` and `/sys`."""
    usable_bytes = memory.find_usable_bytes()
    total_bytes = TOTAL_BYTES_MAX
    if usable_bytes is not None:
        total_bytes = min(total_bytes, int(usable_bytes * _SHARE))
    request_bytes = total_bytes // 3
    return Shares(request_bytes, total_bytes - request_bytes)
