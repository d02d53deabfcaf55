"""The gRPC proxy process: builds its components, runs the event loop and handles signals.

Start-up follows etcd's order: the listener first, then the TLS settings and endpoints of the
members.

Source: spec/v3/gateway.md section 6.
"""

import asyncio
import logging
import signal
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from etcdpy.base import logs
from etcdpy.base.errors import ConfigError
from etcdpy.base.go.strconv import INT32_MAX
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
from etcdpy.base.tasks import spawn_restarting
from etcdpy.cli.serve.memory_keeper import with_kept_memory
from etcdpy.client.core.aio import AsyncChannel
from etcdpy.client.core.loopback import is_local, is_responder_local
from etcdpy.client.core.options import ChannelOptions
from etcdpy.http.grpc.keepalive import KeepaliveParams
from etcdpy.http.grpc.server import STREAMS_MAX, GrpcConfig, GrpcLimits
from etcdpy.http.sockets.acceptor import Listener
from etcdpy.http.sockets.listeners import close_listeners, listen_tcp, open_listeners
from etcdpy.http.tls.contexts import ClientTls, ServerTls
from etcdpy.http.tls.settings import TlsError, TlsSettings
from etcdpy.pb.errors import USER_EMPTY
from etcdpy.pb.messages.cluster import MemberListResponse
from etcdpy.server.member.servers import complete_services
from etcdpy.server.monitoring.metrics.exposition import render
from etcdpy.server.proxy.domain import discover_endpoints
from etcdpy.server.proxy.grpc.call_log import logged
from etcdpy.server.proxy.grpc.cluster import Registry
from etcdpy.server.proxy.grpc.kv import FIRST_WINDOW
from etcdpy.server.proxy.grpc.members import Cluster
from etcdpy.server.proxy.grpc.metrics import GRPC_PROXY, MetricSources
from etcdpy.server.proxy.grpc.namespace import Namespace
from etcdpy.server.proxy.grpc.ordering import OrderedCluster
from etcdpy.server.proxy.grpc.server import GrpcProxy
from etcdpy.server.proxy.grpc.services import ProxyState, methods_of
from etcdpy.server.proxy.grpc.settings import Settings
from etcdpy.server.v3.concurrency.recipes import finish_clean_ups

log = logging.getLogger("etcdpy.grpcproxy")

#: Maximum size of a message from a client, which is grpc-go's default for servers.
MESSAGE_BYTES_MAX: Final = 4 * 1024 * 1024
#: How long pending calls may take after a signal. With the clean-ups of waiting locks, the stop
#: stays within the 10 s that Docker allows.
DRAIN_S: Final = 3.0
#: The limit for `--max-send-bytes 0`, which is the default of etcd's client.
_SENT_BYTES_DEFAULT: Final = 2 * 1024 * 1024


def run(settings: Settings) -> int:
    """Run a proxy until it receives a signal, and return the exit code.

    Raises: ConfigError if it cannot start.
    """
    settings.check()
    connections_max = client_descriptors()
    tune_gc()
    listening = build_client_tls(settings)
    listener = Listener(
        listen_tcp(settings.listen_addr),
        accepts_cleartext=listening is None,
        is_tls=listening is not None,
    )
    with ExitStack() as stack:
        stack.callback(close_listeners, [listener])
        address = logs.fields(address=settings.listen_addr)
        log.info("listening for gRPC proxy client requests", extra=address)
        dialing = _build_member_tls(settings)
        received = run_on_loop(
            watched(
                with_kept_memory(
                    _serve_until_signal(settings, listener, listening, dialing, connections_max)
                )
            )
        )
    return exit_by_signal(received)


