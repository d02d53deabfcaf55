"""One HTTP/2 connection on a non-blocking socket, from the dial to its end.

One `poll` can wait for several dials, keepalive timers and a cancellation, and a server that has
stopped reading cannot block a write. A name is looked up in a thread. Only the second handshake
with a server whose certificate has to be verified by Go's rules blocks (see `http.tls.verifying`).
"""

import errno
import os
import socket
from typing import Final, cast

from etcdpy.base.go.grpc_codes import Code
from etcdpy.base.go.os_errors import reason_of
from etcdpy.base.lazy import ssl
from etcdpy.base.lookups import Address, Lookup, LookupTimeoutError, address_of, start_lookup
from etcdpy.base.system.real_clock import monotonic
from etcdpy.base.system.tcp_options import detect_vanished_server
from etcdpy.client.core.balancer import CONNECT_TIMEOUT_S
from etcdpy.client.core.cancellation import WakeupPipe
from etcdpy.client.core.options import ChannelOptions, TlsSource
from etcdpy.client.core.polling import POLLIN, POLLOUT, new_poller
from etcdpy.http.grpc.client_call import Status
from etcdpy.http.grpc.client_connection import ClientConnection
from etcdpy.http.grpc.endpoints import (
    Endpoint,
    check_protocol,
    context_for,
    describe_failure,
    explain_early_close,
    explain_failure,
)
from etcdpy.http.grpc.keepalive import PING_FAILED, Keepalive

_IO_CHUNK_BYTES: Final = 256 * 1024
#: Each read allocates this much. From 128 KiB, glibc would map and unmap memory for every read.
_READ_BYTES: Final = 96 * 1024


