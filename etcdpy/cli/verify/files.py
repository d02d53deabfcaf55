"""File access during a check: the source is only read, and rebuilt data goes to scratch files."""

import errno
import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from etcdpy.base.errors import FatalError
from etcdpy.base.go.os_errors import reason_of
from etcdpy.cli.verify.report import CannotCheckError
from etcdpy.mvcc.engine.core import Engine
from etcdpy.mvcc.engine.version_file import VersionFile, versions_name
from etcdpy.server.backup.directory import explain_error
from etcdpy.server.engine.loading import new_engine
from etcdpy.store.disk.files import UnsyncedFiles
from etcdpy.store.disk.read_only_files import ReadOnlyFiles
from etcdpy.store.engine.directory import DamagedFileError, VersionDirectory
from etcdpy.store.engine.writing import write_queue

#: Errors that say nothing about the data. Any other, such as EIO, means that data is lost.
ACCESS_ERRORS: Final = (errno.EACCES, errno.EPERM, errno.EMFILE, errno.ENFILE, errno.ENOMEM)


@contextmanager
def accessing(path: str) -> Iterator[None]:
    """Convert an OSError that is not a sign of damage into CannotCheckError."""
    try:
        yield
    except OSError as error:
        if error.errno in ACCESS_ERRORS:
            raise CannotCheckError(f"cannot read {path}: {explain_error(error)}") from error
        raise


class SourceFiles(ReadOnlyFiles):
    """Read-only `Files` that raise CannotCheckError if they are denied access."""

    def open(self, path: str) -> int:
        """Open a file for reading."""
        with accessing(path):
            return super().open(path)

    def list_names(self, path: str) -> list[str]:
        """Return the sorted names in a directory."""
        with accessing(path):
            return super().list_names(path)

    def fsync_dir(self, path: str) -> None:
        """Do nothing, because some read-only file systems reject a sync."""


class _NamelessFiles(UnsyncedFiles):
    """Creates temporary files without names, which even a killed process cannot leave behind."""

    def create(self, path: str) -> int:
        with tempfile.TemporaryFile(dir=os.path.dirname(path)) as file:
            return os.dup(file.fileno())

    def mkdir(self, path: str) -> None:
        pass


def _temporary_directory() -> str:
    """Return $TMPDIR even if it is unusable, because a small source needs no temporary file."""
    try:
        return tempfile.gettempdir()
    except OSError:
        return os.environ.get("TMPDIR") or "/tmp"


class ScratchVersions(VersionDirectory):
    """The version files of `source`, if there is one, followed by temporary ones. Close it."""

    def __init__(self, source: VersionDirectory | None = None, path: str = "") -> None:
        """The temporary files go to `path`, or else to $TMPDIR."""
        super().__init__(_NamelessFiles(), path or _temporary_directory())
        self._hint = "" if path else "; set TMPDIR to use another directory"
        self._source = source
        self._own_names: set[str] = set()
        if source is not None:
            self._last_number = max(source.list_numbers(), default=0)

    def new_engine(self) -> Engine:
        """Return an empty engine that reads these files."""
        return new_engine(self)

    def write_versions(self, engine: Engine) -> None:
        """Implements `mvcc.snapshot.builder.WriteBatches`. Raises: CannotCheckError."""
        try:
            write_queue(self, engine)
        except (OSError, FatalError) as error:
            reason = reason_of(error) if isinstance(error, OSError) else error
            raise CannotCheckError(
                f"cannot write temporary files in {self.path}: {reason}{self._hint}"
            ) from error

    def new_file(self) -> VersionFile:
        """Return the table of a new temporary file."""
        file = super().new_file()
        self._own_names.add(versions_name(file.number))
        return file

    def read(self, name: str, offset: int, size: int, /) -> bytes:
        """Read from a file of either kind. Raises: FatalError, CannotCheckError."""
        if self._source is not None and name not in self._own_names:
            return self._source.read(name, offset, size)
        try:
            return super().read(name, offset, size)
        except FatalError as error:
            raise CannotCheckError(str(error)) from error

    def report_damage(self, name: str, problem: str, /) -> DamagedFileError:
        """Return the error for a damaged file of the source. Raises: CannotCheckError."""
        if self._source is None or name in self._own_names:
            raise CannotCheckError(f"a temporary file in {self.path} is damaged: {problem}")
        return self._source.report_damage(name, problem)
