"""The base HTTP server: it accepts connections, detects their protocol and closes them.

Subclasses, such as a member's (`server.router`) and the proxies', handle requests in `serve`.
Until the server is ready, HTTP/2 connections get no response at all, so that gRPC clients choose
another member. HTTP/1 requests reach `serve`, which decides whether they wait. A TLS client that
supports both protocols gets HTTP/1 meanwhile, because it may be a health probe. A suspended server
will not become ready, so it lets nothing wait: some libraries have no timeout.

Source: spec/v2/cluster.md section 6, spec/v2/watch.md section 5.
"""

import asyncio
from collections.abc import Coroutine, Sequence
from functools import partial
from typing import Any, cast

from etcdpy.base.loops import running_loop, sleep
from etcdpy.http.exchange import Exchange, ServerState
from etcdpy.http.grpc.connection import Connection as Http2Connection
from etcdpy.http.grpc.http_call import HttpCall
from etcdpy.http.grpc.request_head import Head as Http2Head
from etcdpy.http.grpc.sender import Sender
from etcdpy.http.grpc.server import GrpcConfig, GrpcServer
from etcdpy.http.http1.connection import Connection
from etcdpy.http.messages.request_head import HeadReader
from etcdpy.http.overload.limit_tracking import LimitCounts, Limits
from etcdpy.http.sockets.acceptor import Acceptor, ConnectionInfo, Listener
from etcdpy.http.sockets.handshakes import HandshakeQueue
from etcdpy.http.sockets.protocol_detection import ProtocolDetector
from etcdpy.http.stream import HttpStream, StreamEvents
from etcdpy.http.tls.contexts import ServerTls

#: The default connection limit: the most file descriptors a process can have on a stock Linux.
CONNECTIONS_MAX = 1 << 20

# During shutdown: how long to wait for written bytes to be sent, and how often to check whether the
# pending requests have finished.
_FLUSH_S = 0.05
_DRAIN_INTERVAL_S = 0.01

_AnyConnection = Connection | Http2Connection | ProtocolDetector


