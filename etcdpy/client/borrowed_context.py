"""Uses an application's `SSLContext` without changing it.

gRPC needs ALPN, which Python can set only on a context. That would make the application's other
connections offer HTTP/2 as well, and a context cannot be copied. Each connection is therefore
created from a context of ours, and switched to the application's before the handshake. It then has
the application's CAs, certificate and ciphers; the settings that it keeps from ours are copied.
Source: SSL_new(3), SSL_set_SSL_CTX.
"""

import socket
import ssl
from typing import Any, Final

#: The settings to copy. In this order, Python accepts every combination of their values.
_COPIED: Final = (
    "check_hostname",
    "verify_mode",
    "verify_flags",
    "hostname_checks_common_name",
    "options",
    "minimum_version",
    "maximum_version",
    "post_handshake_auth",
)


def borrow(context: ssl.SSLContext) -> ssl.SSLContext:
    """Return a context that connects as `context` does, and on which ALPN may be set."""
    # A subclass with its own methods, such as truststore's, may verify certificates in them.
    has_own_methods = any(
        getattr(getattr(context, name), "__func__", None) is not getattr(ssl.SSLContext, name)
        for name in ("wrap_socket", "wrap_bio")
    )
    if has_own_methods and type(context) not in ssl.SSLContext.__mro__:
        return context
    borrowed = _BorrowedContext(ssl.PROTOCOL_TLS_CLIENT)
    borrowed.original = context
    return borrowed


class _BorrowedContext(ssl.SSLContext):
    original: ssl.SSLContext

    def wrap_socket(  # type: ignore[override]
        self, sock: socket.socket, *, do_handshake_on_connect: bool = True, **options: Any
    ) -> ssl.SSLSocket:
        secured = self._imitate().wrap_socket(sock, do_handshake_on_connect=False, **options)
        try:
            secured.context = self.original
            if do_handshake_on_connect:
                secured.do_handshake()
        except BaseException:
            secured.close()
            raise
        return secured

    def wrap_bio(self, *arguments: Any, **options: Any) -> ssl.SSLObject:
        secured = self._imitate().wrap_bio(*arguments, **options)
        secured.context = self.original
        return secured

    def _imitate(self) -> ssl.SSLContext:
        """Return a new context, because the original may change and threads connect at once."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.set_alpn_protocols(["h2"])
        for name in _COPIED:
            value = getattr(self.original, name)
            if getattr(context, name) != value:
                setattr(context, name, value)
        return context
