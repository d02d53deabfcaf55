"""The data directory: its layout, its lock, its format version, and whom it belongs to.

    DATA/                     only its owner may enter
    DATA/etcdpy.format        format version, state and id of the store, one line of JSON
    DATA/incomplete.tmp       the next format file, while a restore or a backup begins to write here
    DATA/LOCK                 locked while a process uses the directory
    DATA/wal/                 write-ahead log segments, or --wal-dir instead
    WAL_DIR/log.LOCK          locked while a process uses a log that lies elsewhere
    DATA/snapshots/           snapshot files
    DATA/scratch.tmp          has no name any more once it is in use: what memory has no room for

Rules: look before touching, so that a directory of etcd is left as it was.  What one start has
accepted, each later one does: the log may lie in `DATA` itself, around it or under a name that etcd
uses, and any folder may be there beforehand.  A log that lies elsewhere has a lock of its own,
since two data directories may have been given one `--wal-dir`.

A store is created in three durable steps: the format file says `creating`, the log's first segment
exists, the format file says `ready`.  What an interrupted creation left is cleared and created
anew, since nothing was ever acknowledged from it, and under another id: what it left elsewhere must
never be taken for this log.  A directory that is `ready` and has no log has lost it, and is refused
instead of being bootstrapped over.  The store's id stands in the format file and in each segment
and snapshot, so that files of two stores cannot be mixed.

A restore or a backup sets the state `incomplete` before anything else, and `ready` after everything
else.  No member starts on an incomplete directory, because it would lack data that its operator and
its peers assume it has.  Releases that do not know this state reject it as damage.
Source: spec/v2/cluster.md sections 1 and 5 for what etcd does; the names are ours.
"""

import json
from contextlib import suppress
from os.path import join, normpath
from typing import NamedTuple

from etcdpy.base.errors import ConfigError, FatalError
from etcdpy.base.levels import LATEST, LEVELS, V2
from etcdpy.base.os_errors import reason_of
from etcdpy.store.etcd_files import PROXY_FILE, find_log_file, find_member_file, is_proxy_dir
from etcdpy.store.files import Files, attempt, parent, read_whole, write_whole
from etcdpy.store.record import decode_segment_head
from etcdpy.store.segments import ASIDE_SUFFIX, SEGMENT_SUFFIX
from etcdpy.store.snapshots import SUFFIX as SNAPSHOT_SUFFIX
from etcdpy.store.snapshots import Snapshots

#: A directory has the version of what may be in it, which is the cluster's level: until that is
#: raised, an older program can go on with it.
FORMAT_NAME = "etcdpy.format"
INCOMPLETE_NAME = "incomplete.tmp"
LOCK_NAME = "LOCK"
WAL_NAME = "wal"
SNAPSHOTS_NAME = "snapshots"
SCRATCH_NAME = "scratch.tmp"
LOG_LOCK_NAME = "log.LOCK"  # not LOCK: the log may lie in the data directory itself
_OUR_NAMES = {
    FORMAT_NAME,
    FORMAT_NAME + ".tmp",
    INCOMPLETE_NAME,
    LOCK_NAME,
    WAL_NAME,
    SNAPSHOTS_NAME,
    SCRATCH_NAME,
}
_OUR_SUFFIXES = (SEGMENT_SUFFIX, ASIDE_SUFFIX, SNAPSHOT_SUFFIX, LOG_LOCK_NAME)
_ID_BYTES = 16
_CREATING = "creating"
_INCOMPLETE = "incomplete"
_READY = "ready"


class DataDirInUseError(FatalError):
    """Another process holds the lock; a caller may wait and try again."""


class _Format(NamedTuple):
    """What the format file says."""

    state: str
    store_id: bytes
    version: int

    def encode(self) -> bytes:
        """Return the content of the format file."""
        content = {"version": self.version, "state": self.state, "id": self.store_id.hex()}
        return json.dumps(content).encode() + b"\n"


