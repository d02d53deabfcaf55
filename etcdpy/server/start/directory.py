"""Gathers the evidence in a member's data directory, and clears it for a new store.

Damaged files are set aside only after the cluster has accepted the replacement, so a member whose
cluster has no quorum changes nothing. They are deleted later only if that acceptance proves that
the cluster continues their history (`healing.continuity`).
"""

import logging
from contextlib import suppress
from os.path import join, normpath
from typing import NamedTuple

from etcdpy.base.errors import (
    InterruptedFoundingError,
    RejectedStoreError,
    RemovedError,
    RolledBackError,
)
from etcdpy.base.levels import LATEST
from etcdpy.server.bootstrap.bootstrap import InitialState
from etcdpy.server.healing.join_protocol import JoinRequest, JoinResponse, Loss
from etcdpy.server.settings.config import Config
from etcdpy.server.start import decision, flags, reasons
from etcdpy.server.start.evidence import Store
from etcdpy.store.damage import DamagedStoreError
from etcdpy.store.directory.layout import MEMBER_NAME, Layout, has_store
from etcdpy.store.disk.files import ROOM_BYTES_MIN, Files
from etcdpy.store.markers.former_cluster import remember_cluster, remembers_cluster
from etcdpy.store.markers.peer_records import AdmissionState, read_records
from etcdpy.store.markers.quarantine_marker import has_conflict
from etcdpy.store.repair import set_aside
from etcdpy.tree.lost_stores import label_of
from etcdpy.tree.stored_membership import list_members, removals

log = logging.getLogger("etcdpy.etcdserver")

#: The errors that a new store can cure, with --auto-repair.
_LOSSES: dict[type[Exception], Loss] = {
    DamagedStoreError: Loss.DAMAGED,
    RolledBackError: Loss.ROLLED_BACK,
    RejectedStoreError: Loss.EMPTY,
    InterruptedFoundingError: Loss.NEW,
    RemovedError: Loss.REMOVED,
}


class Need(NamedTuple):
    """Why a process needs a new store, and what it still knows about its cluster."""

    loss: Loss
    former_id: int = 0
    cluster_id: int = 0
    peer_urls: tuple[str, ...] = ()
    committed: tuple[int, int, int] = (0, 0, 0)  # as in `JoinRequest`
    obstacle: str = ""  # why it must wait for an operator instead
    keeps_store: bool = False  # it only restarts, and fetches a peer's snapshot
    may_be_only_copy: bool = False  # if it must not return, its data must be kept


def find_need(
    config: Config,
    files: Files,
    error: Exception,
    start: InitialState | None = None,
    peer_urls: tuple[str, ...] = (),
) -> Need | None:
    """Return the repair for the error that has stopped a member, or None if it needs an operator.

    `start` is the member's state if it was loaded, and `peer_urls` are those of further peers.
    """
    loss = next((loss for kind, loss in _LOSSES.items() if isinstance(error, kind)), None)
    # A member whose log conflicts with the leader's may hold the only copy of acknowledged writes.
    if loss is None or has_conflict(files, config.data_dir):
        return None
    is_forced = is_chosen(config, files) if start is None else start.is_forced
    if is_forced:
        return None
    if start is not None and is_removed_by_operator(start):
        return None
    log_repair(_cause(error))
    if start is None:
        return Need(loss)
    known = (*list_members(start.tree), *start.remotes)
    peer_urls += tuple(url for member in known for url in member.peer_urls)
    if start.bindings.records.admission is not AdmissionState.WAITING:
        return Need(loss, start.member_id, start.cluster_id, peer_urls)
    # A waiting store got its IDs from the flags, so they may be those of a long-removed member.
    former_id = 0 if loss is Loss.REMOVED else start.member_id
    return Need(Loss.EMPTY, former_id, peer_urls=peer_urls)


def log_repair(cause: str) -> None:
    """Say why the member asks its cluster for a new member ID."""
    log.error("auto-repair: this member must join its cluster again: %s", cause)


