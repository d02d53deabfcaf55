"""Determines whether a starting member's store still has to be admitted, and who can admit it.

`cluster.membership.admission` explains why.
"""

import logging
from functools import partial
from os.path import basename, join

from etcdpy.cluster.membership.admission import is_blank
from etcdpy.cluster.membership.conf_changes import peer_urls_of
from etcdpy.cluster.peers.bindings import Bindings
from etcdpy.consensus.codec import ENTRY_BYTES_MAX, decode_conf_change
from etcdpy.consensus.messages import Entry
from etcdpy.store.damage import RepairKind
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.directory.format_file import CREATING, write_format
from etcdpy.store.directory.layout import FORMAT_NAME, MEMBER_NAME, STORE_NAME
from etcdpy.store.directory.names import exactly
from etcdpy.store.disk.files import fatal_on_os_error, remove_files
from etcdpy.store.findings import Repaired
from etcdpy.store.markers.peer_records import (
    PEERS_NAME,
    AdmissionState,
    Records,
    read_records,
    write_records,
)
from etcdpy.store.storage import Storage
from etcdpy.tree.stored_membership import Member, find_store_id, list_members
from etcdpy.tree.tree import Tree

log = logging.getLogger("etcdpy.etcdserver")


def new_bindings(data_dir: DataDir, tree: Tree, records: Records | None = None) -> Bindings:
    """Return the bindings of a store. Without `records`, it is waiting and knows no peer."""
    return Bindings(
        data_dir.store_id,
        records or Records(AdmissionState.WAITING, {}),
        write=partial(write_records, data_dir.files, data_dir.path, data_dir.store_id),
        published=partial(find_store_id, tree),
        member_ids=lambda: {member.id for member in list_members(tree)},
    )


def load_bindings(data_dir: DataDir, storage: Storage, tree: Tree) -> Bindings:
    """Read a store's records, and rewrite their file if it is damaged.

    A store that has data needs no admission: it has taken part before, or an operator has restored
    it.

    Raises: FatalError on a disk error.
    """
    records, is_damaged = read_records(data_dir.files, data_dir.path, data_dir.store_id)
    records = records or Records(AdmissionState.WAITING, {})
    hard_state, meta = storage.initial_state()
    is_waiting = records.admission is AdmissionState.WAITING
    if is_waiting and not is_blank(hard_state.term, AdmissionState.WAITING):
        records = records._replace(admission=AdmissionState.ADMITTED)
    elif is_waiting and meta.index:
        records = records._replace(admission=AdmissionState.RESTORED)
    if is_damaged:
        path = join(data_dir.path, PEERS_NAME)
        with fatal_on_os_error("write", path):
            write_records(data_dir.files, data_dir.path, data_dir.store_id, records)
        log.warning("%s", Repaired(RepairKind.PEERS, path, "rewrote the damaged file"))
        data_dir.repairs[RepairKind.PEERS] += 1
    return new_bindings(data_dir, tree, records)


def read_founders(storage: Storage, bindings: Bindings) -> tuple[Member, ...]:
    """Return the initial members in a waiting store's log. There are none in a joiner's."""
    entries: list[Entry] = []
    is_waiting = bindings.records.admission is AdmissionState.WAITING
    while is_waiting and len(entries) < storage.last_index():
        entries += storage.entries(len(entries) + 1, storage.last_index() + 1, ENTRY_BYTES_MAX)
    changes = [decode_conf_change(entry.data) for entry in entries]
    return tuple(Member(change.member_id, peer_urls_of(change)) for change in changes)


def abandon(data_dir: DataDir) -> None:
    """Make a store that was never admitted look like an interrupted creation, which is cleared.

    Raises: FatalError on a disk error.
    """
    files = data_dir.files
    path = data_dir.path
    with fatal_on_os_error("reset", path):
        write_format(files, join(path, FORMAT_NAME), data_dir.description._replace(state=CREATING))
        own = (exactly(basename(name)) for name in (STORE_NAME, PEERS_NAME))
        remove_files(files, join(path, MEMBER_NAME), *own)
