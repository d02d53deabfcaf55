"""Trusts every certificate file in `SSL_CERT_DIR`, as Go does.

OpenSSL finds only the files that are named by the hash of their subject.
"""

import os
import ssl
from contextlib import suppress

from etcdpy.http.tls.pem import decode_authorities


def trust_directories(context: ssl.SSLContext) -> None:
    """Add the certificates in `SSL_CERT_DIR` to a context that has the default CA file."""
    authorities = directory_authorities()
    # The directory often repeats the CA file, and OpenSSL is slow to parse certificates.
    bundle = ssl.get_default_verify_paths().cafile if authorities else None
    loaded = set(_authorities_in(bundle)) if bundle else set()
    for certificate in authorities:
        if certificate not in loaded:
            with suppress(ssl.SSLError, ValueError):  # Go also skips a malformed certificate
                context.load_verify_locations(cadata=certificate)


def directory_authorities() -> list[bytes]:
    """Return the distinct certificates in the directories of `SSL_CERT_DIR`, as DER."""
    authorities: dict[bytes, None] = {}
    for directory in filter(None, os.environ.get("SSL_CERT_DIR", "").split(os.pathsep)):
        with suppress(OSError):
            for name in sorted(os.listdir(directory)):
                authorities |= dict.fromkeys(_authorities_in(os.path.join(directory, name)))
    return list(authorities)


def _authorities_in(path: str) -> list[bytes]:
    """Return the certificates in a PEM file, or none if it cannot be read."""
    if os.path.isfile(path):  # opening a pipe would block
        with suppress(OSError), open(path, "rb") as file:
            return decode_authorities(file.read())
    return []
