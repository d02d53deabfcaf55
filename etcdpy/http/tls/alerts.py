"""Sends the TLS alert of a failed handshake, as Go's servers do.

OpenSSL produces an alert that tells the peer what is wrong with its certificate, but uvloop and
asyncio both discard the pending output of a failed handshake. This module sends the alert directly
on the socket before the event loop closes it.

Source: RFC 8446 section 6.2, RFC 5246 section 7.2.2.
"""

import contextlib
import socket
import ssl
from contextvars import ContextVar
from typing import Any, Final

#: The largest plaintext of a record.
RECORD_BYTES_MAX: Final = 16 * 1024
#: Encoded TLS 1.2 alerts. For a missing client certificate, OpenSSL sends handshake_failure, which
#: suggests that there is no common version or cipher. etcd sends bad_certificate.
_HANDSHAKE_FAILURE = bytes.fromhex("15 03 03 00 02 02 28")
_BAD_CERTIFICATE = bytes.fromhex("15 03 03 00 02 02 2a")

#: Every record is read with this, and `super` and `min` would double the overhead.
_read: Final = ssl.SSLObject.read

#: The socket for the alert of a handshake that starts in this context.
_route: ContextVar[socket.socket | None] = ContextVar("route", default=None)


def set_alert_socket(connection: socket.socket) -> None:
    """Use `connection` to send the alert if this task's next handshake fails."""
    _route.set(connection)


def find_alert_socket() -> socket.socket | None:
    """Return the socket that this task has passed to `set_alert_socket`."""
    return _route.get()


def send_alert(route: socket.socket | None, alert: bytes, reason: str = "") -> None:
    """Send the bytes that the event loop would drop; `reason` is OpenSSL's error reason."""
    if reason == "PEER_DID_NOT_RETURN_A_CERTIFICATE":
        alert = alert.replace(_HANDSHAKE_FAILURE, _BAD_CERTIFICATE)
    if route is not None:
        with contextlib.suppress(OSError):  # the peer may have disconnected
            route.send(alert)


class AlertingObject(ssl.SSLObject):
    """One end of a connection, with the buffer and the socket needed to send an alert."""

    outgoing: ssl.MemoryBIO
    route: socket.socket | None

    def do_handshake(self) -> None:
        """Continue the handshake. Raises: ssl.SSLError, after sending the alert."""
        try:
            super().do_handshake()
        except (ssl.SSLWantReadError, ssl.SSLWantWriteError):
            raise
        except ssl.SSLError as error:
            send_alert(self.route, self.outgoing.read(), error.reason or "")
            raise

    def read(self, len: int = 1024, buffer: Any = None) -> bytes:
        """Return decrypted bytes, or their number if they go into `buffer`.

        uvloop asks for 256 kB, which `ssl` would allocate with `mmap` for each request, although
        a call never returns more than one record.
        """
        return _read(self, RECORD_BYTES_MAX if len > RECORD_BYTES_MAX else len, buffer)

    def getpeercert(self, binary_form: bool = False) -> Any:
        """Return the DER certificate, or None: event loops only store the decoded form."""
        return super().getpeercert(True) if binary_form else None


class AlertingContext(ssl.SSLContext):
    """A context whose failed handshakes send their alert to the client."""

    sslobject_class: type[AlertingObject] = AlertingObject

    def wrap_bio(
        self,
        incoming: ssl.MemoryBIO,
        outgoing: ssl.MemoryBIO,
        server_side: bool = False,
        server_hostname: str | bytes | None = None,
        session: ssl.SSLSession | None = None,
    ) -> ssl.SSLObject:
        """Return the TLS object for one connection. The event loop calls this."""
        made = super().wrap_bio(incoming, outgoing, server_side, server_hostname, session)
        assert isinstance(made, AlertingObject)
        # A task that dials may have inherited the socket of the connection that it serves.
        made.outgoing, made.route = outgoing, _route.get() if server_side else None
        return made
