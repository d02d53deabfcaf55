"""The asyncio protocol for the server side of one HTTP/2 connection.

It has the methods of `asyncio.Protocol` but does not subclass it, because the compiled class would
lose its fast attribute access. `reader` parses the input and `sender` writes the output. This
module pauses and resumes both, and closes the connection.

Source: spec/v3/rpc.md sections 4 and 5.
"""

import asyncio
import logging
from functools import partial
from typing import Final

from etcdpy.base.error_texts import STOPPED
from etcdpy.base.go.durations import NS_PER_S
from etcdpy.base.go.grpc_codes import Code
from etcdpy.base.system.tcp_options import PROMPT_EOF_S, find_eof_delay_s, limit_unsent
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.overtaking import Overtaking
from etcdpy.http.grpc.reader import CONNECTION_WINDOW, DRAIN_PAYLOAD, FrameReader
from etcdpy.http.grpc.sender import Sender
from etcdpy.http.grpc.server import GrpcServer
from etcdpy.http.http2 import frames
from etcdpy.http.http2.frames import NO_STREAM, Http2ConnectionError
from etcdpy.http.http2.hpack import FIELDS_BYTES_MAX
from etcdpy.http.overload.read_budget import QUIET_BYTES_MAX, Backlog
from etcdpy.http.overload.send_timeout import SendTimeout
from etcdpy.http.sockets.acceptor import ConnectionInfo
from etcdpy.http.usage.origin import NO_ORIGIN, Origin

log = logging.getLogger("etcdpy.etcdserver.api.v2http")

#: The limit on unsent bytes in the kernel. By default it buffers megabytes, which a watch event
#: could not overtake.
UNSENT_BYTES_MAX: Final = 128 * 1024

#: A connection yields to the event loop after reading this much. uvloop would otherwise read up to
#: 8 MB from one socket in a single iteration, which takes over 30 ms to handle.
READ_BYTES_MAX: Final = 1 << 20

#: Calls of a lost connection that are cancelled in one event loop iteration: a few milliseconds.
CANCEL_BATCH_MAX: Final = 500

# The header of a PING frame, whose payload has eight bytes.
_PING: Final = b"\x00\x00\x08\x06\x00\x00\x00\x00\x00"
#: The payload of our keepalive pings.
_KEEPALIVE_PAYLOAD: Final = b"are you?"