def is_removed_by_operator(start: InitialState) -> bool:
    """Return whether the member's removal is applied. Only an automatic one records a reason."""
    return removals(start.tree).get(start.member_id) == ""


def is_chosen(config: Config, files: Files) -> bool:
    """Return `decision.is_chosen` for a store that is not loaded, and may be damaged."""
    layout = layout_of(config)
    if not config.force_new_cluster or not has_store(layout.path):
        return False
    records = read_records(files, layout.path, set_aside.read_store_id(files, layout)).records
    store = Store(None if records is None else records.had_force_flag)
    return decision.is_chosen(flags.read_settings(config), store)


def _cause(error: Exception) -> str:
    """Return an error's message without its manual remedy, which would interfere with a repair."""
    if isinstance(error, RejectedStoreError):
        return reasons.HAS_RUN
    if isinstance(error, DamagedStoreError):
        remedy = "if no quorum is left to replace it, stop it and run 'etcdpy salvage'"
        return f"{error.finding}; {remedy}"
    if isinstance(error, RolledBackError):
        return error.finding
    return str(error)


def layout_of(config: Config) -> Layout:
    """Return the configured directories."""
    return Layout(normpath(config.data_dir), config.wal_dir and normpath(config.wal_dir))


def has_other_store(files: Files, layout: Layout, store_id: bytes) -> bool:
    """Return whether the directory now holds a store other than this one, as after a late mount."""
    return has_store(layout.path) and set_aside.read_store_id(files, layout) not in (b"", store_id)


def shows_cluster(files: Files, layout: Layout) -> bool:
    """Return whether a directory without a store shows that a cluster has run."""
    return set_aside.has_set_aside(files, layout) or remembers_cluster(files, layout.path)


def remember(files: Files, layout: Layout) -> None:
    """Make `shows_cluster` true, also for later starts. Raises: FatalError on a disk error."""
    if not shows_cluster(files, layout):
        remember_cluster(files, layout.path)


def describe(config: Config, files: Files, need: Need) -> JoinRequest:
    """Return the member's join request, without a store ID. Raises: FatalError on a disk error."""
    layout = layout_of(config)
    old_stores = [label_of(store_id) for store_id in set_aside.read_store_ids(files, layout)]
    unverified_store = None
    if need.loss not in (Loss.NEW, Loss.EMPTY) and not set_aside.is_unfinished(files, layout):
        old_stores.append(label_of(set_aside.read_store_id(files, layout)))
        unverified_store = None if need.loss is Loss.REMOVED else old_stores[-1]
    # An initial member is registered under its listed URLs, which may be spelled differently.
    spellings = () if config.join else flags.read_initial_cluster(config).get(config.name, ())
    return JoinRequest(
        b"",
        config.name,
        tuple(sorted({*config.initial_advertise_peer_urls, *spellings})),
        config.advertise_client_urls,
        LATEST,
        need.loss,
        need.former_id,
        need.cluster_id,
        config.cluster_size,
        config.join,
        committed=need.committed,
        old_stores=tuple(old_stores),
        unverified_store=unverified_store,
    )


def clear(
    files: Files, layout: Layout, request: JoinRequest, acceptance: JoinResponse | None
) -> None:
    """Set the old store aside, if there is one. Raises: FatalError on a disk error."""
    has_files = has_store(layout.path) or set_aside.is_unfinished(files, layout)
    if has_files and request.loss is not Loss.NEW:
        place = set_aside.set_aside(files, layout)
        log.warning("auto-repair: keeping the old data in %s until it is not needed", place)
    is_continued = acceptance is not None and acceptance.is_continued
    if request.old_stores and not is_continued:
        set_aside.keep_set_aside(files, layout)


def find_full_disk(files: Files, layout: Layout) -> str:
    """Return a directory that has no room for a new store, or ""."""
    for path in filter(None, (join(layout.path, MEMBER_NAME), layout.wal_dir, layout.path)):
        with suppress(OSError):  # it may not exist yet
            if files.available_bytes(path) < ROOM_BYTES_MIN:
                return path
    return ""
