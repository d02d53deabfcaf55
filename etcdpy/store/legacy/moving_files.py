"""Keeps the paths of the log and the snapshots valid while their files move to other directories.

The WAL writer and the snapshot threads keep running during the move, with paths that they computed
before it. Open files are not affected by a rename. Operations that read or change a directory wait
for the move, and then use the new directory. `open` never waits, because the event loop calls it.
"""

import threading
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, nullcontext
from os.path import basename, dirname, join
from typing import Any

from etcdpy.store.directory.layout import LEGACY_SNAPSHOTS_NAME, LEGACY_WAL_NAME
from etcdpy.store.directory.names import LOG_FILE, SNAPSHOT_FILE
from etcdpy.store.disk.files import Files

#: The files that move, by directory. `snapshots` may also be the --wal-dir under another name.
_PATTERNS = {LEGACY_WAL_NAME: LOG_FILE, LEGACY_SNAPSHOTS_NAME: SNAPSHOT_FILE}


class MovingFiles:
    """`Files` that redirects paths in a moved directory to its new location."""

    def __init__(self, files: Files, directories: tuple[str, ...]) -> None:
        """`directories` are those that may move later."""
        self._files = files
        self._directories = directories
        self._targets: Mapping[str, str] = {}  # new directory by old one, once the move has begun
        self._lock = threading.Lock()
        self._guard: AbstractContextManager[object] = self._lock

    def __getattr__(self, name: str) -> Any:
        """Delegate the operations that take no path in a directory that moves."""
        return getattr(self._files, name)

    @contextmanager
    def moving(self, targets: Mapping[str, str]) -> Iterator[None]:
        """Hold back directory operations while the block moves the files as `targets` says."""
        with self._lock:
            self._targets = targets
            yield
        self._guard = nullcontext()

    def with_current_paths(self, text: str) -> str:
        """Return a message with the paths of moved directories replaced by their new ones."""
        for source, target in self._targets.items():
            text = text.replace(source, target)
        return text

    def open(self, path: str) -> int:
        """Open a file wherever it is, without waiting for a move."""
        # A file moves once, from the old path to the new one, so this order cannot miss it.
        try:
            return self._files.open(path)
        except FileNotFoundError:
            moved = self._locate(path)
            if moved == path:
                raise
        return self._files.open(moved)

    def write(self, handle: int, offset: int, data: bytes) -> None:
        """Write to an open file. Defined here because `__getattr__` would slow down every batch."""
        self._files.write(handle, offset, data)

    def create(self, path: str) -> int:
        """Create a file in the directory's current location."""
        with self._guard_of(path):
            return self._files.create(self._locate(path))

    def list_names(self, path: str) -> list[str]:
        """List the directory's current location."""
        with self._guard_of(path):
            return self._files.list_names(self._locate(path))

    def rename(self, source: str, target: str) -> None:
        """Rename a file within the directory's current location."""
        with self._guard_of(source):
            self._files.rename(self._locate(source), self._locate(target))

    def unlink(self, path: str) -> None:
        """Remove a file from the directory's current location."""
        with self._guard_of(path):
            self._files.unlink(self._locate(path))

    def fsync_dir(self, path: str) -> None:
        """Sync the directory's current location."""
        with self._guard_of(path):
            self._files.fsync_dir(self._locate(path))

    def available_bytes(self, path: str) -> int:
        """Return the free space for the directory's current location."""
        with self._guard_of(path):
            return self._files.available_bytes(self._locate(path))

    def _guard_of(self, path: str) -> AbstractContextManager[object]:
        may_move = path in self._directories or dirname(path) in self._directories
        return self._guard if may_move else nullcontext()

    def _locate(self, path: str) -> str:
        """Return the new path of a moved directory or of a file in it; any other path as it is."""
        if target := self._targets.get(dirname(path)):
            return join(target, basename(path)) if is_store_file(path) else path
        return self._targets.get(path, path)


def is_store_file(path: str) -> bool:
    """Return whether `path`, in `wal` or `snapshots`, is one of the files that move."""
    pattern = _PATTERNS[basename(dirname(path))]
    return bool(pattern.fullmatch(basename(path)))
