"""The check of a certificate that a client or a peer has shown: who gets in, and who does not.

The handshake has verified the chain by then.  This module checks allowed names, the address that
the connection comes from, and revocation.  If the revocation list can't be read, every
certificate is rejected.
Source: spec/v2/tls.md sections 2 to 4.
"""

import asyncio
import logging
import socket
import ssl
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from etcdpy.base.gotext import go_quote, go_strings
from etcdpy.tls.certificates import (
    CertificateNames,
    find_host_mismatch,
    is_peer_name,
    parse_revoked,
)
from etcdpy.tls.reloading import FromFiles, read
from etcdpy.tls.settings import TlsSettings
from etcdpy.tls.verdicts import describe_rejection

if TYPE_CHECKING:
    from etcdpy.tls.chains import Chain
    from etcdpy.tls.session import Session

log = logging.getLogger("etcdpy.embed")

#: How long names may be asked for when a peer's certificate is compared with its address.
LOOKUP_S = 10.0

#: What OpenSSL says, in Go's words; a client's or a peer's log is searched for these.
_GO_REASONS = {
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": "tls: client didn't provide a certificate",
    "UNSUPPORTED_PROTOCOL": "tls: client offered only unsupported versions",
    "NO_SHARED_CIPHER": "tls: no cipher suite supported by both client and server",
    "DECRYPTION_FAILED_OR_BAD_RECORD_MAC": "local error: tls: bad record MAC",
}
#: The same for alerts of the other side, by what follows `ALERT_`: the prefix varies by version.
_GO_ALERTS = {
    "BAD_CERTIFICATE": "bad certificate",
    "UNKNOWN_CA": "unknown certificate authority",
    "CERTIFICATE_UNKNOWN": "unknown certificate",
    "CERTIFICATE_EXPIRED": "expired certificate",
    "HANDSHAKE_FAILURE": "handshake failure",
    "CERTIFICATE_REQUIRED": "certificate required",
}


class NotAdmittedError(Exception):
    """A handshake succeeded, and the other side is still none whom we serve."""

    def __init__(self, reason: str, names: CertificateNames) -> None:
        super().__init__(reason)
        self.names = names


class Verification:
    """The check of all who come to one listener."""

    def __init__(self, settings: TlsSettings) -> None:
        self._settings = settings
        path = settings.crl_file
        self._revoked = FromFiles([path], lambda: parse_revoked(read(path)))

    async def admit(self, session: "Session | ssl.SSLObject", source: str) -> tuple[str, ...]:
        """Return the common names of a client's verified certificates, its own first.

        Nothing is returned where these do not stand for users.  `source` is the address that the
        connection comes from, empty if it has none.  Raises: NotAdmittedError.
        """
        settings = self._settings
        if isinstance(session, ssl.SSLObject):  # no certificate was asked for
            return ()
        presented, chain = session.verified
        leaf = chain[0].names
        error_text = self._find_name_error(leaf)
        if not error_text and settings.has_source_check and source:
            error_text = await _find_source_mismatch(leaf, source)
        if not error_text and settings.crl_file:
            error_text = self._find_revoked(presented)
        if error_text:
            session.send_close_notify()
            raise NotAdmittedError(error_text, leaf)
        return tuple(each.names.common_name for each in chain) if settings.client_cert_auth else ()

    def _find_name_error(self, leaf: CertificateNames) -> str:
        settings = self._settings
        is_rejected = False
        if settings.allowed_cn:
            is_rejected = leaf.common_name not in settings.allowed_cn.split(",")
        if settings.allowed_hostname:
            hosts = settings.allowed_hostname.split(",")
            is_rejected = all(find_host_mismatch(leaf, host) for host in hosts)
        return "client certificate authentication failed" if is_rejected else ""

    def _find_revoked(self, presented: "Chain") -> str:
        """Return why one of the presented certificates does not count, or that nobody can know."""
        try:
            revoked = self._revoked.get()
        except ValueError as error:
            return str(error)
        for certificate in presented:
            serial = certificate.names.serial
            if serial in revoked:
                digits = f"{serial:x}"
                shown = digits if len(digits) % 2 == 0 else f"0{digits}"
                return f"transport: certificate serial {shown} revoked"
        return ""


def describe_handshake_error(error: BaseException) -> str:
    """Return why a handshake failed, in Go's words where there are some."""
    if isinstance(error, NotAdmittedError):
        return str(error)
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"tls: failed to verify certificate: x509: {describe_rejection(error)}"
    if isinstance(error, ssl.SSLError):
        reason = error.reason or ""
        alert = _GO_ALERTS.get(reason.partition("ALERT_")[2])
        if alert:
            return f"remote error: tls: {alert}"
        return _GO_REASONS.get(reason, f"tls: {reason or error}")
    if isinstance(error, TimeoutError | ConnectionAbortedError):  # the loop aborts a slow one
        return "i/o timeout"
    return "EOF" if isinstance(error, ConnectionError) else str(error) or type(error).__name__


def log_rejected_connection(remote: str, error: BaseException, level: int = logging.INFO) -> None:
    """Say who was not let in, and why, in etcd's line."""
    line = f'rejected connection from "{remote}" (error {go_quote(describe_handshake_error(error))}'
    line += ', ServerName ""'
    if isinstance(error, NotAdmittedError):
        names = error.names
        line += f", IPAddresses {go_strings(names.ips)}, DNSNames {go_strings(names.hosts)}"
    log.log(level, "%s)", line)


async def _find_source_mismatch(names: CertificateNames, source: str) -> str:
    """Return why a peer at `source` may not use this certificate, in etcd's words.

    Certificates without alternative names may be used from anywhere.
    """
    if names.ips:
        error_text = find_host_mismatch(names, source)
        if not error_text or not names.hosts:
            return error_text
    if not names.hosts or await _is_one_of(source, names.hosts):
        return ""
    return f"tls: {go_quote(source)} does not match any of DNSNames {go_strings(names.hosts)}"


async def _is_one_of(source: str, hosts: Sequence[str]) -> bool:
    """Tell whether an address resolves to one of the host names, or one of them to it."""
    loop = asyncio.get_running_loop()
    with suppress(TimeoutError):
        async with asyncio.timeout(LOOKUP_S):
            with suppress(OSError):
                name, _ = await loop.getnameinfo((source, 0), socket.NI_NAMEREQD)
                if name and is_peer_name(hosts, name):
                    return True
            for host in (host for host in hosts if not host.startswith("*.")):
                with suppress(OSError, UnicodeError):
                    found = await loop.getaddrinfo(host, None, type=socket.SOCK_STREAM)
                    if any(address[4][0] == source for address in found):
                        return True
    return False
