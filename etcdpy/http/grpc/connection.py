"""Connection: one client that speaks HTTP/2, as asyncio's transports see it.

It is no subclass of asyncio's Protocol, which would cost the compiled class its quick attributes;
it has the same methods.  What comes is read by `reader`, what leaves goes through `sender`; here is
when either has to wait for the client, and how a connection ends.
Source: spec/v3/rpc.md sections 4 and 5.
"""

import asyncio
import logging
import socket
from functools import partial
from typing import Final

from etcdpy.http.acceptor import ConnectionInfo
from etcdpy.http.grpc.admission import STREAM_WINDOW
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.reader import CONNECTION_WINDOW, DRAIN_PAYLOAD, FrameReader
from etcdpy.http.grpc.sender import Sender
from etcdpy.http.grpc.server import GrpcServer
from etcdpy.http.http2 import frames
from etcdpy.http.http2.frames import NO_STREAM, ConnectionFault
from etcdpy.http.http2.hpack import FIELDS_BYTES_MAX
from etcdpy.http.send_timeout import SendTimeout

log = logging.getLogger("etcdpy.etcdserver.api.v2http")

#: What the system may hold that has not left, where it would take some megabytes: an event cannot
#: pass them.
UNSENT_BYTES_MAX: Final = 128 * 1024
_TCP_NOTSENT_LOWAT: Final = 25  # Linux's number, which Python has no name for before 3.12

#: Calls of a lost connection that are cancelled in one event loop iteration: a few milliseconds.
CANCELS_AT_ONCE_MAX: Final = 500

_PING: Final = b"\x00\x00\x08\x06\x00\x00\x00\x00\x00"
#: What a ping of ours carries that asks for a sign of life.
_KEEPALIVE_PAYLOAD: Final = b"are you?"


