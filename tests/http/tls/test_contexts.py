"""TLS over real sockets: protocol versions, client certificates and reloading of files.

Source: spec/v2/tls.md sections 3 and 4.
"""

import http.client
import os
import shutil
import socket
import ssl
import subprocess
import warnings
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from etcdpy.http.tls.contexts import ClientTls, ServerTls
from etcdpy.http.tls.reloading import ReloadingValue
from etcdpy.http.tls.settings import TlsError, TlsSettings
from etcdpy.server.member.route_tables import PEER_ROUTES
from tests.harness.certificates import CLIENT_AUTH, SERVER_AUTH, Authority, Pair, client_context
from tests.harness.client import Connection, NotSentError
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until
from tests.http.server import ServerThread

REFUSED = (NotSentError, OSError, http.client.HTTPException)


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    return Authority(tmp_path)


@pytest.fixture
def pair(authority: Authority) -> Pair:
    return authority.issue("server", "server", dns=("localhost",))


def settings(pair: Pair, **values: object) -> TlsSettings:
    texts = {
        name: str(value) if isinstance(value, Path) else value for name, value in values.items()
    }
    return TlsSettings(str(pair.cert), str(pair.key), **texts)  # type: ignore[arg-type]


def get_status(port: int, context: ssl.SSLContext, path: str = "/version") -> int:
    """Return the status of a response. A rejected connection raises one of `REFUSED`."""
    with Connection(f"https://127.0.0.1:{port}", DEADLINE_S, context) as connection:
        return connection.request("GET", path).status


@pytest.fixture
def logged(caplog: pytest.LogCaptureFixture) -> pytest.LogCaptureFixture:
    caplog.set_level("INFO", "etcdpy.embed")
    return caplog


def reason_in(log: pytest.LogCaptureFixture) -> str:
    wait_until(lambda: bool(log.messages), DEADLINE_S, "a line in the log")
    return log.messages[-1].partition('(error "')[2].partition('", ServerName')[0]


# Listeners


def test_plain_and_tls_on_one_socket_are_distinguished_by_the_first_byte(
    authority: Authority, pair: Pair
) -> None:
    with ServerThread(tls=ServerTls(settings(pair))) as server:
        assert get_status(server.port, client_context(authority)) == 200
        with Connection(f"http://127.0.0.1:{server.port}") as plain:
            assert plain.request("GET", "/version").status == 200


def test_plain_http_on_a_tls_socket_gets_no_response(
    pair: Pair, logged: pytest.LogCaptureFixture
) -> None:
    with ServerThread(tls=ServerTls(settings(pair)), accepts_cleartext=False) as server:
        with socket.create_connection(("127.0.0.1", server.port), DEADLINE_S) as sock:
            sock.sendall(b"GET /version HTTP/1.1\r\nHost: x\r\n\r\n")
            try:
                answer = sock.recv(100)
            except ConnectionResetError:
                answer = b""
        assert answer == b""
        assert reason_in(logged) == "tls: first record does not look like a TLS handshake"


def test_a_silent_client_that_disconnects_is_cleaned_up(pair: Pair) -> None:
    with ServerThread(tls=ServerTls(settings(pair)), accepts_cleartext=False) as server:
        for _ in range(3):
            socket.create_connection(("127.0.0.1", server.port), DEADLINE_S).close()
        assert get_status(server.port, client_context(None)) == 200
    assert not server.errors


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_tls_1_2_and_1_3_are_supported(
    authority: Authority, pair: Pair, version: ssl.TLSVersion
) -> None:
    context = client_context(authority)
    context.minimum_version = context.maximum_version = version
    with ServerThread(tls=ServerTls(settings(pair))) as server:
        assert get_status(server.port, context) == 200


def test_old_tls_versions_are_rejected(pair: Pair, logged: pytest.LogCaptureFixture) -> None:
    context = client_context(None)
    context.set_ciphers("ALL:@SECLEVEL=0")
    with warnings.catch_warnings(action="ignore"):  # Python deprecates them
        context.minimum_version = ssl.TLSVersion.TLSv1
        context.maximum_version = ssl.TLSVersion.TLSv1_1
    with ServerThread(tls=ServerTls(settings(pair))) as server:
        with pytest.raises(REFUSED):
            get_status(server.port, context)
        assert reason_in(logged).startswith("tls: client offered only unsupported versions")


