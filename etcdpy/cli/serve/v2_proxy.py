"""The v2 proxy process: builds its components, runs the event loop and handles signals.

It passes the settings to the proxy's components, as `member_process` does for a member. Start-up
follows etcd's order: TLS, the stored cluster file, a first fetch of the member list, and then the
listeners.

Source: spec/v2/cluster.md section 9.
"""

import asyncio
import logging
import random
import signal
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from time import monotonic

from etcdpy.base.errors import ConfigError
from etcdpy.base.go.urls import parse_initial_cluster
from etcdpy.base.log_thinning import LogThinner
from etcdpy.base.logs import NOTICE
from etcdpy.base.system.garbage_collector import tune_gc
from etcdpy.base.system.process import (
    catch_signals,
    client_descriptors,
    exit_by_signal,
    log_signal,
    run_on_loop,
)
from etcdpy.base.system.readiness import notify_systemd
from etcdpy.base.system.watchdog import watched
from etcdpy.cli.serve.memory_keeper import with_kept_memory
from etcdpy.http.browser_guard import BrowserGuard
from etcdpy.http.cors_and_hosts import cors_for_other_clients
from etcdpy.http.sockets.listeners import close_listeners, open_listeners
from etcdpy.http.tls.contexts import ClientTls
from etcdpy.server.bootstrap.joining import describe_cluster
from etcdpy.server.bootstrap.member_or_proxy import PROXY_NAME
from etcdpy.server.bootstrap.tls_setup import ProxyTls, build_proxy_tls
from etcdpy.server.discovery.dns_discovery import discover_initial_members
from etcdpy.server.discovery.v2_discovery import wait_for_cluster
from etcdpy.server.member.http_limits import limits_of
from etcdpy.server.monitoring.metrics.exposition import render
from etcdpy.server.proxy.v2.failover import Director, Members
from etcdpy.server.proxy.v2.metrics import PROXY
from etcdpy.server.proxy.v2.reachable import select_urls
from etcdpy.server.proxy.v2.refresher import ClusterUrls, Refresher, UnknownClusterError
from etcdpy.server.proxy.v2.routing import Routing
from etcdpy.server.proxy.v2.server import ProxyServer
from etcdpy.server.proxy.v2.stats import ProxyStats
from etcdpy.server.proxy.v2.stored_cluster import StoredCluster
from etcdpy.server.proxy.v2.upstream import Timeouts, Upstream
from etcdpy.server.settings.config import Config
from etcdpy.server.settings.flags.proxy import READONLY

log = logging.getLogger("etcdpy.etcdmain")

_MS_PER_S = 1000
#: One in this many file descriptors is reserved for connections to members.
UPSTREAM_SHARE = 2
UPSTREAM_SHARE_COALESCED = 32


def run(config: Config) -> int:
    """Run a proxy until it receives a signal, and return the exit code.

    This is also the fallback for a member that finds its `--discovery` cluster full.

    Raises: ConfigError if it cannot start.
    """
    connections_max = client_descriptors()
    tune_gc()
    log.log(NOTICE, "proxy: this proxy supports v2 API only!")
    tls = build_proxy_tls(config)
    stored = StoredCluster(Path(config.data_dir) / PROXY_NAME)
    received = run_on_loop(
        watched(with_kept_memory(_serve_until_signal(config, tls, stored, connections_max)))
    )
    return exit_by_signal(received)


async def _initial_peer_urls(config: Config, stored: StoredCluster) -> Sequence[str]:
    """Return the peer URLs from which to fetch the first member list. Raises: ConfigError."""
    known = stored.read()
    path = stored.path
    if known is not None:
        for setting, source in (
            (config.discovery, "discovery token"),
            (config.discovery_srv, "DNS SRV discovery"),
        ):
            if setting:
                log.warning(
                    "%s ignored since the proxy has already been initialized."
                    ' Valid cluster file found at "%s"',
                    source,
                    path,
                )
        log.info('proxy: using peer urls [%s] from cluster file "%s"', " ".join(known), path)
        return known
    initial_members = await _resolve_initial_members(config)
    peer_urls = sorted({url for member in initial_members.values() for url in member})
    log.info("proxy: using peer urls [%s] ", " ".join(peer_urls))
    return peer_urls


