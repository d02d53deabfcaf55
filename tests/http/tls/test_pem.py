"""Common forms of certificate and key files are accepted as in etcd, or get a helpful error.

Source: each form was given to etcd 3.5.16. The messages are etcd's, up to the parenthesis.
"""

import ssl
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)

from etcdpy.http.tls.contexts import ServerTls
from etcdpy.http.tls.settings import TlsError, TlsSettings
from tests.harness.certificates import Authority, Pair

#: The curve's name, as `openssl ecparam -genkey` writes it before the key.
PARAMETERS = b"-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n"


@pytest.fixture
def pair(tmp_path: Path) -> Pair:
    return Authority(tmp_path).issue("server", "server")


def load(cert: Path, key: Path) -> str:
    """Return why a pair is rejected, with short file names, or nothing if it is accepted."""
    try:
        ServerTls(TlsSettings(str(cert), str(key)))
    except TlsError as error:
        return str(error).replace(f"{cert.parent}/", "")
    return ""


def rewrite_key(content: bytes, kind: PrivateFormat, password: bytes = b"") -> bytes:
    encryption = BestAvailableEncryption(password) if password else NoEncryption()
    return load_pem_private_key(content, None).private_bytes(Encoding.PEM, kind, encryption)


@pytest.mark.parametrize(
    "change",
    [
        lambda cert, key: (cert.replace(b"\n", b"\r\n"), key.replace(b"\n", b"\r\n")),
        lambda cert, key: (b"Certificate:\n    Data: Z\xc3\xbcrich\n" + cert, b"my key\n" + key),
        lambda cert, key: (b"\xef\xbb\xbf" + cert, b"\xef\xbb\xbf" + key),
        lambda cert, key: (cert + key, cert + key),
        lambda cert, key: (key + cert, key + cert),
        lambda cert, key: (cert.rstrip(), key.rstrip()),
        lambda cert, key: (cert, PARAMETERS + key),
        lambda cert, key: (cert, rewrite_key(key, PrivateFormat.PKCS8)),
    ],
    ids=["DOS", "text", "mark", "one file", "key first", "no last line end", "curve", "PKCS#8"],
)
def test_every_valid_form_is_accepted(
    pair: Pair, change: Callable[[bytes, bytes], tuple[bytes, bytes]]
) -> None:
    cert, key = change(pair.cert.read_bytes(), pair.key.read_bytes())
    pair.cert.write_bytes(cert)
    pair.key.write_bytes(key)
    assert load(pair.cert, pair.key) == ""


NO_CERTIFICATE = "tls: failed to find any PEM data in certificate input"
NO_KEY = "tls: failed to find any PEM data in key input"


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (lambda cert, _: (b"", b""), f"{NO_CERTIFICATE} (server.pem: the file is empty)"),
        (lambda cert, _: (cert, b"\n"), f"{NO_KEY} (server-key.pem: the file is empty)"),
        (
            lambda cert, key: (cert.decode().encode("utf-16"), key),
            f"{NO_CERTIFICATE} (server.pem: it is saved as UTF-16; save it as plain text)",
        ),
        (
            lambda cert, key: (cert, key[:100]),
            f"{NO_KEY} (server-key.pem: it has no complete -----BEGIN ... -----END block)",
        ),
        (
            lambda cert, key: (key, cert),
            "tls: failed to find certificate PEM data in certificate input, but did find a private"
            " key; PEM inputs may have been switched (server.pem: it is a key)",
        ),
        (
            lambda cert, _: (cert, cert),
            "tls: found a certificate rather than a key in the PEM for the private key"
            " (server-key.pem: it is a certificate)",
        ),
        (
            lambda cert, _: (cert, PARAMETERS),
            'tls: failed to find PEM block with type ending in "PRIVATE KEY" in key input after'
            " skipping PEM blocks of the following types: [EC PARAMETERS]"
            " (server-key.pem: there is no key in it)",
        ),
        (
            lambda _, key: (PARAMETERS, key),
            'tls: failed to find "CERTIFICATE" PEM block in certificate input after skipping PEM'
            " blocks of the following types: [EC PARAMETERS]"
            " (server.pem: there is no certificate in it)",
        ),
        (
            lambda cert, key: (cert + b"-----BEGIN CERTIFICATE-----\n", key),
            "tls: failed to parse certificate or key (a block in server.pem or server-key.pem is"
            " truncated)",
        ),
    ],
)
def test_the_error_describes_the_problem_with_a_file(
    pair: Pair, change: Callable[[bytes, bytes], tuple[bytes, bytes]], reason: str
) -> None:
    cert, key = change(pair.cert.read_bytes(), pair.key.read_bytes())
    pair.cert.write_bytes(cert)
    pair.key.write_bytes(key)
    assert load(pair.cert, pair.key) == reason


