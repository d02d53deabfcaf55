"""Generates the self-signed certificates for `--auto-tls` and `--peer-auto-tls`.

This needs the large package `cryptography`, so the module is imported only when a certificate is
needed.

Source: spec/v2/tls.md section 5.
"""

import contextlib
import datetime
import ipaddress
import logging
import os
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from etcdpy.base.errors import ConfigError
from etcdpy.base.go.addresses import split_host_port
from etcdpy.base.go.os_errors import reason_of
from etcdpy.base.system.directories import make_private_directory

log = logging.getLogger("etcdpy.embed")

YEAR = datetime.timedelta(days=365)


@dataclass(frozen=True, slots=True)
class SelfSigned:
    """The files of a certificate and its key, both PEM."""

    cert: Path
    key: Path


def make_self_signed(directory: Path, addresses: Sequence[str], years: int = 1) -> SelfSigned:
    """Return the certificate in `directory`, or generate one for the `host:port` addresses.

    As in etcd, an existing certificate is reused even if it has expired or names other hosts.

    Raises: ConfigError if the certificate cannot be generated.
    """
    files = SelfSigned(directory / "cert.pem", directory / "key.pem")
    if os.path.exists(files.cert) and os.path.exists(files.key):
        return files
    if years <= 0:
        raise ConfigError("selfSignedCertValidity is invalid,it should be greater than 0")
    hosts = []
    for address in addresses:
        with contextlib.suppress(ValueError):  # a unix socket path has no host
            hosts.append(split_host_port(address).host)
    try:
        make_private_directory(directory)
        _write(files, hosts, years * YEAR)
    except OSError as error:
        raise ConfigError(f"could not get certs ({error.filename}: {reason_of(error)})") from error
    log.info("created the self-signed certificate %s", files.cert)
    return files


def _write(files: SelfSigned, hosts: Sequence[str], valid_for: datetime.timedelta) -> None:
    """Write key and certificate; the key is readable by its owner only. Raises: OSError."""
    key = ec.generate_private_key(ec.SECP521R1())
    organisation = x509.Name([x509.NameAttribute(NameOID.ORGANIZATION_NAME, "etcd")])
    begin = datetime.datetime.now(datetime.UTC)
    usage = x509.KeyUsage(
        digital_signature=True,
        key_encipherment=True,
        content_commitment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=False,
        crl_sign=False,
        encipher_only=False,
        decipher_only=False,
    )
    certificate = (
        x509.CertificateBuilder()
        .subject_name(organisation)
        .issuer_name(organisation)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(begin)
        .not_valid_after(begin + valid_for)
        .add_extension(usage, critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.SubjectAlternativeName([_name(h) for h in hosts]), critical=False)
        .sign(key, hashes.SHA512())
    )
    pem = serialization.Encoding.PEM
    files.cert.write_bytes(certificate.public_bytes(pem))
    with contextlib.suppress(OSError):  # some mounts, such as SMB shares, have fixed modes
        os.chmod(files.cert, 0o644)
    descriptor = os.open(files.key, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    with os.fdopen(descriptor, "wb") as file:
        file.write(
            key.private_bytes(
                pem,
                serialization.PrivateFormat.TraditionalOpenSSL,
                serialization.NoEncryption(),
            )
        )


def _name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host)
