"""The common name in a certificate of our own, where it must have none.

Like `self_signed` it needs the package `cryptography`, for OpenSSL shows only others' certificates:
it is imported when such a certificate is to be looked at.
"""

from pathlib import Path

from cryptography import x509
from cryptography.x509.oid import NameOID


def find_common_name(path: str) -> str:
    """Return the common name in a file of certificates, empty if none has one.

    Raises: OSError, ValueError for what is no such file.
    """
    for certificate in x509.load_pem_x509_certificates(Path(path).read_bytes()):
        for attribute in certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME):
            if attribute.value:
                return str(attribute.value)
    return ""