@pytest.mark.parametrize("kind", [PrivateFormat.PKCS8, PrivateFormat.TraditionalOpenSSL])
def test_the_error_for_an_encrypted_key_explains_how_to_decrypt_it(
    pair: Pair, kind: PrivateFormat
) -> None:
    pair.key.write_bytes(rewrite_key(pair.key.read_bytes(), kind, b"secret"))
    assert load(pair.cert, pair.key) == (
        "tls: failed to parse private key (server-key.pem: the key is encrypted, and etcdpy"
        " cannot use a password; decrypt it with: openssl pkey -in server-key.pem -out NEW)"
    )


def test_the_error_for_a_binary_file_explains_how_to_convert_it(pair: Pair) -> None:
    command = ["openssl", "x509", "-outform", "DER", "-in", str(pair.cert), "-out", str(pair.cert)]
    subprocess.run(command, check=True, capture_output=True)
    assert load(pair.cert, pair.key) == (
        f"{NO_CERTIFICATE} (server.pem: it looks like binary DER; convert it with:"
        " openssl x509 -inform DER -in server.pem -out NEW)"
    )


def write_rsa(directory: Path, bits: int, *flags: str) -> Pair:
    """Write a certificate for an RSA key, signed by the CA in `directory`."""
    key = rsa.generate_private_key(65537, bits)
    made = Pair(directory / "weak.pem", directory / "weak-key.pem", 1)
    secret = key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())
    made.key.write_bytes(secret)
    signer = ["-CA", f"{directory}/test-ca.pem", "-CAkey", f"{directory}/ca-key.pem"]
    request = ["openssl", "req", "-new", "-subj", "/CN=weak", "-key", str(made.key)]
    signing_request = subprocess.run(request, check=True, capture_output=True).stdout
    command = ["openssl", "x509", "-req", *signer, "-set_serial", "1", *flags]
    issued = subprocess.run(command, input=signing_request, check=True, capture_output=True).stdout
    made.cert.write_bytes(issued)
    return made


def is_loaded_by_openssl(pair: Pair) -> bool:
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(pair.cert, pair.key)
    except ssl.SSLError:
        return False
    return True


@pytest.mark.parametrize(
    ("bits", "flags", "cause"),
    [
        (
            1024,
            (),
            "its RSA key has less than 2048 bits; make a new key and reissue the certificate",
        ),
        (2048, ("-sha1",), "it is signed with SHA-1 or MD5; reissue the certificate with SHA-256"),
    ],
)
def test_weak_certificates_are_reported(
    tmp_path: Path, bits: int, flags: tuple[str, ...], cause: str
) -> None:
    authority = Authority(tmp_path)
    (tmp_path / "ca-key.pem").write_bytes(
        authority.key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())
    )
    weak = write_rsa(tmp_path, bits, *flags)
    expected = f"tls: the certificate is too weak (weak.pem: {cause})"
    if "-sha1" in flags and is_loaded_by_openssl(weak):
        expected = ""  # OpenSSL 3.6 leaves the signature to the other side: see `test_kinds`
    assert load(weak.cert, weak.key) == expected


def test_a_key_of_another_type_does_not_match_the_certificate(tmp_path: Path, pair: Pair) -> None:
    key = rsa.generate_private_key(65537, 2048)
    secret = key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())
    pair.key.write_bytes(secret)
    assert load(pair.cert, pair.key) == (
        "tls: private key type does not match public key type"
        " (server-key.pem is not the key of the first certificate in server.pem)"
    )


def test_a_ca_file_may_have_other_content(tmp_path: Path, pair: Pair) -> None:
    mixed = tmp_path / "mixed.pem"
    authority = (tmp_path / "test-ca.pem").read_bytes()
    key = pair.key.read_bytes()
    mixed.write_bytes(b"\xef\xbb\xbfours\r\n" + key + authority + b"-----BEGIN CERTIFICATE-----\n")
    settings = TlsSettings(str(pair.cert), str(pair.key), trusted_ca_file=str(mixed))
    assert len(ServerTls(settings).context().get_ca_certs()) == 1
    mixed.write_bytes(key)
    with pytest.raises(TlsError, match=r"mixed\.pem \(there is no certificate in it\)"):
        ServerTls(settings)
