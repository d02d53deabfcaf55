"""TLS contexts that are built from the configured files, and rebuilt when the files change.

Rules for changing this module: the files are checked before each handshake and each dial, so that
certificates, keys, CAs and revocation lists can be replaced without a restart. If a new key pair is
unusable, for example because it is half written, the previous one stays in use.

Source: spec/v2/tls.md sections 1 to 4.
"""

import logging
import ssl
from collections.abc import Callable

from etcdpy.http.tls.lazy import building, transport, verification
from etcdpy.http.tls.reloading import ReloadingValue
from etcdpy.http.tls.settings import NO_SETTINGS, TlsError, TlsSettings

log = logging.getLogger("etcdpy.embed")

#: The ALPN protocol names.
HTTP1 = "http/1.1"
HTTP2 = "h2"


class _Tls:
    """A context that is reloaded from files, and falls back to the last usable one."""

    def __init__(self, settings: TlsSettings, make: Callable[[], ssl.SSLContext]) -> None:
        self.settings = settings
        paths = (settings.cert_file, settings.key_file, settings.trusted_ca_file)
        self._files = ReloadingValue(paths, make)
        self._last: ssl.SSLContext | None = None
        self.error = ""  # why the files could not be loaded again

    def check(self) -> None:
        """Read the files now. Raises: TlsError, with etcd's text."""
        self._last = self._files.get()

    def context(self) -> ssl.SSLContext:
        """Return the context for a new handshake. Raises: TlsError if the files never were
        usable.
        """
        try:
            self._last = self._files.get()
        except TlsError as error:
            if self._last is None:
                raise
            if str(error) != self.error:
                self.error = str(error)
                log.warning("%s (the former certificates stay in use)", error)
        else:
            self.error = ""
        return self._last


class ServerTls(_Tls):
    """TLS for listeners: a context for each handshake, and the check of the client afterwards."""

    def __init__(self, settings: TlsSettings, *, has_http2: bool = False) -> None:
        """Raises: TlsError with etcd's text if the files are unusable."""
        # In order of preference. A client that offers both may need gRPC, which requires HTTP/2.
        protocols = [HTTP2, HTTP1] if has_http2 else [HTTP1]
        super().__init__(settings, lambda: building.server_context(settings, protocols))
        self.check()
        #: Contexts from the same files, with which a client that offers both protocols gets HTTP/1.
        self.preferring_http1 = _Tls(
            settings, lambda: building.server_context(settings, protocols[::-1])
        )
        #: Returns a client's common names, if they identify users.
        #: Raises: CertificateRejectedError.
        self.verify_client = verification.ClientVerifier(settings).verify_client
        #: Returns the transport of an accepted socket. The class is stored here, because each use
        #: of a lazy module costs an import.
        self.make_transport = transport.TlsTransport


class ClientTls(_Tls):
    """TLS for outgoing connections. The files are first read by `check` or by the first dial."""

    def __init__(self, settings: TlsSettings = NO_SETTINGS, *, is_blocking: bool = False) -> None:
        """Create the configuration without reading any files.

        Set `is_blocking` for blocking sockets. They rarely need our verifier, so it is then
        imported only on demand.
        """
        super().__init__(
            settings, lambda: building.client_context(settings, is_blocking=is_blocking)
        )
        #: The name that a peer's certificate must match, or None for the host in the peer's URL.
        self.server_name = settings.server_name or None
        #: The local IP address from which peers are dialled; empty if the system chooses it.
        self.source_address = ""
