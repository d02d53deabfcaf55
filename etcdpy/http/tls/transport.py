"""The server's side of a TLS connection, between a socket's transport and an HTTP protocol.

The event loops' own TLS keeps 256 KiB for each connection, and lets OpenSSL's buffers, which never
shrink, grow to the size of the largest request and response. It also discards the alert of a failed
handshake.

Rules for changing this module: OpenSSL's buffers never hold more than about one record. Nothing is
queued here once the protocol has started, so backpressure is that of the socket's transport.

Source: RFC 8446 sections 4.1.3, 5 and 6, RFC 5246 section 7.2.
"""

import asyncio
import socket
import ssl
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, Final, cast

from etcdpy.base.loops import running_loop
from etcdpy.base.tasks import report
from etcdpy.base.tracebacks import drop_tracebacks

#: The largest plaintext of a record.
RECORD_BYTES_MAX: Final = 16 * 1024
#: How long a closed connection may take to send the rest and to receive the client's close_notify.
CLOSE_TIMEOUT_S: Final = 30.0
#: How much input OpenSSL gets at a time. A whole record fits, because reading a part of one costs
#: an exception.
_INPUT_BYTES_MAX: Final = RECORD_BYTES_MAX + 512
#: Encoded TLS 1.2 alerts. For a missing client certificate, OpenSSL sends handshake_failure, which
#: suggests that there is no common version or cipher. etcd sends bad_certificate.
_HANDSHAKE_FAILURE: Final = bytes.fromhex("15 03 03 00 02 02 28")
_BAD_CERTIFICATE: Final = bytes.fromhex("15 03 03 00 02 02 2a")
#: A HelloRetryRequest looks like a ServerHello, but has this value at the place of the random one.
_RETRY_RANDOM: Final = bytes.fromhex(
    "cf21ad74e59a6111be1d8c021e65b891c2a211167abb8c5e079e09e2c8a8339c"
)


