"""`etcdutl check v2store`: whether a stopped member holds v2 data, which etcd 3.6 rejects.

The v2 store is rebuilt in memory from the newest snapshot and the whole log after it. Neither is
modified. Source: spec/v3/etcdctl3.md section 15.
"""

from contextlib import suppress
from typing import Final

from etcdpy.base.errors import ContentError, EtcdError, FatalError
from etcdpy.cli.etcdctl.commands.storage.data_dir import stopped
from etcdpy.cli.etcdctl.commands.storage.file_lock import lock_timeout_s
from etcdpy.cli.etcdctl.errors import CtlError
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.cluster.apply.entries import HEADER_BYTES, machine_of
from etcdpy.cluster.membership.conf_changes import apply_change
from etcdpy.consensus.codec import decode_conf_change
from etcdpy.consensus.messages import Entry, EntryKind
from etcdpy.server.access.v2.store import ROLES, USERS
from etcdpy.store.reader import StoreReader
from etcdpy.store.repair.recovery import RecoveryPoint
from etcdpy.store.wal.segments import scan
from etcdpy.tree.command import decode
from etcdpy.tree.machine import NUMBER as TREE
from etcdpy.tree.machine import ClusterRestorer
from etcdpy.tree.paths import KEYS_ROOT
from etcdpy.tree.tree import APPLY, Tree

_DIRECTORIES: Final = {"keys": KEYS_ROOT, "users": USERS, "roles": ROLES}


def check(invocation: Invocation) -> None:
    """Fail if the v2 store holds anything but the cluster's members."""
    options = invocation.options
    path = options.text("data-dir")
    wal_path = options.text("wal-dir")
    with stopped(path, wal_path, lock_timeout_s(options)) as data_dir:
        tree = _load(StoreReader.of(data_dir))
    custom_kinds = [
        kind
        for kind, directory in _DIRECTORIES.items()
        if (node := tree.find_node(directory)) is not None and node.children
    ]
    if custom_kinds:
        raise CtlError(
            f"detected custom content in v2store\nIt holds v2 {', '.join(custom_kinds)}."
        )
    print("No custom content found in v2store.")


def _load(store: StoreReader) -> Tree:
    """Return the v2 store at the end of the log. Raises: FatalError if data is damaged."""
    segments = scan(store.files, store.wal_path, store.store_id).segments
    choice = store.choose(store.list_snapshots(), segments)
    tree = _restore(store, choice)
    for entry in store.read_log_after(choice):
        _apply(tree, entry)
    return tree


def _restore(store: StoreReader, choice: RecoveryPoint) -> Tree:
    """Return the v2 store of the chosen snapshot. Raises: FatalError."""
    if choice.snapshot is None:
        return Tree()
    restorer = ClusterRestorer()
    with store.open_snapshot(choice.snapshot) as reader:
        try:
            for machine, rows in reader.rows():
                if machine != TREE:
                    continue
                for row in rows:
                    restorer.feed(row)
            return restorer.finish()
        except ContentError as error:
            raise FatalError(f"{choice.snapshot.path}: {error}") from error


def _apply(tree: Tree, entry: Entry) -> None:
    """Apply an entry if it changes the v2 store. Raises: FatalError."""
    if entry.kind == EntryKind.CONF_CHANGE:
        # A membership change advances the store's index, which a later compare-and-delete may test.
        apply_change(tree, decode_conf_change(entry.data), cluster_id=0)
    elif machine_of(entry) == TREE:
        try:
            command = decode(entry.data[HEADER_BYTES:])
        except ValueError as error:
            raise FatalError(f"entry {entry.index} cannot be decoded: {error}") from error
        with suppress(EtcdError):  # the client was sent this error, and nothing changed
            APPLY[command.kind](tree, command)