@pytest.mark.skipif(shutil.which("openssl") is None, reason="openssl is not on PATH")
def test_renegotiation_is_disabled(pair: Pair) -> None:
    with ServerThread(tls=ServerTls(settings(pair))) as server:
        words = ["openssl", "s_client", "-tls1_2", "-connect", f"127.0.0.1:{server.port}"]
        with subprocess.Popen(
            words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
        ) as client:
            assert client.stdin is not None
            assert client.stdout is not None
            client.stdin.write(b"R\n")  # on a line of its own, this makes the client renegotiate
            client.stdin.flush()
            client.wait(DEADLINE_S)  # the client exits when it is rejected
            output = client.stdout.read()
    assert b"RENEGOTIATING" in output
    assert b"no renegotiation" in output


def test_the_configured_cipher_suite_is_used(authority: Authority, pair: Pair) -> None:
    chosen = ("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305", "TLS_RSA_WITH_RC4_128_SHA")
    context = client_context(authority)
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    with (
        ServerThread(tls=ServerTls(settings(pair, cipher_suites=chosen))) as server,
        socket.create_connection(("127.0.0.1", server.port), DEADLINE_S) as sock,
        context.wrap_socket(sock, server_hostname="127.0.0.1") as wrapped,
    ):
        assert wrapped.cipher()[0] == "ECDHE-ECDSA-CHACHA20-POLY1305"  # type: ignore[index]


def test_a_suite_list_for_tls_1_3_only_disables_older_versions(pair: Pair) -> None:
    context = client_context(None)
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    chosen = ("TLS_AES_128_GCM_SHA256",)
    with ServerThread(tls=ServerTls(settings(pair, cipher_suites=chosen))) as server:
        assert get_status(server.port, client_context(None)) == 200
        with pytest.raises(REFUSED):
            get_status(server.port, context)


def test_only_the_configured_versions_are_accepted(pair: Pair) -> None:
    for bound, other in (
        ({"min_version": "TLS1.3"}, ssl.TLSVersion.TLSv1_2),
        ({"max_version": "TLS1.2"}, ssl.TLSVersion.TLSv1_3),
    ):
        context = client_context(None)
        context.minimum_version = context.maximum_version = other
        with ServerThread(tls=ServerTls(settings(pair, **bound))) as server:
            assert get_status(server.port, client_context(None)) == 200
            with pytest.raises(REFUSED):
                get_status(server.port, context)


# Client certificates


def test_a_ca_file_may_contain_non_ascii_comments(
    tmp_path: Path, authority: Authority, pair: Pair
) -> None:
    commented = tmp_path / "commented.pem"
    commented.write_bytes("Autorité de Noël\n".encode() + Path(authority.path).read_bytes())
    with ServerThread(tls=ServerTls(settings(pair, trusted_ca_file=commented))) as server:
        bob = authority.issue("bob", "bob", ips=(), usages=(CLIENT_AUTH,))
        assert get_status(server.port, client_context(authority, bob)) == 200


@pytest.mark.slow
@pytest.mark.parametrize("how", ["trusted_ca_file", "client_cert_auth"])
def test_either_flag_demands_a_certificate(
    authority: Authority, pair: Pair, how: str, logged: pytest.LogCaptureFixture
) -> None:
    value = {"trusted_ca_file": authority.path, "client_cert_auth": True}[how]
    with ServerThread(tls=ServerTls(settings(pair, **{how: value}))) as server:
        with pytest.raises(REFUSED):
            get_status(server.port, client_context(authority))
        assert reason_in(logged) == "tls: client didn't provide a certificate"


def test_a_certificate_without_alternative_names_is_enough_for_a_client(
    authority: Authority, pair: Pair
) -> None:
    bob = authority.issue("bob", "bob", ips=(), usages=(CLIENT_AUTH,))
    with ServerThread(tls=ServerTls(settings(pair, trusted_ca_file=authority.path))) as server:
        assert get_status(server.port, client_context(authority, bob)) == 200


