"""Opens the data directory of a stopped etcd: its database, its log and its v2 store."""

from contextlib import ExitStack
from pathlib import Path
from typing import Final

from etcdpy.base.progress import Progress
from etcdpy.base.system.paths import is_file, list_matches
from etcdpy.cli.importing import etcd_v2, requests
from etcdpy.cli.importing.database import Database, open_database
from etcdpy.cli.importing.errors import SourceError, reading
from etcdpy.cli.importing.releases import V3_3, V3_5, V3_6
from etcdpy.cli.importing.snap_file import find_newest_index, read_snap, snap_path
from etcdpy.cli.importing.wal import CONF_CHANGE, SEGMENT_NAME, EtcdLog, LogEntry
from etcdpy.server.restore.snapshot_file_v3 import KEY_BUCKET
from etcdpy.tree.stored_membership import list_members
from etcdpy.tree.tree import Tree

_DATABASE: Final = "snap/db"
_UPGRADE: Final = "upgrade etcd one minor release at a time, up to 3.3 or later, and import that"


def find_member_directory(path: Path) -> Path:
    """Return the directory that holds `snap`. Raises: SourceError."""
    with reading(path):
        for member in (path / "member", path):
            if is_file(member / _DATABASE):
                return member
    raise SourceError(
        f"{path} is not a data directory of etcd 3.3 to 3.7: it has no member/{_DATABASE}. If it is"
        f" from etcd 2, {_UPGRADE}"
    )


class EtcdDirectory:
    """A checked directory. `log` has all entries after the consistent index of `database`.

    `tree` is the v2 store at the end of the log, and is empty for etcd 3.6 and later.
    """

    def __init__(
        self, member: Path, wal_path: Path | None, stack: ExitStack, *, skips_old_log: bool = False
    ) -> None:
        """The databases stay open until `stack` is closed. Raises: SourceError.

        With `skips_old_log`, the entries whose effects are in the other files are not checked.
        """
        self.database = stack.enter_context(open_database(member / _DATABASE))
        self._snap_path = member / "snap"
        with reading(member):
            after = self._find_saved_index() if skips_old_log else 0
            self.log = _read_log(wal_path or member / "wal", after, is_default=wal_path is None)
            self.warnings = list(self.log.warnings)
            received = self._find_received_database()
        if received is not None:
            self.database = stack.enter_context(open_database(received))
        self.version = self.database.version or (3, 0)
        if self.database.version is not None and self.version < V3_3:
            self.warnings.append(
                f"{member} is from etcd {self.version[0]}.{self.version[1]}, whose log is applied"
                f" by the rules of later releases. To be sure of the result, {_UPGRADE}"
            )
        with reading(self.database.path):
            self._check_log(self.database)
            members = {key for key, _ in self.database.items(b"members")}
        self.tree = Tree()
        if self.version < V3_6:
            with reading(self.log.directory):
                self.tree = self._rebuild_v2_store()
                members = {b"%x" % member.id for member in list_members(self.tree)}
        # Count this member even if it was removed, because the remaining one then has later writes.
        self.member_count = len(members | {b"%x" % self.log.member_id})

    def _find_saved_index(self) -> int:
        """Return the index up to which both the database and the newest v2 store seem complete."""
        index = self.database.consistent_index
        if (self.database.version or (3, 0)) >= V3_6:
            return index
        return min(index, find_newest_index(self._snap_path))

    def _find_received_database(self) -> Path | None:
        """Return the leader's database, if etcd was stopped before it had installed it."""
        if self.log.snapshots:
            snapshot = self.log.snapshots[0]  # the newest
            path = self._snap_path / f"{snapshot.index:016x}.snap.db"
            if snapshot.index > self.database.consistent_index and is_file(path):
                return path
        return None

    def _check_log(self, database: Database) -> None:
        """Raise SourceError unless the log continues the database."""
        log = self.log
        index = database.consistent_index
        known = {
            key for name in (b"members", b"members_removed") for key, _ in database.items(name)
        }
        # etcd 3.4 does not update these buckets when it restores a snapshot.
        if self.version >= V3_5 and known and b"%x" % log.member_id not in known:
            raise SourceError(
                f"{log.directory} is the log of member {log.member_id:x}, which is not in the"
                f" cluster of {database.path}"
            )
        if not index and database.find_last_key(KEY_BUCKET) is not None:
            raise SourceError(f"{database.path} has keys, but no consistent index")
        if index + 1 < log.first_index:
            raise SourceError(
                f"{database.path} ends with entry {index}, but the log in {log.directory} begins"
                f" with entry {log.first_index}: a segment or a .snap.db file is missing"
            )
        # A database from the leader can be ahead of the snapshot that it came with.
        if index > log.last.index >= log.first_index:
            raise SourceError(
                f"{log.paths[-1]} ends with entry {log.last.index}, but {database.path} has"
                f" applied entry {index}: the end of the log is missing; import another member,"
                " or accept the loss and import that file alone with --skip-hash-check"
            )

    def _rebuild_v2_store(self) -> Tree:
        tree, index = self._load_v2_snapshot()
        progress = Progress("rebuilding the v2 store", self.log.last.index - index, "entries")
        for entry in self.log.entries_after(index):
            try:
                _apply_to_v2_store(tree, entry, is_3_4=self.version < V3_5)
            except ValueError as error:
                raise entry.fail(error) from error
            progress.advance()
        return tree

    def _load_v2_snapshot(self) -> tuple[Tree, int]:
        """Return the newest readable v2 store that the log continues, and its index."""
        log = self.log
        problems = []
        for snapshot in log.snapshots:
            if snapshot.index + 1 < log.first_index:
                break
            path = snap_path(self._snap_path, snapshot)
            try:
                with reading(path):
                    tree = etcd_v2.load_v2_store(read_snap(path, snapshot))
            except (SourceError, TypeError) as error:
                problems.append(str(error))
            else:
                if problems:
                    self.warnings.append(f"{problems[0]}; using {path.name} and the log")
                return tree, snapshot.index
        if not log.is_whole:  # the rest of the log may continue an older snapshot
            self.log = EtcdLog(log.directory)
            return self._load_v2_snapshot()
        if log.first_index > 1:
            problem = problems[0] if problems else f"{self._snap_path} has no usable .snap file"
            raise SourceError(
                f"{problem}; the v2 store cannot be rebuilt, because the log in {log.directory}"
                f" begins with entry {log.first_index}"
            )
        if problems:
            self.warnings.append(f"{problems[0]}; using the whole log")
        return etcd_v2.new_v2_store(), 0


def _read_log(path: Path, after: int, *, is_default: bool) -> EtcdLog:
    if is_default and not any(SEGMENT_NAME.fullmatch(file.name) for file in list_matches(path)):
        raise SourceError(
            f"{path} has no write-ahead log: if etcd ran with --wal-dir, pass that directory as"
            " --source-wal-dir"
        )
    return EtcdLog(path, after=after)


def _apply_to_v2_store(tree: Tree, entry: LogEntry, *, is_3_4: bool) -> None:
    """Raises: ValueError."""
    if entry.type == CONF_CHANGE:
        etcd_v2.apply_conf_change(tree, entry.data)
    elif entry.data:
        request = requests.decode_request(entry.data)
        if request.kind == requests.V2:
            etcd_v2.apply_v2_request(tree, request.message, is_3_4=is_3_4)
        elif request.kind == requests.CLUSTER_VERSION_SET:
            etcd_v2.apply_cluster_version_set(tree, request.message)
        elif request.kind == requests.MEMBER_ATTRIBUTES_SET:
            etcd_v2.apply_member_attr_set(tree, request.message)
