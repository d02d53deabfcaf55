"""Diagnoses unusable certificate and key files, and suggests how to fix them.

These functions work on plain bytes. Each error starts with etcd's text, if etcd also rejects the
file, followed by the file name and the cause.

Source: Go's crypto/tls.X509KeyPair; recorded from etcd 3.5.16; SSL_CTX_set_security_level(3).
"""

import base64
import contextlib
import re

_BLOCK = re.compile(
    rb"^-----BEGIN ([A-Z0-9. ]+)-----[ \t\r]*$.*?^-----END \1-----", re.MULTILINE | re.DOTALL
)
_BYTE_ORDER_MARK = b"\xef\xbb\xbf"
_UTF16 = (b"\xff\xfe", b"\xfe\xff")
_DER = b"\x30"
_AUTHORITIES = (b"CERTIFICATE", b"X509 CERTIFICATE")
_REISSUE = "reissue the certificate"

#: By OpenSSL's reason for rejecting a key pair: the error text (etcd's, if it has one) and the
#: cause.
_PAIR_ERRORS = {
    "KEY_VALUES_MISMATCH": (
        "tls: private key does not match public key",
        "{key} is not the key of the first certificate in {cert}",
    ),
    # OpenSSL reports this for a key of another algorithm.
    "NO_CERTIFICATE_ASSIGNED": (
        "tls: private key type does not match public key type",
        "{key} is not the key of the first certificate in {cert}",
    ),
    "BAD_END_LINE": (
        "tls: failed to parse certificate or key",
        "a block in {cert} or {key} is truncated",
    ),
    "EE_KEY_TOO_SMALL": (
        "tls: the certificate is too weak",
        "{cert}: its RSA key has less than 2048 bits; make a new key and " + _REISSUE,
    ),
    "CA_KEY_TOO_SMALL": (
        "tls: the certificate is too weak",
        "{cert}: the key of a CA in this file has less than 2048 bits; "
        + _REISSUE
        + " with another CA",
    ),
    "CA_MD_TOO_WEAK": (
        "tls: the certificate is too weak",
        "{cert}: it is signed with SHA-1 or MD5; " + _REISSUE + " with SHA-256",
    ),
}


def describe_certificate_error(path: str, content: bytes) -> str:
    """Return the error text if a file holds no certificate, or an empty string."""
    labels = _labels(content)
    if any(label.endswith("CERTIFICATE") for label in labels):
        return ""
    if not labels:
        cause = _describe_format(content, f"openssl x509 -inform DER -in {path} -out NEW")
        return f"tls: failed to find any PEM data in certificate input ({path}: {cause})"
    if len(labels) == 1 and labels[0].endswith("PRIVATE KEY"):
        return (
            "tls: failed to find certificate PEM data in certificate input, but did find a private"
            f" key; PEM inputs may have been switched ({path}: it is a key)"
        )
    return (
        'tls: failed to find "CERTIFICATE" PEM block in certificate input after skipping PEM blocks'
        f" of the following types: {_listed(labels)} ({path}: there is no certificate in it)"
    )


def describe_key_error(path: str, content: bytes) -> str:
    """Return the error text if a file holds no usable key, or an empty string."""
    labels = _labels(content)
    if "ENCRYPTED PRIVATE KEY" in labels or b"\nProc-Type: 4,ENCRYPTED" in content:
        return (
            f"tls: failed to parse private key ({path}: the key is encrypted, and etcdpy cannot"
            f" use a password; decrypt it with: openssl pkey -in {path} -out NEW)"
        )
    if any(label.endswith("PRIVATE KEY") for label in labels):
        return ""
    if not labels:
        cause = _describe_format(content, f"openssl pkey -inform DER -in {path} -out NEW")
        return f"tls: failed to find any PEM data in key input ({path}: {cause})"
    if labels == ["CERTIFICATE"]:
        return (
            "tls: found a certificate rather than a key in the PEM for the private key"
            f" ({path}: it is a certificate)"
        )
    return (
        'tls: failed to find PEM block with type ending in "PRIVATE KEY" in key input after'
        f" skipping PEM blocks of the following types: {_listed(labels)}"
        f" ({path}: there is no key in it)"
    )


def extract_ca_certificates(content: bytes) -> str:
    """Return the PEM certificates in a CA file, without any surrounding text."""
    whole = _BLOCK.finditer(content.removeprefix(_BYTE_ORDER_MARK))
    blocks = [block[0].decode("ascii", "ignore") for block in whole if block[1] in _AUTHORITIES]
    return "".join(f"{block}\n" for block in blocks)


def decode_authorities(content: bytes) -> list[bytes]:
    """Return the distinct certificates in a PEM file as DER, and skip damaged blocks."""
    authorities: dict[bytes, None] = {}
    for block in _BLOCK.finditer(content.removeprefix(_BYTE_ORDER_MARK)):
        if block[1] in _AUTHORITIES:
            with contextlib.suppress(ValueError):
                encoded = block[0].split(b"-----")[2]  # the text between the BEGIN and END lines
                authorities[base64.b64decode(encoded)] = None
    return list(authorities)


def describe_no_authority(path: str, content: bytes) -> str:
    """Return the error text for a CA file that holds no certificate."""
    conversion = f"openssl x509 -inform DER -in {path} -out NEW"
    cause = (
        "there is no certificate in it"
        if _labels(content)
        else _describe_format(content, conversion)
    )
    return f"x509: malformed certificate in {path} ({cause})"


def describe_pair_error(reason: str, cert: str, key: str) -> str:
    """Return the error text for OpenSSL's `reason` to reject the files `cert` and `key`."""
    text, cause = _PAIR_ERRORS.get(
        reason, (f"tls: failed to parse certificate or key: {reason}", "{cert}, {key}")
    )
    return f"{text} ({cause.format(cert=cert, key=key)})"


def _labels(content: bytes) -> list[str]:
    """Return the labels of the PEM blocks in a file."""
    return [label.decode() for label in _BLOCK.findall(content.removeprefix(_BYTE_ORDER_MARK))]


def _describe_format(content: bytes, conversion: str) -> str:
    """Describe a file that has no PEM block."""
    if not content.strip():
        return "the file is empty"
    if content.startswith(_UTF16):
        return "it is saved as UTF-16; save it as plain text"
    if content.startswith(_DER):
        return f"it looks like binary DER; convert it with: {conversion}"
    return "it has no complete -----BEGIN ... -----END block"


def _listed(labels: list[str]) -> str:
    return "[" + " ".join(labels) + "]"
