"""A rejected client receives the same TLS alert that etcd 3.5 sends.

Source: recorded with openssl s_client and Go's client beside etcd 3.5.16.
"""

import socket
import ssl
from pathlib import Path

import pytest

from etcdpy.http.tls.contexts import ServerTls
from etcdpy.http.tls.settings import TlsSettings
from tests.harness.certificates import SERVER_AUTH, Authority, Pair, client_context
from tests.harness.deadlines import DEADLINE_S
from tests.http.server import ServerThread

pytestmark = pytest.mark.slow

OLD = ssl.TLSVersion.TLSv1_2
NEW = ssl.TLSVersion.TLSv1_3


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    return Authority(tmp_path)


def closing_alert(port: int, pair: Pair | None, version: ssl.TLSVersion) -> str:
    """Return the alert that ends a connection, or nothing if it closes normally."""
    context = client_context(None, pair)
    context.minimum_version = context.maximum_version = version
    with socket.create_connection(("127.0.0.1", port), DEADLINE_S) as sock:
        try:
            with context.wrap_socket(sock) as wrapped:
                assert wrapped.recv(1) == b""
        except ssl.SSLError as error:
            return error.reason or str(error)
    return ""


@pytest.mark.parametrize(
    ("case", "version", "alert"),
    [
        ("nothing", OLD, "SSLV3_ALERT_BAD_CERTIFICATE"),
        ("nothing", NEW, "TLSV13_ALERT_CERTIFICATE_REQUIRED"),
        ("expired", OLD, "SSLV3_ALERT_CERTIFICATE_EXPIRED"),
        ("expired", NEW, "SSLV3_ALERT_CERTIFICATE_EXPIRED"),
        ("stranger", OLD, "TLSV1_ALERT_UNKNOWN_CA"),
        ("stranger", NEW, "TLSV1_ALERT_UNKNOWN_CA"),
        ("server only", NEW, "SSLV3_ALERT_UNSUPPORTED_CERTIFICATE"),
        ("expired CA", NEW, "SSLV3_ALERT_CERTIFICATE_EXPIRED"),
        ("revoked", OLD, ""),
        ("revoked", NEW, ""),
    ],
)
def test_the_alert_names_the_cause(
    authority: Authority, implementation: str, case: str, version: ssl.TLSVersion, alert: str
) -> None:
    tmp_path = authority.directory
    if (implementation, case) == ("pyOpenSSL", "expired CA"):
        alert = ""  # detected after OpenSSL's handshake, and only OpenSSL can send alerts
    server = authority.issue("server", "server")
    eve = authority.issue("eve", "eve")
    old = Authority(tmp_path, "old", issuer=authority, days=0)
    below = old.issue("below", "below")
    below.cert.write_bytes(below.cert.read_bytes() + old.path.read_bytes())
    shown: dict[str, Pair | None] = {
        "nothing": None,
        "expired": authority.issue("e", "e", days=-2),
        "server only": authority.issue("s", "s", usages=(SERVER_AUTH,)),
        "stranger": Authority(tmp_path, "other ca").issue("x", "x"),
        "expired CA": below,
        "revoked": eve,
    }
    files = str(server.cert), str(server.key), str(authority.path)
    crl = authority.revoke(tmp_path / "crl", eve.serial)
    with ServerThread(tls=ServerTls(TlsSettings(*files, crl_file=str(crl)))) as running:
        assert closing_alert(running.port, shown[case], version) == alert
