"""PEM files as people have them: what is wrong with a certificate or a key, and what to do.

These are rules on plain bytes.  Each refusal begins with etcd's words, where etcd refuses too;
behind them stand the file and the cause.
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
_REISSUE = "have it issued again"

#: What OpenSSL refuses of a pair: etcd's words, or those for what etcd takes, then the cause.
_PAIR_ERRORS = {
    "KEY_VALUES_MISMATCH": (
        "tls: private key does not match public key",
        "{key} is not the key of the first certificate in {cert}",
    ),
    # So it says it of a key of another kind.
    "NO_CERTIFICATE_ASSIGNED": (
        "tls: private key type does not match public key type",
        "{key} is not the key of the first certificate in {cert}",
    ),
    "BAD_END_LINE": (
        "tls: failed to parse certificate or key",
        "a block in {cert} or {key} is cut off",
    ),
    "EE_KEY_TOO_SMALL": (
        "tls: the certificate is too weak",
        "{cert}: its RSA key has less than 2048 bits; make a new key and " + _REISSUE,
    ),
    "CA_KEY_TOO_SMALL": (
        "tls: the certificate is too weak",
        "{cert}: the key of an authority in it has less than 2048 bits; "
        + _REISSUE
        + " by another",
    ),
    "CA_MD_TOO_WEAK": (
        "tls: the certificate is too weak",
        "{cert}: it is signed with SHA-1 or MD5; " + _REISSUE + " with SHA-256",
    ),
}


def find_certificate_fault(path: str, content: bytes) -> str:
    """Return why there is no certificate in a file; nothing if there is one."""
    labels = _labels(content)
    if any(label.endswith("CERTIFICATE") for label in labels):
        return ""
    if not labels:
        cause = _form(content, f"openssl x509 -inform DER -in {path} -out NEW")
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


def find_key_fault(path: str, content: bytes) -> str:
    """Return why there is no usable key in a file; nothing if there is one."""
    labels = _labels(content)
    if "ENCRYPTED PRIVATE KEY" in labels or b"\nProc-Type: 4,ENCRYPTED" in content:
        return (
            f"tls: failed to parse private key ({path}: the key is encrypted, and there is no flag"
            f" for its password; remove that with: openssl pkey -in {path} -out NEW)"
        )
    if any(label.endswith("PRIVATE KEY") for label in labels):
        return ""
    if not labels:
        cause = _form(content, f"openssl pkey -inform DER -in {path} -out NEW")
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


def find_authorities(content: bytes) -> str:
    """Return the certificates in a file of authorities, without what stands around them."""
    whole = _BLOCK.finditer(content.removeprefix(_BYTE_ORDER_MARK))
    blocks = [block[0].decode("ascii", "ignore") for block in whole if block[1] in _AUTHORITIES]
    return "".join(f"{block}\n" for block in blocks)


def decode_authorities(content: bytes) -> list[bytes]:
    """Return the distinct certificates in a PEM file as DER, without blocks that are damaged."""
    found: dict[bytes, None] = {}
    for block in _BLOCK.finditer(content.removeprefix(_BYTE_ORDER_MARK)):
        if block[1] in _AUTHORITIES:
            with contextlib.suppress(ValueError):
                found[base64.b64decode(block[0].split(b"-----")[2])] = None
    return list(found)


def describe_no_authority(path: str, content: bytes) -> str:
    """Return why nobody can be verified with a file of authorities."""
    conversion = f"openssl x509 -inform DER -in {path} -out NEW"
    cause = "there is no certificate in it" if _labels(content) else _form(content, conversion)
    return f"x509: malformed certificate in {path} ({cause})"


def describe_pair_error(reason: str, cert: str, key: str) -> str:
    """Return what OpenSSL's `reason` to refuse the files `cert` and `key` means."""
    words, cause = _PAIR_ERRORS.get(
        reason, (f"tls: failed to parse certificate or key: {reason}", "{cert}, {key}")
    )
    return f"{words} ({cause.format(cert=cert, key=key)})"


def _labels(content: bytes) -> list[str]:
    """Return what the blocks of a file say they are."""
    return [label.decode() for label in _BLOCK.findall(content.removeprefix(_BYTE_ORDER_MARK))]


def _form(content: bytes, conversion: str) -> str:
    """Return what a file without any block is."""
    if not content.strip():
        return "the file is empty"
    if content.startswith(_UTF16):
        return "it is saved as UTF-16; save it as plain text"
    if content.startswith(_DER):
        return f"it is binary, as DER; convert it with: {conversion}"
    return "it has no whole block from a line -----BEGIN to a line -----END"


def _listed(labels: list[str]) -> str:
    return "[" + " ".join(labels) + "]"
