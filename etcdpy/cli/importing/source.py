"""Opens the source of an import, which is a data directory or a snapshot file, and describes it."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from etcdpy.base.go.sizes import size_text
from etcdpy.base.progress import say
from etcdpy.base.system.paths import is_dir
from etcdpy.cli.importing.database import Database, open_database
from etcdpy.cli.importing.directory import EtcdDirectory, find_member_directory
from etcdpy.cli.importing.errors import SourceError, reading
from etcdpy.cli.importing.releases import V3_6
from etcdpy.cli.importing.wal import EtcdLog
from etcdpy.mvcc.store import Store
from etcdpy.server.access.v2.store import ENABLED_KEY, USERS
from etcdpy.server.restore.snapshot_file_v2 import read_v2
from etcdpy.server.restore.snapshot_file_v3 import check_digest, last_revision
from etcdpy.tree.frozen_rows import has_v2_data
from etcdpy.tree.tree import Tree


class Source:
    """A database, the v2 store, and for a directory the log that continues the database.

    `plan` says what will be copied, and `warnings` what the operator must know about it.
    `position` differs between sources that may hold different data. `term` is the highest Raft term
    that the source's clients can have seen, as far as the files record it.
    """

    def __init__(self, database: Database, directory: EtcdDirectory | None = None) -> None:
        """Raises: the errors of reading the database."""
        self.database = database
        self.log = None if directory is None else directory.log
        self.version = database.version or (3, 0)
        self.term = max(database.term, 0 if self.log is None else self.log.last.term)
        self.warnings = [] if directory is None else list(directory.warnings)
        self.revision = max(last_revision(database), 1)
        self.plan = [self._describe_database()]
        self.position = b"%d %d" % (database.consistent_index, self.revision)
        if directory is not None:
            self._add_log(directory.log, directory.member_count)
        self.tree, v2_warnings = choose_v2_store(database, directory)
        self.warnings += v2_warnings
        if has_v2_data(self.tree):
            self.plan.append(f"the v2 store: {_describe_v2(self.tree)}")
        self._stamps = self._read_stamps()

    def check_unchanged(self) -> None:
        """Raise SourceError if something that ignores the lock has written to the files."""
        with reading(self.database.path):
            for path, stamp in self._read_stamps().items():
                if stamp != self._stamps[path]:
                    raise SourceError(f"{path} changed during the import: stop etcd and repeat it")

    def _read_stamps(self) -> dict[Path, int]:
        paths = [self.database.path]
        if self.log:
            paths += self.log.paths[-1:]
        return {path: path.stat().st_mtime_ns for path in paths}

    def _describe_database(self) -> str:
        database = self.database
        leases = sum(1 for _ in database.items(b"lease"))
        users = sum(1 for _ in database.items(b"authUsers"))
        release = "" if database.version is None else " of etcd {}.{}".format(*database.version)
        return (
            f"the database {database.path}{release}: {size_text(database.size_bytes)},"
            f" revision {self.revision}, {count(leases, 'lease')}, {count(users, 'user')}"
        )

    def _add_log(self, log: EtcdLog, member_count: int) -> None:
        last = log.last
        self.position = b"%d %d %d" % (log.cluster_id, last.term, last.index)
        later = max(0, last.index - self.database.consistent_index)
        self.plan.append(
            f"the log {log.directory}: {count(later, 'entry', 'entries')} after the database,"
            f" last term {last.term}, last index {last.index}"
        )
        if member_count > 1:
            self.warnings.append(
                f"member {log.member_id:x} is one of {member_count}, and another one may have"
                f" writes that it lacks. Its log ends at term {last.term}, index {last.index}. Stop"
                " all members, run this command with --dry-run on each, and import the most"
                " advanced one: the highest last term, then the highest last index"
            )


@contextmanager
def open_source(path: Path, wal_path: Path | None, *, verify_hash: bool) -> Iterator[Source]:
    """Open and check a source. `verify_hash` applies to a snapshot file. Raises: SourceError."""
    with ExitStack() as stack:
        with reading(path):
            is_directory = is_dir(path)
        if is_directory:
            member = find_member_directory(path)
            directory = EtcdDirectory(member, wal_path, stack, skips_old_log=True)
            database = directory.database
        else:
            directory = None
            database = stack.enter_context(open_database(path))
        with reading(database.path):
            if directory is None and verify_hash:
                check_digest(path)
            source = Source(database, directory)
        yield source


def choose_v2_store(database: Database, directory: EtcdDirectory | None) -> tuple[Tree, list[str]]:
    """Return etcd's own v2 store, or else the one that a snapshot of etcdpy has brought along.

    The list has the warnings about that choice. Raises: the errors of reading the database.
    """
    own = Tree() if directory is None else directory.tree
    saved = read_v2(database)
    if saved is not None and has_v2_data(own):
        return own, [
            f"{database.path} was restored from a snapshot of etcdpy, whose v2 data etcd never"
            " served: using etcd's own v2 store instead"
        ]
    if saved is not None:
        return saved.tree, [saved.describe()] if saved.needs_warning else []
    if directory is None and (database.version is None or database.version < V3_6):
        return own, [
            "the file has no v2 keys or users, which only etcdpy puts into a snapshot: if etcd"
            " saved it and you use etcd's v2 API, import etcd's data directory instead"
        ]
    return own, []


def report_contents(store: Store, tree: Tree) -> None:
    """Print one line each about the imported v3 and v2 data."""
    say(
        f"  v3: {count(len(store.live), 'key')} at revision {store.revision},"
        f" {count(len(store.leases), 'lease')}, {count(len(store.users.by_name), 'user')},"
        f" authentication {'on' if store.users.is_enabled else 'off'}"
    )
    say(f"  v2: {_describe_v2(tree)}")


def _describe_v2(tree: Tree) -> str:
    """Return the numbers of keys and users in a v2 store, and whether it requires a login."""
    users = tree.find_node(USERS)
    enabled = tree.find_node(ENABLED_KEY)
    user_count = 0 if users is None else len(users.children or ())
    is_enabled = enabled is not None and enabled.value == b"true"
    return (
        f"{count(tree.usage.keys, 'key or directory', 'keys and directories')},"
        f" {count(user_count, 'user')}, authentication {'on' if is_enabled else 'off'}"
    )


def count(number: int, noun: str, plural: str = "") -> str:
    """Format a number with its noun."""
    return f"1 {noun}" if number == 1 else f"{number:,} {plural or noun + 's'}"
