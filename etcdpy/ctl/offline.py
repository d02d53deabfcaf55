"""What can be done with the data directory of a member that is stopped.

backup   a copy, which a member starts from as from the directory itself
defrag   nothing: there is no database file that could have holes
"""

from collections.abc import Iterator
from contextlib import contextmanager
from os.path import join, normpath
from pathlib import Path
from typing import Final

from etcdpy.base.errors import ConfigError, FatalError
from etcdpy.ctl.errors import CtlError
from etcdpy.store.datadir import (
    FORMAT_NAME,
    SNAPSHOTS_NAME,
    WAL_NAME,
    DataDir,
    make_dirs,
    mark_incomplete,
)
from etcdpy.store.files import Files, OsFiles, attempt, opened, read_whole, write_whole
from etcdpy.store.segments import SEGMENT_SUFFIX
from etcdpy.store.snapshots import RECEIVED_SUFFIX
from etcdpy.store.snapshots import SUFFIX as SNAPSHOT_SUFFIX

#: Files are copied in pieces of this size, so that a large snapshot need not fit in memory.
_PIECE_BYTES: Final = 1 << 20


def copy(data_dir: str, wal_dir: str, backup_dir: str, backup_wal_dir: str) -> None:
    """Copy a data directory; `wal_dir` and `backup_wal_dir` are empty if the log lies in them.

    Raises: CtlError.
    """
    if not data_dir or not backup_dir:
        raise CtlError("backup needs --data-dir and --backup-dir")
    target = Path(backup_dir)
    with _stopped(data_dir, wal_dir) as found:
        if target.exists() and any(target.iterdir()):
            raise CtlError(f"{target} is not empty")
        copy_store(found, normpath(backup_dir), normpath(backup_wal_dir or target / WAL_NAME))


def copy_store(source: DataDir, path: str, wal_path: str) -> None:
    """Copy a store, durably.  No member starts on a copy that was interrupted.

    Raises: FatalError if the disk refused, or if a file to be written exists already.
    """
    files = source.files
    with attempt("write a backup to", path):
        make_dirs(files, path)
        mark_incomplete(files, path, source.store_id)
        # The log of a member that crashed while installing a snapshot needs the received file.
        suffixes = (SNAPSHOT_SUFFIX, RECEIVED_SUFFIX)
        _copy_files(files, source.snapshots_path, join(path, SNAPSHOTS_NAME), suffixes)
        _copy_files(files, source.wal_path, wal_path, (SEGMENT_SUFFIX,))
        content = read_whole(files, join(source.path, FORMAT_NAME))
        write_whole(files, join(path, FORMAT_NAME), content)


def defragment(data_dir: str) -> None:
    """Say that there is nothing to win.  Raises: CtlError."""
    with _stopped(data_dir):
        print(f"Nothing to defragment in {data_dir}: what was compacted is not written again")


@contextmanager
def _stopped(path: str, wal_path: str = "") -> Iterator[DataDir]:
    """Have a data directory that no member uses meanwhile.  Raises: CtlError."""
    if not Path(path, FORMAT_NAME).is_file():
        raise CtlError(f"{path} is no data directory of etcdpy")
    try:
        found = DataDir.open(OsFiles(), path, wal_path)
        try:
            yield found
        finally:
            found.close()
    except (ConfigError, FatalError) as error:
        raise CtlError(str(error)) from error


def _copy_files(files: Files, source: str, target: str, suffixes: tuple[str, ...]) -> None:
    """Copy the files with these suffixes, durably.  Raises: OSError, FatalError."""
    make_dirs(files, target)
    for name in files.list_names(source):
        if name.endswith(suffixes):
            _copy_file(files, join(source, name), join(target, name))
    files.fsync_dir(target)


def _copy_file(files: Files, source: str, target: str) -> None:
    """Raises: FatalError naming the file that could not be read or written."""
    with opened(files, source, "read") as original, attempt(f"copy {source} to", target):
        handle = files.create(target)
        try:
            for offset in range(0, files.size(original), _PIECE_BYTES):
                files.write(handle, offset, files.read(original, offset, _PIECE_BYTES))
            files.fdatasync(handle)
        finally:
            files.close(handle)
