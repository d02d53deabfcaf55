"""Reads when the certificates in a file expire. Nothing is verified."""

import contextlib
import time

from etcdpy.http.tls.pem import decode_authorities
from etcdpy.http.tls.reloading import read
from etcdpy.http.tls.settings import TlsError
from etcdpy.http.tls.x509 import Certificate, parse_certificate


def read_expiries(cert_file: str, ca_file: str = "") -> dict[str, float]:
    """Return the Unix time at which each readable file expires.

    A certificate file expires with its first certificate, or with an issuer of it in that file. A
    CA file may hold CAs that are no longer needed, so only the issuer of that chain counts, or the
    CA that lasts longest if the issuer is not there.
    """
    certificates = read_certificates(cert_file)
    authorities = read_certificates(ca_file)
    chain = certificates[:1]
    while chain:
        issuer = _find_issuer(chain, certificates)
        if not issuer or issuer in chain:
            break
        chain.append(issuer)
    expiries = {}
    if authorities:
        # etcdctl, which passes no CA, must work without the `cryptography` package.
        from etcdpy.http.tls.signatures import is_signed_by  # noqa: PLC0415

        issuers = [
            authority
            for authority in authorities
            if any(authority.subject == certificate.issuer for certificate in chain)
        ]
        # A CA's successor often has the same name.
        signers = [
            authority
            for authority in issuers
            if any(is_signed_by(certificate, authority) for certificate in chain)
        ]
        relevant = signers or issuers or authorities
        expiries[ca_file] = max(authority.not_after_s for authority in relevant)
    if chain:
        expiries[cert_file] = min(certificate.not_after_s for certificate in chain)
    return expiries


def describe_expiry(path: str, expiry_s: float) -> str:
    """Return `certificate FILE expired on DATE`, or "" if that time has not come."""
    if expiry_s >= time.time():
        return ""
    date = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(expiry_s))
    return f"certificate {path} expired on {date}"


def _find_issuer(chain: list[Certificate], candidates: list[Certificate]) -> Certificate | None:
    issuers = [candidate for candidate in candidates if candidate.subject == chain[-1].issuer]
    return max(issuers, key=lambda issuer: issuer.not_after_s, default=None)


def read_certificates(path: str) -> list[Certificate]:
    """Return the valid certificates in a file, or none if it cannot be read."""
    certificates: list[Certificate] = []
    if not path:
        return certificates
    with contextlib.suppress(TlsError):
        for der in decode_authorities(read(path)):
            with contextlib.suppress(ValueError):
                certificates.append(parse_certificate(der))
    return certificates
