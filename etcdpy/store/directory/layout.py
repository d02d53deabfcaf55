"""The names in a data directory, from format 5 on. `legacy` describes the earlier formats.

    DATA/                       accessible only to its owner
    DATA/etcdpy.format          format version, state and store ID, as one line of JSON
    DATA/incomplete.tmp         the next format file, while a restore or backup is starting
    DATA/LOCK                   locked while a process uses the directory
    DATA/member.volume          empty; present if `member/` was last seen on a volume of its own
    DATA/member/etcdpy.store    like the format file; present only if `member/` is complete
    DATA/member/withdrawn       present if the member must stay out of its cluster
    DATA/member/diverged        present if the majority has contradicted the member's state
    DATA/member/cluster-exists  present if the member learned of a cluster while it had no store
    DATA/member/scrub.json      how far the scrubber has come
    DATA/member/log/            write-ahead log segments, unless --wal-dir is set
    DATA/member/snapshots/      snapshot files
    DATA/member/versions/       v3's version files
    WAL_DIR/log.end             how far the log is known to be durable
    WAL_DIR/log.LOCK            locked while a process uses the log

`member/` is the member's whole state, as in etcd, so an operator can remove, copy or replace it.
Its names differ from etcd's `wal` and `snap`. The format file and the lock stay outside, because
they are there in every format.
"""

from contextlib import suppress
from os.path import basename, isdir, join
from typing import Final, NamedTuple

from etcdpy.base.levels import V3_ENGINE
from etcdpy.base.system.paths import is_file
from etcdpy.store.directory.format_file import Format
from etcdpy.store.disk.files import Files, fatal_on_os_error

FORMAT_NAME: Final = "etcdpy.format"
INCOMPLETE_NAME: Final = "incomplete.tmp"
LOCK_NAME: Final = "LOCK"
LOG_LOCK_NAME: Final = "log.LOCK"  # not LOCK, because the WAL may be in the data directory itself
MEMBER_NAME: Final = "member"
VOLUME_NAME: Final = "member.volume"
STORE_NAME: Final = "member/etcdpy.store"
QUARANTINE_NAME: Final = "member/withdrawn"
LOG_NAME: Final = "member/log"
SNAPSHOTS_NAME: Final = "member/snapshots"
VERSIONS_NAME: Final = "member/versions"
#: The directories of formats 1 to 4. Format 5 keeps using those that `Format.outside` lists.
LEGACY_WAL_NAME: Final = "wal"
LEGACY_SNAPSHOTS_NAME: Final = "snapshots"


class Directories(NamedTuple):
    """Where a store keeps its log and its snapshots."""

    wal_path: str
    snapshots_path: str


class Layout(NamedTuple):
    """The paths that the operator configured, normalized."""

    path: str
    wal_dir: str  # "" for the default

    @property
    def legacy_directories(self) -> Directories:
        """The directories of formats 1 to 4."""
        return self._directories(LEGACY_WAL_NAME, LEGACY_SNAPSHOTS_NAME)

    @property
    def member_directories(self) -> Directories:
        """The usual directories from format 5 on."""
        return self._directories(LOG_NAME, SNAPSHOTS_NAME)

    def directories(self, store: Format) -> Directories:
        """Return the directories that `store` uses."""
        if store.version < V3_ENGINE:
            return self.legacy_directories
        return self._directories(
            LEGACY_WAL_NAME if LEGACY_WAL_NAME in store.outside else LOG_NAME,
            LEGACY_SNAPSHOTS_NAME if LEGACY_SNAPSHOTS_NAME in store.outside else SNAPSHOTS_NAME,
        )

    def find_wal_paths(self) -> list[str]:
        """Return the directories that may hold the log of a store whose format is not known."""
        if self.wal_dir:
            return [self.wal_dir]
        return self._find_existing(LOG_NAME, LEGACY_WAL_NAME)

    def find_snapshots_paths(self) -> list[str]:
        """Return the directories that may hold the snapshots of such a store."""
        return self._find_existing(SNAPSHOTS_NAME, LEGACY_SNAPSHOTS_NAME)

    def find_immovable(self, files: Files, destination: str) -> tuple[str, ...]:
        """Return which of `wal` and `snapshots` must be used in place instead of in `destination`.

        A directory stays if it is the --wal-dir, a symbolic link or another mount, because the
        operator has then chosen its disk.

        Raises: OSError.
        """
        names = []
        for name in (LEGACY_WAL_NAME, LEGACY_SNAPSHOTS_NAME):
            path = join(self.path, name)
            is_used = path in self.legacy_directories
            with suppress(FileNotFoundError):
                if path == self.wal_dir or (is_used and not files.can_move(path, destination)):
                    names.append(name)
        return tuple(names)

    def _find_existing(self, *names: str) -> list[str]:
        paths = [join(self.path, name) for name in names]
        return [path for path in paths if isdir(path)]

    def _directories(self, wal_name: str, snapshots_name: str) -> Directories:
        wal_path = self.wal_dir or join(self.path, wal_name)
        return Directories(wal_path, join(self.path, snapshots_name))


def has_store(path: str) -> bool:
    """Return whether etcdpy has begun a store at `path`, or a member's state was copied there.

    A directory that cannot be read seems to have none. Opening it reports that, with the remedy.
    """
    with suppress(OSError):
        return check_for_store(path)
    return False


def check_for_store(path: str) -> bool:
    """Like `has_store`, for a caller that does not go on to open the directory. Raises: OSError."""
    return any(is_file(join(path, name)) for name in (FORMAT_NAME, STORE_NAME))


def has_store_file(files: Files, path: str) -> bool:
    """Return whether the data directory has a complete `member/`. Raises: FatalError."""
    member_path = join(path, MEMBER_NAME)
    with fatal_on_os_error("read", member_path), suppress(FileNotFoundError, NotADirectoryError):
        return basename(STORE_NAME) in files.list_names(member_path)
    return False
