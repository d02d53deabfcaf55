"""Accepts connections from listening sockets, up to a limit.

asyncio's servers accept without limit, but each idle connection holds a file descriptor, and the
WAL and the snapshots need descriptors too. At the limit, new connections wait in the kernel's queue
until another connection closes, as with etcd. One whose client has left meanwhile is not read.

A socket may serve plain HTTP, TLS, or both, in which case the first byte decides. A TLS-only socket
closes a plain connection without responding. A TLS connection gets its protocol only after the
handshake has finished and the client has been verified; no request is read before that.

Source: spec/v2/config.md section 5, spec/v2/tls.md section 3.
"""

import asyncio
import errno
import logging
import os
import socket
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple, cast

from etcdpy.base.go.addresses import canonical_ip, join_host_port
from etcdpy.base.log_thinning import LogThinner
from etcdpy.base.loops import running_loop
from etcdpy.base.system import tcp_options
from etcdpy.base.tasks import report
from etcdpy.base.tracebacks import drop_tracebacks
from etcdpy.http.sockets.handshakes import HandshakeQueue
from etcdpy.http.tls.contexts import HTTP2, ServerTls
from etcdpy.http.tls.lazy import verification

if TYPE_CHECKING:
    import ssl

    from etcdpy.http.tls.checked import CheckedObject
    from etcdpy.http.tls.transport import TlsTransport

#: Connections accepted per event loop iteration, so that a flood does not starve existing clients.
ACCEPTS_PER_ITERATION_MAX = 64
#: How long to stop accepting when the system runs out of file descriptors or memory.
ACCEPT_RETRY_DELAY_S = 0.5
#: How long a client may take from connecting to the end of the TLS handshake, as in etcd.
HANDSHAKE_TIMEOUT_S = 10.0
#: How long a client may stay silent on a socket that also serves plain HTTP.
FIRST_BYTE_TIMEOUT_S = 60.0

_OUT_OF_RESOURCES = {errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM}
#: The first byte of a TLS connection: the type of a handshake record.
_HANDSHAKE_RECORD = b"\x16"


class SocketFile(NamedTuple):
    """The file of a unix socket. The path is absolute, as the working directory may change."""

    path: str
    inode: int


class Listener(NamedTuple):
    """A listening socket, and whether it serves plain HTTP, TLS or both."""

    socket: socket.socket
    accepts_cleartext: bool = True
    is_tls: bool = False
    file: SocketFile | None = None
    is_borrowed: bool = False  # another server will use the socket, so `close` does nothing

    def close(self) -> None:
        """Stop listening, and remove the socket's file unless another socket has replaced it."""
        if self.is_borrowed:
            return
        if self.file is not None and self.socket.fileno() >= 0:
            with suppress(OSError):
                if os.stat(self.file.path).st_ino == self.file.inode:
                    os.unlink(self.file.path)
        with suppress(OSError):  # this frees the port even if a forked child has the socket too
            self.socket.shutdown(socket.SHUT_RDWR)
        self.socket.close()


@dataclass(frozen=True, slots=True)
class ConnectionInfo:
    """The properties of a connection that are known before its first request.

    `certificate_names` holds the common name of the client's verified certificate. It is empty
    unless the listener uses client certificates for authentication. `is_http2` is true if the
    TLS handshake negotiated HTTP/2.
    """

    is_tls: bool = False
    is_http2: bool = False
    certificate_names: tuple[str, ...] = ()


CLEARTEXT = ConnectionInfo()


class NoTlsError(Exception):
    """A client sent something other than a TLS handshake to a TLS-only socket."""


class ProbeError(Exception):
    """A connection ended before its first byte, as the TCP checks of load balancers do."""


