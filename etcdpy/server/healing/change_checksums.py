"""Computes checksums of what applying the log does to both APIs, in windows of log indexes.

A window ends at each multiple of WINDOW_ENTRIES, so all members use the same windows without any
entry that marks them. Only what the log determines may go into a checksum: nothing that depends on
when a member has restarted, taken a snapshot or removed compacted versions. No clock or I/O.
"""

from collections import deque
from typing import Final

from zlib_ng.zlib_ng import crc32

from etcdpy.consensus.messages import EntryKind
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.server.healing.divergence import Sample
from etcdpy.tree.paths import BACKUP_ROOT, CLUSTER_ROOT
from etcdpy.tree.tree import Tree

#: Changing it needs a new feature level. v2's history of 1,000 events holds a whole window, unless
#: many keys expire at once.
WINDOW_ENTRIES: Final = 512
#: Several seconds of the highest write rate.
WINDOWS_KEPT: Final = 256

_NORMAL: Final = int(EntryKind.NORMAL)
#: Founders and restores write these keys without the log, so they may differ between equal states.
_BOOKKEEPING: Final = (CLUSTER_ROOT, BACKUP_ROOT)


class ChangeChecksums:
    """One member's samples. `note` takes each applied entry."""

    def __init__(self, tree: Tree, kv_machine: KVStateMachine, applied: int) -> None:
        self._tree = tree
        self._kv_machine = kv_machine
        self._windows: deque[Sample] = deque(maxlen=WINDOWS_KEPT)
        self._index = applied
        self._is_whole = False  # all entries of the open window have been noted
        self._log = 0
        self._tree_index = 0  # when the open window began
        if applied % WINDOW_ENTRIES == 0:
            self._begin_window()

    def note(self, index: int, kind: int, data: bytes) -> None:
        """Add an entry that has just been applied."""
        if index != self._index + 1:
            self._is_whole = False
        self._index = index
        if kind == _NORMAL:  # founders may spell the same configuration change differently
            self._log = crc32(data, self._log)
        if not index % WINDOW_ENTRIES:
            self._windows.append(self._sample(index))
            self._begin_window()

    def samples(self, applied: int | None) -> list[Sample]:
        """Return the samples of the recent windows, and one at the applied index.

        `applied` is None while an entry is only partly applied.
        """
        if applied is None or applied % WINDOW_ENTRIES == 0:
            return list(self._windows)
        return [*self._windows, self._sample(applied)]

    def _begin_window(self) -> None:
        self._is_whole = True
        self._log = 0
        self._tree_index = self._tree.index
        self._kv_machine.store.checksum = 0

    def _sample(self, index: int) -> Sample:
        store = self._kv_machine.store
        totals = (
            self._tree.index,
            store.revision,
            store.compacted,
            store.users.revision,
            len(store.live),
            len(store.leases),
            len(store.alarms.active),
        )
        template = b"%d " * len(totals)
        state = crc32(template % totals)
        if not self._is_whole or index != self._index or store.checksum is None:
            return Sample(index, state)
        changes = (store.checksum << 32) | self._sum_events()  # v3 in the high half, v2 in the low
        return Sample(index, state, changes, self._log)

    def _sum_events(self) -> int:
        """Return the checksum of the nodes that the open window's v2 events have written.

        A replaced value does not count: a difference in it has just ended, and reading it would
        double the cost.
        """
        count = self._tree.index - self._tree_index
        events = list(self._tree.history)[-count:] if count else []
        checksum = 0
        expirations_ns = 0
        for event in events:
            node = event.node
            if not node.key.startswith(_BOOKKEEPING):
                checksum = self._tree.history.add_to_checksum(event, checksum)
                expirations_ns += node.expiration_ns or 0
        return int(crc32(b"%d" % expirations_ns, checksum))
