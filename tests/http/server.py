"""The real HTTP server over a `TreeBackend`, in a thread of its own, for tests with raw sockets."""

import asyncio
import socket

from etcdpy.http.grpc.server import GrpcConfig
from etcdpy.http.messages import wire
from etcdpy.http.overload.limit_tracking import Limits
from etcdpy.http.sockets.acceptor import Listener
from etcdpy.http.sockets.listeners import listen_tcp
from etcdpy.http.tls.contexts import ServerTls
from etcdpy.server.member.route_tables import CLIENT_ROUTES
from etcdpy.server.router import Router
from etcdpy.server.v2.routes import Routes
from tests.harness.loop_thread import LoopThread
from tests.http.backend import TreeBackend


def listen() -> socket.socket:
    """Return a listening socket on a free loopback port."""
    sock = listen_tcp("127.0.0.1:0")
    sock.setblocking(True)
    return sock


class ServerThread(LoopThread):
    """A server as a context manager; `call` runs functions in its loop."""

    def __init__(
        self,
        routes: Routes = CLIENT_ROUTES,
        *,
        cors: bytes = wire.CORS,
        limits: Limits | None = None,
        is_ready: bool = True,
        tls: ServerTls | None = None,
        accepts_cleartext: bool = True,
        grpc: GrpcConfig | None = None,
    ) -> None:
        """With `tls`, serve TLS as well as plain HTTP, or only TLS if not `accepts_cleartext`."""
        super().__init__()
        self._tls = tls
        self._accepts_cleartext = accepts_cleartext
        self._grpc = grpc
        self.backend = TreeBackend()
        self._routes = routes
        self._cors = cors
        self._limits = limits or Limits()
        self._is_ready = is_ready
        self._socket = listen()
        self.port: int = self._socket.getsockname()[1]
        self.server: Router | None = None

    async def _start(self) -> None:
        self.server = Router(
            self.backend, self._routes, cors=self._cors, limits=self._limits, grpc=self._grpc
        )
        listener = Listener(self._socket, self._accepts_cleartext, self._tls is not None)
        await self.server.start([listener], self._tls)
        if self._is_ready:
            self.server.set_ready()
        self._ticker = asyncio.create_task(self.backend.expire_forever())

    async def _stop(self, drain_s: float = 0.0) -> None:
        assert self.server is not None
        self._ticker.cancel()
        await self.server.stop(drain_s)
        await asyncio.sleep(0)

    def pass_time(self, seconds: float) -> None:
        """Advance the server's clock."""
        self.call(lambda: self.backend.pass_time(seconds))

    def stop(self, drain_s: float = 0.0) -> None:
        """Stop the server. Its loop keeps running until the context exits."""
        self.run(self._stop(drain_s))
