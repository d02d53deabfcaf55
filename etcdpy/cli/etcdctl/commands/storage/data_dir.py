"""Operations on the data directory of a stopped member, or for the v2 `backup` of a running one.

backup   makes a copy, from which a member can start as from the original
defrag   does nothing: there is no database file that could become fragmented
migrate  does nothing: the data format does not depend on the etcd version
"""

import re
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager, nullcontext, suppress
from os.path import join, normpath
from pathlib import Path
from typing import Final

from etcdpy.base.errors import ConfigError, FatalError
from etcdpy.base.go.gotext import go_quote
from etcdpy.base.system.paths import exists, is_dir, list_matches
from etcdpy.base.system.process import raise_descriptor_limit
from etcdpy.cli.common.flags import Options
from etcdpy.cli.etcdctl.commands.storage.file_lock import attempts
from etcdpy.cli.etcdctl.commands.storage.frozen_files import FrozenFiles
from etcdpy.cli.etcdctl.errors import ArgumentsError, CtlError
from etcdpy.store.directory.datadir import DataDir, DataDirInUseError
from etcdpy.store.directory.etcd_files import find_member_file
from etcdpy.store.directory.layout import (
    LOCK_NAME,
    Layout,
    check_for_store,
)
from etcdpy.store.directory.marks import mark_incomplete, mark_ready
from etcdpy.store.directory.names import SEGMENT, exactly, is_housekeeping
from etcdpy.store.disk.files import Files, OsFiles, fatal_on_os_error, make_dirs, opened
from etcdpy.store.disk.read_only_files import ReadOnlyFiles
from etcdpy.store.reader import StoreReader
from etcdpy.store.wal.durable_end import END_NAME

#: Files are copied in chunks of this size, so that a large snapshot need not fit in memory.
_CHUNK_BYTES: Final = 1 << 20
#: How long to look for a moment in which a running member creates and removes no file.
_FREEZE_TIMEOUT_S: Final = 10.0


def backup(options: Options, timeout_s: float | None = 0.0, *, may_run: bool = False) -> None:
    """Run the `backup` command of etcdutl or of the v2 API.  Raises: CtlError."""
    if options.given.get("with-v3") is False:
        text = "--with-v3=false has no effect: both APIs share one log, so v3 data is copied too"
        print(f"Warning: {text}.", file=sys.stderr)
    source = options.text("data-dir"), options.text("wal-dir")
    copy(
        *source,
        options.text("backup-dir"),
        options.text("backup-wal-dir"),
        timeout_s,
        may_run=may_run,
    )


def copy(
    data_dir: str,
    wal_dir: str,
    backup_dir: str,
    backup_wal_dir: str,
    timeout_s: float | None = 0.0,
    *,
    may_run: bool = False,
) -> None:
    """Copy a data directory. An empty `wal_dir` or `backup_wal_dir` means the default location.

    With `may_run`, the directory of a running member is copied too.

    Raises: CtlError.
    """
    if not data_dir or not backup_dir:
        raise CtlError("backup needs --data-dir and --backup-dir")
    target = Path(backup_dir)
    if may_run and _is_in_use(data_dir):
        opening = _running(data_dir, wal_dir)
    else:
        opening = stopped(data_dir, wal_dir, timeout_s)
    with opening as source:
        if exists(target) and not all(is_housekeeping(path.name) for path in target.iterdir()):
            raise CtlError(f"{target} is not empty")
        wal_path = normpath(backup_wal_dir) if backup_wal_dir else ""
        copy_store(source, normpath(backup_dir), wal_path, OsFiles())


def copy_store(source: DataDir, path: str, wal_dir: str = "", files: Files | None = None) -> None:
    """Copy a store durably, in its format. A member will not start on an interrupted copy.

    `files` writes the copy, if the source's own do not.

    Raises: FatalError on a disk error, or if a destination file already exists.
    """
    files = files or source.files
    store = StoreReader.of(source)
    target = store.copied_to(Layout(path, wal_dir))
    with fatal_on_os_error("write a backup to", path):
        make_dirs(files, path)
        mark_incomplete(files, path, store.store_id)
        # This includes received snapshots: a member that crashed while installing one needs it to
        # restart.
        for original, copied in zip(store.data_files, target.data_files, strict=True):
            _copy_files(store.files, files, original.directory, copied.directory, original.pattern)
        _copy_files(store.files, files, store.wal_path, target.wal_path, exactly(END_NAME))
        mark_ready(files, path, target.description)