async def _serve_until_signal(
    settings: Settings,
    listener: Listener,
    listening: ServerTls | None,
    dialing: ClientTls | None,
    connections_max: int,
) -> signal.Signals:
    """Serve until a signal arrives, and return the signal. Raises: ConfigError."""
    endpoints = await resolve_endpoints(settings)
    members = _members_of(settings, endpoints, dialing)
    cluster: Cluster = (
        OrderedCluster(members) if settings.experimental_serializable_ordering else members
    )
    if settings.namespace:
        cluster = Namespace(cluster, settings.namespace.encode("utf-8", "surrogateescape"))
    own = settings.advertise_client_url
    prefix = settings.resolver_prefix
    # The registry of proxies, for MemberList. Without it, clients get the real member list.
    registry = Registry(cluster, prefix, own, settings.resolver_ttl_s) if own else None
    parts = MetricSources(ProxyState(cluster))
    methods = methods_of(parts.shared, registry)
    grpc, port = complete_services(methods, client_limits(settings), is_proxy=True)
    caller = port.connect()
    if settings.experimental_enable_grpc_logging:
        grpc = grpc._replace(methods=logged(grpc.methods, port))

    def make_server(served: GrpcConfig | None) -> GrpcProxy:
        return GrpcProxy(
            served,
            caller,
            lambda: render(GRPC_PROXY, parts),
            connections_max,
            endpoints=lambda: members.endpoints,
            tls=dialing,
        )

    parts.server = make_server(grpc)
    servers = [parts.server]
    tasks = []
    if prefix and registry is not None:
        tasks.append(spawn_restarting(registry.run, "proxy registration"))
    if interval_s := settings.endpoints_auto_sync_interval_s:
        tasks.append(
            spawn_restarting(lambda: _sync_endpoints(members, interval_s), "endpoint sync")
        )
    try:
        if settings.metrics_addr:
            servers.append(make_server(None))
            await servers[1].start(open_listeners([settings.metrics_addr]), listening)
            address = logs.fields(address=settings.metrics_addr)
            log.info("gRPC proxy listening for metrics", extra=address)
        await parts.server.start([listener], listening)
        log.info("started gRPC proxy", extra=logs.fields(address=settings.listen_addr))
        notify_systemd()
        received = await catch_signals()
        log_signal(received)
        return received
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        for server in servers:
            await server.stop(DRAIN_S)
        await finish_clean_ups(port.server.methods.values())
        caller.close()
        await members.close()


def _members_of(
    settings: Settings, endpoints: Sequence[str], tls: ClientTls | None
) -> AsyncChannel:
    """Return the proxy's connection to the cluster. Raises: ConfigError."""
    options = ChannelOptions(
        keepalive=keepalive_params(settings),
        sent_bytes_max=max(0, settings.max_send_bytes) or _SENT_BYTES_DEFAULT,
        received_bytes_max=max(0, settings.max_recv_bytes) or INT32_MAX,
        first_window=FIRST_WINDOW,
    )
    try:
        context = None if tls is None else tls.context
        return AsyncChannel(endpoints, context, options, on_silence=_log_silence)
    except ValueError as error:
        raise ConfigError(str(error)) from None


def _log_silence(endpoint: str) -> None:
    log.warning("%s did not respond to a health check; trying another endpoint", endpoint)


def client_limits(settings: Settings) -> GrpcLimits:
    """Return the limits for clients. As in grpc-go, a setting of 0 selects the default."""
    return GrpcLimits(
        message_bytes_max=MESSAGE_BYTES_MAX,
        streams_max=min(settings.max_concurrent_streams or STREAMS_MAX, STREAMS_MAX),
        ping_min_s=settings.grpc_keepalive_min_time_s,
        ping_interval_s=settings.grpc_keepalive_interval_s or GrpcLimits().ping_interval_s,
        ping_timeout_s=settings.grpc_keepalive_timeout_s or GrpcLimits().ping_timeout_s,
    )


def keepalive_params(settings: Settings) -> KeepaliveParams | None:
    """Return the keepalive settings for connections to members, or None if keepalive is off."""
    return KeepaliveParams.from_flags(
        settings.dial_keepalive_time_s,
        settings.dial_keepalive_timeout_s,
        permit_without_stream=settings.permit_without_stream,
    )


async def _sync_endpoints(members: AsyncChannel, interval_s: float) -> None:
    """Periodically replace the endpoints with the client URLs in the member list."""
    is_warned = False
    while True:
        await asyncio.sleep(interval_s)
        response = await members.call("/etcdserverpb.Cluster/MemberList", b"", timeout_s=interval_s)
        if response.status.is_ok:
            listed = MemberListResponse.read(response.message)
            may_be_local = is_responder_local(listed, members.endpoints)
            urls = [
                url
                for member in listed.members
                if not member.isLearner
                for url in member.clientURLs
                if may_be_local or not is_local(url)
            ]
            if not urls:
                log.warning("keeping the current endpoints: no member advertises a usable URL")
            else:
                try:
                    await members.replace(urls)
                except ValueError as error:
                    log.warning(
                        "keeping the current endpoints because the member list has an invalid"
                        " client URL: %s",
                        error,
                    )
        elif response.status.text == USER_EMPTY.text and not is_warned:
            is_warned = True
            log.warning(
                "keeping the current endpoints: --endpoints-auto-sync-interval cannot list the"
                " members while authentication is enabled; name all of them in --endpoints"
            )