class Connection:
    """One client's connection."""

    __slots__ = (
        "_is_ended",
        "_is_reading_paused",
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

    def __init__(self, server: GrpcServer, info: ConnectionInfo) -> None:
        self._server = server
        self._sender = Sender(server, info)
        self._reader = FrameReader(server, self._sender)
        self._unread = b""
        self._is_ended = False
        self._is_reading_paused = False  # the transport does not read
        self._send_timeout: SendTimeout | None = None
        self.info = info
        self.has_received = True  # the client, since the server has set this to False
        self.has_progress = True  # the same, for messages that are not whole
        self.idle_checks = 0

    # What the transport calls

    def connection_made(self, transport: asyncio.Transport) -> None:
        """Take a connection; the settings are the first that a server sends."""
        self._sender.transport = transport
        sock = transport.get_extra_info("socket")
        if sock is not None and sock.family in (socket.AF_INET, socket.AF_INET6):
            sock.setsockopt(socket.IPPROTO_TCP, _TCP_NOTSENT_LOWAT, UNSENT_BYTES_MAX)
        settings = {
            frames.MAX_CONCURRENT_STREAMS: self._server.limits.streams_max,
            frames.INITIAL_WINDOW_SIZE: STREAM_WINDOW,
            frames.MAX_HEADER_LIST_SIZE: FIELDS_BYTES_MAX,
        }
        more = frames.window_update(NO_STREAM, CONNECTION_WINDOW - frames.WINDOW_DEFAULT)
        transport.write(frames.settings(settings) + more)
        self._server.connection_made(self)

    def data_received(self, data: bytes) -> None:
        """Take what has arrived."""
        if self._is_ended:
            return
        self.has_received = self.has_progress = True
        self._server.busy_wait.arrivals += 1
        self._server.received_bytes += len(data)
        if self._unread:
            data = self._unread + data
            self._unread = b""
        sender = self._sender
        try:
            at = self._reader.read(data)
            sender.has_rest = False
            if at < len(data):
                self._unread = data[at:] if at else data
                sender.has_rest = self._reader.has_more or sender.is_writing_paused
            if sender.is_draining:
                sender.flush_soon()
            if sender.unread_bytes:
                self._server.watch_partial_messages()
        except ConnectionFault as fault:
            self._end(fault)
        if self._reader.has_more and not self._is_ended:
            self._pause_reading()
            self._server.soon(self._continue_reading)
        elif self._is_reading_paused:
            self._resume_reading()
        elif self._server.busy_wait.has_found:  # a client alone need not wait for the turn's end
            sender.write_gathered()

    def eof_received(self) -> bool:
        """Keep our side open for as long as an answer is due, where the transport can."""
        sender = self._sender
        sender.flush()  # there may be no later chance
        sender.is_draining = True
        return not self.info.is_tls and not self._is_ended and sender.has_pending_request

    def connection_lost(self, exc: BaseException | None) -> None:
        """Forget all calls."""
        self._is_ended = True
        self._sender.transport = None
        if self._send_timeout is not None:
            self._send_timeout.stop()
        self._cancel_calls(list(self._sender.calls.values()))
        self._server.connection_lost(self)

    def _cancel_calls(self, calls: list[Call]) -> None:
        """Cancel the calls of a lost connection, of which there can be 100,000, in slices."""
        for _ in range(min(len(calls), CANCELS_AT_ONCE_MAX)):
            calls.pop().cancel()
        if calls:
            self._server.soon(partial(self._cancel_calls, calls))

    def pause_writing(self) -> None:
        """Hear that the client does not read: it is asked for nothing more until it does."""
        sender, server = self._sender, self._server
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
        """Hear that the client reads again."""
        if self._send_timeout is not None:
            self._send_timeout.stop()
        self._server.soon(self._continue_reading)  # before anything is closed that seems to be done
        self._sender.resume_writing()

    def _continue_reading(self) -> None:
        """Take what has come and had to wait."""
        self.data_received(b"")

    def _pause_reading(self) -> None:
        """Read nothing more for now."""
        transport = self._sender.transport
        if not self._is_reading_paused and transport is not None and not transport.is_closing():
            self._is_reading_paused = True
            transport.pause_reading()

    def _resume_reading(self) -> None:
        """Read again, unless the client still does not."""
        transport = self._sender.transport
        if self._sender.is_writing_paused or transport is None or transport.is_closing():
            return
        self._is_reading_paused = False
        transport.resume_reading()

    # Ends

    @property
    def transport(self) -> asyncio.Transport | None:
        """The transport, None when the client is gone."""
        return self._sender.transport

    @property
    def is_open(self) -> bool:
        """Whether bytes written now can still reach the client."""
        return self._sender.transport is not None and not self._is_ended

    @property
    def has_pending_request(self) -> bool:
        """Whether a call has come that is not answered; watches and other streams do not count."""
        return self._sender.has_pending_request

    @property
    def has_partial_message(self) -> bool:
        """Whether a message has begun that is not whole."""
        return self._sender.unread_bytes > 0

    def abort_if_stalled(self) -> bool:
        """Cut a client that has begun a message and sent nothing since this was last asked."""
        is_moving, self.has_progress = self.has_progress, False
        calls = self._sender.calls.values()
        if self._is_reading_paused:  # we do not read, so its silence says nothing
            return False
        if (
            is_moving
            or not self.has_partial_message
            or not any(call.is_incomplete for call in calls)
        ):
            return False
        self.abort()
        return True

    def close_gracefully(self) -> None:
        """Have the client make no more calls here, and close when the last one is answered."""
        # The highest number first, then the last stream: what is on its way is not lost.
        self._sender.put(frames.goaway(frames.LAST_STREAM, frames.NO_ERROR, ""))
        self._sender.put(_PING + DRAIN_PAYLOAD)

    def abort(self) -> None:
        """End the connection now; who waits for an answer learns what was not begun."""
        self._end(ConnectionFault(frames.NO_ERROR, ""))

    def send_ping(self) -> None:
        """Ask a silent client whether it is there, and end the connection if it is not."""
        self._sender.put(_PING + _KEEPALIVE_PAYLOAD)
        self._server.loop.call_later(self._server.limits.ping_timeout_s, self._end_dead)

    def _end_dead(self) -> None:
        transport = self._sender.transport
        if not self.has_received and transport is not None:
            transport.abort()

    def _end(self, fault: ConnectionFault) -> None:
        """Say what the client did wrong, and close."""
        if self._is_ended:
            return
        log.debug("connection ended: %s", fault.text)
        self._is_ended = True
        sender = self._sender
        sender.put(frames.goaway(self._reader.last, fault.code, fault.text))
        sender.drop_queued()
        sender.flush()
        if sender.transport is not None:
            sender.transport.close()
