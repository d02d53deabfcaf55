"""A file expires with the certificates that are needed, not with those that it merely holds."""

from types import SimpleNamespace

import pytest

from etcdpy.http.tls import expiry, signatures


@pytest.mark.parametrize(
    ("cert", "ca", "expected"),
    [
        ("", "", {}),
        ("la5", "", {"cert": 5}),
        ("li5 ia3 xx1", "aa7 bb9", {"cert": 3, "ca": 7}),
        ("li5 ia2 ia8", "aa1 aa7", {"cert": 5, "ca": 7}),
        ("li5 ia6 aa4", "bb2 cc3", {"cert": 4, "ca": 3}),
        ("", "aa1 bb2", {"ca": 2}),
    ],
)
def test_only_the_chain_counts(monkeypatch, cert, ca, expected):
    """Each word is a certificate: its subject, its issuer and its expiry."""

    def parse(word):
        return SimpleNamespace(subject=word[0], issuer=word[1], not_after_s=int(word[2]))

    monkeypatch.setattr(expiry, "read", {"cert": cert, "ca": f"bad {ca}"}.get)
    monkeypatch.setattr(expiry, "decode_authorities", str.split)
    monkeypatch.setattr(expiry, "parse_certificate", parse)
    monkeypatch.setattr(signatures, "is_signed_by", lambda one, ca: one.issuer == ca.subject)
    assert expiry.read_expiries("cert", "ca") == expected


def test_a_missing_file_has_no_expiry(tmp_path):
    assert expiry.read_expiries(str(tmp_path / "missing")) == {}


def test_only_a_past_expiry_is_described():
    assert expiry.describe_expiry("a", 61) == "certificate a expired on 1970-01-01 00:01:01 UTC"
    assert expiry.describe_expiry("a", 1e11) == ""
