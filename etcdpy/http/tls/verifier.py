"""Decides whether a handshake may succeed with the certificates that the other side presents."""

import logging
import time
from collections.abc import Sequence

from etcdpy.base.go.addresses import is_ip
from etcdpy.http.tls.certificates import describe_host_mismatch
from etcdpy.http.tls.chains import TrustStore, Verified
from etcdpy.http.tls.rejections import RejectionReason, rejection
from etcdpy.http.tls.restrictions import Restrictions
from etcdpy.http.tls.settings import TlsSettings
from etcdpy.http.tls.x509 import Certificate, KeyUsage, parse_certificate

log = logging.getLogger("etcdpy.embed")


class Verifier:
    """The certificate checks for one set of files."""

    def __init__(
        self, settings: TlsSettings, authorities: Sequence[bytes], *, is_server: bool
    ) -> None:
        """`authorities` are the trusted certificates as DER."""
        self.is_server = is_server
        self.roots: list[Certificate] = []
        for der in authorities:
            try:
                self.roots.append(parse_certificate(der))
            except ValueError:
                if settings.trusted_ca_file:
                    log.warning("ignoring a malformed certificate in %s", settings.trusted_ca_file)
        self.store = TrustStore(self.roots, KeyUsage.CLIENT if is_server else KeyUsage.SERVER)
        self._restrictions = Restrictions(settings)

    def verify(self, presented: tuple[bytes, ...], host: str | None) -> Verified:
        """Verify a chain. A client also checks `host`, the allowed names and revocation.

        A server checks the last two after the handshake, in `verification`.

        Raises: ssl.SSLCertVerificationError.
        """
        verified = self.store.verify(presented, time.time())
        if self.is_server:
            return verified
        leaf = verified.chain[0].names
        host = host or ""
        if text := describe_host_mismatch(leaf, host):
            code = RejectionReason.OTHER_ADDRESS if is_ip(host) else RejectionReason.OTHER_HOST
            raise rejection(code, text.removeprefix("x509: "))
        if text := self._restrictions.describe_forbidden_name(leaf):
            raise rejection(RejectionReason.FORBIDDEN_NAME, text)
        if text := self._restrictions.describe_revocation(verified.presented):
            raise rejection(RejectionReason.REVOKED, text)
        return verified
