"""The gateway: accepts connections, dials a member for each, and retries inactive endpoints.

An endpoint that cannot be reached gets no more client connections. The gateway redials it every
`retry_delay_s` until it is back. If no endpoint is active, new client connections are closed.
Source: spec/v2/cluster.md section 10.
"""

import asyncio
import logging
from collections.abc import Callable

from etcdpy.base import logs
from etcdpy.base.dialing import dial
from etcdpy.base.go.os_errors import describe_dial
from etcdpy.base.srv import Record
from etcdpy.base.tasks import spawn
from etcdpy.http.sockets.acceptor import Acceptor, Listener
from etcdpy.server.proxy.tcp_gateway.endpoints import Endpoint, Endpoints
from etcdpy.server.proxy.tcp_gateway.tunnel import Tunnel

log = logging.getLogger("etcdpy.tcpproxy")

#: Time limit for connecting to a member. etcd relies on the operating system's timeout instead.
DIAL_TIMEOUT_S = 5.0


class Gateway:
    """Connects each client to a member, and owns the tasks and sockets. Call `serve` only once."""

    def __init__(self, endpoints: Endpoints, retry_delay_s: float, connections_max: int) -> None:
        """At most `connections_max` clients are served at once; more wait to be accepted."""
        self._endpoints = endpoints
        self._retry_delay_s = retry_delay_s
        self._connections_max = connections_max
        self._acceptor: Acceptor | None = None
        self._tunnels: dict[Tunnel, asyncio.Task[None] | None] = {}

    async def serve(self, listener: Listener) -> None:
        """Forward connections until the task is cancelled, then close the listener."""
        self._acceptor = Acceptor(
            [listener],
            lambda _: Tunnel(self._on_client, self._on_tunnel_end).client,
            self._connections_max,
            None,
        )
        self._acceptor.start()
        addresses = [endpoint.record.address for endpoint in self._endpoints.all]
        log.info("ready to proxy client requests", extra=logs.fields(endpoints=addresses))
        try:
            await self._retry_inactive()
        finally:
            await self._acceptor.close()
            tasks = [task for task in self._tunnels.values() if task is not None]
            for task in tasks:
                task.cancel()
            for tunnel in list(self._tunnels):
                tunnel.abort()
            await asyncio.gather(*tasks, return_exceptions=True)

    def _on_client(self, tunnel: Tunnel) -> None:
        self._tunnels[tunnel] = spawn(self._connect(tunnel), "gateway connection")

    def _on_tunnel_end(self, tunnel: Tunnel) -> None:
        task = self._tunnels.pop(tunnel, None)
        if task is not None:
            task.cancel()
        assert self._acceptor is not None
        self._acceptor.connection_closed()

    async def _connect(self, tunnel: Tunnel) -> None:
        """Connect a client to a member, or close the client if no member is reachable."""
        while (endpoint := self._endpoints.pick()) is not None:
            try:
                await _dial(endpoint.record, lambda: tunnel.member)
            except OSError as error:
                if endpoint.is_active:  # log only once if several dials fail together
                    endpoint.is_active = False
                    self._warn("deactivated endpoint", endpoint, error)
            else:
                self._tunnels[tunnel] = None
                return
        tunnel.abort()

    async def _retry_inactive(self) -> None:
        while True:
            await asyncio.sleep(self._retry_delay_s)
            await asyncio.gather(*map(self._retry_endpoint, self._endpoints.inactive()))

    async def _retry_endpoint(self, endpoint: Endpoint) -> None:
        try:
            transport = await _dial(endpoint.record, asyncio.Protocol)
        except OSError as error:
            text = "failed to activate endpoint (stay inactive for another interval)"
            self._warn(text, endpoint, error)
            return
        transport.close()
        endpoint.is_active = True
        log.info("activated", extra=logs.fields(address=endpoint.record.address))

    def _warn(self, text: str, endpoint: Endpoint, error: OSError) -> None:
        fields = logs.fields(
            address=endpoint.record.address,
            interval=self._retry_delay_s,
            error=describe_dial(endpoint.record.address, error),
        )
        log.warning("%s", text, extra=fields)


async def _dial(record: Record, protocol: Callable[[], asyncio.Protocol]) -> asyncio.Transport:
    """Connect to an endpoint. Raises: OSError, including on timeout."""
    async with asyncio.timeout(DIAL_TIMEOUT_S):
        transport, _ = await dial(protocol, record.host, record.port)
    return transport
