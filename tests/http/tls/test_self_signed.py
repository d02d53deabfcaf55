"""The self-signed certificates that a member generates. Source: spec/v2/tls.md section 5."""

import datetime
import stat
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID

from etcdpy.base.errors import ConfigError
from etcdpy.http.tls.self_signed import make_self_signed


def test_the_certificate_is_like_the_one_that_etcd_generates(tmp_path: Path) -> None:
    made = make_self_signed(tmp_path / "fixtures" / "client", ["127.0.0.1:1", "localhost:2"])
    certificate = x509.load_pem_x509_certificate(made.cert.read_bytes())
    key = certificate.public_key()
    assert isinstance(key, ec.EllipticCurvePublicKey)
    assert isinstance(key.curve, ec.SECP521R1)
    assert certificate.subject == certificate.issuer
    assert certificate.subject.rfc4514_string() == "O=etcd"
    lifetime = certificate.not_valid_after_utc - certificate.not_valid_before_utc
    assert lifetime == datetime.timedelta(days=365)
    extensions = certificate.extensions
    assert not extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    usages = extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    assert list(usages) == [ExtendedKeyUsageOID.SERVER_AUTH]
    names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert names.get_values_for_type(x509.DNSName) == ["localhost"]
    assert [str(ip) for ip in names.get_values_for_type(x509.IPAddress)] == ["127.0.0.1"]


def test_the_certificate_is_valid_for_the_requested_years(tmp_path: Path) -> None:
    made = make_self_signed(tmp_path, ["127.0.0.1:1"], 3)
    certificate = x509.load_pem_x509_certificate(made.cert.read_bytes())
    lifetime = certificate.not_valid_after_utc - certificate.not_valid_before_utc
    assert lifetime == datetime.timedelta(days=3 * 365)
    with pytest.raises(ConfigError, match="it should be greater than 0"):
        make_self_signed(tmp_path / "other", ["127.0.0.1:1"], 0)


def test_only_its_owner_reads_the_key(tmp_path: Path) -> None:
    made = make_self_signed(tmp_path / "fixtures", ["127.0.0.1:1"])
    assert stat.S_IMODE(made.key.stat().st_mode) == 0o600
    assert stat.S_IMODE(made.cert.stat().st_mode) == 0o644
    assert stat.S_IMODE((tmp_path / "fixtures").stat().st_mode) == 0o700


def test_existing_files_are_reused(tmp_path: Path) -> None:
    before = make_self_signed(tmp_path, ["127.0.0.1:1"]).cert.read_bytes()
    assert make_self_signed(tmp_path, ["10.0.0.1:1"]).cert.read_bytes() == before
    (tmp_path / "key.pem").unlink()
    assert make_self_signed(tmp_path, ["10.0.0.1:1"]).cert.read_bytes() != before


def test_a_directory_that_cannot_be_created_is_reported(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    with pytest.raises(ConfigError, match=r"could not get certs .*file.*not a directory"):
        make_self_signed(tmp_path / "file" / "client", ["127.0.0.1:1"])
