"""The member process: opens the listeners and data directory, runs the loop and handles signals.

Start-up follows etcd's order: peer listeners, client listeners, the data directory's lock, the WAL.
Signals keep their default action until the member is ready. In proxy mode, `v2_proxy` runs instead.

Source: spec/v2/cluster.md sections 1, 6 and 11; spec/v2/config.md section 5.
"""

import asyncio
import logging
import signal
import time
from collections.abc import Sequence
from contextlib import ExitStack, nullcontext
from typing import Any

from etcdpy.base.collector import tune_gc
from etcdpy.base.logs import NOTICE
from etcdpy.base.readiness import notify_systemd
from etcdpy.base.system import (
    catch_signals,
    client_descriptors,
    exit_by_signal,
    log_signal,
    run_on_loop,
)
from etcdpy.base.tasks import spawn
from etcdpy.http.acceptor import Listener
from etcdpy.http.listeners import (
    close_listeners,
    listening_address,
    open_listeners,
    rejecting_connections,
)
from etcdpy.ops.disk import DiskStats, MeasuredFiles, MeasuredUnsyncedFiles
from etcdpy.run.member import Member
from etcdpy.run.scheduler_tuning import tune_scheduling
from etcdpy.run.servers import Listeners
from etcdpy.settings.config import Config
from etcdpy.startup.bootstrap import start_up
from etcdpy.startup.discovery import DiscoveryError, Failure
from etcdpy.startup.file_permissions import warn_if_directory_is_shared
from etcdpy.startup.member_or_proxy import should_run_as_proxy
from etcdpy.startup.tls_setup import MemberTls, build_client_tls, build_peer_tls
from etcdpy.store.datadir import DataDir, DataDirInUseError
from etcdpy.store.files import Files

main_log = logging.getLogger("etcdpy.etcdmain")
embed_log = logging.getLogger("etcdpy.embed")
server_log = logging.getLogger("etcdpy.etcdserver")
store_log = logging.getLogger("etcdpy.wal")

#: How often to retry a locked data directory, and how long to wait before logging a warning.
LOCK_RETRY_INTERVAL_S = 0.2
LOCK_WARN_S = 10.0


def run(config: Config) -> int:
    """Run a member or a v2 proxy until a signal or a fatal error, and return the exit code.

    Raises: ConfigError or FatalError if it cannot start or continue.
    """
    if not should_run_as_proxy(config):
        try:
            return _run_member(config)
        except DiscoveryError as error:
            if error.failure is not Failure.FULL or config.discovery_fallback != "proxy":
                raise
        main_log.log(NOTICE, "discovery cluster full, falling back to proxy")
    # imported late because a member does not need it
    from etcdpy.run import v2_proxy  # noqa: PLC0415 - a member does not need it

    return v2_proxy.run(config)


def _run_member(config: Config) -> int:
    """Raises: ConfigError or FatalError."""
    clients_max = client_descriptors()
    tune_gc()
    tune_scheduling()
    _log_settings(config)
    with ExitStack() as stack:

        def listen(urls: Sequence[str], *, is_shared: bool = True) -> list[Listener]:
            is_reused = config.socket_reuse_port
            opened = open_listeners(
                urls, is_unix_replaced=True, is_shared=is_shared, is_port_reused=is_reused
            )
            stack.callback(close_listeners, opened)
            return opened

        peers_tls, dialing = build_peer_tls(config)
        peers = listen(config.listen_peer_urls, is_shared=False)
        tls = MemberTls(build_client_tls(config), peers_tls, dialing)
        listeners = Listeners(listen(config.client_urls), peers, listen(config.listen_metrics_urls))
        files = MeasuredUnsyncedFiles() if config.unsafe_no_fsync else MeasuredFiles()
        data_dir = _lock_data_dir(config, files)
        stack.callback(data_dir.close)
        received = run_on_loop(
            _serve(config, listeners, data_dir, tls, files.stats, clients_max=clients_max)
        )
    return exit_by_signal(received)