@pytest.mark.parametrize(
    ("case", "reason"),
    [
        ("expired", "x509: certificate has expired or is not yet valid"),
        ("server only", "x509: certificate specifies an incompatible key usage"),
        ("stranger", "x509: certificate signed by unknown authority"),
    ],
)
def test_an_invalid_client_certificate_is_rejected(
    authority: Authority, pair: Pair, case: str, reason: str, logged: pytest.LogCaptureFixture
) -> None:
    shown = {
        "expired": lambda: authority.issue("e", "e", days=-2),
        "server only": lambda: authority.issue("s", "s", usages=(SERVER_AUTH,)),
        "stranger": lambda: Authority(authority.directory, "other ca").issue("x", "x"),
    }[case]()
    with ServerThread(tls=ServerTls(settings(pair, trusted_ca_file=authority.path))) as server:
        with pytest.raises(REFUSED):
            get_status(server.port, client_context(authority, shown))
        assert reason_in(logged) == f"tls: failed to verify certificate: {reason}"


def test_without_a_ca_file_the_system_cas_are_trusted(
    authority: Authority, pair: Pair, logged: pytest.LogCaptureFixture
) -> None:
    with ServerThread(tls=ServerTls(settings(pair, client_cert_auth=True))) as server:
        with pytest.raises(REFUSED):
            get_status(server.port, client_context(authority, pair))
        assert "unknown authority" in reason_in(logged)


@pytest.mark.parametrize("is_der", [False, True])
def test_only_revoked_certificates_are_rejected(
    tmp_path: Path,
    authority: Authority,
    pair: Pair,
    is_der: bool,
    logged: pytest.LogCaptureFixture,
) -> None:
    bob = authority.issue("bob", "bob")
    eve = authority.issue("eve", "eve", serial=0x0B05AA)
    crl = authority.revoke(tmp_path / "crl", eve.serial, is_der=is_der)
    tls = ServerTls(settings(pair, trusted_ca_file=authority.path, crl_file=crl))
    with ServerThread(tls=tls) as server:
        assert get_status(server.port, client_context(authority, bob)) == 200
        with pytest.raises(REFUSED):
            get_status(server.port, client_context(authority, eve))
        assert reason_in(logged) == "transport: certificate serial 0b05aa revoked"
        authority.revoke(crl, bob.serial, eve.serial)
        with pytest.raises(REFUSED):
            get_status(server.port, client_context(authority, bob))
        authority.revoke(crl)
        assert get_status(server.port, client_context(authority, eve)) == 200


@pytest.mark.parametrize("content", [None, b"no list"])
def test_an_unreadable_revocation_list_rejects_every_client_certificate(
    tmp_path: Path, authority: Authority, pair: Pair, content: bytes | None
) -> None:
    crl = tmp_path / "crl"
    if content is not None:
        crl.write_bytes(content)
    tls = ServerTls(settings(pair, trusted_ca_file=authority.path, crl_file=crl))
    with ServerThread(tls=tls) as server:
        with pytest.raises(REFUSED):
            get_status(server.port, client_context(authority, pair))
        authority.revoke(crl)
        assert get_status(server.port, client_context(authority, pair)) == 200


@pytest.mark.parametrize(
    ("values", "is_admitted"),
    [
        ({"allowed_cn": "bob"}, True),
        ({"allowed_cn": "Bob"}, False),
        ({"allowed_cn": "alice,bob"}, True),
        ({"allowed_hostname": "alice.example.com,bob.example.com"}, True),
        ({"allowed_hostname": "alice.example.com,carol.example.com"}, False),
        ({"allowed_hostname": "bob.example.com"}, True),
        ({"allowed_hostname": "bob"}, False),
        ({"allowed_hostname": "127.0.0.1"}, True),
        ({"allowed_hostname": "127.0.0.2"}, False),
        ({"has_source_check": True}, True),
    ],
)
def test_only_allowed_names_are_accepted(
    authority: Authority,
    pair: Pair,
    values: dict[str, object],
    is_admitted: bool,
    logged: pytest.LogCaptureFixture,
) -> None:
    bob = authority.issue("bob", "bob", dns=("bob.example.com",))
    tls = ServerTls(settings(pair, trusted_ca_file=authority.path, **values))
    with ServerThread(tls=tls) as server:
        if is_admitted:
            assert get_status(server.port, client_context(authority, bob)) == 200
            return
        with pytest.raises(REFUSED):
            get_status(server.port, client_context(authority, bob))
        assert reason_in(logged) == "client certificate authentication failed"
        assert 'IPAddresses ["127.0.0.1"], DNSNames ["bob.example.com"]' in logged.messages[-1]


