"""The order in which expired leases are revoked when there are too many to revoke at once.

Each revocation is a log entry with its own revision, so a crowd of leases takes seconds. A lock's
lease must not wait for all of them. It nearly always differs from the crowd in its TTL, in the
prefix of its key or in its expiry time. So the leases are grouped by TTL and prefix, the groups
are served round-robin, and each alternates between its oldest and its newest lease.
"""

from collections import OrderedDict, deque
from typing import Final

from etcdpy.http.usage.prefixes import V3, prefix_of
from etcdpy.mvcc.lease.state import Lease

#: Further prefixes share one group for each TTL, so that a crowd cannot take all turns.
GROUPS_MAX: Final = 64
_COMPARED_KEYS_MAX: Final = 16


class Backlog:
    """The expired leases whose revocation has not been proposed yet."""

    def __init__(self) -> None:
        # By TTL and prefix, with the next turn first.
        self._groups: OrderedDict[tuple[int, bytes], deque[Lease]] = OrderedDict()

    @property
    def is_empty(self) -> bool:
        """Whether no lease is waiting."""
        return not self._groups

    def add(self, lease: Lease) -> None:
        """Add a lease that has expired no earlier than the others."""
        name = (lease.ttl_s, _prefix_of(lease))
        if name not in self._groups and len(self._groups) >= GROUPS_MAX:
            name = (lease.ttl_s, b"")
        leases = self._groups.get(name)
        if leases is None:
            leases = self._groups[name] = deque()
        leases.append(lease)

    def take(self, count: int) -> list[Lease]:
        """Remove and return the next `count` leases, or all if there are fewer."""
        batch: list[Lease] = []
        while self._groups and len(batch) < count:
            name, leases = self._groups.popitem(last=False)
            batch.append(leases.pop())
            if leases and len(batch) < count:
                batch.append(leases.popleft())
            if leases:
                self._groups[name] = leases
        return batch


def _prefix_of(lease: Lease) -> bytes:
    """Return the prefix of a lease's smallest key, or nothing if finding that would take long."""
    if not lease.keys or len(lease.keys) > _COMPARED_KEYS_MAX:
        return b""
    return prefix_of(V3, min(lease.keys)).path
