"""Finds a common name in one of our own certificates, for callers that must reject it.

`ssl` only exposes the peer's certificate, so this needs `cryptography`. Like `self_signed`, the
module is imported only when it is used.
"""

from pathlib import Path

from cryptography import x509
from cryptography.x509.oid import NameOID


def read_common_name(path: str) -> str:
    """Return the first common name in a PEM file of certificates, or an empty string.

    Raises: OSError; ValueError if the file does not hold PEM certificates.
    """
    for certificate in x509.load_pem_x509_certificates(Path(path).read_bytes()):
        for attribute in certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME):
            if attribute.value:
                return str(attribute.value)
    return ""
