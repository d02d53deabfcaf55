"""A TLS connection that says why it ends, as Go's do.

Event loops forget it: OpenSSL writes the alert that tells the other side what is wrong with its
certificate, and neither uvloop nor asyncio sends what a failed handshake has left to be sent.  Here
the alert goes out by the socket itself before the loop closes it.
Source: RFC 8446 section 6.2, RFC 5246 section 7.2.2.
"""

import contextlib
import socket
import ssl
from contextvars import ContextVar

#: Alerts of TLS 1.2 as they are sent.  For want of a certificate OpenSSL sends the first, which
#: says that no version or cipher is common to both, and etcd the second.
_HANDSHAKE_FAILURE = bytes.fromhex("15 03 03 00 02 02 28")
_BAD_CERTIFICATE = bytes.fromhex("15 03 03 00 02 02 2a")

#: Where the alert of a handshake that begins in this context goes.
_route: ContextVar[socket.socket | None] = ContextVar("route", default=None)


def set_alert_socket(connection: socket.socket) -> None:
    """Have the handshake that this task begins next end with a word by `connection`."""
    _route.set(connection)


def find_alert_socket() -> socket.socket | None:
    """Return the socket that `set_alert_socket` has named in this task."""
    return _route.get()


def send_alert(route: socket.socket | None, alert: bytes, reason: str = "") -> None:
    """Send the bytes that the event loop would drop; `reason` is OpenSSL's for the failure."""
    if reason == "PEER_DID_NOT_RETURN_A_CERTIFICATE":
        alert = alert.replace(_HANDSHAKE_FAILURE, _BAD_CERTIFICATE)
    if route is not None:
        with contextlib.suppress(OSError):  # the other side may be gone
            route.send(alert)


class AlertingContext(ssl.SSLContext):
    """A context whose handshakes tell the other side why they fail."""

    # Python's own way to have other objects made; a class may not set it before there is one.
    def wrap_bio(
        self,
        incoming: ssl.MemoryBIO,
        outgoing: ssl.MemoryBIO,
        server_side: bool = False,
        server_hostname: str | bytes | None = None,
        session: ssl.SSLSession | None = None,
    ) -> ssl.SSLObject:
        """Return the object of one connection, as the event loop asks for it."""
        self.sslobject_class = _AlertingObject
        made = super().wrap_bio(incoming, outgoing, server_side, server_hostname, session)
        assert isinstance(made, _AlertingObject)
        made.outgoing, made.route = outgoing, _route.get()
        return made


class _AlertingObject(ssl.SSLObject):
    """One end of a connection, with what is needed to send its last words."""

    outgoing: ssl.MemoryBIO
    route: socket.socket | None

    def do_handshake(self) -> None:
        """Go on with the handshake.  Raises: ssl.SSLError, after the other side was told why."""
        try:
            super().do_handshake()
        except (ssl.SSLWantReadError, ssl.SSLWantWriteError):
            raise
        except ssl.SSLError:
            send_alert(self.route, self.outgoing.read())
            raise
