"""Server: takes clients on listening sockets, tells what they speak, and ends their connections.

What their requests are answered with is a subclass's to say, in `serve`: a member's (`v2.server`)
and a proxy's.  Nothing of a request is looked at before the server is ready.
Source: spec/v2/cluster.md section 6, spec/v2/watch.md section 5.
"""

import asyncio
from collections.abc import Coroutine, Sequence
from functools import partial
from typing import Any, cast

from etcdpy.base.spare_time import SpareTime
from etcdpy.http.acceptor import Acceptor, ConnectionInfo, Listener
from etcdpy.http.connection import Connection
from etcdpy.http.exchange import Exchange
from etcdpy.http.grpc.connection import Connection as Http2Connection
from etcdpy.http.grpc.http_call import HttpCall
from etcdpy.http.grpc.request_head import Head as Http2Head
from etcdpy.http.grpc.sender import Sender
from etcdpy.http.grpc.server import Grpc, GrpcServer
from etcdpy.http.limit_tracking import LimitCounts, Limits
from etcdpy.http.protocol_detection import ProtocolDetector
from etcdpy.http.request_head import HeadReader
from etcdpy.http.stream import HttpStream, StreamEvents
from etcdpy.http.wire import DateLine
from etcdpy.http.write_batch import WriteBatch
from etcdpy.tls.contexts import ServerTls

#: Without a caller's bound: as many as a process can have descriptors on a stock Linux.
CONNECTIONS_MAX = 1 << 20

# How long stopping waits for bytes that were written already to leave, and how often it looks
# whether those who may still be answered have been.
_FLUSH_S = 0.05
_DRAIN_INTERVAL_S = 0.01