class SocketConnection:
    """Poll `fileno()` for `events` until `due_s`, then call `advance`.

    `failure` is None until the connection has ended.
    """

    def __init__(self, endpoint: Endpoint, tls: TlsSource, options: ChannelOptions) -> None:
        self.connection = ClientConnection(
            endpoint.authority, is_tls=endpoint.is_tls, size_max=options.received_bytes_max
        )
        self.failure: Status | None = None
        self._dial_error: OSError | None = None
        self.events = POLLOUT
        self._endpoint = endpoint
        self._tls = tls
        self._options = options
        self._lookup: tuple[Lookup, WakeupPipe] | None = None  # while the host is looked up
        self._addresses: list[Address] = []  # the current one, then those not tried yet
        self._needs_go_verification = False  # OpenSSL has rejected a certificate that Go may accept
        self._socket: socket.socket | None = None
        self._is_connected = False  # the TCP handshake is done
        self._is_open = False  # the TLS handshake, if there is one, is done too
        self._deadline_s = 0.0  # the deadline for the current step of the dial
        self._keepalive: Keepalive | None = None
        self._unsent = bytearray()
        self._poller = new_poller()  # for input on the open socket

    @property
    def due_s(self) -> float | None:
        """When `advance` has to be called even if the socket is not ready."""
        if not self.connection.has_preface:
            return self._deadline_s
        return None if self._keepalive is None else self._keepalive.due_s

    @property
    def cause(self) -> str:
        """Why the connection has not become usable, in plain words."""
        if self.failure is None or self._dial_error is not None:
            pending = TimeoutError() if self._lookup is None else LookupTimeoutError()
            return explain_failure(self._endpoint, self._dial_error or pending)
        if self.connection.has_preface:
            return f"{self._endpoint.path or self._endpoint.authority}: {self.failure.text}"
        return explain_early_close(self._endpoint)

    def fileno(self) -> int:
        """Return the descriptor to poll."""
        if self._lookup is not None:
            _, pipe = self._lookup
            return pipe.fileno()
        assert self._socket is not None
        return self._socket.fileno()

    def dial(self, now_s: float) -> None:
        """Start connecting."""
        if self._endpoint.path:
            self._addresses = [Address(socket.AF_UNIX, self._endpoint.path)]
            self._start_dial(now_s)
            return
        lookup = start_lookup(self._endpoint.host)
        if lookup.is_done:
            self._finish_lookup(lookup, now_s)
            return
        try:
            pipe = WakeupPipe()
        except OSError as error:
            self._fail_dial(error)
            return
        # The dial timeout is too short for a resolver that has to try its second name server.
        self._deadline_s = now_s + CONNECT_TIMEOUT_S
        self.events = POLLIN
        self._lookup = (lookup, pipe)
        lookup.notify(pipe.write)

    def advance(self, now_s: float, *, is_ready: bool) -> None:
        """Handle socket readiness and expired timers."""
        if self._lookup is not None:
            if is_ready or now_s >= self._deadline_s:
                lookup, _ = self._lookup
                self._finish_lookup(lookup, now_s)
            return
        if not self._is_open:
            self._advance_dial(now_s, is_ready=is_ready)
            return
        if is_ready:
            self._receive(now_s)
        if not self.connection.has_preface:
            if now_s >= self._deadline_s:
                self._fail_dial(TimeoutError())
        elif self._keepalive is not None and not self._keepalive.poll(self.connection, now_s):
            self.close(PING_FAILED)

    def flush(self) -> None:
        """Send as much as the socket accepts without blocking."""
        if not self._is_open or self._socket is None:
            return
        self._unsent += self.connection.take_output()
        try:
            while self._unsent:
                sent_bytes = self._socket.send(self._unsent[:_IO_CHUNK_BYTES])
                del self._unsent[:sent_bytes]
        except OSError as error:
            if not self._would_block(error):
                # The next read reports the error, after any data from the server.
                self._unsent.clear()
        self.events = POLLIN | (POLLOUT if self._unsent else 0)

    def is_quiet(self, now_s: float) -> bool:
        """Return whether a call can start, with nothing to read first and no ping due."""
        if not self.connection.can_begin or (self._keepalive and self._keepalive.due_s <= now_s):
            return False
        return not self._poller.poll(0)

    def exchange(self, timeout_ms: float) -> bool:
        """Send, then wait for this socket alone and read it; return whether it was readable."""
        self.flush()
        if self._unsent or not self._poller.poll(timeout_ms):
            return False
        self._receive(monotonic())
        return True

    def close(self, reason: str = "grpc: the client connection is closing") -> None:
        """Close the socket and end its calls."""
        self._drop_socket()
        if self.failure is None:
            self.failure = Status(Code.UNAVAILABLE, reason)
            self.connection.fail_calls(reason)

    def _fail_dial(self, error: OSError) -> None:
        self._dial_error = error.with_traceback(None)
        self.close(describe_failure(self._endpoint, error))

    def _finish_lookup(self, lookup: Lookup, now_s: float) -> None:
        try:
            self._addresses = [address_of(ip, self._endpoint.port) for ip in lookup.result()]
        except OSError as error:
            self._fail_dial(error)
        else:
            self._start_dial(now_s)

    def _drop_socket(self) -> None:
        if self._lookup is not None:
            (lookup, pipe), self._lookup = self._lookup, None
            lookup.forget(pipe.write)
        if self._socket is not None:
            self._socket.close()
        self._socket = None
        self._is_connected = False

    def _start_dial(self, now_s: float) -> None:
        self._drop_socket()
        family, address = self._addresses[0]
        self._deadline_s = now_s + self._options.dial_timeout_s
        self.events = POLLOUT
        try:
            self._socket = socket.socket(family)
            self._socket.setblocking(False)
            if family != socket.AF_UNIX:
                self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            _check(self._socket.connect_ex(address))
        except OSError as error:
            self._dial_next(error, now_s)

    def _dial_next(self, failure: OSError, now_s: float) -> None:
        """Try the host's next address, or fail with the error of the last one."""
        if not self._needs_go_verification and _needs_go_verification(failure):
            self._needs_go_verification = True
        else:
            del self._addresses[0]
        if self._addresses:
            self._start_dial(now_s)
        else:
            self._fail_dial(failure)

    def _advance_dial(self, now_s: float, *, is_ready: bool) -> None:
        try:
            self._is_open = is_ready and self._handshake()
        except OSError as error:
            self._dial_next(error, now_s)
            return
        if self._is_open:
            self._poller.register(self.fileno(), POLLIN)
            self._deadline_s = now_s + CONNECT_TIMEOUT_S
            if self._options.keepalive is not None:
                self._keepalive = Keepalive(self._options.keepalive, now_s)
        elif now_s >= self._deadline_s:
            self._dial_next(TimeoutError(), now_s)

    def _handshake(self) -> bool:
        """Continue the TCP and TLS handshakes; return whether they are done. Raises: OSError."""
        assert self._socket is not None
        if not self._is_connected:
            _check(self._socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR))
            self._is_connected = True
            detect_vanished_server(self._socket)
            given_context = self._tls() if callable(self._tls) else self._tls
            context = context_for(self._endpoint, given_context)
            if context is None:
                return True
            self._socket.settimeout(
                self._options.dial_timeout_s if self._needs_go_verification else 0
            )
            self._socket = context.wrap_socket(
                self._socket,
                server_hostname=self._endpoint.server_name,
                do_handshake_on_connect=self._needs_go_verification,
            )
            self._socket.setblocking(False)
        secured = cast("ssl.SSLSocket", self._socket)
        try:
            secured.do_handshake()
        except (ssl.SSLWantReadError, ssl.SSLWantWriteError) as error:
            is_reading = isinstance(error, ssl.SSLWantReadError)
            self.events = POLLIN if is_reading else POLLOUT
            return False
        check_protocol(secured.selected_alpn_protocol())
        return True

    def _receive(self, now_s: float) -> None:
        assert self._socket is not None
        try:
            # This is larger than a TLS record, so TLS keeps nothing that `poll` would miss.
            data = self._socket.recv(_READ_BYTES)
        except OSError as error:
            if not self._would_block(error):
                self.close(f"error reading from server: {reason_of(error)}")
            return
        if not data:
            self.close("error reading from server: EOF")
            return
        if self._keepalive is not None:
            self._keepalive.on_data(now_s)
        self.connection.receive(data)
        if self.connection.is_draining and not self.connection.has_calls:
            self.close("the connection is draining")

    def _would_block(self, error: OSError) -> bool:
        if isinstance(error, BlockingIOError):
            return True
        is_tls = self._endpoint.is_tls  # otherwise the ssl module is not loaded
        return is_tls and isinstance(error, ssl.SSLWantReadError | ssl.SSLWantWriteError)


def _needs_go_verification(error: OSError) -> bool:
    """Return whether OpenSSL has rejected a certificate that Go may accept."""
    code = getattr(error, "verify_code", None)
    if code is None:
        return False
    # Imported late because it loads `ssl`, which would slow down etcdctl without TLS.
    from etcdpy.http.tls.rejections import FINAL_REASONS  # noqa: PLC0415

    return code not in FINAL_REASONS


def _check(code: int) -> None:
    """Raises: OSError unless a connect has succeeded or is in progress."""
    if code not in (0, errno.EINPROGRESS):
        raise OSError(code, os.strerror(code))