async def resolve_endpoints(settings: Settings) -> Sequence[str]:
    """Return the members' endpoints, from DNS discovery or `--endpoints`. Raises: StartError."""
    if settings.discovery_srv:
        records = await discover_endpoints(
            settings.discovery_srv,
            settings.discovery_srv_name,
            settings.cacert,
            is_insecure=settings.insecure_discovery,
        )
        if records:
            return [
                f"{url.partition('://')[0]}://{record.host}:{record.port}"
                for url, record in records.items()
            ]
    return settings.endpoints


# TLS


def build_client_tls(settings: Settings) -> ServerTls | None:
    """Return the TLS configuration of the listeners, or None without TLS. Raises: ConfigError."""
    if settings.client_crl_file and not settings.trusted_ca_file:
        raise ConfigError(
            "--client-crl-file would not keep unknown clients out; set --trusted-ca-file, or remove"
            " --client-crl-file"
        )
    cert_file = settings.cert_file
    key_file = settings.key_file
    if not (cert_file or key_file or settings.trusted_ca_file):
        if not settings.auto_tls:
            _warn_of_unused_tls_flags(settings)
            return None
        # Imported late, because `cryptography` is slow to load.
        from etcdpy.http.tls.self_signed import make_self_signed  # noqa: PLC0415

        directory = Path(settings.data_dir) / "fixtures" / "proxy"
        self_signed = make_self_signed(
            directory, [settings.listen_addr], settings.self_signed_cert_validity
        )
        cert_file = str(self_signed.cert)
        key_file = str(self_signed.key)
    files = TlsSettings(
        cert_file=cert_file,
        key_file=key_file,
        trusted_ca_file=settings.trusted_ca_file,
        crl_file=settings.client_crl_file,
        cipher_suites=settings.listen_cipher_suites,
        min_version=settings.tls_min_version,
        max_version=settings.tls_max_version,
    )
    log.info("gRPC proxy server TLS", extra=logs.fields(tls_info=str(files)))
    return ServerTls(files, has_http2=True)


def _warn_of_unused_tls_flags(settings: Settings) -> None:
    """Warn about each TLS flag that is set although the listener has no TLS."""
    given = {
        "--listen-cipher-suites": settings.listen_cipher_suites,
        "--tls-min-version": settings.tls_min_version != Settings().tls_min_version,
        "--tls-max-version": settings.tls_max_version,
    }
    for flag, value in given.items():
        if value:
            log.warning("%s has no effect without --cert-file and --key-file, or --auto-tls", flag)


def _build_member_tls(settings: Settings) -> ClientTls | None:
    """Return the TLS configuration for connecting to members, or None. Raises: ConfigError."""
    is_any_trusted = settings.insecure_skip_tls_verify
    if not (settings.cert or settings.key or settings.cacert or is_any_trusted):
        return None
    files = TlsSettings(
        cert_file=settings.cert,
        key_file=settings.key,
        trusted_ca_file=settings.cacert,
        is_self_signed=is_any_trusted,
    )
    if is_any_trusted:
        log.warning(
            "--insecure-skip-tls-verify is set: the members' certificates are not verified;"
            " use it only for testing"
        )
    tls = ClientTls(files)
    tls.check()
    _reject_common_name(settings.cert)
    log.info("gRPC proxy client TLS", extra=logs.fields(tls_info=str(files)))
    return tls


def _reject_common_name(path: str) -> None:
    """Reject a certificate with a common name: clients without a token would act as that user.

    Raises: TlsError.
    """
    if path:
        from etcdpy.http.tls.common_name import read_common_name  # noqa: PLC0415 - as above

        name = read_common_name(path)
        if name:
            raise TlsError(f"cert has non empty Common Name ({name}): {path}")