class Server:
    """Any number of listening sockets, made on the loop that serves them.

    Connections are accepted from `start` on and stay silent until `set_ready`; `stop` cuts them
    within milliseconds, watches without the end of their bodies.
    """

    def __init__(
        self,
        *,
        limits: Limits,
        reached: LimitCounts,
        connections_max: int,
        cors: bytes = b"",
        grpc: Grpc | None = None,
        is_muxed: bool = False,
        spare_time: SpareTime | None = None,
    ) -> None:
        """`connections_max` are held at once, more of them wait to be accepted.

        Without `grpc`, HTTP/2 is served only where TLS has negotiated it.  `is_muxed`: without TLS
        the first line tells gRPC and HTTP/1 apart, as on etcd's port for clients.
        """
        self.loop = asyncio.get_running_loop()
        self.write_batch = WriteBatch(self.loop, spare_time or SpareTime())
        self.date = DateLine()
        self.cors = cors
        self.limits = limits
        self.reached = reached
        self._connections_max = connections_max
        self._connections: set[Connection | Http2Connection | ProtocolDetector] = set()
        self.is_ready = False
        self.serving_count = 0  # exchanges that are not ended, watches too
        self._heads = {
            is_tls: HeadReader(is_muxed=is_muxed and not is_tls) for is_tls in (False, True)
        }
        self._stream_events = StreamEvents()
        self._http2 = GrpcServer(
            self, grpc, self.loop, self.write_batch.busy_wait, serve_http=self._serve_stream
        )
        self.grpc = None if grpc is None else self._http2
        self._waiting_for_ready: dict[
            ProtocolDetector, bytes
        ] = {}  # speak HTTP/2, and came before `set_ready`
        self._tasks: set[asyncio.Task[None]] = set()  # of exchanges that take their time
        self._acceptor: Acceptor | None = None
        self._is_stopping = False

    # A subclass's part

    def serve(self, exchange: Exchange) -> None:
        """Answer a request, now or later; raises nothing."""
        raise NotImplementedError

    def log_failure(self, error: BaseException) -> None:
        """Log that a request met a bug of ours."""
        raise NotImplementedError

    # Life

    async def start(self, listeners: Sequence[Listener], tls: ServerTls | None = None) -> None:
        """Accept connections on listening sockets, which are ours from now on."""
        self._acceptor = Acceptor(listeners, self._make_connection, self._connections_max, tls)
        self._acceptor.start()

    def set_ready(self) -> None:
        """Begin to answer."""
        self.is_ready = True
        for connection in list(self._connections):
            if isinstance(connection, Connection):
                connection.process_input()
        early, self._waiting_for_ready = self._waiting_for_ready, {}
        for detector, data in early.items():
            if detector.transport is not None and not detector.transport.is_closing():
                detector.transport.resume_reading()
                self.hand_over(detector, data, is_http2=True)

    async def stop(self, drain_s: float = 0.0) -> None:
        """Close listeners and connections; returns when all tasks have ended.

        Requests that came with TLS may take `drain_s` more, watches as well, and so may calls of
        gRPC, but none of its streams.
        """
        self._is_stopping = True
        if self._acceptor is not None:
            await self._acceptor.close()
        await self._drain(drain_s)
        connections = list(self._connections)
        transports = [c.transport for c in connections if c.transport is not None]
        for connection in connections:
            connection.abort()
        tasks = list(self._tasks)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        await self._flush(transports)

    async def _drain(self, drain_s: float) -> None:
        """Cut connections with TLS or gRPC when they have answered what they were asked."""
        serving = {c for c in self._connections if c.info.is_tls or isinstance(c, Http2Connection)}
        for connection in serving:
            connection.close_gracefully()
        deadline_s = self.loop.time() + drain_s
        while any(c.has_pending_request and c.is_open for c in serving):
            if self.loop.time() >= deadline_s:
                return
            await asyncio.sleep(_DRAIN_INTERVAL_S)

    async def _flush(self, transports: list[asyncio.Transport]) -> None:
        """Give written bytes a moment to leave, then abort those whose clients don't read."""
        await asyncio.sleep(0)  # what was written in this turn leaves at its end
        slow = [transport for transport in transports if transport.get_write_buffer_size()]
        if slow:
            await asyncio.sleep(_FLUSH_S)
        for transport in slow:
            transport.abort()

    @property
    def connection_count(self) -> int:
        """How many connections are open."""
        return len(self._connections)

    @property
    def full_count(self) -> int:
        """How often no more connections were accepted, because as many were open as may be."""
        return 0 if self._acceptor is None else self._acceptor.full_count

    # What connections call

    def hand_over(self, connection: ProtocolDetector, data: bytes, *, is_http2: bool) -> None:
        """Take a client whose first bytes are `data`, now or when clients are served."""
        transport = connection.transport
        if transport is None or transport.is_closing():
            return
        if is_http2 and not self.is_ready:
            transport.pause_reading()
            self._waiting_for_ready[connection] = data
            return
        successor: Connection | Http2Connection
        if is_http2:
            successor = Http2Connection(self._http2, connection.info)
        else:
            successor = self._make_http1(connection.info)
        self._connections.discard(connection)
        transport.set_protocol(cast(asyncio.BaseProtocol, successor))
        successor.connection_made(transport)
        successor.data_received(data)

    def connection_made(self, connection: Connection | Http2Connection | ProtocolDetector) -> None:
        """Take note of a new connection."""
        self._connections.add(connection)
        if self._is_stopping:  # accepted before, made known after the others were cut
            connection.abort()

    def connection_lost(self, connection: Connection | Http2Connection | ProtocolDetector) -> None:
        """Take note that a connection has ended."""
        self._connections.discard(connection)
        assert self._acceptor is not None
        self._acceptor.connection_closed()

    def _make_connection(self, info: ConnectionInfo) -> Connection | ProtocolDetector:
        """Return the protocol of a connection that was just accepted."""
        if info.is_http2 or (self.grpc is not None and not info.is_tls):
            return ProtocolDetector(self, self.loop, info)
        return self._make_http1(info)

    def _make_http1(self, info: ConnectionInfo) -> Connection:
        return Connection(self, info, self._heads[info.is_tls])

    def _serve_stream(self, sender: Sender, stream: bytes, head: Http2Head, is_last: bool) -> None:
        """Serve an ordinary HTTP request that has arrived over HTTP/2."""
        call = HttpCall(self._http2, sender, stream, head, self._stream_events)
        call.is_input_over = is_last
        sender.calls[stream] = call
        try:
            HttpStream(self, call).start(self._heads[True])
        except Exception as error:  # the other streams of the connection continue
            call.abort_with_error(error)

    # Requests that take their time

    def spawn(self, exchange: Exchange, serving: Coroutine[Any, Any, None]) -> None:
        """Run in a task what ends an exchange in its own time."""
        self.track_task(exchange, self.loop.create_task(serving))

    def track_task(self, exchange: Exchange, task: "asyncio.Task[None]") -> None:
        """End an exchange with its task, whatever becomes of that."""
        self._tasks.add(task)
        task.add_done_callback(partial(self._served, exchange))

    def _served(self, exchange: Exchange, task: "asyncio.Task[None]") -> None:
        self._tasks.discard(task)
        error = None if task.cancelled() else task.exception()
        if task.cancelled() or isinstance(error, ConnectionError):  # we stop, or the client is gone
            exchange.abort()
        elif error is not None:
            self.fail(exchange, error)

    def fail(self, exchange: Exchange, error: BaseException) -> None:
        """Answer a request that met a bug of ours."""
        self.log_failure(error)
        if exchange.is_begun:
            exchange.abort()
        else:
            exchange.reject(500)