class Acceptor:
    """Accepts connections while fewer than `connections_max` are open.

    The acceptor takes ownership of `listeners`, and calls `make_protocol` once for each connection.
    """

    def __init__(
        self,
        listeners: Sequence[Listener],
        make_protocol: Callable[[ConnectionInfo], asyncio.Protocol],
        connections_max: int,
        tls: ServerTls | None,
    ) -> None:
        """`tls` is required if any listener serves TLS."""
        assert tls is not None or not any(listener.is_tls for listener in listeners)
        self._loop = running_loop()
        self._listeners = tuple(listeners)
        self._make_protocol = make_protocol
        self._make_cleartext = partial(make_protocol, CLEARTEXT)
        self._connections_max = connections_max
        self._tls = tls
        # Whether a TLS client that offers both protocols gets HTTP/1.
        self.prefers_http1 = False
        self.handshakes = HandshakeQueue()
        self._rejections = LogThinner(logging.getLogger("etcdpy.embed"))
        self._open_count = 0  # accepted and not yet closed
        self.full_count = 0  # how often the connection limit was reached
        # What each connection waits for until it has its protocol, and where it was accepted.
        self._arriving: dict[asyncio.Future[Any], Listener] = {}
        self._is_listening = False
        self._is_closed = False
        self._timer: asyncio.TimerHandle | None = None

    def start(self) -> None:
        """Start accepting connections."""
        for listener in self._listeners:
            listener.socket.setblocking(False)
        self._listen()

    def set_limit(self, connections_max: int) -> None:
        """Change the limit. Connections beyond it stay open."""
        self._connections_max = connections_max
        self._listen()

    def connection_closed(self) -> None:
        """Record that a connection has closed, which makes room for another."""
        self._open_count -= 1
        self._listen()

    async def close(self) -> None:
        """Stop listening, and close the connections that have no protocol yet."""
        self._is_closed = True
        self._pause()
        if self._timer is not None:
            self._timer.cancel()
        for listener in self._listeners:
            listener.close()
        while self._arriving:
            for awaited, listener in self._arriving.items():
                # A plain setup never waits for the client. If it were cancelled, uvloop would close
                # the transport without notifying the protocol that already holds it.
                if listener.is_tls:
                    awaited.cancel()
            await asyncio.wait(list(self._arriving))

    def _listen(self) -> None:
        is_full = self._open_count >= self._connections_max
        if self._is_listening or self._is_closed or is_full or self._timer is not None:
            return
        self._is_listening = True
        for listener in self._listeners:
            self._loop.add_reader(listener.socket, self._accept, listener)

    def _pause(self) -> None:
        if self._is_listening:
            self._is_listening = False
            for listener in self._listeners:
                self._loop.remove_reader(listener.socket)

    def _accept(self, listener: Listener) -> None:
        """Accept the pending connections of one listener."""
        # An `accept` that finds nothing is expensive, so only a burst gets more than one attempt.
        left_count = ACCEPTS_PER_ITERATION_MAX if self._arriving else 1
        while self._open_count < self._connections_max:
            if not left_count:
                return
            left_count -= 1
            try:
                accepted, address = listener.socket.accept()
            except BlockingIOError, InterruptedError, ConnectionAbortedError:
                return
            except OSError as error:
                if error.errno not in _OUT_OF_RESOURCES:
                    report("failed to accept a connection; trying again", error)
                self._pause()
                self._timer = self._loop.call_later(ACCEPT_RETRY_DELAY_S, self._retry_accept)
                return
            if tcp_options.is_closed_by_peer(accepted, tcp_options.HALF_CLOSE_WAIT_S):
                # The client has given up. Serving its request now could overwrite the writes that
                # it has made since.
                accepted.close()
                if listener.is_tls:  # like any other probe
                    remote = format_remote_address(address)
                    verification.log_rejected_connection(remote, ProbeError("EOF"), logging.DEBUG)
                continue
            self._open_count += 1
            self._resume(self._connect(accepted, listener, address), listener)
        self.full_count += 1
        self._pause()

    def _resume(
        self,
        setup: Coroutine[asyncio.Future[Any], None, None],
        listener: Listener,
        done: asyncio.Future[Any] | None = None,
    ) -> None:
        """Run a connection's setup until it awaits the next future.

        A task would start one iteration later, and add a tenth to the CPU time of a plain request
        on a new connection. Without one, the setup cannot use `asyncio.timeout` or `sleep(0)`.
        """
        if done is not None:
            del self._arriving[done]
        try:
            awaited = setup.send(None)
        except StopIteration, asyncio.CancelledError:
            return
        self._arriving[awaited] = listener
        awaited.add_done_callback(partial(self._resume, setup, listener))

    def _retry_accept(self) -> None:
        self._timer = None
        self._listen()

    async def _connect(self, accepted: socket.socket, listener: Listener, address: object) -> None:
        """Give an accepted socket its transport and its protocol."""
        is_connected = False
        try:
            if listener.is_tls:
                is_connected = await self._connect_tls(accepted, listener, host_of(address))
            else:
                await self._loop.connect_accepted_socket(self._make_cleartext, accepted)
                is_connected = True
        except ProbeError as error:
            verification.log_rejected_connection(
                format_remote_address(address), error, logging.DEBUG
            )
        except (OSError, NoTlsError, verification.CertificateRejectedError) as error:
            if listener.is_tls:
                reason = verification.describe_handshake_error(error)
                subject = f"failed handshakes from {host_of(address) or '@'} ({reason})"
                level = self._rejections.level_for(subject, self._loop.time())
                verification.log_rejected_connection(format_remote_address(address), error, level)
            drop_tracebacks(error)
        except Exception as error:
            report("failed to set up a connection; closing it", error)
        finally:
            if not is_connected:  # otherwise the protocol reports the close
                accepted.close()
                self.connection_closed()

    async def _connect_tls(self, accepted: socket.socket, listener: Listener, host: str) -> bool:
        """Set up a connection of a TLS listener, and return whether a protocol was attached.

        The time before the client's first byte counts against the handshake timeout, unless the
        listener also serves plain HTTP. The time in our handshake queue does not.

        Raises: OSError, CertificateRejectedError, NoTlsError, ProbeError.
        """
        assert self._tls is not None
        secured = self._tls.make_transport(accepted)
        began_s = self._loop.time()
        await self._loop.connect_accepted_socket(lambda: cast(asyncio.Protocol, secured), accepted)
        try:
            if not await _is_tls_handshake(secured, listener):
                secured.start(self._make_cleartext(), is_cleartext=True)
                return True
            silent_s = 0.0 if listener.accepts_cleartext else self._loop.time() - began_s
            wait_for_turn = partial(self.handshakes.wait, host)
            timeout_s = HANDSHAKE_TIMEOUT_S - silent_s
            await secured.shake_hands(self._get_context, wait_for_turn, timeout_s)
            names = await self._tls.verify_client(cast("CheckedObject", secured.session), host)
            if secured.is_closing() or self._is_closed:
                secured.abort()
                return False
            is_http2 = secured.session.selected_alpn_protocol() == HTTP2
            info = ConnectionInfo(is_tls=True, is_http2=is_http2, certificate_names=names)
            protocol = self._make_protocol(info)
        except verification.CertificateRejectedError:
            secured.reject()
            raise
        except BaseException:
            secured.abort()
            raise
        secured.start(protocol)
        return True

    def _get_context(self) -> ssl.SSLContext:
        assert self._tls is not None
        tls = self._tls.preferring_http1 if self.prefers_http1 else self._tls
        return tls.context()


async def _is_tls_handshake(secured: TlsTransport, listener: Listener) -> bool:
    """Return whether the client's first byte starts a TLS handshake.

    Raises: ProbeError, NoTlsError.
    """
    try:
        first = await secured.peek(
            FIRST_BYTE_TIMEOUT_S if listener.accepts_cleartext else HANDSHAKE_TIMEOUT_S
        )
    except OSError as error:  # EOF, a reset, or the timeout
        raise ProbeError(verification.describe_handshake_error(error)) from None
    if first != _HANDSHAKE_RECORD and not listener.accepts_cleartext:
        raise NoTlsError("tls: first record does not look like a TLS handshake")
    return first == _HANDSHAKE_RECORD


def host_of(address: object) -> str:
    """Return the host of a socket's address, empty for a unix socket."""
    host: str = address[0] if isinstance(address, tuple) else ""
    return canonical_ip(host) if ":" in host else host  # the kernel's IPv4 form is canonical


def format_remote_address(address: object) -> str:
    """Return a connection's remote address, formatted as in etcd's log."""
    return join_host_port(host_of(address), address[1]) if isinstance(address, tuple) else "@"