@pytest.mark.parametrize(
    ("names", "error_text"),
    [
        (((), ()), ""),
        ((("10.9.9.9", "127.0.0.1"), ()), ""),
        ((("10.9.9.9",), ()), "x509: certificate is valid for 10.9.9.9, not 127.0.0.1"),
        ((("10.9.9.9",), ("localhost",)), ""),
        (
            ((), ("nobody.invalid",)),
            'tls: \\"127.0.0.1\\" does not match any of DNSNames [\\"nobody.invalid\\"]',
        ),
    ],
)
def test_a_peer_certificate_must_match_the_remote_address(
    authority: Authority,
    pair: Pair,
    names: tuple[tuple[str, ...], tuple[str, ...]],
    error_text: str,
    logged: pytest.LogCaptureFixture,
) -> None:
    peer = authority.issue("peer", "peer", ips=names[0], dns=names[1])
    tls = ServerTls(settings(pair, trusted_ca_file=authority.path, has_source_check=True))
    with ServerThread(PEER_ROUTES, tls=tls, accepts_cleartext=False) as server:
        if not error_text:
            assert get_status(server.port, client_context(authority, peer)) == 200
            return
        with pytest.raises(REFUSED):
            get_status(server.port, client_context(authority, peer))
        assert reason_in(logged) == error_text


@pytest.mark.parametrize("is_user", [True, False])
@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_the_name_of_the_verified_certificate_is_available_when_it_identifies_a_user(
    authority: Authority, pair: Pair, is_user: bool, version: ssl.TLSVersion
) -> None:
    bob = authority.issue("bob", "bob")
    tls = ServerTls(settings(pair, trusted_ca_file=authority.path, client_cert_auth=is_user))
    seen: list[tuple[str, ...]] = []
    verify_client = tls.verify_client

    async def record(session: ssl.SSLObject, source: str) -> tuple[str, ...]:
        seen.append(await verify_client(session, source))
        return seen[-1]

    tls.verify_client = record  # type: ignore[method-assign]
    context = client_context(authority, bob)
    context.minimum_version = context.maximum_version = version
    with ServerThread(tls=tls) as server:
        assert get_status(server.port, context) == 200
        assert get_status(server.port, context) == 200
    assert seen == [("bob",) if is_user else ()] * 2


# Reloading


def replace(old: Path, new: Path) -> None:
    os.replace(new, old)


def test_certificate_and_ca_are_replaced_without_a_restart(
    tmp_path: Path, authority: Authority, pair: Pair
) -> None:
    bob = authority.issue("bob", "bob")
    tls = ServerTls(settings(pair, trusted_ca_file=authority.path))
    with ServerThread(tls=tls) as server:
        assert get_status(server.port, client_context(authority, bob)) == 200
        (tmp_path / "new").mkdir()
        other = Authority(tmp_path / "new")
        old_context = client_context(authority, bob)
        fresh = other.issue("server", "server")
        newcomer = other.issue("bob", "bob")
        context = client_context(other, newcomer)
        replace(pair.cert, fresh.cert)
        # With only one of the two files replaced, the previous pair stays in use.
        assert get_status(server.port, old_context) == 200
        replace(pair.key, fresh.key)
        with pytest.raises(NotSentError, match="CERTIFICATE_VERIFY_FAILED"):
            get_status(server.port, old_context)
        replace(authority.path, other.path)
        assert get_status(server.port, context) == 200


