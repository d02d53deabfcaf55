"""Keeps the version files that the two newest snapshots name, and removes all unused files.

The second snapshot is for a restart that finds the newest one damaged. A file that the store has
stopped using is therefore removed only after two more snapshots, which this module asks for.
"""

import logging
import time
from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from etcdpy.base.errors import FatalError
from etcdpy.base.loops import to_thread
from etcdpy.mvcc.engine.version_file import FILE_BYTES, VersionFile
from etcdpy.server.engine.jobs import Job
from etcdpy.store.engine.directory import Hold, VersionDirectory

purge_log = logging.getLogger("etcdpy.pkg.fileutil")

SNAPSHOTS_KEPT: Final = 2
#: The least time between two snapshots that are taken only to release files.
RELEASE_INTERVAL_S: Final = 3.0


class HeldFiles(NamedTuple):
    """The files that the snapshot at a log index names, with their sizes."""

    log_index: int
    sizes: dict[Hold, int]


def hold_files(directory: VersionDirectory, index: int, files: Iterable[VersionFile]) -> HeldFiles:
    """Hold a store's files for the snapshot at `index`."""
    return HeldFiles(index, {directory.hold(file.number): file.size_bytes for file in files})


def hold_numbers(directory: VersionDirectory, index: int, numbers: Iterable[int]) -> HeldFiles:
    """Hold files of unknown size for the snapshot at `index`."""
    return HeldFiles(index, {directory.hold(number): FILE_BYTES for number in numbers})


class Retention:
    """The holds of the newest snapshots."""

    def __init__(
        self, directory: VersionDirectory, held: list[HeldFiles], fail: Callable[[FatalError], None]
    ) -> None:
        """`held` describes the snapshots on disk. The list is taken over and changed."""
        self.job = Job("version file remover", self._remove, fail)
        self._directory = directory
        self._held = held
        self._saved_s = 0.0

    def add_snapshot(self, held: HeldFiles) -> None:
        """Record a durable snapshot. It may be older than one that was received meanwhile."""
        self._held.append(held)
        self._held.sort(key=lambda held: held.log_index)
        del self._held[:-SNAPSHOTS_KEPT]
        self._saved_s = time.monotonic()

    def replace_snapshots(self, held: HeldFiles) -> None:
        """Record an installed snapshot. The log does not reach back to the earlier ones."""
        self._held[:] = [held]

    @property
    def is_snapshot_recent(self) -> bool:
        """Whether it is too early for a snapshot that only releases disk space."""
        return time.monotonic() < self._saved_s + RELEASE_INTERVAL_S

    def needs_snapshot(self, files: list[VersionFile], cost_bytes: Callable[[], int]) -> bool:
        """Return whether a snapshot would release more than it costs. `files` are the store's."""
        used = {file.number for file in files}
        sizes = {hold.number: size for held in self._held for hold, size in held.sizes.items()}
        unused = [size for number, size in sizes.items() if number not in used]
        return bool(unused) and sum(unused) >= cost_bytes()

    def check(self) -> None:
        """Start removing the files that nothing holds, if there are any."""
        if self._directory.find_unused():
            self.job.start()

    async def _remove(self) -> None:
        for path in await to_thread(self._directory.remove_unused):
            purge_log.debug("purged file %s successfully", path)
