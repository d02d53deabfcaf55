"""Tracks when a member's certificates expire. Only a member with TLS imports this module."""

import logging
import ssl
import time
from collections.abc import Iterator
from functools import partial
from typing import NamedTuple

from etcdpy.base.go.urls import TLS_SCHEMES, parse_listen_url
from etcdpy.base.manual import MANUAL
from etcdpy.base.problems import CRITICAL, WARNING, Name, Problem
from etcdpy.http.tls.certificates import parse_revoked
from etcdpy.http.tls.chains import TrustStore
from etcdpy.http.tls.contexts import ClientTls, ServerTls
from etcdpy.http.tls.expiry import describe_expiry, read_certificates, read_expiries
from etcdpy.http.tls.reloading import ReloadingValue, read
from etcdpy.http.tls.settings import TlsError
from etcdpy.http.tls.x509 import KeyUsage
from etcdpy.server.monitoring.reasons import REPAIR_CERTIFICATES

log = logging.getLogger("etcdpy.embed")

_DAY_S = 86400
#: A certificate is a problem this long before its end, but only in the last tenth of its life.
WARNING_S = 30 * _DAY_S
CA_WARNING_S = 90 * _DAY_S
CRITICAL_S = 7 * _DAY_S
_REPLACE = f"replace the CA, with all steps of {MANUAL}/runbooks/certificates.md#replace-the-ca"
_RENEW = f"renew it, as with 'etcdpy init FOLDER --renew'; see {MANUAL}/runbooks/certificates.md"


class _Loaded(NamedTuple):
    """What was found in the files from which a TLS context was made."""

    context: ssl.SSLContext
    expiries: dict[str, float]  # Unix times, by path
    has_lost_own_ca: bool


class CertificateMonitor:
    """The expiry times of the files that the next handshake would use."""

    def __init__(
        self,
        clients: ServerTls | None,
        peers: tuple[ServerTls | ClientTls | None, ...],
        peer_urls: tuple[str, ...],
    ) -> None:
        has_peer_tls = any(parse_listen_url(url).scheme in TLS_SCHEMES for url in peer_urls)
        # Peers do not verify the certificates of `--peer-auto-tls`, so those work when expired.
        self._peers = [
            tls for tls in peers if tls and has_peer_tls and not tls.settings.is_self_signed
        ]
        self._all = [*self._peers, clients] if clients else self._peers
        self._loaded: dict[ServerTls | ClientTls, _Loaded] = {}
        # A member may trust its peers but not its own certificate. That is a problem only if it
        # did trust that certificate at its start.
        self._trusted = {tls for tls in self._peers if _trusts_itself(tls)}
        self._logged: list[str] = []
        paths = filter(None, (tls.settings.crl_file for tls in self._all))
        self._crls = {path: ReloadingValue([path], partial(_check_crl, path)) for path in paths}

    def expiries(self) -> dict[str, float]:
        """Return the Unix time at which each file expires."""
        return self._find_earliest(self._all)

    def describe_peer_expiry(self) -> str:
        """Return which file for peer connections has expired and when, or ""."""
        descriptions = _describe_expired(self._find_earliest(self._peers))
        return descriptions[0] if descriptions else ""

    def find_problems(self, name: str) -> Iterator[Problem]:
        """Yield the files of the member `name` that near their end, or would fail its restart."""
        expiries = self.expiries()
        ca_ends_s = {expiries.get(tls.settings.trusted_ca_file) for tls in self._all}
        for path, expiry_s in expiries.items():
            # A renewal gains nothing for a certificate that ends with its CA.
            is_ca_end = expiry_s in ca_ends_s
            notice_s, remedy = (CA_WARNING_S, _REPLACE) if is_ca_end else (WARNING_S, _RENEW)
            left_s = expiry_s - time.time()
            if left_s < notice_s and left_s < _find_life_s(path, expiry_s) / 10:
                cause = f"the certificate {path} of {name} {_describe_rest(left_s)}"
                severity = CRITICAL if left_s < CRITICAL_S else WARNING
                yield Problem(Name.CERTIFICATE, cause, remedy, severity)
        for tls in self._all:
            loaded = self._reload(tls)
            if tls.error:
                cause = f"{name} cannot load its certificates, and would not restart: {tls.error}"
                yield Problem(Name.CERTIFICATE, cause, REPAIR_CERTIFICATES)
            elif loaded is not None and loaded.has_lost_own_ca:
                cause = f"{tls.settings.trusted_ca_file} of {name} lacks the CA of its certificate"
                yield Problem(Name.CERTIFICATE, cause, REPAIR_CERTIFICATES)
        for path, crl in self._crls.items():
            try:
                crl.get()
            except ValueError as error:
                cause = f"{name} cannot load its revocation list: {error}"
                yield Problem(Name.CERTIFICATE, cause, f"put {path} back, with its owner and mode")

    def log_expired(self) -> None:
        """Log an error for each file that has expired since the last call."""
        before, self._logged = self._logged, _describe_expired(self.expiries())
        for text in self._logged:
            if text not in before:
                log.error("%s; %s", text, REPAIR_CERTIFICATES)

    def _find_earliest(self, users: list[ServerTls | ClientTls]) -> dict[str, float]:
        earliest: dict[str, float] = {}
        for tls in users:
            if (loaded := self._reload(tls)) is not None:
                for path, expiry_s in loaded.expiries.items():
                    earliest[path] = min(expiry_s, earliest.get(path, expiry_s))
        return earliest

    def _reload(self, tls: ServerTls | ClientTls) -> _Loaded | None:
        """Examine the files again if they have changed, and return what is known about them."""
        try:
            # Files that cannot be loaded give no new context, and the former dates still hold.
            context = tls.context()
            known = self._loaded.get(tls)
            if known is None or known.context is not context:
                expiries = read_expiries(tls.settings.cert_file, tls.settings.trusted_ca_file)
                has_lost_own_ca = tls in self._trusted and not _trusts_itself(tls)
                self._loaded[tls] = _Loaded(context, expiries, has_lost_own_ca)
        except TlsError:
            return None
        return self._loaded[tls]


def _check_crl(path: str) -> None:
    parse_revoked(read(path))


def _describe_expired(expiries: dict[str, float]) -> list[str]:
    texts = (describe_expiry(path, expiry_s) for path, expiry_s in expiries.items())
    return [f"the {text}" for text in texts if text]


def _trusts_itself(tls: ServerTls | ClientTls) -> bool:
    store = TrustStore(read_certificates(tls.settings.trusted_ca_file), KeyUsage.SERVER)
    return any(map(store.knows, read_certificates(tls.settings.cert_file)))


def _find_life_s(path: str, expiry_s: float) -> float:
    starts = [
        certificate.not_before_s
        for certificate in read_certificates(path)
        if certificate.not_after_s == expiry_s
    ]
    return expiry_s - min(starts, default=0)


def _describe_rest(left_s: float) -> str:
    if left_s >= 2 * _DAY_S:
        return f"expires in {left_s // _DAY_S:.0f} days"
    return f"expires in {left_s / 3600:.1f} hours" if left_s > 0 else "has expired"