async def _serve(
    config: Config,
    listeners: Listeners,
    data_dir: DataDir,
    tls: MemberTls,
    disk: DiskStats,
    *,
    clients_max: int,
) -> signal.Signals | None:
    """Start the member, run it and stop it. Return the signal that stopped it, if any.

    Raises: FatalError if the member failed.
    """
    # New members ask each other whether the cluster already exists. Reject those requests while
    # starting, so that they do not wait for each other.
    with rejecting_connections(listeners.peers) if data_dir.is_fresh else nullcontext():
        start = await start_up(config, data_dir, tls.dialing)
    for note in start.findings:
        store_log.warning("%s", note)
    hard_state, meta = start.storage.initial_state()
    if start.is_new:
        server_log.info("starting member %x in cluster %x", start.member_id, start.cluster_id)
    else:
        if meta.index:
            server_log.info("recovered store from snapshot at index %d", meta.index)
        server_log.info(
            "%s member %x in cluster %x at commit index %d",
            "forcing restart of" if start.is_forced else "restarting",
            start.member_id,
            start.cluster_id,
            hard_state.commit,
        )
        last_index = start.storage.last_index()
        last_term = start.storage.term(last_index)
        server_log.info("the log ends at index %d of term %d", last_index, last_term)
    server_log.info(
        "starting server... [version: %s, cluster version: to_be_decided]", config.reported_version
    )
    member = Member(config, start, clients_max, tls, disk)
    try:
        return await _run_until_stopped(member, listeners)
    finally:
        await member.stop()


async def _run_until_stopped(member: Member, listeners: Listeners) -> signal.Signals | None:
    """Serve until a signal arrives, the member fails, or it is removed from the cluster."""
    for listener in listeners.peers:
        embed_log.info("listening for peers on %s", listening_address(listener))
    for listener in listeners.metrics:
        embed_log.info("listening for metrics on %s", listening_address(listener))
    starting = asyncio.ensure_future(member.start(listeners))
    if await _wait_unless_removed(member, starting):
        starting.cancel()
        return None
    starting.result()
    for listener in listeners.clients:
        _log_service(listener)
    notify_systemd()
    stop_signal = catch_signals()
    if await _wait_unless_removed(member, stop_signal):
        return None
    log_signal(stop_signal.result())
    handing_over = spawn(member.cluster.hand_over(), "leadership transfer")
    await _wait_unless_removed(member, handing_over)
    handing_over.cancel()
    return stop_signal.result()


def _log_service(listener: Listener) -> None:
    """Log the address of a client listener and whether it uses TLS."""
    address = listening_address(listener)
    if listener.is_plain:
        embed_log.log(
            NOTICE,
            "serving insecure client requests on %s, this is strongly discouraged!",
            address,
        )
    if listener.is_tls:
        embed_log.info("serving client requests on %s", address)


async def _wait_unless_removed(member: Member, event: "asyncio.Future[Any]") -> bool:
    """Wait for `event` or for the member's removal, and return whether it was removed.

    Raises: FatalError if the member fails first.
    """
    ends = (event, member.failed, member.removed)
    await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
    if member.failed.done():
        event.cancel()
        await asyncio.gather(event, return_exceptions=True)
        raise member.failed.result()
    if not member.removed.done():
        return False
    server_log.error("the member has been permanently removed from the cluster")
    server_log.info("the data-dir used by this member must be removed.")
    return True


def _lock_data_dir(config: Config, files: Files) -> DataDir:
    """Open the data directory. As in etcd, wait while another process holds its lock."""
    for directory in (config.data_dir, config.wal_dir):
        warn_if_directory_is_shared(directory)
    began_s = time.monotonic()
    has_warned = False
    while True:
        try:
            data_dir = DataDir.open(files, config.data_dir, config.wal_dir)
            break
        except DataDirInUseError as error:
            if not has_warned and time.monotonic() - began_s > LOCK_WARN_S:
                has_warned = True
                server_log.warning("%s", error)
                server_log.warning("waiting for it to exit before starting...")
            time.sleep(LOCK_RETRY_INTERVAL_S)
    for name in data_dir.unknown_files:
        main_log.warning(
            "found invalid file/dir %s under data dir %s (Ignore this if you are upgrading etcd)",
            name,
            data_dir.path,
        )
    if not data_dir.is_fresh:
        main_log.log(
            NOTICE,
            "the server is already initialized as member before, starting as etcd member...",
        )
    return data_dir


def _log_settings(config: Config) -> None:
    """Log the main settings, in the same lines as etcd."""
    embed_log.info("name = %s", config.name)
    embed_log.info("data dir = %s", config.data_dir)
    if config.wal_dir:
        embed_log.info("dedicated WAL dir = %s", config.wal_dir)
    embed_log.info("heartbeat = %dms", config.heartbeat_interval_ms)
    embed_log.info("election = %dms", config.election_timeout_ms)
    embed_log.info("snapshot count = %d", config.snapshot_count)
    if config.discovery:
        embed_log.info("discovery URL= %s", config.discovery)
        if config.discovery_proxy:
            embed_log.info("discovery proxy = %s", config.discovery_proxy)
    embed_log.info("advertise client URLs = %s", ",".join(config.advertise_client_urls))
