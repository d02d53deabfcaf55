"""Opens a member's store with `--auto-repair`, and joins the cluster anew if it is unusable.

Damaged files are set aside only after the cluster has accepted the replacement, so a member whose
cluster has no quorum changes nothing.
"""

import logging
from collections.abc import Callable
from contextlib import suppress
from os.path import normpath
from typing import NamedTuple

from etcdpy.base.errors import (
    AlreadyBootstrappedError,
    ConfigError,
    FatalError,
    InterruptedFoundingError,
    RejectedStoreError,
    RemovedError,
    RolledBackError,
)
from etcdpy.healing.join_client import Credentials
from etcdpy.healing.join_loop import JoinLoop
from etcdpy.healing.join_protocol import STORE_ID_BYTES, JoinRequest, JoinResponse, Loss, Verdict
from etcdpy.healing.joiner import Joiner
from etcdpy.healing.waiting_server import serving
from etcdpy.peers.client import PeerClient
from etcdpy.run import admission
from etcdpy.run.member_startup import recover
from etcdpy.run.servers import Listeners
from etcdpy.settings.config import Config
from etcdpy.startup.bootstrap import InitialState
from etcdpy.startup.initial_cluster import Placement
from etcdpy.startup.tls_setup import MemberTls
from etcdpy.store import set_aside
from etcdpy.store.damage import DamagedStoreError
from etcdpy.store.datadir import DataDir, lock_directory
from etcdpy.store.files import Files
from etcdpy.store.layout import Layout, has_store
from etcdpy.store.peer_records import Standing
from etcdpy.store.withdrawal_file import find_withdrawal, has_conflict
from etcdpy.tree.members import list_members, removals

log = logging.getLogger("etcdpy.etcdserver")

_LOSSES: dict[type[Exception], Loss] = {
    DamagedStoreError: Loss.DAMAGED,
    RolledBackError: Loss.ROLLED_BACK,
    AlreadyBootstrappedError: Loss.EMPTY,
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


class Directory(NamedTuple):
    """A member's data directory, which a repair opens more than once."""

    files: Files
    open: Callable[[], DataDir]  # locks it
    close: Callable[[DataDir], None]  # may be called twice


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
    if loss is None or config.force_new_cluster or has_conflict(files, config.data_dir):
        return None
    if start is not None and removals(start.tree).get(start.member_id) == "":
        return None
    log.error("auto-repair: this member must join its cluster again: %s", error)
    if start is None:
        return Need(loss)
    known = (*list_members(start.tree), *start.remotes)
    peer_urls += tuple(url for member in known for url in member.peer_urls)
    if start.bindings.records.standing is not Standing.WAITING:
        return Need(loss, start.member_id, start.cluster_id, peer_urls)
    # Its IDs came from the flags, and may be those of a member that was removed long ago.
    former_id = 0 if loss is Loss.REMOVED else start.member_id
    return Need(Loss.EMPTY, former_id, 0, peer_urls)


async def load(
    config: Config,
    directory: Directory,
    listeners: Listeners,
    tls: MemberTls,
    need: Need | None = None,
) -> InitialState:
    """Return the state of a usable store. `need` is why the existing one must not be used.

    Raises: RemovedError if an operator has removed the member; ConfigError; FatalError.
    """
    files, layout = directory.files, layout_of(config)
    while True:
        data_dir, placement, start = None, None, None
        try:
            if need is None and set_aside.is_unfinished(files, layout):
                need = Need(Loss.DAMAGED)
            if need is None and (data_dir := directory.open()).is_fresh:
                directory.close(data_dir)
                need = Need(Loss.EMPTY if set_aside.has_set_aside(files, layout) else Loss.NEW)
            if need is not None:
                placement = await _join(config, files, listeners, tls, need)
                data_dir = directory.open()
            assert data_dir is not None
            start = await recover(config, data_dir, listeners, tls, placement)
            _check_not_rolled_back(config, start)
        except (ConfigError, FatalError) as error:
            if start is not None:
                start.storage.close()
            if data_dir is not None:
                directory.close(data_dir)
            need = (
                None if isinstance(error, RemovedError) else find_need(config, files, error, start)
            )
            if need is None:
                raise
        else:
            return start


def _check_not_rolled_back(config: Config, start: InitialState) -> None:
    withdrawal = find_withdrawal(start.data_dir)
    if withdrawal is not None and withdrawal.is_rolled_back and not config.force_new_cluster:
        raise RolledBackError(withdrawal.evidence)


def layout_of(config: Config) -> Layout:
    """Return the configured directories."""
    return Layout(normpath(config.data_dir), config.wal_dir and normpath(config.wal_dir))


async def _join(
    config: Config, files: Files, listeners: Listeners, tls: MemberTls, need: Need
) -> Placement | None:
    """Wait for a place in a cluster, and leave the directory fresh. None means to use the flags."""
    request = JoinRequest(
        files.random_bytes(STORE_ID_BYTES),
        config.name,
        config.initial_advertise_peer_urls,
        config.advertise_client_urls,
        config.max_feature_level,
        need.loss,
        need.former_id,
        need.cluster_id,
        config.cluster_size,
        config.join,
    )
    joiner = Joiner(request, config.initial_cluster_token)
    joiner.learn(need.peer_urls)
    with suppress(ConfigError):  # a member that has had data ignores an invalid flag
        joiner.learn(url for urls in config.initial_cluster_urls().values() for url in urls)
    layout = layout_of(config)
    lock = lock_directory(files, layout.path)
    try:
        decision = await _ask(config, joiner, listeners, tls)
        if decision is None:
            return None
        if decision.verdict is Verdict.REJECTED:
            raise RemovedError(decision.reason)
        has_files = has_store(layout.path) or set_aside.is_unfinished(files, layout)
        if has_files and need.loss is not Loss.NEW:
            place = set_aside.set_aside(files, layout)
            log.warning("auto-repair: keeping the old data in %s until it is not needed", place)
    finally:
        files.close(lock)
    is_founder = decision.verdict is Verdict.FOUND
    return Placement(
        request.store_id,
        decision.member_id,
        0 if is_founder else decision.cluster_id,
        decision.members,
        decision.has_v2_quota,
    )


async def _ask(
    config: Config, joiner: Joiner, listeners: Listeners, tls: MemberTls
) -> JoinResponse | None:
    # Admission protects a member that has other initial members.
    listen_s = admission.listening_s(config) if config.join or not joiner.urls else 0.0
    async with PeerClient(tls.dialing) as client:
        loop = JoinLoop(joiner, client, Credentials.of(config))
        clients = [*listeners.clients, *listeners.metrics]
        async with serving(loop.waiting, clients, listeners.peers, tls):
            return await loop.run(listen_s)