class DataDir:
    """A data directory that this process has locked."""

    def __init__(
        self, files: Files, path: str, wal_path: str, lock: int, found: _Format | None
    ) -> None:
        """Use `DataDir.open`."""
        self.files = files
        self.path = path
        self.wal_path = wal_path
        self.snapshots_path = join(path, SNAPSHOTS_NAME)
        self.unknown_files: tuple[str, ...] = ()  # names that are not ours, for a warning
        self.is_fresh = found is None or found.state != _READY
        self.is_incomplete = False  # a restore has begun here and has not finished
        if found is None or self.is_fresh:
            self.store_id = files.random_bytes(_ID_BYTES)
        else:
            self.store_id = found.store_id
        self.format_version = V2 if found is None else found.version
        self._found = found
        self._locks = [lock]

    @classmethod
    def open(
        cls, files: Files, path: str, wal_path: str = "", *, is_for_restore: bool = False
    ) -> "DataDir":
        """Look at the directory, create it if it is missing, and lock it.

        `wal_path` is `--wal-dir`, "" for the usual place.  An incomplete directory is accepted only
        if it `is_for_restore`, and is then fresh.
        Raises: ConfigError if it, or the log's directory, is not one to start on, and says why;
            DataDirInUseError if another process has it; FatalError if it is damaged or of a
            later version.
        """
        path = normpath(path)
        wal_path = normpath(wal_path) if wal_path else join(path, WAL_NAME)
        names = _list_data_dir(files, path)
        _refuse_etcd(files, path, names)
        lock = _lock(files, path, LOCK_NAME)
        try:
            found = _read_format(files, path) if FORMAT_NAME in names else None
            data_dir = cls(files, path, wal_path, lock, found)
            data_dir.is_incomplete = data_dir.is_fresh and (
                INCOMPLETE_NAME in names or (found is not None and found.state == _INCOMPLETE)
            )
            if data_dir.is_incomplete and not is_for_restore:
                raise ConfigError(
                    f"data directory {path} is incomplete: a snapshot restore or a backup into it "
                    f"did not finish; run the restore again, or remove the directory"
                )
            data_dir.unknown_files = tuple(n for n in names if not data_dir.owns(join(path, n)))
            _check_log(data_dir, found)
            if not data_dir.is_fresh:
                data_dir._lock_log()
                # A folder that was empty may have been left out of a copy.
                with attempt("make", data_dir.snapshots_path):
                    make_dirs(files, data_dir.snapshots_path)
        except BaseException:
            files.close(lock)
            raise
        return data_dir

    def owns(self, path: str) -> bool:
        """Tell whether `path`, in one of our folders, is ours or leads to another of them.

        Of the log and the snapshots that goes by the name: one folder may have both.
        """
        if path.endswith(_OUR_SUFFIXES):
            return True
        ours = [join(self.path, name) for name in _OUR_NAMES]
        return any(f"{own}/".startswith(f"{path}/") for own in (*ours, self.path, self.wal_path))

    def begin_restore(self) -> None:
        """Mark a fresh directory as incomplete until `finish_restore`, durably.

        Raises: FatalError if the disk refused.
        """
        assert self.is_fresh
        # The previous id stays until `begin_creation` has removed the segments that have it.
        store_id = self.store_id if self._found is None else self._found.store_id
        with attempt("create a store in", self.path):
            mark_incomplete(self.files, self.path, store_id)
        self.is_incomplete = True

    def finish_restore(self, version: int) -> None:
        """Allow members that read format `version` to start; all data must be durable already.

        Raises: FatalError if the disk refused.
        """
        with attempt("write", join(self.path, FORMAT_NAME)):
            self._write_format(_READY, version)
        self.format_version = version
        self.is_incomplete = False

    def begin_creation(self) -> None:
        """Say that a creation begins, clear what an interrupted one left, make the directories.

        Raises: ConfigError if somebody else has put a log there meanwhile; DataDirInUseError if
            another process has the log; FatalError if the disk refused.
        """
        with attempt("create a store in", self.path):
            # Also where they exist: who made them may have been killed before they were durable.
            make_dirs(self.files, self.path)
            make_dirs(self.files, self.snapshots_path)
            _make_given(self.files, self.wal_path, "log")
            self._lock_log()
            _check_log(self, self._found)
            for name in self.files.list_names(self.wal_path):
                if name.endswith((SEGMENT_SUFFIX, ASIDE_SUFFIX)):
                    self.files.unlink(join(self.wal_path, name))
            self.files.fsync_dir(self.wal_path)
            if self.is_incomplete:
                self._remove_snapshots()
            state = _INCOMPLETE if self.is_incomplete else _CREATING
            self._write_format(state, self.format_version)

    def finish_creation(self) -> None:
        """Say that the log exists.  Raises: FatalError if the disk refused."""
        if not self.is_incomplete:
            with attempt("create a store in", self.path):
                self._write_format(_READY, self.format_version)
        self.is_fresh = False

    def raise_format(self, version: int) -> None:
        """Say, durably, that from now on only programs that read `version` can go on with this.

        Blocking.  Raises: FatalError if the disk refused.
        """
        assert version <= LATEST
        if version <= self.format_version:
            return
        with attempt("write", join(self.path, FORMAT_NAME)):
            self._write_format(_READY, version)
        self.format_version = version

    def close(self) -> None:
        """Unlock the directory and the log."""
        for lock in reversed(self._locks):
            self.files.close(lock)

    def _lock_log(self) -> None:
        """Raises: as `_lock`."""
        if self.wal_path != join(self.path, WAL_NAME):
            self._locks.append(_lock(self.files, self.wal_path, LOG_LOCK_NAME, "log"))

    def _write_format(self, state: str, version: int) -> None:
        data = _Format(state, self.store_id, version).encode()
        write_whole(self.files, join(self.path, FORMAT_NAME), data)

    def _remove_snapshots(self) -> None:
        """Remove the snapshot files of an interrupted restore or backup.  Raises: OSError."""
        listing = Snapshots(self.files, self.snapshots_path, self.store_id).listing()
        for path in (*listing.leftovers, *(found.path for found in listing.snapshots)):
            self.files.unlink(path)
        self.files.fsync_dir(self.snapshots_path)