class Connection:
    """One client's HTTP/2 connection."""

    __slots__ = (
        "_backlog",
        "_budget",
        "_is_ended",
        "_is_reading_paused",
        "_is_turn_due",
        "_overtaking",
        "_read_bytes",
        "_reader",
        "_send_timeout",
        "_sender",
        "_server",
        "_unread",
        "has_progress",
        "has_received",
        "idle_checks",
        "info",
    )

    def __init__(
        self, server: GrpcServer, info: ConnectionInfo, origin: Origin = NO_ORIGIN
    ) -> None:
        """The calls on this connection are counted and limited as those of `origin`."""
        self._server = server
        self._sender = Sender(server, info, origin)
        self._reader = FrameReader(server, self._sender)
        self._budget = server.read_budget
        self._backlog: Backlog | None = None  # while input waits for this connection's turn
        self._overtaking: Overtaking | None = None  # set once the backlog has input
        self._is_turn_due = False
        self._unread = b""
        self._read_bytes = 0  # since the connection last yielded
        self._is_ended = False
        self._is_reading_paused = False
        self._send_timeout: SendTimeout | None = None
        self.info = info
        self.has_received = True  # data has arrived since the last idle check
        self.has_progress = True  # data has arrived since the last `abort_if_stalled`
        self.idle_checks = 0

    # Called by the transport

    def connection_made(self, transport: asyncio.Transport) -> None:
        """Store the transport, and send the server's preface, which is a SETTINGS frame."""
        self._sender.transport = transport
        sock = transport.get_extra_info("socket")
        if sock is not None:
            limit_unsent(sock, UNSENT_BYTES_MAX)
        settings = {
            frames.MAX_CONCURRENT_STREAMS: self._server.limits.streams_max,
            frames.MAX_HEADER_LIST_SIZE: FIELDS_BYTES_MAX,
        }
        more = frames.window_update(NO_STREAM, CONNECTION_WINDOW - frames.WINDOW_DEFAULT)
        transport.write(frames.settings(settings) + more)
        self._server.connection_made(self)

    def data_received(self, data: bytes) -> None:
        """Handle the received frames now, or when it is this connection's turn."""
        budget = self._budget
        if self._backlog is None and (budget.clock() < budget.until_s or budget.renew()):
            self._handle(data)
        elif not self._is_ended:
            self.has_received = self.has_progress = True
            backlog = self._wait_for_turn(len(data))
            urgent, data = self._split(data, backlog)
            if data:
                backlog.add(data)
            if backlog.is_full:
                self._pause_reading()
            self._server.received_bytes += len(urgent)
            try:
                self._reader.read_urgent(urgent)
            except Http2ConnectionError as error:
                self._end(error)

    def _split(self, data: bytes, backlog: Backlog) -> tuple[bytes, bytes]:
        """Split `data` into the frames that may overtake the backlog, and the rest."""
        reader = self._reader
        sender = self._sender
        if self._overtaking is None:
            skip_bytes = 0 if reader.has_preface else len(frames.PREFACE)
            self._overtaking = Overtaking(sender.calls, skip_bytes)
            self._overtaking.split(self._unread, 0, may_pass=False)
        waiting_bytes = len(self._unread) + backlog.size_bytes
        # A connection with little input gets the next turn anyway.
        may_pass = waiting_bytes > QUIET_BYTES_MAX and reader.has_preface
        may_pass = may_pass and not (reader.is_in_header_block or sender.is_writing_paused)
        return self._overtaking.split(data, waiting_bytes, may_pass=may_pass)

    def _wait_for_turn(self, size: int = READ_BYTES_MAX) -> Backlog:
        if self._backlog is None:
            self._backlog = Backlog(self._budget)
        self._sender.has_unprocessed_frames = True
        if not self._is_turn_due:
            self._is_turn_due = True
            self._sender.schedule_read(self._reader.token, self._take_turn, size)
        return self._backlog

    def _take_turn(self) -> None:
        """Handle the oldest frames that wait, unless the client has left."""
        self._is_turn_due = False
        backlog = self._backlog
        reader = self._reader
        sender = self._sender
        if backlog is None or sender.is_writing_paused:
            return  # `resume_writing` asks for another turn
        data = b"" if reader.has_more else backlog.take()
        reader.waited_ns = int((self._budget.clock() - backlog.arrival_s) * NS_PER_S)
        try:
            self._handle(data)
        except Exception:  # close, as the event loop does if `data_received` raises
            self._end(Http2ConnectionError(frames.INTERNAL_ERROR, ""))
            raise
        reader.waited_ns = 0
        if self._is_turn_due or self._is_ended:
            return
        if backlog.is_empty:
            self._drop_backlog()
        else:
            self._wait_for_turn()

    def _handle(self, data: bytes) -> None:
        """Parse and handle frames."""
        if self._is_ended:
            return
        self.has_received = self.has_progress = True
        server = self._server
        sender = self._sender
        size = len(data)
        server.received_bytes += size
        self._read_bytes += size
        if self._unread:
            data = self._unread + data
            self._unread = b""
        try:
            at = self._reader.read(data)
            sender.has_unprocessed_frames = False
            if at < len(data):
                self._unread = data[at:] if at else data
                sender.has_unprocessed_frames = self._reader.has_more or sender.is_writing_paused
            if sender.is_draining:
                sender.flush_soon()
            if sender.unread_bytes:
                sender.admission.account.read_count += 1
                server.watch_partial_messages()
        except Http2ConnectionError as error:
            self._end(error)
        if (self._reader.has_more or self._read_bytes >= READ_BYTES_MAX) and not self._is_ended:
            if self._backlog is None:
                self._pause_reading()  # until the next turn
            elif self._is_reading_paused:
                self._resume_reading()
            self._read_bytes = 0
            self._wait_for_turn()
        elif self._is_reading_paused:
            self._resume_reading()

    def eof_received(self) -> bool:
        """Keep the sending side open while a response is pending, unless the client has left."""
        sender = self._sender
        sender.has_eof = True
        sender.flush()  # the transport may close right after this call
        sender.is_draining = True
        if self.info.is_tls or self._server.cancels_at_eof:
            return False
        if self._is_ended or sender.transport is None or not sender.has_pending_request:
            return False
        delay_s = find_eof_delay_s(sender.transport.get_extra_info("socket"))
        return delay_s is None or delay_s < PROMPT_EOF_S

    def connection_lost(self, exc: BaseException | None) -> None:
        """Cancel all calls, and unregister from the server."""
        self._is_ended = True
        self._sender.transport = None
        self._server.wide_windows.discard(self._sender)
        self._drop_backlog()
        if self._send_timeout is not None:
            self._send_timeout.stop()
        self._cancel_calls(list(self._sender.calls.values()))
        self._server.connection_lost(self)

    def _drop_backlog(self) -> None:
        if self._backlog is not None:
            self._backlog.clear()
            self._backlog = self._overtaking = None

    def _cancel_calls(self, calls: list[Call]) -> None:
        """Cancel the calls of a lost connection in batches, because there can be 100,000."""
        for _ in range(min(len(calls), CANCEL_BATCH_MAX)):
            calls.pop().cancel()
        if calls:
            self._server.soon(partial(self._cancel_calls, calls))

    def pause_writing(self) -> None:
        """Pause responses and stop reading requests, because the client has stopped reading."""
        sender = self._sender
        server = self._server
        sender.pause_writing()
        transport = sender.transport
        if transport is None:
            return
        if self._send_timeout is None:
            owner = server.owner
            self._send_timeout = SendTimeout(server.loop, transport, owner.limits, owner.reached)
        self._send_timeout.start()
        self._pause_reading()

    def resume_writing(self) -> None:
        """Resume responses and requests, because the client is reading again."""
        if self._send_timeout is not None:
            self._send_timeout.stop()
        # Schedule reading first, so that a draining connection does not close early.
        if not self._is_ended:
            self._wait_for_turn()
        self._sender.resume_writing()

    def _pause_reading(self) -> None:
        """Stop reading from the socket."""
        transport = self._sender.transport
        if not self._is_reading_paused and transport is not None and not transport.is_closing():
            self._is_reading_paused = True
            transport.pause_reading()

    def _resume_reading(self) -> None:
        """Resume reading from the socket, unless writing is still paused or too much waits."""
        transport = self._sender.transport
        if self._backlog is not None and self._backlog.is_full:
            return
        if self._sender.is_writing_paused or transport is None or transport.is_closing():
            return
        self._is_reading_paused = False
        transport.resume_reading()

    # State and shutdown

    @property
    def transport(self) -> asyncio.Transport | None:
        """The transport, or None after the client has disconnected."""
        return self._sender.transport

    @property
    def has_pending_request(self) -> bool:
        """Whether a call is waiting for its response; watches and other streams do not count."""
        return self._sender.has_pending_request

    @property
    def has_partial_message(self) -> bool:
        """Whether an incomplete request message is buffered."""
        return self._sender.unread_bytes > 0

    def abort_if_stalled(self) -> bool:
        """Close if a message is incomplete and nothing has arrived since the last check.

        Return whether the connection was closed.
        """
        is_moving, self.has_progress = self.has_progress, False
        calls = self._sender.calls.values()
        if self._is_reading_paused or self._backlog is not None:  # the client is not at fault
            return False
        if (
            is_moving
            or not self.has_partial_message
            or not any(call.is_incomplete for call in calls)
        ):
            return False
        self._end(Http2ConnectionError(frames.NO_ERROR, ""))
        return True

    def close_gracefully(self) -> None:
        """Send GOAWAY, and close the connection after the last pending response."""
        # The first GOAWAY allows all stream IDs, so that calls in flight are not lost. The second,
        # after the ping's ACK, names the last stream.
        self._sender.put(frames.goaway(frames.LAST_STREAM, frames.NO_ERROR, ""))
        self._sender.put(_PING + DRAIN_PAYLOAD)

    def end_streams(self) -> None:
        """End the calls that would not end by themselves."""
        self._sender.end_streams()

    def abort(self) -> None:
        """Close the connection now. A GOAWAY tells the client which calls were not started."""
        # Some clients report a call that ends without a status as INTERNAL, and do not retry it.
        for call in list(self._sender.calls.values()):
            call.abort(Code.UNAVAILABLE, STOPPED.decode())
        self._end(Http2ConnectionError(frames.NO_ERROR, ""))

    def send_ping(self) -> None:
        """Ping an idle client, and abort the connection if it does not respond in time."""
        self._sender.put(_PING + _KEEPALIVE_PAYLOAD)
        self._server.loop.call_later(self._server.limits.ping_timeout_s, self._close_unresponsive)

    def _close_unresponsive(self) -> None:
        transport = self._sender.transport
        if not self.has_received and transport is not None:
            transport.abort()

    def _end(self, error: Http2ConnectionError) -> None:
        """Send GOAWAY with the error, and close the connection."""
        if self._is_ended:
            return
        log.debug("closing an HTTP/2 connection: %s", error.text)
        self._is_ended = True
        self._drop_backlog()
        sender = self._sender
        sender.put(frames.goaway(self._reader.last, error.code, error.text))
        sender.drop_queued()
        sender.flush()
        if sender.transport is not None and not sender.transport.is_closing():
            sender.transport.close()
