"""Sessions are not resumed, so a client is verified again on every connection."""

import contextlib
import os
import socket
import ssl
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from etcdpy.http.tls import verifier
from etcdpy.http.tls.contexts import ServerTls
from etcdpy.http.tls.settings import TlsSettings
from tests.harness.certificates import Authority, Pair, client_context
from tests.harness.deadlines import DEADLINE_S
from tests.http.server import ServerThread

DAY_S = 86_400.0


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    return Authority(tmp_path)


@pytest.fixture
def tls(authority: Authority, implementation: str) -> ServerTls:
    pair = authority.issue("server", "server")
    files = str(pair.cert), str(pair.key), str(authority.path)
    for (
        path
    ) in files:  # recently modified files get a new context, without sessions, for each handshake
        os.utime(path, (1, 1))
    return ServerTls(TlsSettings(*files, client_cert_auth=True))


def pass_days(monkeypatch: pytest.MonkeyPatch, days: float) -> None:
    """Advance the clock of our verifier. OpenSSL's clock is unchanged."""
    later = SimpleNamespace(time=lambda: time.time() + days * DAY_S)
    monkeypatch.setattr(verifier, "time", later)


class Resumer:
    """A client that offers to resume its last session."""

    def __init__(
        self, port: int, authority: Authority, pair: Pair, version: ssl.TLSVersion
    ) -> None:
        self.port = port
        self.context = client_context(authority, pair)
        self.context.maximum_version = version
        self.session: ssl.SSLSession | None = None

    def ask(self) -> bytes:
        """Return the start of the response, or nothing if the client is rejected."""
        answer = b""
        with (
            contextlib.suppress(ssl.SSLError, ConnectionError),
            socket.create_connection(("127.0.0.1", self.port), DEADLINE_S) as sock,
            self.context.wrap_socket(
                sock, server_hostname="127.0.0.1", session=self.session
            ) as wrapped,
        ):
            assert wrapped.session_reused is False
            wrapped.sendall(b"GET /version HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
            # Read to the end, because an aborted session is not resumed.
            while part := wrapped.recv(4096):
                answer += part
                self.session = wrapped.session
        return answer[:12]


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
@pytest.mark.parametrize(("leaf_days", "intermediate_days"), [(10, 100), (100, 10)])
def test_an_accepted_client_is_rejected_after_its_chain_expires(
    *,
    authority: Authority,
    tls: ServerTls,
    monkeypatch: pytest.MonkeyPatch,
    version: ssl.TLSVersion,
    leaf_days: int,
    intermediate_days: int,
) -> None:
    between = Authority(authority.directory, "between", issuer=authority, days=intermediate_days)
    bob = between.issue("bob", "bob", days=leaf_days)
    bob.cert.write_bytes(bob.cert.read_bytes() + between.path.read_bytes())
    with ServerThread(tls=tls) as server:
        client = Resumer(server.port, authority, bob, version)
        assert client.ask() == b"HTTP/1.1 200"
        pass_days(monkeypatch, 9)
        assert client.ask() == b"HTTP/1.1 200"
        pass_days(monkeypatch, 11)
        assert client.ask() == b""