def mark_incomplete(files: Files, path: str, store_id: bytes) -> None:
    """Set the state of the directory at `path` to `incomplete`, durably.  Raises: OSError.

    The name of the temporary file is a mark too, because a full disk may still accept a name.
    """
    aside = join(path, INCOMPLETE_NAME)
    try:
        handle = files.create(aside)
    except FileExistsError:
        handle = files.open(aside)  # removing it would remove the mark
    try:
        files.fsync_dir(path)
        files.truncate(handle, 0)
        files.write(handle, 0, _Format(_INCOMPLETE, store_id, V2).encode())
        files.fdatasync(handle)
    finally:
        files.close(handle)
    files.rename(aside, join(path, FORMAT_NAME))
    files.fsync_dir(path)


def make_dirs(files: Files, path: str) -> None:
    """Make a directory, and those above it that are missing; its name is durable on return.

    Raises: OSError.
    """
    try:
        files.mkdir(path)
    except FileExistsError:
        pass
    except FileNotFoundError:
        make_dirs(files, parent(path))
        files.mkdir(path)
    # The directory above may be one that we may enter but not read, which is not ours to sync.
    with suppress(PermissionError):
        files.fsync_dir(parent(path))


def _list_data_dir(files: Files, path: str) -> list[str]:
    """Return the names in the data directory, which exists afterwards."""
    try:
        return files.list_names(path)
    except FileNotFoundError:
        _make_given(files, path, "data")
        return []
    except OSError as error:
        raise ConfigError(f"error listing data dir: {path}") from error


