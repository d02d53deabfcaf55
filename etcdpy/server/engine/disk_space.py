"""Sizes the reserves of a member's file systems, and says how much room the member has left.

A reserve pays for getting out of a full disk: the log entries and tombstones of the deletes, the
copy of one version file, and the two snapshots after which the old file is removed. It therefore
grows with the data, and an empty member takes next to nothing.
"""

import logging
from collections.abc import Callable
from contextlib import suppress
from enum import IntEnum
from typing import Final, NamedTuple

from etcdpy.base.errors import FatalError
from etcdpy.base.go.os_errors import reason_of
from etcdpy.base.loops import running_loop, to_thread
from etcdpy.mvcc.engine.version_file import FILE_BYTES
from etcdpy.server.engine.jobs import Job
from etcdpy.store.directory.reserve import RESTART_BYTES, Reserves, Volume
from etcdpy.store.disk.files import ROOM_BYTES_MIN

log = logging.getLogger("etcdpy.etcdserver")

RESERVE_BYTES_MIN: Final = 4 << 20
#: Beyond that minimum and the snapshots, a reserve takes at most this share of its file system.
RESERVE_SHARE_MAX: Final = 1 / 8
#: What deleting a key of usual length adds to the version files.
TOMBSTONE_BYTES: Final = 128
#: A full disk has room again once its reserve is this share of what is available, as for the quota.
RESUME_RATIO: Final = 0.8
#: Clients cannot fill this much between two measurements.
UNLIMITED_BYTES_MIN: Final = 2 << 30
#: The log may grow by this much per measurement even if the versions have no room.
TRICKLE_BYTES: Final = 64 << 10
#: The log stops when no more than this is available.
EXHAUSTED_BYTES: Final = 2 * RESTART_BYTES

DATA: Final = "data"
WAL: Final = "wal"
SNAPSHOTS: Final = "snapshots"


class Room(IntEnum):
    """How much a member can still write, from best to worst."""

    AMPLE = 0
    LOW = 1  # less is free than the reserve holds
    FULL = 2  # only the reserve is left
    HALF_RESERVE = 3  # at most half of the reserve is left
    EXHAUSTED = 4  # the WAL has only what a restart needs


class Footprint(NamedTuple):
    """The sizes on which a member's reserves depend."""

    wal_bytes: int
    versions_bytes: int
    queued_bytes: int  # the size of the versions that are yet to be written
    snapshot_bytes: int
    key_count: int


def reserve_bytes_for(footprint: Footprint, capacity_bytes: int, *, is_wal_only: bool) -> int:
    """Return the size that the reserve of a file system should have."""
    size_bytes = RESERVE_BYTES_MIN + min(FILE_BYTES, footprint.wal_bytes + footprint.versions_bytes)
    if not is_wal_only:
        size_bytes += TOMBSTONE_BYTES * footprint.key_count
    size_bytes = min(size_bytes, int(capacity_bytes * RESERVE_SHARE_MAX))
    # Keys can be deleted in portions, but without whole snapshots nothing is ever freed.
    if not is_wal_only:
        size_bytes += 2 * footprint.snapshot_bytes
    # Round down to whole MiB, so that the file does not change with every write.
    size_bytes -= size_bytes % (1 << 20)
    return max(RESERVE_BYTES_MIN, size_bytes)


def room_of(available_bytes: int, reserve_bytes: int, *, was_full: bool) -> Room:
    """Classify a file system whose reserve should have `reserve_bytes`."""
    needed_bytes = reserve_bytes + ROOM_BYTES_MIN
    if available_bytes < needed_bytes / 2:
        return Room.HALF_RESERVE
    full_below_bytes = needed_bytes / RESUME_RATIO if was_full else needed_bytes
    if available_bytes < full_below_bytes:
        return Room.FULL
    return Room.LOW if available_bytes < 2 * needed_bytes else Room.AMPLE


