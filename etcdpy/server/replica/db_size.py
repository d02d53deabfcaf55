"""`DbSize`: the size of the v3 store on this member, as the quota counts it.

There is no database file. The reported size is the uncompressed size of all retained versions,
rounded up to etcd's pages, so it falls after a compaction without a defragmentation. Compacted
versions do not count even while a reader holds them; see `server.v3.held_history`.
Source: spec/v3/cluster-maintenance.md section 2, "Quota".
"""

from collections.abc import Callable
from typing import Final

from etcdpy.mvcc.machine import KVStateMachine

#: The database size that an empty etcd reports.
EMPTY_BYTES: Final = 20_480
_PAGE_BYTES: Final = 4_096


class DbSize:
    """The size of one member's store."""

    def __init__(self, kv_machine: KVStateMachine) -> None:
        self._kv_machine = kv_machine
        #: Called after entries were applied, which may have changed the size.
        self.on_applied: Callable[[], None] | None = None
        #: Set by the member while no quorum has disk space. Nothing fits then.
        self.is_disk_full = False
        #: Set by the member while its own disk is full.
        self.is_own_disk_full = False

    @property
    def in_use(self) -> int:
        """The current size in whole pages. It is never less than the size of an empty database."""
        size_bytes = self._kv_machine.store.size_bytes - self._kv_machine.sweeper.held_bytes
        pages = (size_bytes + _PAGE_BYTES - 1) // _PAGE_BYTES
        return max(EMPTY_BYTES, pages * _PAGE_BYTES)

    def fits_quota(self, cost: int, quota: int) -> bool:
        """Return whether `cost` more bytes fit into the quota. Every write calls this."""
        # Rounding adds at most EMPTY_BYTES, so a store that is far from its quota skips `in_use`.
        store = self._kv_machine.store
        is_far = store.written_bytes - store.dropped_bytes + cost + EMPTY_BYTES < quota
        return is_far or self.in_use + cost < quota or not self._kv_machine.sweeper.is_size_known
