"""Host name matching for verified certificates, and parsing of revocation lists.

These functions work on plain values. Like etcd, they follow Go's rules for certificates: a host is
compared only with the subject alternative names, never with the common name, and only the serial
numbers of a revocation list are used.

Source: spec/v2/tls.md sections 3 and 4; RFC 5280 section 5.1, RFC 6125 section 6.4.
"""

import base64
import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from etcdpy.base.go.addresses import canonical_ip, is_ip
from etcdpy.http.tls.der import Tag, expect, single

_PEM = re.compile(rb"-----BEGIN X509 CRL-----(.*?)-----END X509 CRL-----", re.DOTALL)
_HOST = re.compile(r"(?:[a-z0-9_][a-z0-9_-]*(?:\.|\Z))+")

_TIMES = (Tag.UTC_TIME, Tag.GENERALIZED_TIME)


class CertificateNames(NamedTuple):
    """The names and the serial number of a verified certificate."""

    common_name: str = ""
    ips: tuple[str, ...] = ()
    hosts: tuple[str, ...] = ()
    serial: int = 0


def describe_host_mismatch(names: CertificateNames, host: str) -> str:
    """Return Go's error text if the certificate is not valid for `host`, or an empty string."""
    literal = host[1:-1] if host.startswith("[") and host.endswith("]") else host
    if is_ip(literal):
        if not names.ips:
            return (
                f"x509: cannot validate certificate for {host}"
                " because it doesn't contain any IP SANs"
            )
        if _canonical_ip(literal) in names.ips:
            return ""
        return f"x509: certificate is valid for {', '.join(names.ips)}, not {host}"
    wanted = host.lower()
    if any(_is_match(pattern.lower(), wanted) for pattern in names.hosts):
        return ""
    if not names.hosts:
        return f"x509: certificate is not valid for any names, but wanted to match {host}"
    return f"x509: certificate is valid for {', '.join(names.hosts)}, not {host}"


def is_peer_name(patterns: Sequence[str], resolved: str) -> bool:
    """Return whether the result of a reverse DNS lookup matches a certificate's host names."""
    name = resolved.removesuffix(".")
    return any(
        name.endswith(pattern[1:]) if pattern.startswith("*.") else name == pattern
        for pattern in patterns
    )


def parse_revoked(content: bytes) -> frozenset[int]:
    """Return the serial numbers in a PEM or DER revocation list.

    Raises: ValueError if the content is not a revocation list.
    """
    pem = _PEM.search(content)
    try:
        return frozenset(_revoked_serials(base64.b64decode(pem.group(1)) if pem else content))
    except (IndexError, ValueError) as error:
        raise ValueError("asn1: structure error: not a certificate revocation list") from error


def _revoked_serials(content: bytes) -> Iterator[int]:
    """Yield the revoked serial numbers. Raises: IndexError or ValueError for malformed input."""
    signed, _, _ = single(content).children()
    fields = signed.children()
    at = 1 if fields[0].tag == Tag.INTEGER else 0  # the version may be left out
    expect(fields[at].tag == fields[at + 1].tag == Tag.SEQUENCE)  # algorithm, issuer
    expect(fields[at + 2].tag in _TIMES)  # the time of this update
    at += 3
    if at < len(fields) and fields[at].tag in _TIMES:  # the next update
        at += 1
    if at == len(fields) or fields[at].tag != Tag.SEQUENCE:  # nothing is revoked
        return
    for entry in fields[at].children():
        serial = entry.children()[0]
        yield serial.integer()


def _canonical_ip(text: str) -> str:
    """Return an IP address in its canonical form, or other text unchanged."""
    try:
        return canonical_ip(text.strip())
    except ValueError:
        return text


def _is_match(pattern: str, host: str) -> bool:
    """Return whether a host matches a certificate's name; `*` matches the whole first label."""
    if not _HOST.fullmatch(host) or pattern.endswith("."):
        return pattern == host and host not in ("", ".")  # an invalid name only matches exactly
    host = host.removesuffix(".")
    if pattern.startswith("*."):
        _, dot, rest = host.partition(".")
        return bool(dot) and rest == pattern[2:]
    return pattern == host