class Server(ServerState):
    """Serves any number of listening sockets. Create it on the event loop that runs it.

    Connections are accepted after `start`, and served after `set_ready`, until `stop`.
    """

    def __init__(
        self,
        *,
        limits: Limits,
        reached: LimitCounts,
        connections_max: int,
        cors: bytes = b"",
        grpc: GrpcConfig | None = None,
        is_muxed: bool = False,
    ) -> None:
        """At most `connections_max` connections are open at once; others wait to be accepted.

        Without `grpc`, HTTP/2 is served only where TLS has negotiated it. With `is_muxed`, the
        first line of a plain connection distinguishes gRPC from HTTP/1, as on etcd's client port.
        """
        super().__init__(running_loop(), limits, reached, cors)
        self._connections_max = connections_max
        # A dict keeps the order of arrival. A set would close them in another order in each run.
        self._connections: dict[_AnyConnection, None] = {}
        self.is_ready = False
        self.is_suspended = False
        self._heads = {
            is_tls: HeadReader(is_muxed=is_muxed and not is_tls) for is_tls in (False, True)
        }
        self._stream_events = StreamEvents()
        self._http2 = GrpcServer(self, grpc, self.loop, serve_http=self._serve_stream)
        self.read_budget = self._http2.read_budget  # for both protocols
        self._http2.large_requests = self.large_requests
        self.grpc = None if grpc is None else self._http2
        self._tasks: set[asyncio.Task[None]] = set()  # the running asynchronous handlers
        self._acceptor: Acceptor | None = None
        self._is_stopping = False

    # Implemented by subclasses, as is `serve`

    def log_failure(self, error: BaseException) -> None:
        """Log an unexpected exception from a handler."""
        raise NotImplementedError

    # Lifecycle

    async def start(self, listeners: Sequence[Listener], tls: ServerTls | None = None) -> None:
        """Take ownership of the listening sockets, and start accepting connections."""
        self._acceptor = Acceptor(listeners, self._make_connection, self._connections_max, tls)
        self._acceptor.prefers_http1 = not self.is_ready
        self._acceptor.start()

    def set_connections_max(self, connections_max: int) -> None:
        """Change the connection limit. Connections beyond it stay open."""
        self._connections_max = connections_max
        if self._acceptor is not None:
            self._acceptor.set_limit(connections_max)

    def set_ready(self) -> None:
        """Start serving requests."""
        self.is_ready = True
        if self._acceptor is not None:
            self._acceptor.prefers_http1 = False
        for connection in list(self._connections):
            if isinstance(connection, ProtocolDetector):
                connection.release()

    def suspend(self) -> None:
        """Close all connections, and never become ready. New HTTP/2 connections are closed too."""
        self.is_ready = False
        self.is_suspended = True
        if self._acceptor is not None:
            self._acceptor.prefers_http1 = True
        self.disconnect_all()

    def disconnect_all(self) -> None:
        """Close all connections, which ends their pending requests and streams."""
        for connection in list(self._connections):
            connection.abort()

    async def stop(self, drain_s: float = 0.0) -> None:
        """Close the listeners and connections, and wait until all tasks have ended.

        Pending requests get up to `drain_s` to finish, because a client repeats a write whose
        response it has lost. Watches and other streams are ended at once.
        """
        self._is_stopping = True
        if self._acceptor is not None:
            await self._acceptor.close()
        await self._drain(drain_s if self.is_ready else 0.0)
        connections = list(self._connections)
        transports = [
            connection.transport for connection in connections if connection.transport is not None
        ]
        for connection in connections:
            connection.abort()
        tasks = list(self._tasks)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        await self._flush(transports)

    async def _drain(self, drain_s: float) -> None:
        """Close each connection after its pending requests, and wait up to `drain_s` for them."""
        for connection in list(self._connections):
            connection.close_gracefully()
        deadline_s = self.loop.time() + drain_s
        while True:
            # Check every connection each time. An idle HTTP/2 client sends new calls until it has
            # read our GOAWAY, and a pending request may become a stream.
            for connection in list(self._connections):
                connection.end_streams()
            is_serving = any(
                connection.has_pending_request and _is_open(connection.transport)
                for connection in self._connections
            )
            if not is_serving or self.loop.time() >= deadline_s:
                return
            await sleep(_DRAIN_INTERVAL_S)

    async def _flush(self, transports: list[asyncio.Transport]) -> None:
        """Wait briefly for written bytes to be sent, then abort clients that do not read."""
        await sleep(0)  # batched writes are sent at the end of the iteration
        slow = [transport for transport in transports if transport.get_write_buffer_size()]
        if slow:
            await sleep(_FLUSH_S)
        for transport in slow:
            transport.abort()

    @property
    def connection_count(self) -> int:
        """The number of open connections."""
        return len(self._connections)

    @property
    def handshakes(self) -> HandshakeQueue | None:
        """The queue of TLS handshakes, once the server has started."""
        return None if self._acceptor is None else self._acceptor.handshakes

    @property
    def full_count(self) -> int:
        """How often accepting was paused because the connection limit was reached."""
        return 0 if self._acceptor is None else self._acceptor.full_count

    # Called by connections

    def detect_protocol(self, connection: Any, data: bytes) -> None:
        """Replace an HTTP/1 connection whose first bytes, `data`, may be the HTTP/2 preface."""
        self._switch(connection, ProtocolDetector(self, self.loop, connection.info), data)

    def hand_over(self, connection: ProtocolDetector, data: bytes, *, is_http2: bool) -> None:
        """Switch a connection to its protocol and pass it `data`; HTTP/2 waits for `set_ready`."""
        transport = connection.transport
        if transport is None or transport.is_closing():
            return
        if is_http2 and self.is_suspended:
            connection.abort()
            return
        if is_http2 and not self.is_ready:
            connection.hold(data)
            return
        successor: _AnyConnection
        if is_http2:
            origin = self.origin_of(transport, connection.info)
            successor = Http2Connection(self._http2, connection.info, origin)
        else:
            successor = self._make_http1(connection.info)
        self._switch(connection, successor, data)

    def _switch(self, old: _AnyConnection, successor: _AnyConnection, data: bytes) -> None:
        transport = cast(asyncio.Transport, old.transport)
        self._connections.pop(old, None)
        transport.set_protocol(cast(asyncio.BaseProtocol, successor))
        successor.connection_made(transport)
        successor.data_received(data)

    def connection_made(self, connection: _AnyConnection) -> None:
        """Register a new connection."""
        self._connections[connection] = None
        if self._is_stopping:  # accepted just before `stop` closed the others
            connection.abort()

    def connection_lost(self, connection: _AnyConnection) -> None:
        """Unregister a closed connection."""
        self._connections.pop(connection, None)
        assert self._acceptor is not None
        self._acceptor.connection_closed()

    def _make_connection(self, info: ConnectionInfo) -> asyncio.Protocol:
        """Return the protocol of a connection that was just accepted."""
        if info.is_http2:
            return ProtocolDetector(self, self.loop, info)
        connection = self._make_http1(info)
        connection.may_be_http2 = self.grpc is not None and not info.is_tls
        return cast(asyncio.Protocol, connection)

    def _make_http1(self, info: ConnectionInfo) -> Connection:
        return Connection(self, info, self._heads[info.is_tls])

    def _serve_stream(self, sender: Sender, stream: bytes, head: Http2Head, is_last: bool) -> None:
        """Serve an ordinary HTTP request that has arrived over HTTP/2."""
        call = HttpCall(self._http2, sender, stream, head, self._stream_events)
        call.is_input_over = is_last
        sender.calls[stream] = call
        try:
            # `_heads[True]` is the head reader for TLS, which is not muxed.
            HttpStream(self, call).start(self._heads[True])
        except Exception as error:  # the other streams of the connection continue
            call.abort_with_error(error)

    # Asynchronous handlers

    def spawn(self, exchange: Exchange, serving: Coroutine[Any, Any, None]) -> None:
        """Run a coroutine that ends the exchange, in a task that the server tracks."""
        self.track_task(exchange, self.loop.create_task(serving))

    def track_task(self, exchange: Exchange, task: asyncio.Task[None]) -> None:
        """Track a handler's task, and end its exchange if the task fails or is cancelled."""
        self._tasks.add(task)
        task.add_done_callback(partial(self._served, exchange))

    def _served(self, exchange: Exchange, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        error = None if task.cancelled() else task.exception()
        if task.cancelled() or isinstance(error, ConnectionError):  # shutdown or disconnect
            exchange.abort()
        elif error is not None:
            self.fail(exchange, error)

    def fail(self, exchange: Exchange, error: BaseException) -> None:
        """Log a handler's exception, and respond with 500 or abort a response that has started."""
        self.log_failure(error)
        if exchange.is_begun:
            exchange.abort()
        else:
            exchange.reject(500)


def _is_open(transport: asyncio.Transport | None) -> bool:
    return transport is not None and not transport.is_closing()
