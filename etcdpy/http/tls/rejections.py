"""The reasons to reject a certificate: OpenSSL's error codes, Go's error texts, and remedies.

Source: X509_STORE_CTX_get_error(3); the error texts of Go's crypto/x509.
"""

import ssl
from enum import IntEnum


class RejectionReason(IntEnum):
    """A reason to reject a certificate; the value is OpenSSL's error code."""

    MALFORMED = 1
    ISSUER_MISSING = 2
    UNSUPPORTED_KEY = 6
    BAD_SIGNATURE = 7
    NOT_YET_VALID = 9
    EXPIRED = 10
    SELF_SIGNED = 18
    UNKNOWN_ROOT = 19
    UNKNOWN_AUTHORITY = 20
    UNVERIFIED_LEAF = 21
    REVOKED = 23
    PATH_LENGTH = 25
    USAGE = 26
    FORBIDDEN_NAME = 28
    CRITICAL_EXTENSION = 34
    POLICY = 43
    NAME_CONSTRAINT = 47
    NAME_EXCLUDED = 48
    OTHER_HOST = 62
    OTHER_ADDRESS = 64
    WEAK_KEY = 66
    WEAK_CA_KEY = 67
    WEAK_SIGNATURE = 68
    NOT_A_CA = 79


#: OpenSSL found no path to a trusted certificate.
NO_ISSUER = frozenset(
    (
        RejectionReason.ISSUER_MISSING,
        RejectionReason.SELF_SIGNED,
        RejectionReason.UNKNOWN_ROOT,
        RejectionReason.UNKNOWN_AUTHORITY,
    )
)
#: A key or a signature is too weak.
WEAKNESSES = frozenset(
    (RejectionReason.WEAK_KEY, RejectionReason.WEAK_CA_KEY, RejectionReason.WEAK_SIGNATURE)
)
#: The only errors of OpenSSL that no other chain can avoid. After any other, Go may still accept.
FINAL_REASONS = frozenset(
    (RejectionReason.OTHER_HOST, RejectionReason.OTHER_ADDRESS, RejectionReason.WEAK_KEY)
)

_UNKNOWN = "certificate signed by unknown authority"
_NOT_FOR_NAME = (
    "a root or intermediate certificate is not authorized to sign for this name (reissue the"
    " certificate with names that the CA's name constraints permit)"
)
_TEXTS: dict[int, str] = {
    **dict.fromkeys(
        (*NO_ISSUER, RejectionReason.BAD_SIGNATURE, RejectionReason.UNVERIFIED_LEAF), _UNKNOWN
    ),
    RejectionReason.MALFORMED: "malformed certificate",
    RejectionReason.UNSUPPORTED_KEY: (
        "unsupported public key (use RSA, ECDSA on a NIST curve or Ed25519)"
    ),
    RejectionReason.NOT_YET_VALID: "certificate has expired or is not yet valid",
    RejectionReason.EXPIRED: "certificate has expired or is not yet valid",
    RejectionReason.PATH_LENGTH: "too many intermediates for path length constraint",
    RejectionReason.USAGE: "certificate specifies an incompatible key usage",
    RejectionReason.CRITICAL_EXTENSION: "unhandled critical extension",
    RejectionReason.POLICY: "no valid chains built: invalid policies",
    RejectionReason.NAME_CONSTRAINT: _NOT_FOR_NAME,
    RejectionReason.NAME_EXCLUDED: _NOT_FOR_NAME,
    RejectionReason.WEAK_KEY: (
        "certificate key is too weak (reissue it with RSA of 2048 bits or more)"
    ),
    RejectionReason.WEAK_CA_KEY: "CA key is too weak (use a CA with RSA of 2048 bits or more)",
    RejectionReason.WEAK_SIGNATURE: (
        "insecure signature algorithm (reissue the certificate with SHA-256)"
    ),
    RejectionReason.NOT_A_CA: "certificate is not authorized to sign other certificates",
}


def describe_rejection(error: ssl.SSLCertVerificationError) -> str:
    """Return why a certificate was rejected, using Go's error text if there is one."""
    return _TEXTS.get(error.verify_code, error.verify_message)


def rejection(code: int, text: str = "") -> ssl.SSLCertVerificationError:
    """Return the error that `ssl` raises for a rejected certificate; `text` overrides its text."""
    text = text or _TEXTS.get(code, f"rejected by OpenSSL with verification error {code}")
    error = ssl.SSLCertVerificationError(ssl.SSL_ERROR_SSL, f"x509: {text}")
    error.reason = "CERTIFICATE_VERIFY_FAILED"
    error.verify_code = code
    error.verify_message = text
    return error
