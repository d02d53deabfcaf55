"""A throwaway certificate authority for servers on the loopback interface and their clients.

This needs the large package `cryptography`, so the module is imported only if a test asks for TLS.
"""

from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

from etcdpy.http.tls.issuing import (
    LOOPBACK,
    Issuer,
    Validity,
    encode_certificate,
    encode_key,
    new_key,
)

#: Fixed dates, because the test may fake the time while OpenSSL reads the real one.
_VALIDITY = Validity(datetime(1970, 1, 2, tzinfo=UTC), datetime(2200, 1, 1, tzinfo=UTC))


class KeyPair(NamedTuple):
    """The paths of a certificate and its private key, both PEM."""

    cert_file: str
    key_file: str


class Authority:
    """Issues certificates into `directory`, which only its owner may be able to read."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._issuer = Issuer.create("etcdpy test CA", new_key(), _VALIDITY)
        self._issued: dict[str, KeyPair] = {}
        self.ca_file = str(directory / "ca.pem")
        Path(self.ca_file).write_bytes(encode_certificate(self._issuer.certificate))

    def issue(self, common_name: str) -> KeyPair:
        """Return the certificate for `common_name`. It is valid for a server and for a client."""
        if common_name in self._issued:
            return self._issued[common_name]
        key = new_key()
        certificate = self._issuer.issue(common_name, key, _VALIDITY, LOOPBACK)
        # Name the files after the serial number, because a common name may contain any character.
        stem = f"{certificate.serial_number:x}"[:12]
        cert_file = self._directory / f"{stem}.pem"
        key_file = self._directory / f"{stem}-key.pem"
        key_file.touch(0o600)
        key_file.write_bytes(encode_key(key))
        cert_file.write_bytes(encode_certificate(certificate))
        pair = self._issued[common_name] = KeyPair(str(cert_file), str(key_file))
        return pair
