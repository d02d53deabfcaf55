"""Certificate chain verification by Go's rules, so that we accept what etcd accepts.

OpenSSL builds a single chain, guided by key identifiers, and also checks the leaf's key usage and
Netscape type. Go tries every issuer with the right name and checks only the extended key usage.
A change here must never accept a chain that Go rejects: `tests/http/tls/kinds.py` lists the cases
that are compared with etcd. Source: the documentation of Go's crypto/x509.Certificate.Verify; RFC
5280 section 6.1.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from etcdpy.http.tls.constraints import has_permitted_names, has_valid_policies
from etcdpy.http.tls.rejections import RejectionReason, rejection
from etcdpy.http.tls.signatures import find_key, is_signed_by
from etcdpy.http.tls.x509 import Certificate, KeyUsage, parse_certificate

#: Issuers tried for one chain, as in Go. This limits the work that an unknown client can cause.
SIGNATURE_CHECKS_MAX = 100
#: How many verified chains are cached. The cache saves signature checks when clients reconnect.
CACHED_CHAINS_MAX = 1024
#: A client chooses what it presents, so larger lists of certificates are not cached.
CACHED_CHAIN_BYTES_MAX = 8192

Chain = tuple[Certificate, ...]


class Verified(NamedTuple):
    """The certificates that the peer presented, and a valid chain; both start with the leaf."""

    presented: Chain
    chain: Chain


class TrustStore:
    """The trusted certificates, and the key usage that a peer's certificate must allow."""

    def __init__(self, roots: Iterable[Certificate], usage: KeyUsage) -> None:
        self.usage = usage
        self._roots: dict[bytes, list[Certificate]] = {}  # by subject
        for root in roots:
            self._roots.setdefault(root.subject, []).append(root)
        self._cache: dict[tuple[bytes, ...], Verified] = {}  # the oldest first

    def knows(self, certificate: Certificate) -> bool:
        """Return whether a certificate is trusted, or was signed with a trusted key."""
        roots = self._roots.get(certificate.issuer, ())
        return self._has(certificate) or any(is_signed_by(certificate, root) for root in roots)

    def _has(self, certificate: Certificate) -> bool:
        return certificate in self._roots.get(certificate.subject, ())

    def verify(self, presented: tuple[bytes, ...], now_s: float) -> Verified:
        """Verify the DER certificates that the peer sent, leaf first.

        Raises: ssl.SSLCertVerificationError.
        """
        known = self._cache.get(presented)
        if known is not None and all(
            _is_in_validity_period(certificate, now_s) for certificate in known.chain
        ):
            return known
        try:
            certificates = tuple(map(parse_certificate, presented))
        except ValueError:
            raise rejection(RejectionReason.MALFORMED) from None
        verified = Verified(certificates, self._build_chain(certificates, now_s))
        if sum(map(len, presented)) <= CACHED_CHAIN_BYTES_MAX:
            self._cache[presented] = verified
            if len(self._cache) > CACHED_CHAINS_MAX:
                del self._cache[next(iter(self._cache))]
        return verified

    def _build_chain(self, presented: Chain, now_s: float) -> Chain:
        """Return the first valid chain. Raises: ssl.SSLCertVerificationError."""
        leaf = presented[0]
        if find_key(leaf) is None:
            raise rejection(RejectionReason.UNSUPPORTED_KEY)
        reason = _find_defect(leaf, now_s)
        if reason is not None:
            raise rejection(reason)
        search = _ChainSearch(self._roots, presented[1:], now_s)
        candidates = [(leaf,)] if self._has(leaf) else search.extend((leaf,))
        for chain in candidates:
            if not has_valid_policies(chain):
                reason = RejectionReason.POLICY
            elif not all(certificate.allows(self.usage) for certificate in chain):
                reason = RejectionReason.USAGE
            elif not has_permitted_names(chain):
                reason = RejectionReason.NAME_CONSTRAINT
            else:
                return chain
        raise rejection(reason or search.reason)


@dataclass(slots=True)
class _ChainSearch:
    """The search for chains from one leaf certificate.

    `reason` is the reason why the last issuer was rejected.
    """

    roots: dict[bytes, list[Certificate]]
    intermediates: Sequence[Certificate]
    now_s: float
    reason: RejectionReason = RejectionReason.UNKNOWN_AUTHORITY
    checks_count: int = 0

    def extend(self, chain: Chain) -> Iterator[Chain]:
        """Yield each continuation of a chain that ends with a trusted certificate."""
        name = chain[-1].issuer
        for root in self.roots.get(name, ()):
            if self._is_issuer(root, chain):
                yield (*chain, root)
        for intermediate in self.intermediates:
            if (
                intermediate.subject == name
                and self._is_issuer(intermediate, chain)
                and intermediate.is_ca
            ):
                yield from self.extend((*chain, intermediate))

    def _is_issuer(self, issuer: Certificate, chain: Chain) -> bool:
        """Return whether a certificate is a valid issuer of the last one in a chain."""
        self.checks_count += 1
        if self.checks_count > SIGNATURE_CHECKS_MAX:
            return False
        if any(_is_same(issuer, certificate) for certificate in chain):
            return False
        if not issuer.can_sign or not is_signed_by(chain[-1], issuer):
            return False
        reason = _find_defect(issuer, self.now_s)
        intermediates_count = len(chain) - 1
        if issuer.path_length_max is not None and intermediates_count > issuer.path_length_max:
            reason = reason or RejectionReason.PATH_LENGTH
        self.reason = reason or self.reason
        return reason is None


def _is_same(one: Certificate, other: Certificate) -> bool:
    """Return whether two certificates name the same entity, which a chain may hold only once."""
    return (
        one.subject == other.subject
        and one.public_key == other.public_key
        and one.alternative_names == other.alternative_names
    )


def _is_in_validity_period(certificate: Certificate, now_s: float) -> bool:
    return certificate.not_before_s <= now_s <= certificate.not_after_s


def _find_defect(certificate: Certificate, now_s: float) -> RejectionReason | None:
    """Return the defect that makes a certificate invalid in any chain, if it has one."""
    if certificate.has_unhandled_extension:
        return RejectionReason.CRITICAL_EXTENSION
    if now_s < certificate.not_before_s:
        return RejectionReason.NOT_YET_VALID
    return RejectionReason.EXPIRED if now_s > certificate.not_after_s else None
