"""The gateway's URL prefixes, and a handler that loads the gateway for its first request."""

from importlib import import_module
from typing import TYPE_CHECKING, Final

from etcdpy.http.exchange import Exchange
from etcdpy.http.grpc.local import InProcessServer
from etcdpy.http.overload.response_memory import ResponseMemory

if TYPE_CHECKING:
    from etcdpy.server.v3.gateway.gateway import Gateway

#: The path prefixes. `/v3beta` was the prefix before etcd 3.4.
PREFIXES: Final = (b"/v3", b"/v3beta")
MODULE: Final = "etcdpy.server.v3.gateway.gateway"


class LazyGateway:
    """The HTTP handler for all paths under `PREFIXES`. It takes the arguments of `Gateway`."""

    def __init__(
        self,
        port: InProcessServer,
        memory: ResponseMemory,
        *,
        calls_max: int,
        operations_max: int,
        uses_certificates: bool = False,
        has_challenge: bool = False,
    ) -> None:
        self._port = port
        self._memory = memory
        self._calls_max = calls_max
        self._operations_max = operations_max
        self._uses_certificates = uses_certificates
        self._has_challenge = has_challenge
        self._gateway: Gateway | None = None

    async def serve(self, exchange: Exchange) -> None:
        """Handle one HTTP request."""
        if self._gateway is None:
            self._gateway = import_module(MODULE).Gateway(
                self._port,
                self._memory,
                calls_max=self._calls_max,
                operations_max=self._operations_max,
                uses_certificates=self._uses_certificates,
                has_challenge=self._has_challenge,
            )
        await self._gateway.serve(exchange)
