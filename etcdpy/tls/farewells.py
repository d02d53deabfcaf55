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
_NOTHING_IN_COMMON = bytes.fromhex("15 03 03 00 02 02 28")
_BAD_CERTIFICATE = bytes.fromhex("15 03 03 00 02 02 2a")

#: Where the alert of a handshake that begins in this context goes.
_route: ContextVar[socket.socket | None] = ContextVar("route", default=None)


def send_alerts_by(connection: socket.socket) -> None:
    """Have the handshake that this task begins next end with a word by `connection`."""
    _route.set(connection)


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
        except ssl.SSLError as error:
            alert = self.outgoing.read()
            if error.reason == "PEER_DID_NOT_RETURN_A_CERTIFICATE":
                alert = alert.replace(_NOTHING_IN_COMMON, _BAD_CERTIFICATE)
            self.send(alert)
            raise

    def send(self, rest: bytes) -> None:
        """Send what the event loop would drop; who has gone does not miss it."""
        if self.route is not None:
            with contextlib.suppress(OSError):
                self.route.send(rest)


def say_goodbye(session: ssl.SSLObject) -> None:
    """Tell the other side that the connection ends in order, just before it is aborted.

    Not one that resumes a session: OpenSSL forgets the session of a connection that ends without
    this word, so that the next handshake is a whole one, and its alert names the cause.
    """
    if isinstance(session, _AlertingObject) and not session.session_reused:
        with contextlib.suppress(ssl.SSLError):  # it would wait for an answer, which nobody needs
            session.unwrap()
        session.send(session.outgoing.read())
