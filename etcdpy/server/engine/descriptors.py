"""Divides the file descriptors between the version files, which stay open, and the listeners."""

from typing import Final

from etcdpy.mvcc.engine.version_file import FILE_BYTES

#: This many of `base.system.process.RESERVED_DESCRIPTORS` are for version files.
_RESERVED_COUNT: Final = 64
#: This many are kept for the files that are created before the limit is computed again.
_GROWTH_COUNT: Final = 16
#: This many of the reserved descriptors are for the peer listeners, and as many for metrics.
_LISTENER_COUNT: Final = 24


def descriptors_for_listener(available: int, connections_max: int) -> tuple[int, int]:
    """Return the connection limit for peers and for metrics, and what is left of `available`.

    `connections_max` is the value of `--peer-connections-max`.
    """
    wanted = connections_max or (available // 32)  # 0 selects the default
    share = min(wanted, available // 4)
    limit = _LISTENER_COUNT + share
    return min(connections_max or limit, limit), available - 2 * share


def descriptors_for_clients(available: int, file_count: int, quota_bytes: int) -> int:
    """Return how many of the `available` unreserved descriptors client connections may use.

    An open connection is never closed to make room for a file. The files that the quota allows are
    therefore provided for in advance, with up to half of the descriptors. They can take twice the
    quota, because of dead versions or an incoming snapshot.
    """
    expected = min(2 * quota_bytes // FILE_BYTES - _RESERVED_COUNT, available // 2)
    needed = file_count + _GROWTH_COUNT - _RESERVED_COUNT
    return max(1, available - max(0, expected, needed))
