"""Writes versions to version files. Everything here blocks, except `file_for_queue`."""

from etcdpy.mvcc.engine.batch import Batch
from etcdpy.mvcc.engine.core import Engine
from etcdpy.mvcc.engine.version_file import VersionFile
from etcdpy.store.engine.directory import VersionDirectory


class FileWriter:
    """Writes batches, in the order of their serial numbers, to as many new files as they need.

    If the writer and its `files` are dropped, the directory removes them with its unused files.
    """

    def __init__(self, directory: VersionDirectory) -> None:
        self.files: list[VersionFile] = []
        self._directory = directory

    def write(self, batch: Batch) -> None:
        """Append a batch that is not empty. Raises: OSError, FatalError."""
        if not self.files or self.files[-1].is_full:
            self.files.append(self._directory.new_file())
        file = self.files[-1]
        file.add_written(self._directory.append(file, batch))

    def finish(self) -> list[VersionFile]:
        """Make the files durable and return them. Raises: FatalError."""
        if self.files:
            self._directory.complete(self.files[-1])
        return self.files

    def discard(self) -> None:
        """Let the directory remove the files, even if a traceback still refers to them. No I/O."""
        for file in self.files:
            file.hold = None
        self.files = []


def file_for_queue(directory: VersionDirectory, engine: Engine) -> VersionFile:
    """Return the file that takes the next batch of an engine's write queue."""
    if engine.files and not engine.files[-1].is_full:
        return engine.files[-1]
    return directory.new_file()


def write_queue(directory: VersionDirectory, engine: Engine) -> None:
    """Write the complete batches of an engine that is not in use. Raises: OSError, FatalError."""
    while (batch := engine.next_batch()) is not None:
        file = file_for_queue(directory, engine)
        engine.mark_written(file, directory.append(file, batch))
