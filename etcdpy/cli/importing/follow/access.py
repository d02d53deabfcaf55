"""The addresses, certificates and credentials with which the source is reached."""

import ssl
from typing import NamedTuple

from etcdpy.base.errors import ConfigError
from etcdpy.http.tls.contexts import ClientTls
from etcdpy.http.tls.settings import TlsError, TlsSettings


class Access(NamedTuple):
    """How to connect to the source. The logins are pairs of a user name and a password."""

    endpoints: tuple[str, ...]
    tls: TlsSettings = TlsSettings()
    login: tuple[bytes, bytes] = (b"", b"")
    v2_login: tuple[bytes, bytes] = (b"", b"")

    @property
    def name(self) -> str:
        """The source as the user has typed it."""
        return ",".join(self.endpoints)

    def new_tls_context(self) -> ssl.SSLContext | None:
        """Return a context, or None if no endpoint uses TLS. Raises: ConfigError.

        gRPC and HTTP/1.1 cannot share a context, because it fixes the negotiated protocol.
        """
        if not any(url.startswith(("https://", "unixs://")) for url in self.endpoints):
            return None
        try:
            return ClientTls(self.tls, is_blocking=True).context()
        except TlsError as error:
            raise ConfigError(str(error)) from error