def test_missing_files_leave_the_previous_ones_in_use_and_are_logged_once(
    pair: Pair, logged: pytest.LogCaptureFixture
) -> None:
    tls = ServerTls(settings(pair))
    context = tls.context()
    pair.key.unlink()
    assert tls.context() is context
    assert tls.context() is context
    assert logged.messages == [
        f"open {pair.key}: no such file or directory (the former certificates stay in use)"
    ]


def test_a_value_is_rebuilt_only_when_a_file_changes(tmp_path: Path) -> None:
    path = tmp_path / "file"
    path.write_text("a")
    os.utime(path, (1, 1))
    made: list[str] = []

    def make() -> int:
        made.append(path.read_text())
        return len(made)

    value = ReloadingValue([str(path), ""], make)
    assert [value.get(), value.get()] == [1, 1]
    path.write_text("b")
    assert value.get() == 2
    # The modification time is so recent that another change might not alter it.
    assert value.get() == 3
    os.utime(path, (2, 2))
    assert [value.get(), value.get()] == [4, 4]


# Invalid settings


def test_invalid_settings_get_the_same_errors_as_in_etcd(
    tmp_path: Path, authority: Authority, pair: Pair
) -> None:
    other = authority.issue("other", "other")
    empty = tmp_path / "empty"
    empty.write_text("nothing")
    cases: dict[str, TlsSettings] = {
        f"KeyFile and CertFile must both be present[key: , cert: {pair.cert}]": TlsSettings(
            cert_file=str(pair.cert)
        ),
        "open /nope: no such file or directory": TlsSettings("/nope", str(pair.key)),
        f"tls: private key does not match public key ({other.key} is not the key of the first"
        f" certificate in {pair.cert})": TlsSettings(str(pair.cert), str(other.key)),
        "open /ca: no such file or directory": settings(pair, trusted_ca_file="/ca"),
        f"x509: malformed certificate in {empty} (it has no complete -----BEGIN ... -----END"
        " block)": settings(pair, trusted_ca_file=str(empty)),
        "AllowedCNs and AllowedHostnames are mutually exclusive"
        ' (cns=["a"], hostnames=["b"])': settings(pair, allowed_cn="a", allowed_hostname="b"),
    }
    for text, refused in cases.items():
        with pytest.raises(TlsError) as refusal:
            ServerTls(refused)
        assert str(refusal.value) == text
        with pytest.raises(TlsError):
            ClientTls(refused).check()


def test_dialling_plain_urls_needs_no_files() -> None:
    ClientTls(TlsSettings("/nope", "/nope"))  # nothing is read


# Shutdown


def test_a_request_with_tls_is_finished_when_the_server_stops(
    authority: Authority, pair: Pair
) -> None:
    context = client_context(authority)
    with (
        ServerThread(tls=ServerTls(settings(pair))) as server,
        Connection(f"https://127.0.0.1:{server.port}", DEADLINE_S, context) as idle,
        Connection(f"https://127.0.0.1:{server.port}", DEADLINE_S, context) as watching,
        socket.create_connection(("127.0.0.1", server.port), DEADLINE_S) as tcp,
        context.wrap_socket(tcp, server_hostname="127.0.0.1") as busy,
        ThreadPoolExecutor() as pool,
    ):
        assert idle.request("GET", "/version").status == 200
        watch = watching.open("GET", "/v2/keys/a?wait=true")
        fields = b"Host: x\r\nExpect: 100-continue\r\nContent-Length: 1\r\n"
        busy.sendall(b"PUT /v2/raw/b HTTP/1.1\r\n%b\r\n" % fields)
        assert busy.recv(1000).startswith(b"HTTP/1.1 100")
        stopping = pool.submit(server.stop, 10 * DEADLINE_S)
        wait_until(lambda: is_closed(idle), DEADLINE_S, "an idle connection is closed")
        with pytest.raises(http.client.IncompleteRead):
            watch.read()
        assert not stopping.done()
        busy.sendall(b"1")
        assert busy.recv(1000).startswith(b"HTTP/1.1 201")
        stopping.result(DEADLINE_S)


def is_closed(connection: Connection) -> bool:
    try:
        connection.request("GET", "/version")
    except REFUSED:
        return True
    return False
