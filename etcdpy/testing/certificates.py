"""A throwaway certificate authority for servers on the loopback interface and their clients.

This needs the large package `cryptography`, so the module is imported only if a test asks for TLS.
The certificates have the extensions that Python 3.13 requires by default (`VERIFY_X509_STRICT`).
"""

import datetime
import ipaddress
from pathlib import Path
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

#: Fixed dates, because the test may fake the time while OpenSSL reads the real one.
_VALID_FROM = datetime.datetime(1970, 1, 2, tzinfo=datetime.UTC)
_VALID_UNTIL = datetime.datetime(2200, 1, 1, tzinfo=datetime.UTC)
_AUTHORITY = "etcdpy test CA"
_LOOPBACK = (
    x509.DNSName("localhost"),
    x509.IPAddress(ipaddress.ip_address("127.0.0.1")),
    x509.IPAddress(ipaddress.ip_address("::1")),
)


class KeyPair(NamedTuple):
    """The paths of a certificate and its private key, both PEM."""

    cert_file: str
    key_file: str


class Authority:
    """Issues certificates into `directory`, which only its owner may be able to read."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._key = ec.generate_private_key(ec.SECP256R1())
        self._issued: dict[str, KeyPair] = {}
        usage = x509.KeyUsage(
            digital_signature=True,
            key_cert_sign=True,
            crl_sign=True,
            content_commitment=False,
            key_encipherment=False,
            data_encipherment=False,
            key_agreement=False,
            encipher_only=False,
            decipher_only=False,
        )
        builder = (
            self._begin(_AUTHORITY, self._key)
            .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
            .add_extension(usage, critical=True)
        )
        self.ca_file = self._sign(builder, "ca.pem")

    def issue(self, common_name: str) -> KeyPair:
        """Return the certificate for `common_name`. It is valid for a server and for a client."""
        if common_name in self._issued:
            return self._issued[common_name]
        key = ec.generate_private_key(ec.SECP256R1())
        purposes = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
        builder = (
            self._begin(common_name, key)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(x509.ExtendedKeyUsage(purposes), critical=False)
            .add_extension(x509.SubjectAlternativeName(_LOOPBACK), critical=False)
        )
        stem = f"{x509.random_serial_number():x}"[:12]  # a common name may be no valid file name
        key_file = self._directory / f"{stem}-key.pem"
        key_file.touch(0o600)
        key_file.write_bytes(
            key.private_bytes(
                serialization.Encoding.PEM,
                serialization.PrivateFormat.PKCS8,
                serialization.NoEncryption(),
            )
        )
        pair = KeyPair(self._sign(builder, f"{stem}.pem"), str(key_file))
        self._issued[common_name] = pair
        return pair

    def _begin(self, common_name: str, key: ec.EllipticCurvePrivateKey) -> x509.CertificateBuilder:
        subject_id = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
        issuer_id = x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key())
        return (
            x509.CertificateBuilder()
            .subject_name(_name(common_name))
            .issuer_name(_name(_AUTHORITY))
            .public_key(key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(_VALID_FROM)
            .not_valid_after(_VALID_UNTIL)
            .add_extension(subject_id, critical=False)
            .add_extension(issuer_id, critical=False)
        )

    def _sign(self, builder: x509.CertificateBuilder, file_name: str) -> str:
        path = self._directory / file_name
        certificate = builder.sign(self._key, hashes.SHA256())
        path.write_bytes(certificate.public_bytes(serialization.Encoding.PEM))
        return str(path)


def _name(common_name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])