class TlsTransport(asyncio.Transport):
    """The protocol of an accepted socket, and the transport of the protocol that `start` gets.

    Connect it to the socket, await `peek` and `shake_hands`, and then call `start` or `reject`.
    Unlike a plain connection, it closes both directions when the client closes one.
    """

    _raw: asyncio.Transport
    # These are set by `shake_hands`, so that a silent or queued client costs no memory of OpenSSL.
    _context: ssl.SSLContext
    _incoming: ssl.MemoryBIO
    _outgoing: ssl.MemoryBIO
    session: ssl.SSLObject

    def __init__(self, accepted: socket.socket) -> None:
        self._loop = running_loop()
        self._socket = accepted
        accepted.setblocking(False)  # for `_send_alert`
        # The future on which `peek` or `shake_hands` waits.
        self._waiter: asyncio.Future[None] | None = None
        self._has_sent_hello = False
        self._is_established = False
        self._early = b""  # arrived before our hello, or between the handshake's end and `start`
        self._protocol: asyncio.Protocol | None = None  # from `start` until the connection is lost
        self._error: Exception | None = None  # why we have aborted the connection
        self._timer: asyncio.TimerHandle | None = None
        self._is_closing = self._is_lost = False

    # The handshake

    async def peek(self, timeout_s: float) -> bytes:
        """Return the client's first byte without consuming it. Raises: OSError, also at EOF."""
        if not self._early or self._is_closing:
            await self._wait(timeout_s)
        return self._early[:1]

    async def shake_hands(
        self,
        get_context: Callable[[], ssl.SSLContext],
        wait_for_turn: Callable[[], Awaitable[None]],
        timeout_s: float,
    ) -> None:
        """Do the handshake, unless the client leaves while it is queued. Raises: OSError.

        Our hello is the expensive step, so all input that may cause it waits for a turn. That time
        does not count against the timeout.
        """
        await wait_for_turn()
        if not self._is_closing:
            self._context = get_context()
            self._incoming = ssl.MemoryBIO()
            self._outgoing = ssl.MemoryBIO()
            self.session = self._context.wrap_bio(self._incoming, self._outgoing, server_side=True)
            self._continue_handshake(self._take_early())
        # The client's hello may come in pieces, or again because OpenSSL wants another key share.
        while not (self._has_sent_hello or self._is_established or self._is_closing):
            began_s = self._loop.time()
            await self._wait(timeout_s)
            timeout_s -= self._loop.time() - began_s
            await wait_for_turn()
            if not self._is_closing:
                self._continue_handshake(self._take_early())
        if not self._is_established:
            await self._wait(timeout_s)

    def start(self, protocol: asyncio.Protocol, *, is_cleartext: bool = False) -> None:
        """Attach the protocol of an accepted client, and pass it what has already arrived.

        If `peek` has shown that the client `is_cleartext`, the protocol gets the socket's
        transport.
        """
        transport, receiver = (self._raw, protocol) if is_cleartext else (self, self)
        transport.set_protocol(protocol)
        early = self._take_early()
        try:
            protocol.connection_made(transport)
            if early or self.session.pending():
                receiver.data_received(early)
        except Exception as error:  # connection boundary, as in the event loop's own calls
            report("failed to read the first request; closing the connection", error)
            self.abort()

    def reject(self) -> None:
        """Send close_notify to a client that has finished its handshake, and abort."""
        if not self._is_closing:
            with suppress(ssl.SSLError):
                self.session.unwrap()
            self._send_alert(self._outgoing.read())
        self.abort()

    def _continue_handshake(self, data: bytes) -> None:
        for at in range(0, len(data), _INPUT_BYTES_MAX):
            self._incoming.write(data[at : at + _INPUT_BYTES_MAX])
            try:
                self.session.do_handshake()
            except ssl.SSLWantReadError:
                if reply := self._outgoing.read():
                    self._raw.write(reply)
                    if _RETRY_RANDOM not in reply:
                        self._has_sent_hello = True
                continue
            except ssl.SSLError as error:
                alert = self._outgoing.read()
                if getattr(error, "reason", "") == "PEER_DID_NOT_RETURN_A_CERTIFICATE":
                    alert = alert.replace(_HANDSHAKE_FAILURE, _BAD_CERTIFICATE)
                self._send_alert(alert)
                self._fail(error)
                return
            self._early = self._incoming.read() + data[at + _INPUT_BYTES_MAX :]
            self._is_established = True
            # Wake before flushing, so that a failure to send the ticket does not drop a request.
            self._wake()
            self._flush()
            return

    def _send_alert(self, alert: bytes) -> None:
        """Send directly on the socket, because aborting discards what its transport has queued."""
        with suppress(OSError):  # the client may have disconnected
            self._socket.send(alert)

    async def _wait(self, timeout_s: float) -> None:
        """Wait until `_wake` is called or the connection is lost. Raises: OSError."""
        if not self._is_lost:
            self._waiter = self._loop.create_future()
            timer = self._loop.call_later(timeout_s, self._time_out)
            try:
                await self._waiter
            finally:
                timer.cancel()
        if self._error is not None:
            raise self._take_error()

    def _wake(self) -> None:
        waiter, self._waiter = self._waiter, None
        if waiter is not None and not waiter.cancelled():
            waiter.set_result(None)

    def _receive_early(self, data: bytes) -> None:
        if self._has_sent_hello and not self._is_established:
            self._continue_handshake(data)
            return
        self._early += data
        # Pause only when much has arrived, because pausing costs system calls.
        if len(self._early) > _INPUT_BYTES_MAX:
            self._raw.pause_reading()
        self._wake()

    def _take_early(self) -> bytes:
        early, self._early = self._early, b""
        self._raw.resume_reading()
        return early

    # Called by the socket's transport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Store the socket's transport."""
        self._raw = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        """Decrypt all complete records, and pass them to the protocol in one call."""
        protocol = self._protocol
        if protocol is None:
            self._receive_early(data)
            return
        incoming = self._incoming
        session = self.session
        pieces = []
        is_ended = False
        at = incoming.write(data[:_INPUT_BYTES_MAX])
        size = len(data)
        while True:
            try:
                piece = session.read(RECORD_BYTES_MAX)
            except ssl.SSLWantReadError:
                self._flush()  # a record without data, such as a key update, may need a response
            except ssl.SSLZeroReturnError:  # close_notify, after ours
                is_ended = True
                break
            except ssl.SSLError as error:
                self._fail(error)
                return
            else:
                if not piece:
                    is_ended = True
                    break
                pieces.append(piece)
            if at < size:
                at += incoming.write(data[at : at + _INPUT_BYTES_MAX - incoming.pending])
            elif not (incoming.pending or session.pending()):
                break
        if pieces and not self._is_closing:
            protocol.data_received(b"".join(pieces))
        if is_ended:
            if not self._is_closing:
                self.get_protocol().eof_received()
                self.close()
            self._raw.close()

    def eof_received(self) -> bool:
        """Close without calling `eof_received`: without close_notify, data may be missing."""
        self._is_closing = True
        return False

    def pause_writing(self) -> None:
        """Notify the protocol that the client has stopped reading."""
        if self._protocol is not None:
            self._protocol.pause_writing()

    def resume_writing(self) -> None:
        """Notify the protocol that the client is reading again."""
        if self._protocol is not None:
            self._protocol.resume_writing()

    def connection_lost(self, exc: Exception | None) -> None:
        """Notify the protocol, or fail the handshake."""
        self._is_closing = self._is_lost = True
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        protocol, self._protocol = self._protocol, None
        if protocol is not None:
            protocol.connection_lost(self._error or exc)
        elif not self._is_established:
            self._error = self._error or exc or ConnectionResetError()
            self._wake()

    # Called by the protocol

    def write(self, data: bytes | bytearray | memoryview[Any]) -> None:
        """Encrypt and send `data`, unless the connection is closing."""
        if self._is_closing or not data:
            return
        session = self.session
        outgoing = self._outgoing
        size = len(data)
        try:
            at = session.write(data[:RECORD_BYTES_MAX])
            if at == size:
                self._raw.write(outgoing.read())
                return
            records = [outgoing.read()]
            view = memoryview(data)
            while at < size:
                at += session.write(view[at : at + RECORD_BYTES_MAX])
                records.append(outgoing.read())
        except ssl.SSLError as error:
            self._fail(error)
        else:
            self._raw.writelines(records)

    def close(self) -> None:
        """Send close_notify, and discard input until the client's arrives.

        Closing the socket earlier could cause a TCP reset, which would destroy the last response.
        """
        if self._is_closing:
            return
        self.resume_reading()
        self._is_closing = True
        self._timer = self._loop.call_later(CLOSE_TIMEOUT_S, self._time_out)
        with suppress(ssl.SSLError):  # usually because the client has not sent close_notify yet
            self.session.unwrap()
        self._flush()

    def abort(self) -> None:
        """Close the socket now, and discard what has not been sent."""
        self._is_closing = True
        if not self._is_lost:
            self._raw.abort()

    def is_closing(self) -> bool:
        """Return whether the connection is closing or closed."""
        return self._is_closing

    def can_write_eof(self) -> bool:
        """Return False, because only both directions can be closed."""
        return False

    def pause_reading(self) -> None:
        """Stop reading from the socket."""
        if not self._is_closing:
            self._raw.pause_reading()

    def resume_reading(self) -> None:
        """Read from the socket again."""
        if not self._is_closing:
            self._raw.resume_reading()

    def get_write_buffer_size(self) -> int:
        """Return the encrypted bytes that the kernel has not accepted yet."""
        return 0 if self._is_lost else self._raw.get_write_buffer_size()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Set the sizes at which writing pauses and resumes."""
        if not self._is_lost:
            self._raw.set_write_buffer_limits(high, low)

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """Return a property of the socket. aiohttp recognizes TLS by `sslcontext`."""
        if name == "sslcontext":
            return self._context
        return default if self._is_lost else self._raw.get_extra_info(name, default)

    def get_protocol(self) -> asyncio.Protocol:
        """Return the protocol that receives the decrypted data."""
        return cast(asyncio.Protocol, self._protocol)

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        """Replace the protocol, as after an upgrade."""
        if not self._is_lost:
            self._protocol = cast(asyncio.Protocol, protocol)

    def _flush(self) -> None:
        if self._outgoing.pending:
            self._raw.write(self._outgoing.read())

    def _time_out(self) -> None:
        self._fail(TimeoutError())

    def _fail(self, error: Exception) -> None:
        drop_tracebacks(error)  # its tracebacks refer to this object, which would be a cycle
        self._error = self._error or error
        self.abort()

    def _take_error(self) -> Exception:
        """Return the error and forget it, because raising it would otherwise make a cycle."""
        error, self._error = self._error, None
        assert error is not None
        return error
