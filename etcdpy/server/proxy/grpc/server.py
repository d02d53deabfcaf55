"""The gRPC proxy's server, including its HTTP/1 health and metrics endpoints.

As in etcd, `/metrics` returns a member's metrics and `/proxy/metrics` the proxy's own.
Source: spec/v3/gateway.md section 6, and etcd's proxy.
"""

import asyncio
import json
import logging
from collections.abc import Callable, Sequence
from typing import Final

from etcdpy.base.go.grpc_codes import Code
from etcdpy.base.libraries import aiohttp
from etcdpy.cluster.peers.client import PeerClient
from etcdpy.cluster.peers.failures import describe_request_error
from etcdpy.http.exchange import Exchange
from etcdpy.http.grpc.client_call import TIMED_OUT
from etcdpy.http.grpc.local import LocalClient
from etcdpy.http.grpc.server import GrpcConfig
from etcdpy.http.messages import target, wire
from etcdpy.http.messages.target import TargetError
from etcdpy.http.messages.wire import Response
from etcdpy.http.overload.limit_tracking import LimitCounts, Limits
from etcdpy.http.server import Server
from etcdpy.http.tls.contexts import ClientTls
from etcdpy.http.tls.settings import TlsError
from etcdpy.pb import rpc_pb2
from etcdpy.pb.errors import USER_EMPTY
from etcdpy.server.monitoring.handlers import show_metrics
from etcdpy.server.monitoring.metrics.exposition import CONTENT_TYPE

log = logging.getLogger("etcdpy.grpcproxy")

#: Health check timeouts for a read and for creating a watch, as in etcd.
READ_TIMEOUT_S: Final = 1.0
WATCH_TIMEOUT_S: Final = 3.0
#: Timeout for fetching a member's metrics.
METRICS_TIMEOUT_S: Final = 10.0

_READ: Final = rpc_pb2.RangeRequest(key=b"a").SerializeToString()
_WATCH: Final = rpc_pb2.WatchRequest(
    create_request=rpc_pb2.WatchCreateRequest(key=b"a")
).SerializeToString()
_PLAIN: Final = {"Accept-Encoding": "identity"}
_NO_METRICS: Final = wire.text(500, b"Internal server error\n")


class GrpcProxy(Server):
    """Serves gRPC clients through `grpc`, and the health and metrics endpoints over HTTP/1."""

    def __init__(
        self,
        grpc: GrpcConfig | None,
        caller: LocalClient,
        render_metrics: Callable[[], bytes],
        connections_max: int,
        *,
        endpoints: Callable[[], Sequence[str]],
        tls: ClientTls | None,
    ) -> None:
        """`caller` is an in-process client of this proxy's own services.

        `endpoints` returns the members' addresses, which are dialed with `tls`. If `grpc` is None,
        only health and metrics are served.
        """
        super().__init__(
            limits=Limits(),
            reached=LimitCounts(),
            connections_max=connections_max,
            grpc=grpc,
            is_muxed=grpc is not None,
        )
        self._caller = caller
        self._render_metrics = render_metrics
        self._endpoints = endpoints
        self._tls = tls
        self.set_ready()

    def serve(self, exchange: Exchange) -> None:
        """Handle an HTTP/1 request."""
        try:
            path, _ = target.split(exchange.head.target, exchange.head.method)
        except TargetError:
            exchange.reject(400)
            return
        if path == b"/proxy/metrics":
            accepted = exchange.header("Accept-Encoding")
            exchange.respond(show_metrics(self._render_metrics(), accepted))
        elif path == b"/metrics":
            self.spawn(exchange, self._show_members_metrics(exchange))
        elif path not in (b"/health", b"/proxy/health"):
            exchange.respond(wire.NOT_FOUND)
        elif exchange.head.method != "GET":
            exchange.respond(wire.method_not_allowed(b"GET"))
        else:
            self.spawn(exchange, self._show_health(exchange, has_watch=path == b"/proxy/health"))

    def log_failure(self, error: BaseException) -> None:
        """Log an unexpected exception raised while handling a request."""
        log.error("unexpected error while handling a request", exc_info=error)

    async def _show_health(self, exchange: Exchange, *, has_watch: bool) -> None:
        reason = await self._health_error()
        if not reason and has_watch and not await self._can_watch():
            reason = "WATCH TIMEOUT"
        health = {"health": "false" if reason else "true", "reason": reason}
        body = json.dumps(health, separators=(",", ":")).encode()
        if reason:
            log.warning("/health error: %s", reason)
            exchange.respond(wire.text(503, body + b"\n"))
        else:
            exchange.respond(Response(200, wire.TEXT_TYPE, body))

    async def _health_error(self) -> str:
        """Return why the cluster is unhealthy, or "" if it is healthy."""
        status = TIMED_OUT
        try:
            async with asyncio.timeout(READ_TIMEOUT_S):
                response = await self._caller.call(
                    "/etcdserverpb.KV/Range", _READ, timeout_s=READ_TIMEOUT_S
                )
                status = response.status
        except TimeoutError:
            pass
        # The read has no token, so it may be denied. That still proves health, because a member
        # confirms its quorum before it checks permissions.
        if status.is_ok or status.code == Code.PERMISSION_DENIED or status.text == USER_EMPTY.text:
            return ""
        return f"GET ERROR:{status.text}"

    async def _can_watch(self) -> bool:
        """Return whether a watch can be created within `WATCH_TIMEOUT_S`."""
        stream = self._caller.open("/etcdserverpb.Watch/Watch")
        stream.send(_WATCH)
        try:
            async with asyncio.timeout(WATCH_TIMEOUT_S):
                return await stream.receive() is not None
        except TimeoutError:
            return False
        finally:
            stream.cancel()

    async def _show_members_metrics(self, exchange: Exchange) -> None:
        """Respond with the metrics of the member that is currently in use."""
        url = self._endpoints()[0]
        if "://" not in url:
            url = f"{'http' if self._tls is None else 'https'}://{url}"
        try:
            async with asyncio.timeout(METRICS_TIMEOUT_S), PeerClient(self._tls) as client:
                response = await client.request("GET", f"{url}/metrics", headers=_PLAIN)
                async with response:
                    body = await response.read()
        except (aiohttp.ClientError, OSError, TlsError) as error:
            log.warning("failed to fetch metrics from %s: %s", url, describe_request_error(error))
            exchange.respond(_NO_METRICS)
            return
        exchange.respond(Response(200, CONTENT_TYPE, body))
