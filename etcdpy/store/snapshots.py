"""The directory of snapshot files: which there are, which are whole, which go.

A snapshot that this member took is `<term>-<index>.snapshot`.  One that another member sent is
`….received` until the write-ahead log says that it replaced the log; a start that finds it without
that mark removes it, one that finds it with the mark gives it its name.  So a `.snapshot` is always
a point of the log, and one that lies past the log's end says that a part of the log was lost.

Which files `retain` removes: the oldest beyond `--max-snapshots` (0 keeps all), the newest never.
A file that is not whole is renamed `….broken` at start and never counted.
"""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from os.path import join
from typing import NamedTuple

from etcdpy.base.errors import FatalError
from etcdpy.consensus.messages import SnapshotMeta
from etcdpy.store.files import Files, attempt, opened
from etcdpy.store.findings import Finding, SnapshotSkipped
from etcdpy.store.snapshot_file import CorruptSnapshotError
from etcdpy.store.snapshot_reader import SnapshotReader
from etcdpy.store.snapshot_writer import SnapshotWriter

SUFFIX = ".snapshot"
RECEIVED_SUFFIX = ".received"
BROKEN_SUFFIX = ".broken"
#: What is being written; the first release had `.tmp` behind the final name.
TAKEN_NAME = "taken.snapshot.tmp"
RECEIVED_NAME = "received.snapshot.tmp"
_NAME = re.compile(r"([0-9a-f]{16})-([0-9a-f]{16})(\.snapshot|\.received)(\.tmp)?")


@dataclass(frozen=True, slots=True, order=True)
class SnapshotInfo:
    """A snapshot file by its name.  Orders by index, then term."""

    index: int
    term: int
    path: str
    is_received: bool


class Listing(NamedTuple):
    """What is in the directory."""

    snapshots: list[SnapshotInfo]  # newest first
    leftovers: list[str]  # paths of unfinished files
    unknown_files: list[str]  # paths of what is not ours


#: Snapshots that recovery could not use, and why.
Skipped = dict[SnapshotInfo, str]


@dataclass(frozen=True, slots=True)
class Snapshots:
    """The snapshot files of one store.  Methods block and keep nothing in memory, so that they
    may run in several threads; a file that is complete is never changed.
    """

    files: Files
    directory: str
    store_id: bytes

    def begin(
        self, path_of: Callable[[SnapshotMeta], str], first_meta: SnapshotMeta | None
    ) -> SnapshotWriter:
        """Begin a snapshot that this member takes.  Raises: FatalError if the disk refused."""
        aside = join(self.directory, TAKEN_NAME)
        return SnapshotWriter(self.files, aside, self.store_id, path_of, first_meta)

    def begin_received(self, first_meta: SnapshotMeta | None = None) -> SnapshotWriter:
        """Begin a snapshot that another member sends; until `Storage.install` a restart forgets it.

        Raises: FatalError if the disk refused.
        """
        aside = join(self.directory, RECEIVED_NAME)
        path_of = partial(self.path_of, is_received=True)
        return SnapshotWriter(self.files, aside, self.store_id, path_of, first_meta)

    def open(self, meta: SnapshotMeta, *, is_received: bool = False) -> SnapshotReader:
        """Open a snapshot that was whole.  Raises: FatalError if it cannot be used any more."""
        path = self.path_of(meta, is_received=is_received)
        try:
            return SnapshotReader(self.files, path, self.store_id)
        except CorruptSnapshotError as error:
            raise FatalError(f"snapshot {path}: {error}") from error

    def path_of(self, meta: SnapshotMeta, *, is_received: bool = False) -> str:
        """Return the path of the snapshot at that place; one `is_received` until it is adopted."""
        suffix = RECEIVED_SUFFIX if is_received else SUFFIX
        return join(self.directory, f"{meta.term:016x}-{meta.index:016x}{suffix}")

    def size_bytes(self, meta: SnapshotMeta) -> int:
        """Return how large a snapshot's file is.  Raises: FatalError if it can't be opened."""
        with opened(self.files, self.path_of(meta), "open") as handle:
            return self.files.size(handle)

    def adopt(self, meta: SnapshotMeta) -> None:
        """Give a received snapshot its name, once the log says that it replaced the log.

        Raises: FatalError if the disk refused.
        """
        path = self.path_of(meta)
        with attempt("make durable", path):
            self.files.rename(self.path_of(meta, is_received=True), path)
            self.files.fsync_dir(self.directory)

    def listing(self) -> Listing:
        """Return what is there.  Raises: FatalError if the directory cannot be read."""
        with attempt("read", self.directory):
            names = self.files.list_names(self.directory)
        found = Listing([], [], [])
        for name in names:
            path = join(self.directory, name)
            match = _NAME.fullmatch(name)
            if name in (TAKEN_NAME, RECEIVED_NAME) or (match and match[4]):
                found.leftovers.append(path)
            elif match:
                term, index = int(match[1], 16), int(match[2], 16)
                found.snapshots.append(SnapshotInfo(index, term, path, match[3] == RECEIVED_SUFFIX))
            elif not name.endswith(BROKEN_SUFFIX):
                found.unknown_files.append(path)
        found.snapshots.sort(reverse=True)
        return found

    def clean_up(self, leftovers: Sequence[str], skipped: Skipped) -> list[Finding]:
        """Clear away what recovery found to be of no use, and make all names durable.

        A received snapshot that was skipped goes.  One of this member's own is kept under another
        name: it was skipped because it is damaged, for if it merely did not join the log, no older
        one would have, and recovery would have refused.

        Raises: FatalError if the disk refused.
        """
        findings: list[Finding] = []
        with attempt("clean up", self.directory):
            for path in leftovers:
                self.files.unlink(path)
            for found, problem in skipped.items():
                path = found.path
                if found.is_received:
                    self.files.unlink(path)
                    path = ""
                else:
                    path += BROKEN_SUFFIX
                    self.files.rename(found.path, path)
                findings.append(SnapshotSkipped(found.path, path, problem))
            self.files.fsync_dir(self.directory)
        return findings

    def retain(self, index: int, snapshots_max: int) -> list[str]:
        """Remove the oldest snapshots beyond `snapshots_max` (0 keeps all) of those up to the one
        at `index`, which stays; return their paths.

        Raises: FatalError if the disk refused.
        """
        if snapshots_max == 0:
            return []
        known = [found for found in self.listing().snapshots if found.index <= index]
        removed = [found.path for found in known[snapshots_max:]]
        for path in removed:
            with attempt("remove", path):
                self.files.unlink(path)
        return removed
