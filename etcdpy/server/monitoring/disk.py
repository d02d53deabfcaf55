"""File operations that record write and fsync latencies for the disk metrics.

The storage layer has no clock, so these subclasses time its operations. Each operation still runs
in the thread that owns the file, and is counted as a WAL or snapshot operation by the file's name.

Source: spec/v2/observability.md section 4 (`etcd_disk_wal_…`, `etcd_snap_fsync_…`).
"""

import logging
import os
import time

from etcdpy.base.go.durations import format_duration
from etcdpy.base.histograms import DISK_BUCKETS, Histogram
from etcdpy.base.logs import fields
from etcdpy.consensus.interfaces import Flusher
from etcdpy.store.directory.reserve import Reserves, ReservingFiles
from etcdpy.store.disk.files import UnsyncedFiles
from etcdpy.store.snapshots.directory import RECEIVED_SUFFIX
from etcdpy.store.snapshots.directory import SUFFIX as SNAPSHOT_SUFFIX
from etcdpy.store.wal.segments import SEGMENT_SUFFIX

log = logging.getLogger("etcdpy.wal")

#: A WAL fsync that takes longer than this logs a warning, as in etcd.
SLOW_SYNC_NS = 1_000_000_000


class DiskStats:
    """The latencies and byte counts of a member's disk operations, and its reserves of space."""

    def __init__(self) -> None:
        self.reserves = Reserves()
        self.wal_syncs = Histogram.of_durations(DISK_BUCKETS)
        self.snapshot_syncs = Histogram.of_durations(DISK_BUCKETS)
        self.wal_writes = Histogram.of_durations(DISK_BUCKETS)
        self.wal_written_bytes = 0


class MeasuredFiles(ReservingFiles):
    """`ReservingFiles` that records its latencies in `stats`."""

    def __init__(self) -> None:
        self.stats = DiskStats()
        super().__init__(self.stats.reserves)
        self._syncs: dict[int, Histogram] = {}  # the fsync histogram of each open file

    def create(self, path: str) -> int:
        return self._track(super().create(path), path)

    def open(self, path: str) -> int:
        return self._track(super().open(path), path)

    def close(self, handle: int) -> None:
        # Remove the entry before closing, because the descriptor can then be reused.
        self._syncs.pop(handle, None)
        super().close(handle)

    def write(self, handle: int, offset: int, data: bytes) -> None:
        began_ns = time.perf_counter_ns()
        super().write(handle, offset, data)
        if self._syncs.get(handle) is self.stats.wal_syncs:
            self.stats.wal_writes.observe(time.perf_counter_ns() - began_ns)
            self.stats.wal_written_bytes += len(data)

    def fdatasync(self, handle: int) -> None:
        began_ns = time.perf_counter_ns()
        super().fdatasync(handle)
        self.synced(handle, time.perf_counter_ns() - began_ns)

    def flusher(self) -> Flusher | None:
        flusher = super().flusher()
        return None if flusher is None else _MeasuredFlusher(flusher, self)

    def synced(self, handle: int, took_ns: int) -> None:
        """Record the duration of an fsync of the file `handle`."""
        syncs = self._syncs.get(handle)
        if syncs is not None:
            syncs.observe(took_ns)
        if took_ns > SLOW_SYNC_NS and syncs is self.stats.wal_syncs:
            _log_slow_sync(took_ns)

    def _track(self, handle: int, path: str) -> int:
        name = os.path.basename(path)
        # Not `endswith`: a file has a temporary suffix while it is being written or received.
        if SEGMENT_SUFFIX in name:
            self._syncs[handle] = self.stats.wal_syncs
        elif SNAPSHOT_SUFFIX in name or RECEIVED_SUFFIX in name:
            self._syncs[handle] = self.stats.snapshot_syncs
        return handle


class _MeasuredFlusher:
    """Wraps a `Flusher` and records the time from `begin` to `end` as an fsync."""

    def __init__(self, flusher: Flusher, files: MeasuredFiles) -> None:
        self._flusher = flusher
        self._files = files
        self._handle = 0
        self._began_ns = 0

    def fileno(self) -> int:
        return self._flusher.fileno()

    def begin(self, handle: int) -> None:
        self._handle = handle
        self._began_ns = time.perf_counter_ns()
        self._flusher.begin(handle)

    def end(self) -> None:
        self._flusher.end()
        self._files.synced(self._handle, time.perf_counter_ns() - self._began_ns)

    def wait(self, handle: int) -> None:
        self._files.fdatasync(handle)

    def close(self) -> None:
        self._flusher.close()


class MeasuredUnsyncedFiles(MeasuredFiles, UnsyncedFiles):
    """`MeasuredFiles` for `--unsafe-no-fsync`, which skips every fsync."""


def _log_slow_sync(took_ns: int) -> None:
    took = format_duration(took_ns)
    limit = format_duration(SLOW_SYNC_NS)
    log.warning(
        "sync duration of %s, expected less than %s",
        took,
        limit,
        extra=fields("slow fdatasync", took=took, expected_duration=limit),
    )
