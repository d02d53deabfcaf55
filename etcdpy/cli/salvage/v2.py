"""Rebuilds the v2 store from the newest snapshot that has all of it, and the readable log."""

from collections.abc import Collection
from contextlib import suppress

from etcdpy.base.errors import ContentError, EtcdError
from etcdpy.base.machine import SnapshotRow
from etcdpy.cli.salvage.auth import AuthDoubt, count_v2_steps, is_v2_on
from etcdpy.cli.salvage.log import Gap, Log
from etcdpy.cli.salvage.snapshots import SnapshotRows, list_snapshots
from etcdpy.cli.salvage.source import Source
from etcdpy.cluster.apply.entries import HEADER_BYTES, machine_of
from etcdpy.consensus.messages import Entry
from etcdpy.mvcc.machine import NUMBER as KEYS
from etcdpy.mvcc.store import Store
from etcdpy.server.access.v2.store import AUTH_ROOT, ENABLED_KEY
from etcdpy.server.engine.replay import Replayer
from etcdpy.store.snapshots.directory import SnapshotInfo
from etcdpy.tree import snapshot_content as rows
from etcdpy.tree.command import Command, CommandKind, decode
from etcdpy.tree.history import History
from etcdpy.tree.machine import NUMBER as TREE
from etcdpy.tree.paths import CLUSTER_ROOT, KEYS_ROOT, below
from etcdpy.tree.snapshot_restore import Restorer
from etcdpy.tree.tree import Tree


class V2Replay:
    """Call `run` once. It leaves the store in `tree`, and the doubts about it in these fields.

    `is_complete` is false if the state before the readable log is partly or wholly lost. `gaps` has
    the lost entries, and `lost_after` is the v2 index before the first gap. `uncertain` has the
    keys of later commands whose outcome may have depended on the lost entries.
    """

    def __init__(self, source: Source, log: Log) -> None:
        self.tree = Tree()
        self.is_complete = True
        self.gaps: list[Gap] = []
        self.lost_after = 0
        self.uncertain: set[bytes] = set()
        self.auth = AuthDoubt()
        self._source = source
        self._log = log

    def run(self, explained: Collection[Gap]) -> None:
        """`explained` are gaps that held only v3 writes. Raises: ContentError."""
        log = self._log
        index, term = self._load()
        if not self.is_complete:
            self.auth.lose_state()
        self.auth.observe(is_v2_on(self.tree), is_committed=True)
        replayer = Replayer(Store(), self.tree, None)
        total = max(0, log.last_index - index)
        progress = self._source.report.progress("replaying the log for v2", total, "entries")
        for item in log.read_after(index, term):
            if isinstance(item, Gap):
                if not any(_contains(gap, item) for gap in explained):
                    if not self.gaps:
                        self.lost_after = self.tree.index
                    self.gaps.append(item)
                    self.auth.lose_entries(item.size, count_v2_steps(self.tree))
                continue
            progress.advance()
            if machine_of(item) != KEYS:
                before = self.tree.index
                replayer.apply_entry(item)
                self.auth.observe(is_v2_on(self.tree), is_committed=item.index <= log.commit)
                if machine_of(item) == TREE and (self.gaps or not self.is_complete):
                    self._note(item, is_applied=self.tree.index > before)

    def _note(self, entry: Entry, *, is_applied: bool) -> None:
        command = decode(entry.data[HEADER_BYTES:])
        if command.path.startswith(below(AUTH_ROOT)):
            # Only an update switches authentication. Each start also tries to create the key as
            # "false", which fails if it exists and therefore says nothing.
            is_switch = command.path == ENABLED_KEY and command.kind == CommandKind.UPDATE
            if is_switch:
                self.auth.count_step(is_on=command.value == b"true")
            else:
                self.auth.count_step(is_on=None)
        elif command.path.startswith(below(KEYS_ROOT)):
            key = command.path.removeprefix(KEYS_ROOT)
            is_plain = command.kind in (CommandKind.SET, CommandKind.DELETE)
            if is_applied and is_plain and not command.is_refresh:
                self.uncertain.discard(key)
            else:
                self.uncertain.add(key)

    def _load(self) -> tuple[int, int]:
        """Load the best snapshot, and return its index and term."""
        snapshots = list_snapshots(self._source, self._log)
        for info in snapshots:
            restorer = Restorer()
            with suppress(ContentError):
                for row in SnapshotRows(self._source, info).read(TREE):
                    if row is not None:
                        restorer.feed(row)
                self.tree = restorer.finish()
                return info.index, info.term
        lacks_first_entry = any(gap.first <= 1 for gap in self._log.gaps_after(0))
        if not lacks_first_entry:
            return 0, 0
        self.is_complete = False
        self._source.report.add_problem(
            "no snapshot has the whole v2 store, and the log does not reach back to its beginning"
        )
        # Use the damaged snapshot that has the most readable keys, and of those the newest.
        best = None
        for info in snapshots:
            tree = _read_part(self._source, info)
            if best is None or tree.usage.keys > self.tree.usage.keys:
                best = info
                self.tree = tree
        if best is None or not self.tree.usage.keys:
            return 0, 0
        return best.index, best.term


def _contains(outer: Gap, inner: Gap) -> bool:
    return outer.first <= inner.first and outer.last == inner.last


def _read_part(source: Source, info: SnapshotInfo) -> Tree:
    """Return the nodes of a damaged snapshot whose paths are known.

    A row has only a node's depth and name, so after a lost block the paths are unknown until the
    next child of the root.
    """
    tree = Tree()
    index = 0
    names: list[bytes] | None = []
    for row in SnapshotRows(source, info).read(TREE):
        if row is None:
            names = None
            continue
        kind = row[0]
        if kind == rows.HEADER:
            store_index = row[2]
            index = max(index, store_index)
        elif kind == rows.NODE:
            depth, name = row[1:3]
            if names is None and depth != 1:
                continue
            parent_names = [] if names is None else names[: depth - 1]
            names = [*parent_names, name]
            path = b"/" + b"/".join(names)
            index = max(index, _place(tree, path, fields=row[3:7]))
        elif kind == rows.PLACED:
            path = row[1]
            index = max(index, _place(tree, path, fields=row[2:6]))
        elif kind == rows.REMOVED:
            path = row[1]
            with suppress(EtcdError):
                tree.delete(Command(CommandKind.DELETE, 0, path, is_dir=True, is_recursive=True))
    tree.index = max(index, tree.index)
    tree.history = History()
    return tree


def _place(tree: Tree, path: bytes, fields: SnapshotRow) -> int:
    """Add a node, other than one of the membership, and return its modified index."""
    value, modified, created, expiration_ns = fields
    if not path.startswith(below(CLUSTER_ROOT)):
        # Setting a directory that already exists fails, which is harmless.
        with suppress(EtcdError):
            is_dir = value is None
            tree.set(
                Command(CommandKind.SET, 0, path, value or b"", is_dir, expiration_ns=expiration_ns)
            )
        if (node := tree.find_node(path)) is not None:
            node.modified_index = modified
            node.created_index = created
    return int(modified)
