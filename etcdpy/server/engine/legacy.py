"""What the engine needs only below feature level 5, and when a cluster leaves those levels.

There, a snapshot contains all versions, and the version files are scratch space that each start
rebuilds. If the disk has no room for both, the versions stay in memory and the member does not
offer feature level 5. A release that no longer supports the lower levels can delete this module.
"""

import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from etcdpy.base.levels import V3_ENGINE
from etcdpy.mvcc.engine.core import Engine
from etcdpy.server.engine.retention import SNAPSHOTS_KEPT
from etcdpy.store.disk.files import disk_error, fatal_on_os_error
from etcdpy.store.engine.directory import VersionDirectory
from etcdpy.store.engine.writing import write_queue
from etcdpy.store.snapshots.directory import Snapshots

log = logging.getLogger("etcdpy.mvcc")

#: Scratch files leave this much free for the WAL, because these levels have no reserve.
SPARE_BYTES: Final = 30 << 20


class Importer:
    """Writes the versions of a snapshot in the old format to version files, if there is room."""

    def __init__(
        self,
        directory: VersionDirectory,
        snapshots: Snapshots,
        make_room: Callable[[], None] | None,
    ) -> None:
        self._make_room = make_room
        self._directory = directory
        self._snapshots = snapshots
        self._has_begun = False
        self._has_failed = False

    def write(self, engine: Engine) -> None:
        """Implements `mvcc.snapshot.builder.WriteBatches`. Raises: FatalError if a sync fails."""
        if self._has_failed:
            return
        try:
            if not self._has_begun:
                self._has_begun = True
                if self._make_room is not None:
                    self._make_room()
                # The next snapshot, if it is still in the old format, needs as much space again.
                self._directory.check_room(2 * self._newest_snapshot_bytes() + SPARE_BYTES)
            write_queue(self._directory, engine)
        except OSError as error:
            self._has_failed = True
            failure = disk_error("write to", self._directory.path, error)
            log.warning("%s; the versions of keys stay in memory", failure)

    def _newest_snapshot_bytes(self) -> int:
        files = self._snapshots.files
        snapshots = self._snapshots.listing().snapshots
        if not snapshots:
            return 0
        handle = files.open(snapshots[0].path)
        try:
            return files.size(handle)
        finally:
            files.close(handle)


def limit_level(level_max: int, level: int, engine: Engine) -> int:
    """Return the feature level to announce, given the engine that start-up has built."""
    if level >= V3_ENGINE or level_max < V3_ENGINE or not engine.queue.has_batch:
        return level_max
    log.warning(
        "this member keeps the cluster below feature level %d because its version files could not"
        " be written; free twice the size of its data on the disk, and restart it",
        V3_ENGINE,
    )
    return V3_ENGINE - 1


def remove_old_snapshots(snapshots: Snapshots) -> bool:
    """Remove the snapshots in the old format once enough new ones exist. Blocking.

    Return whether none is left. Raises: FatalError on a disk error.
    """
    own = [snapshot for snapshot in snapshots.listing().snapshots if not snapshot.is_received]
    levels = {}
    for snapshot in own:
        level = snapshots.find_level(snapshot)
        if level:
            levels[snapshot] = level
    old = [snapshot for snapshot, level in levels.items() if level < V3_ENGINE]
    if old and len(levels) - len(old) < SNAPSHOTS_KEPT:
        return False
    for snapshot in old:
        with fatal_on_os_error("remove", snapshot.path), suppress(FileNotFoundError):
            snapshots.files.unlink(snapshot.path)
    return True


def remove_scratch(directory: VersionDirectory, snapshots: Snapshots, format_version: int) -> None:
    """At start-up, make room for an import: remove the version files if no snapshot names them.

    Raises: FatalError on a disk error.
    """
    if format_version >= V3_ENGINE:
        # Without a readable snapshot, the files may be all that is left of the data.
        newest = snapshots.listing().snapshots[:1]
        level = snapshots.find_level(newest[0]) if newest else None
        if level is None or level >= V3_ENGINE:
            return
    directory.remove_unused()
