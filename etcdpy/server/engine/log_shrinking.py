"""Decides when to shrink the Raft log, after most of the data has been deleted and compacted.

Normally the log keeps its current segment and a tail for lagging followers, which an idle member
would never replace. If the log then exceeds half of the data, a snapshot is not much more to
send, so the member ends the segment, and takes snapshots whose tail begins at the previous one.
A member that is short of disk space does so whenever it would free more than it writes.
"""

import time
from typing import Final

from etcdpy.store.storage import Storage

#: A log of this size is not worth shrinking.
WAL_BYTES_MIN: Final = 4 << 20
#: A segment is removed when two snapshots follow it, and it may end only after the first snapshot.
SNAPSHOTS_MAX: Final = 3
#: When space is short, less than this is still not worth a round.
GAIN_BYTES_MIN: Final = 1 << 20
#: The longest pause after rounds that freed nothing, as when a backup or a flag retains the log.
PAUSE_S_MAX: Final = 600.0


class LogShrinker:
    """Asks for up to SNAPSHOTS_MAX snapshots each time that the version files have halved."""

    def __init__(self, storage: Storage) -> None:
        self._storage = storage
        self._freed_bytes = 0  # what rewrites had freed in total when the last round began
        self._snapshots_left = 0
        # The size of the log and snapshot at `begin_round`, or 0 if no such round is in progress.
        self._reclaiming_bytes = 0
        self._pause_s = 0.0
        self._resume_s = 0.0

    @property
    def is_active(self) -> bool:
        """Whether snapshots are needed to shrink the log."""
        return self._snapshots_left > 0

    def check(self, data_bytes: int, freed_bytes: int) -> None:
        """Begin or end a round. `freed_bytes` is the total that rewrites have freed so far."""
        has_halved = freed_bytes - self._freed_bytes > data_bytes
        if self._reclaiming_bytes or not (has_halved or self.is_active):
            return
        storage = self._storage
        if has_halved:
            self._freed_bytes = freed_bytes
            self._snapshots_left = SNAPSHOTS_MAX
        if storage.wal_bytes <= max(WAL_BYTES_MIN, data_bytes // 2 + storage.snapshot_bytes()):
            self._snapshots_left = 0
        elif has_halved:
            storage.end_segment()

    def reclaim(self, next_snapshot_bytes: int) -> None:
        """Begin a round if it is likely to free space, given the size of a new snapshot."""
        if self.is_active or time.monotonic() < self._resume_s:
            return
        gain_bytes = self._size_bytes() - next_snapshot_bytes
        if gain_bytes > max(GAIN_BYTES_MIN, next_snapshot_bytes):
            self.begin_round()

    def begin_round(self) -> None:
        """Begin a round, or begin it again, which runs to its end however small the log is."""
        self._reclaiming_bytes = self._size_bytes()
        self._snapshots_left = SNAPSHOTS_MAX
        self._storage.end_segment()

    def _size_bytes(self) -> int:
        return self._storage.wal_bytes + self._storage.snapshot_bytes()

    def on_snapshot(self) -> None:
        """Count a snapshot that was saved."""
        self._snapshots_left = max(0, self._snapshots_left - 1)
        if self._reclaiming_bytes and not self.is_active:
            has_freed = self._size_bytes() < self._reclaiming_bytes
            self._pause_s = 0.0 if has_freed else min(2 * self._pause_s + 1, PAUSE_S_MAX)
            self._reclaiming_bytes = 0
            self._resume_s = time.monotonic() + self._pause_s