async def _resolve_initial_members(config: Config) -> Mapping[str, Sequence[str]]:
    """Return the initial members' peer URLs by name, from discovery or `--initial-cluster`.

    Raises: ConfigError.
    """
    if config.discovery:
        return parse_initial_cluster(
            await wait_for_cluster(config.discovery, config.discovery_proxy)
        )
    if config.discovery_srv:
        own = config.initial_advertise_peer_urls
        name = config.discovery_srv_name
        return await discover_initial_members(
            config.discovery_srv, name, config.name, own, is_member=False
        )
    return config.initial_cluster_urls()


async def _serve_until_signal(
    config: Config, tls: ProxyTls, stored: StoredCluster, connections_max: int
) -> signal.Signals:
    """Serve until a signal arrives, and return the signal.

    Raises: ConfigError if the members cannot be determined or a listener cannot be opened.
    """
    peer_urls = await _initial_peer_urls(config, stored)
    # Each waiting client also needs a connection to a member, unless watches are coalesced.
    share = UPSTREAM_SHARE_COALESCED if config.proxy_coalesce else UPSTREAM_SHARE
    members = _make_members(config, tls.to_clients, connections_max // share)
    thinner = LogThinner(log)
    refresher = Refresher(
        peer_urls, lambda urls: _fetch_description(urls, tls.to_peers, thinner), stored, members
    )
    try:
        await refresher.refresh()
        with ExitStack() as stack:
            listeners = open_listeners(config.client_urls, is_port_reused=config.socket_reuse_port)
            stack.callback(close_listeners, listeners)
            server = make_server(
                config, members, connections_max - members.upstream.connections_max
            )
            await server.start(listeners, tls.listening)
            for url in config.client_urls:
                log.info('v2 proxy started listening on client requests on "%s"', url)
            notify_systemd()
            refreshing = asyncio.ensure_future(refresher.run())
            stop_signal = catch_signals()
            await asyncio.wait((stop_signal, refreshing), return_when=asyncio.FIRST_COMPLETED)
            if refreshing.done():
                refreshing.result()  # only a bug ends this task, so raise its exception
            refreshing.cancel()
            log_signal(stop_signal.result())
            await server.stop(config.request_timeout_s)
            return stop_signal.result()
    finally:
        members.upstream.close()


def _make_members(config: Config, tls: ClientTls, connections_max: int) -> Members:
    failure_wait_s = config.proxy_failure_wait_ms / _MS_PER_S
    refresh_s = config.proxy_refresh_interval_ms / _MS_PER_S
    # A setting of 0 means no timeout.
    timeouts = Timeouts(
        dial_timeout_s=(config.proxy_dial_timeout_ms / _MS_PER_S) or None,
        write_timeout_s=(config.proxy_write_timeout_ms / _MS_PER_S) or None,
        read_timeout_s=(config.proxy_read_timeout_ms / _MS_PER_S) or None,
    )
    upstream = Upstream(tls, timeouts, connections_max)
    director = Director(failure_wait_s, refresh_s, random.Random())
    return Members(director, upstream, ProxyStats(), failure_wait_s)


def make_server(config: Config, members: Members, connections_max: int) -> ProxyServer:
    """Create the proxy's server. The caller starts and stops it."""
    urls = (*config.listen_client_urls, *config.advertise_client_urls)
    routing = Routing(
        BrowserGuard(config.host_whitelist, config.cors, urls),
        cors_for_other_clients(config.cors),
        is_readonly=config.proxy == READONLY,
        render_metrics=lambda: render(PROXY, server),
        endpoints=lambda: [endpoint.url for endpoint in members.available()],
    )
    server: ProxyServer = ProxyServer(
        routing, members, connections_max, limits_of(config), is_coalescing=config.proxy_coalesce
    )
    return server


async def _fetch_description(
    urls: Sequence[str], tls: ClientTls, thinner: LogThinner
) -> ClusterUrls:
    """Return the cluster's URLs from the first peer that responds. Raises: UnknownClusterError."""
    try:
        running = await describe_cluster(urls, tls, thinner)
    except ConfigError as error:
        raise UnknownClusterError(str(error)) from error
    cluster = await select_urls(running.members, urls)
    if not cluster.client_urls and any(member.client_urls for member in running.members):
        log.log(
            thinner.level_for("loopback URLs", monotonic(), logging.WARNING),
            "proxy: the members advertise only loopback client URLs, but do not seem to run on"
            " this machine; give them --advertise-client-urls that the proxy can reach",
        )
    return cluster
