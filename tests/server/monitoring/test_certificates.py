"""Which certificate files a member tracks, and when it reports their expiry."""

from unittest.mock import Mock

import pytest

from etcdpy.http.tls.settings import TlsError
from etcdpy.server.monitoring import certificates
from etcdpy.server.monitoring.certificates import CertificateMonitor

HTTP = "http://127.0.0.1:1"
HTTPS = "https://127.0.0.1:2"
LATER_S = 2.0**40


@pytest.fixture
def dates(monkeypatch):
    """The expiry time of each certificate. Its CA lasts one second longer."""
    found = {"client": 1.0, "peer": 2.0}
    monkeypatch.setattr(
        certificates, "read_expiries", lambda cert, ca: {cert: found[cert], ca: found[cert] + 1}
    )
    return found


def tls(name, is_self_signed=False):
    return Mock(settings=Mock(cert_file=name, trusted_ca_file="ca", is_self_signed=is_self_signed))


@pytest.mark.parametrize(
    ("urls", "is_self_signed", "is_tracked"),
    [((HTTP, HTTPS), False, True), ((HTTP,), False, False), ((HTTPS,), True, False)],
)
def test_only_a_certificate_that_peers_verify_is_blamed(dates, urls, is_self_signed, is_tracked):
    monitor = CertificateMonitor(tls("client"), (None, tls("peer", is_self_signed)), urls)
    assert monitor.expiries() == {"client": 1, "ca": 2} | ({"peer": 2} if is_tracked else {})
    expired = "the certificate peer expired on 1970-01-01 00:00:02 UTC"
    assert monitor.describe_peer_expiry() == (expired if is_tracked else "")


def test_the_dates_are_those_of_the_loaded_files_and_each_expiry_is_logged_once(dates, caplog):
    peer = tls("peer")
    monitor = CertificateMonitor(None, (peer,), (HTTPS,))
    for expiry_s, is_loaded, known_s, logged_count in [
        (2, True, 2, 2),
        (LATER_S, False, 2, 0),
        (LATER_S, True, LATER_S, 0),
        (2, True, 2, 2),
    ]:
        dates["peer"] = expiry_s
        if is_loaded:
            peer.context.return_value = object()
        caplog.clear()
        monitor.log_expired()
        assert (monitor.expiries()["peer"], len(caplog.records)) == (known_s, logged_count)
    peer.context.side_effect = TlsError("no such file")
    assert monitor.expiries() == {}