def _make_given(files: Files, path: str, kind: str) -> None:
    """Make a directory that the operator has named: it may be any.  Raises: ConfigError."""
    try:
        make_dirs(files, path)
    except OSError as error:
        raise ConfigError(
            f"cannot access {kind} directory: mkdir {path}: {reason_of(error)}"
        ) from error


def _names_ending(files: Files, path: str, suffix: str) -> list[str]:
    """Return such names in a directory, none if it is missing or is no directory."""
    with attempt("read", path), suppress(FileNotFoundError, NotADirectoryError):
        return [name for name in files.list_names(path) if name.endswith(suffix)]
    return []


def _refuse_etcd(files: Files, path: str, names: list[str]) -> None:
    """Raise ConfigError if an etcd has its data here."""
    sign = find_member_file(files, path) or (PROXY_FILE if is_proxy_dir(files, path) else "")
    if sign and FORMAT_NAME in names:
        raise ConfigError(
            f"{path} holds data of etcdpy and of etcd ({sign}): nothing in it was changed; "
            f"move away what is etcd's, or choose another --data-dir"
        )
    if sign:
        raise ConfigError(
            f"{path} is a data directory of etcd (it has {sign}), which etcdpy cannot open: "
            f"nothing in it was changed; choose another --data-dir"
        )


def _lock(files: Files, path: str, name: str, kind: str = "data") -> int:
    """Return the locked file `name` in `path`.  Raises: DataDirInUseError, ConfigError."""
    lock_path = join(path, name)
    try:
        return files.lock(lock_path)
    except BlockingIOError as error:
        raise DataDirInUseError(
            f'another etcdpy process is using "{path}" and holds the lock on "{lock_path}"'
        ) from error
    except OSError as error:
        raise ConfigError(
            f"cannot access {kind} directory: open {lock_path}: {reason_of(error)}"
        ) from error


def _read_format(files: Files, path: str) -> _Format:
    """Return what the format file says, durably: who wrote it may have been killed before.

    Raises: FatalError if that is nothing we know, or if the disk refused.
    """
    format_path = join(path, FORMAT_NAME)
    data = read_whole(files, format_path)
    with attempt("make durable", format_path):
        files.fsync_dir(path)
    with suppress(ValueError, TypeError, KeyError):
        content = json.loads(data)
        version = content["version"]
        if version not in LEVELS:
            raise FatalError(
                f"{format_path}: unknown format version {version!r}: "
                f"this program reads versions {V2} to {LATEST}"
            )
        if content["state"] in (_CREATING, _INCOMPLETE, _READY):
            return _Format(content["state"], bytes.fromhex(content["id"]), version)
    raise FatalError(f"{format_path}: damaged: {data[:100]!r}")


def _check_log(data_dir: DataDir, found: _Format | None) -> None:
    """Raise ConfigError or FatalError unless the log is where a store in this state has it."""
    files, wal_path = data_dir.files, data_dir.wal_path
    segments = _names_ending(files, wal_path, SEGMENT_SUFFIX)
    if found is not None and found.state == _READY:
        if not segments:
            raise FatalError(
                f"the write-ahead log of data directory {data_dir.path} is gone: no segment in "
                f"{wal_path}; is --wal-dir what it was when the directory was created?"
            )
        return
    if etcds := find_log_file(files, wal_path):
        raise ConfigError(f"{wal_path} holds the write-ahead log of an etcd ({etcds})")
    if found is None:
        snapshots = _names_ending(files, data_dir.snapshots_path, SNAPSHOT_SUFFIX)
        if segments or snapshots:
            raise ConfigError(
                f"data directory {data_dir.path} has no {FORMAT_NAME} file, but there are "
                f"{len(segments)} log segments in {wal_path} and {len(snapshots)} snapshots "
                f"in {data_dir.snapshots_path}: will not start a new store over them"
            )
        return
    for name in segments:
        path = join(wal_path, name)
        head, _ = decode_segment_head(read_whole(files, path), path)
        if head.store_id != found.store_id:
            raise ConfigError(f"{path}: belongs to another data directory than {data_dir.path}")