class DiskSpace:
    """Measures a member's file systems in a thread, and keeps their reserves at the right size.

    `volumes` and `room` are the latest results, and `on_change` is called after each.
    """

    def __init__(
        self,
        reserves: Reserves,
        footprint: Callable[[], Footprint],
        fail: Callable[[FatalError], None],
        *,
        is_allocating: bool,
    ) -> None:
        """Without `is_allocating`, the space of the reserves is counted but not set aside."""
        self.job = Job("disk space monitor", self._update, fail)
        self.volumes: dict[str, Volume] = {}  # by DATA, WAL and SNAPSHOTS; these may be the same
        self.room = Room.AMPLE
        self.is_missing = False  # the data directory has been deleted, moved or unmounted
        self.is_serving = False  # set by the member once it has replayed its log
        self.on_change: Callable[[], None] = lambda: None
        self._reserves = reserves
        self._footprint = footprint
        self._is_allocating = is_allocating
        self._paths: dict[str, str] = {}
        self._has_checked = False
        self._has_warned = False

    def start(self, paths: dict[str, str]) -> None:
        """Watch these directories, by DATA, WAL and SNAPSHOTS. This measures them at once."""
        self._paths = paths
        loop = running_loop()
        self._reserves.on_drawn = lambda drawn: loop.call_soon_threadsafe(self._on_drawn, drawn)
        with suppress(OSError):  # `_update` reports it
            self._classify(self._measure())

    async def stop(self) -> None:
        """Wait for the work in progress. The reserves stay on disk."""
        self._reserves.on_drawn = lambda _: None
        await self.job.stop()

    def find_log_room(self, unapplied_bytes: int, ignored_bytes: int) -> int | None:
        """Return how many bytes of entries may be appended until the next result, None for any.

        The log must not get ahead of the room for its versions: only a snapshot can free the log,
        and it needs them on disk. An append of `ignored_bytes` that a follower has had to ignore is
        the exception, because no snapshot is possible either while the cluster waits for it.
        """
        if WAL not in self.volumes or DATA not in self.volumes:
            return None
        wal = self.volumes[WAL]
        data = self.volumes[DATA]
        if min(wal.available_bytes, data.available_bytes) > UNLIMITED_BYTES_MIN:
            return None
        # Until writes are rejected, they must leave half of the reserve for the deletes.
        kept_bytes = ROOM_BYTES_MIN
        if self.room < Room.FULL:
            kept_bytes += self._wanted_bytes(data) // 2
        kept_bytes += self._footprint().queued_bytes + unapplied_bytes
        # An entry takes up to twice its size again in the version files.
        versions_bytes = max(TRICKLE_BYTES, (data.available_bytes - kept_bytes) // 3)
        # A member serves only after it has appended an entry, for which it needs the last bytes.
        wal_bytes = wal.available_bytes - (EXHAUSTED_BYTES if self.is_serving else 0)
        room_bytes = max(0, min(versions_bytes, wal_bytes // 2))
        if room_bytes <= ignored_bytes < wal_bytes - TRICKLE_BYTES:
            return ignored_bytes + TRICKLE_BYTES
        return room_bytes

    async def _update(self) -> None:
        # A reserve that seems too large may hold the space of versions that are still to be
        # replayed or written.
        may_shrink = self.is_serving and self.room < Room.FULL
        kept_bytes = self._footprint().queued_bytes
        sizes = {}
        allocated_volumes = list(self.volumes.values()) if self._is_allocating else []
        for volume in allocated_volumes:
            wanted_bytes = self._wanted_bytes(volume)
            is_excessive = may_shrink and volume.reserve_bytes > 2 * wanted_bytes + kept_bytes
            if volume.reserve_bytes < wanted_bytes or is_excessive:
                sizes[volume.directory] = wanted_bytes
        try:
            self._classify(await to_thread(self._resize_and_measure, sizes))
            self.is_missing = False
        except OSError as error:
            self.is_missing = error.filename == self._paths.get(DATA, "")
            if not self._has_warned:
                log.warning("cannot maintain the reserve of disk space: %s", reason_of(error))
            self._has_warned = True
            self._is_allocating = False

    def _resize_and_measure(self, sizes: dict[str, int]) -> dict[str, Volume]:
        # Check for holes only once, because a compressing file system always has them.
        if not self._has_checked:
            self._has_checked = True
            for volume in self.volumes.values():
                self._reserves.drop_if_sparse(volume.directory)
        for directory, size_bytes in sizes.items():
            self._reserves.resize(directory, size_bytes)
        return self._measure()

    def _measure(self) -> dict[str, Volume]:
        volumes = {name: self._reserves.find(path) for name, path in self._paths.items()}
        # Some network and user-space file systems report no sizes at all.
        return {
            name: volume for name, volume in volumes.items() if volume and volume.capacity_bytes
        }

    def _on_drawn(self, drawn: Volume) -> None:
        """Act at once, because clients can use up a reserve between two measurements."""
        self._classify(
            {
                name: drawn if volume.directory == drawn.directory else volume
                for name, volume in self.volumes.items()
            }
        )

    def _wanted_bytes(self, volume: Volume) -> int:
        names = [
            name for name, other in self.volumes.items() if other.directory == volume.directory
        ]
        return reserve_bytes_for(
            self._footprint(), volume.capacity_bytes, is_wal_only=names == [WAL]
        )

    def _classify(self, volumes: dict[str, Volume]) -> None:
        self.volumes = volumes
        was_full = self.room >= Room.FULL
        rooms: dict[Volume, Room] = {}
        for name, volume in volumes.items():
            left_bytes = volume.available_bytes
            if name == DATA:
                left_bytes -= self._footprint().queued_bytes
            room = room_of(left_bytes, self._wanted_bytes(volume), was_full=was_full)
            rooms.setdefault(volume, room)
        self.room = max(rooms.values(), default=Room.AMPLE)
        if WAL in volumes and volumes[WAL].available_bytes <= EXHAUSTED_BYTES:
            self.room = Room.EXHAUSTED
        if self.room >= Room.FULL and not was_full:
            volume = max(rooms, key=rooms.__getitem__)
            log.warning(
                "the disk of %s is full: %d bytes are free, and %d are left in this member's"
                " reserve; free disk space, or delete keys and compact",
                volume.directory,
                volume.free_bytes,
                volume.reserve_bytes,
            )
        elif was_full and self.room < Room.FULL:
            log.info("the disk of this member has room again")
        self.on_change()
