"""A proxy in a thread of its own, and members behind it, for tests with sockets."""

import asyncio
import json
import random
import socket
import threading
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from types import TracebackType
from typing import Any, Self

from etcdpy.cli.serve import v2_proxy
from etcdpy.http.sockets.acceptor import Listener
from etcdpy.http.tls.contexts import ClientTls
from etcdpy.server.proxy.v2.failover import Director, Members
from etcdpy.server.proxy.v2.server import ProxyServer
from etcdpy.server.proxy.v2.stats import ProxyStats
from etcdpy.server.proxy.v2.upstream import Timeouts, Upstream
from etcdpy.server.settings.config import Config
from tests.harness.deadlines import DEADLINE_S
from tests.harness.loop_thread import LoopThread
from tests.harness.ports import free_port
from tests.harness.raw_http import Head, Wire
from tests.http.server import listen

FAILURE_WAIT_S = 60.0


class _KeptOrder(random.Random):
    """A random source that never reorders the endpoints."""

    def shuffle(self, x: Any) -> None:
        """Keep the given order."""


class ProxyThread(LoopThread):
    """A proxy in front of `urls`, as a context manager."""

    def __init__(
        self,
        urls: Sequence[str],
        *,
        timeouts: Timeouts | None = None,
        connections_max: int = 1000,
        **settings: object,
    ) -> None:
        """`settings` are those of a Config, by field name."""
        super().__init__()
        self._config = Config(**{"proxy": "on", **settings})
        self._urls = urls
        self._timeouts = timeouts or Timeouts(dial_timeout_s=5.0)
        self._connections_max = connections_max
        self.socket = listen()
        self.port: int = self.socket.getsockname()[1]
        self.members: Members
        self.server: ProxyServer

    async def _start(self) -> None:
        upstream = Upstream(ClientTls(), self._timeouts, self._connections_max)
        director = Director(FAILURE_WAIT_S, 30.0, _KeptOrder())
        director.refresh(self._urls)
        self.members = Members(director, upstream, ProxyStats(), FAILURE_WAIT_S)
        self.server = v2_proxy.make_server(self._config, self.members, self._connections_max)
        await self.server.start([Listener(self.socket)])

    async def _stop(self) -> None:
        await self.server.stop()
        self.members.upstream.close()
        await asyncio.sleep(0)


def url_of(port: int) -> str:
    return f"http://127.0.0.1:{port}"


def dead_url() -> str:
    """Return the URL of a member that is down."""
    return url_of(free_port())


class ScriptedMember:
    """A fake member that passes each connection to `script`."""

    def __init__(self, script: Callable[[socket.socket], None]) -> None:
        self._script = script
        self._listener = listen()
        self._listener.settimeout(DEADLINE_S)
        self.url = url_of(self._listener.getsockname()[1])
        self._threads: list[threading.Thread] = []
        self._sockets: list[socket.socket] = []
        self.connections_count = 0

    def _accept(self) -> None:
        while True:
            try:
                accepted, _ = self._listener.accept()
            except OSError:
                return
            self.connections_count += 1
            accepted.settimeout(DEADLINE_S)
            self._sockets.append(accepted)
            thread = threading.Thread(target=self._run, args=(accepted,), daemon=True)
            self._threads.append(thread)
            thread.start()

    def _run(self, accepted: socket.socket) -> None:
        with accepted:
            try:
                self._script(accepted)
            except OSError:
                return

    def __enter__(self) -> Self:
        self._acceptor = threading.Thread(target=self._accept, daemon=True)
        self._acceptor.start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        for accepted in self._sockets:
            accepted.close()
        for thread in (self._acceptor, *self._threads):
            thread.join(DEADLINE_S)


def read_head(connection: socket.socket) -> bytes:
    """Return the head of a request, byte for byte; raises OSError at the end of the connection."""
    data = b""
    while not data.endswith(b"\r\n\r\n"):
        byte = connection.recv(1)
        if not byte:
            raise ConnectionError("no whole head")
        data += byte
    return data


def watch(
    stack: ExitStack, port: int, query: str = "", path: str = "/v2/keys/a", **fields: str
) -> Wire:
    """Open a watch."""
    wire = stack.enter_context(Wire(port))
    headers = {name.replace("_", "-"): value for name, value in fields.items()}
    wire.send("GET", f"{path}?wait=true{query}", headers, None, is_last=False)
    return wire


def begun(wire: Wire) -> Head:
    head = wire.read_head()
    assert head.status == 200, head
    return head


def index_of(chunk: bytes) -> int:
    found: int = json.loads(chunk)["node"]["modifiedIndex"]
    return found