def defragment(data_dir: str, timeout_s: float | None = 0.0) -> None:
    """Report that the directory needs no defragmentation. Raises: CtlError."""
    _require_etcdpy(data_dir)
    # The command has no --wal-dir, so a directory whose log is elsewhere cannot be opened.
    logs = map(Path, Layout(data_dir, "").find_wal_paths())
    has_log = any(SEGMENT.fullmatch(path.name) for log in logs for path in list_matches(log))
    with stopped(data_dir, "", timeout_s) if has_log else nullcontext():
        print(f"Nothing to defragment in {data_dir}: etcdpy reclaims compacted space by itself")


def migrate(data_dir: str, target_version: str, *, is_forced: bool) -> None:
    """Explain why a data directory cannot be migrated. Raises: CtlError, always."""
    if not re.fullmatch(r"[0-9]+\.[0-9]+", target_version):
        shown = go_quote(target_version)
        raise ArgumentsError(f'wrong target version format, expected "X.Y", got {shown}')
    _require_etcdpy(data_dir)
    raise CtlError(
        f"migrate does not apply to {data_dir}{', even with --force' if is_forced else ''}: the"
        " data format of etcdpy does not depend on the etcd version. Nothing was changed.\n"
        "A newer release of etcdpy upgrades the directory by itself.\n"
        f"To move to etcd {target_version}, run `etcdctl snapshot save` and restore the file with"
        " the `etcdutl snapshot restore` of that release."
    )


@contextmanager
def stopped(path: str, wal_path: str, timeout_s: float | None) -> Iterator[DataDir]:
    """Open a data directory for reading, without changing it, and keep its member from starting.

    Wait up to `timeout_s` for the member to stop; None is no limit.
    Raises: CtlError.
    """
    _require_etcdpy(path)
    files = ReadOnlyFiles()
    try:
        data_dir = _open(files, path, wal_path, timeout_s)
        try:
            yield data_dir
        finally:
            data_dir.close()
    except (ConfigError, FatalError) as error:
        raise CtlError(str(error)) from error
    if any(map(exists, files.missing_locks)):
        raise CtlError(f"a member was started in {path} while it was read: discard the result")


def _is_in_use(path: str) -> bool:
    files = ReadOnlyFiles()
    try:
        files.close(files.lock(join(path, LOCK_NAME)))
    except OSError as error:  # `stopped` reports any other error
        return isinstance(error, BlockingIOError)
    return False


@contextmanager
def _running(path: str, wal_path: str) -> Iterator[DataDir]:
    """Open a consistent view of a running member's data directory. Raises: CtlError."""
    _require_etcdpy(path)
    raise_descriptor_limit()  # every file stays open
    try:
        for _ in attempts(_FREEZE_TIMEOUT_S):
            with (
                FrozenFiles() as files,
                closing(DataDir.open(files, path, wal_path, is_read_only=True)) as data_dir,
            ):
                with fatal_on_os_error("read", path):
                    is_frozen = files.freeze(data_dir)
                if is_frozen:
                    yield data_dir
                    return
    except (ConfigError, FatalError) as error:
        raise CtlError(str(error)) from error
    raise CtlError(f"the files in {path} kept changing: use `etcdctl snapshot save` instead")


def _require_etcdpy(path: str) -> None:
    """Raise CtlError unless `path` is a data directory of etcdpy."""
    if check_for_store(path):
        return
    text = f"{path} is not an etcdpy data directory"
    if is_dir(path) and find_member_file(OsFiles(), path):
        text += ": it belongs to etcd, so use the etcdutl that comes with etcd"
    raise CtlError(text)


def _open(files: Files, path: str, wal_path: str, timeout_s: float | None) -> DataDir:
    """Raises: as `DataDir.open`."""
    for _ in attempts(timeout_s):
        try:
            return DataDir.open(files, path, wal_path, is_read_only=True)
        except DataDirInUseError as error:
            in_use = error
    raise in_use


def _copy_files(
    reading: Files, files: Files, source: str, target: str, pattern: re.Pattern[str]
) -> None:
    """Copy the files whose names match, durably. Raises: OSError, FatalError."""
    names: list[str] = []
    # The directory is missing if the member has never needed it.
    with fatal_on_os_error("read", source), suppress(FileNotFoundError):
        names = reading.list_names(source)
    make_dirs(files, target)
    for name in names:
        if pattern.fullmatch(name):
            _copy_file(reading, files, join(source, name), join(target, name))
    files.fsync_dir(target)


def _copy_file(reading: Files, files: Files, source: str, target: str) -> None:
    """Raises: FatalError naming the file that could not be read or written."""
    with (
        opened(reading, source, "read") as original,
        fatal_on_os_error(f"copy {source} to", target),
    ):
        handle = files.create(target)
        try:
            for offset in range(0, reading.size(original), _CHUNK_BYTES):
                files.write(handle, offset, reading.read(original, offset, _CHUNK_BYTES))
            files.fdatasync(handle)
        finally:
            files.close(handle)
