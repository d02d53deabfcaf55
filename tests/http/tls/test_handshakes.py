"""What a TLS listener does during handshakes: probes, timeout, pacing and revocation."""

import asyncio
import collections
import contextlib
import logging
import os
import socket
import ssl
import struct
import time

import pytest

from etcdpy.http.sockets import acceptor
from etcdpy.http.sockets.handshakes import HANDSHAKES_PER_ITERATION_MAX
from etcdpy.http.tls.contexts import ServerTls
from etcdpy.http.tls.settings import TlsSettings
from tests.harness.certificates import client_context
from tests.harness.deadlines import DEADLINE_S
from tests.harness.ports import free_port
from tests.harness.process import Kind, wait_until
from tests.harness.raw_http import read_all, request
from tests.harness.secure import Files, SecureMember
from tests.http.server import ServerThread
from tests.http.tls.probe import is_served


@pytest.fixture
def files(tmp_path):
    return Files.make(tmp_path / "files")


@pytest.fixture
def tls(files):
    paths = files.server.cert, files.server.key, files.authority.path
    for path in paths:  # recently modified files are read again for each handshake
        os.utime(path, (1, 1))
    return ServerTls(TlsSettings(*map(str, paths)))


def rejections(caplog, count):
    """Wait for `count` log lines about rejected connections; return their levels and errors."""

    def found():
        lines = [(each.levelno, each.getMessage()) for each in caplog.records]
        return [(level, line.split('"')[3]) for level, line in lines if "rejected" in line]

    wait_until(lambda: len(found()) >= count, DEADLINE_S, "the lines are logged")
    return found()


def test_tcp_probes_are_logged_at_debug_level(tls, caplog):
    caplog.set_level("DEBUG", "etcdpy.embed")
    with ServerThread(tls=tls, accepts_cleartext=False) as server:
        for is_reset in (False, True):  # HAProxy's checks end with a reset
            with socket.create_connection(("127.0.0.1", server.port)) as sock:
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", is_reset, 0))
        assert rejections(caplog, 2) == [(logging.DEBUG, "EOF")] * 2


@pytest.mark.parametrize(("sent", "level"), [(b"", logging.DEBUG), (b"\x16\x03", logging.INFO)])
def test_a_handshake_times_out_after_ten_seconds(tls, caplog, monkeypatch, sent, level):
    assert acceptor.HANDSHAKE_TIMEOUT_S == 10
    monkeypatch.setattr(acceptor, "HANDSHAKE_TIMEOUT_S", 0.2)
    caplog.set_level("DEBUG", "etcdpy.embed")
    with (
        ServerThread(tls=tls, accepts_cleartext=False) as server,
        socket.socket() as sock,
    ):
        sock.settimeout(DEADLINE_S)
        # In the server's loop, so that the bytes have arrived when the timeout starts.
        server.call(lambda: (sock.connect(("127.0.0.1", server.port)), sock.sendall(sent)))
        with contextlib.suppress(ConnectionResetError):
            assert sock.recv(1) == b""
        assert rejections(caplog, 1) == [(level, "i/o timeout")]


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_a_session_without_a_client_certificate_is_resumed(files, version):
    tls = ServerTls(TlsSettings(str(files.server.cert), str(files.server.key)))
    for path in (files.server.cert, files.server.key):
        os.utime(path, (1, 1))
    context = files.context()
    session = None
    reused = []
    context.maximum_version = version
    with ServerThread(tls=tls) as server:
        for _ in range(3):
            sock = socket.create_connection(("127.0.0.1", server.port), DEADLINE_S)
            with context.wrap_socket(sock, server_hostname="127.0.0.1", session=session) as wrapped:
                wrapped.sendall(request())
                assert read_all(wrapped).startswith(b"HTTP/1.1 ")
                session = wrapped.session
                reused.append(wrapped.session_reused)
    assert reused == [False, True, True]


@pytest.fixture
def hello(files):
    sent = ssl.MemoryBIO()
    with pytest.raises(ssl.SSLWantReadError):
        files.context().wrap_bio(ssl.MemoryBIO(), sent, server_hostname="a").do_handshake()
    return sent.read()


def test_no_handshake_starts_for_a_client_that_has_left_the_queue(hello, tls, monkeypatch, caplog):
    caplog.set_level("DEBUG", "etcdpy.embed")
    context = tls.context()
    started = []
    monkeypatch.setattr(tls, "context", lambda: started.append(None) or context)

    def come_and_go():
        for _ in range(50):
            with socket.create_connection(("127.0.0.1", server.port), DEADLINE_S) as sock:
                sock.sendall(hello)

    with ServerThread(tls=tls, accepts_cleartext=False) as server:
        server.call(come_and_go)
        assert {error for _, error in rejections(caplog, 10)} == {"EOF"}
        wait_until(lambda: not server.server.handshakes.waiting, DEADLINE_S, "the queue is empty")
    assert len(started) <= 3 * HANDSHAKES_PER_ITERATION_MAX


def test_stopping_closes_the_connections_that_have_not_finished_their_handshake(hello, tls):
    with ServerThread(tls=tls) as server, contextlib.ExitStack() as stack:
        address = ("127.0.0.1", server.port)
        silent, slow = (stack.enter_context(socket.create_connection(address, 5)) for _ in range(2))
        slow.sendall(hello)
        assert slow.recv(1)
        server.stop()
        assert read_all(silent) == b""
        read_all(slow)
    assert server.errors == []


class Dialler:
    """A client whose handshake advances only when the test says so."""

    def __init__(self, context, sock):
        self.sock = sock
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self.session = context.wrap_bio(self._incoming, self._outgoing, server_hostname="localhost")

    def make_hello(self):
        with pytest.raises(ssl.SSLWantReadError):
            self.session.do_handshake()
        return self._outgoing.read()

    def make_second_hello(self):
        """Send the first hello, and return the reply to the server's HelloRetryRequest."""
        self.sock.sendall(self.make_hello())
        self._incoming.write(self.sock.recv(4096))
        return self.make_hello()


def send_start_of_hello(dialler):
    hello = dialler.make_hello()
    dialler.sock.sendall(hello[:100])
    return hello[100:]


@pytest.fixture
def retrying_tls(files):
    """A server that wants a key exchange for which no client sends a key at once."""
    for path in (files.server.cert, files.server.key):
        os.utime(path, (1, 1))
    tls = ServerTls(TlsSettings(str(files.server.cert), str(files.server.key)))
    tls.context().set_ecdh_curve("secp521r1")
    return tls


@pytest.mark.slow
@pytest.mark.parametrize(
    "prepare", [Dialler.make_hello, send_start_of_hello, Dialler.make_second_hello]
)
def test_few_hellos_are_answered_in_one_iteration_of_the_loop(
    files, retrying_tls, monkeypatch, prepare
):
    context = files.context()
    steps = collections.Counter()
    iteration = 0

    class Counted(ssl.SSLObject):
        def do_handshake(self):
            steps[iteration] += 1
            super().do_handshake()

    def count_iterations():
        nonlocal iteration
        iteration += 1
        if steps.total() < len(clients):
            asyncio.get_running_loop().call_soon(count_iterations)

    def send_all():
        for client, rest in zip(clients, rests, strict=True):
            client.sendall(rest)
        steps.clear()
        count_iterations()

    retrying_tls.context().sslobject_class = Counted
    monkeypatch.setattr(acceptor, "HANDSHAKE_TIMEOUT_S", 10 * DEADLINE_S)
    with ServerThread(tls=retrying_tls) as server, contextlib.ExitStack() as stack:
        address = ("127.0.0.1", server.port)
        clients = [socket.create_connection(address, DEADLINE_S) for _ in range(30)]
        rests = [prepare(Dialler(context, stack.enter_context(client))) for client in clients]
        if prepare is not Dialler.make_hello:
            wait_until(lambda: steps.total() >= len(clients), DEADLINE_S, "the start is read")
        server.call(send_all)
        assert [client.recv(1) for client in clients] == [b"\x16"] * len(clients)
    assert max(steps.values()) == HANDSHAKES_PER_ITERATION_MAX


def test_a_client_is_served_after_a_second_hello(files, retrying_tls):
    with ServerThread(tls=retrying_tls) as server:
        sock = socket.create_connection(("127.0.0.1", server.port), DEADLINE_S)
        with files.context().wrap_socket(sock, server_hostname="127.0.0.1") as wrapped:
            wrapped.sendall(request())
            assert read_all(wrapped).startswith(b"HTTP/1.1 ")


def test_a_hello_that_trickles_in_times_out(hello, tls, caplog, monkeypatch):
    monkeypatch.setattr(acceptor, "HANDSHAKE_TIMEOUT_S", 0.3)
    caplog.set_level("DEBUG", "etcdpy.embed")
    with (
        ServerThread(tls=tls, accepts_cleartext=False) as server,
        socket.create_connection(("127.0.0.1", server.port), DEADLINE_S) as sock,
    ):
        with pytest.raises(ConnectionError):  # noqa: PT012
            for at in range(len(hello)):
                sock.sendall(hello[at : at + 1])
                time.sleep(0.1)
        assert rejections(caplog, 1)[0][1] == "i/o timeout"


def test_a_revoked_certificate_is_rejected_on_every_client_listener(files, tmp_path):
    eve = files.authority.issue("eve", "eve")
    crl = files.authority.revoke(tmp_path / "crl.pem", eve.serial)
    http, metrics = (f"https://127.0.0.1:{free_port()}" for _ in range(2))
    flags = [*files.flags(), f"--client-crl-file={crl}", f"--listen-client-http-urls={http}"]
    flags.append(f"--listen-metrics-urls={metrics}")
    with SecureMember(Kind.ETCDPY, tmp_path, *flags, tls=files.context()) as member:
        member.start()
        assert is_served(http, files.context())
        for count, port in enumerate((member.client_url, http, metrics), start=1):
            context = client_context(files.authority, eve)
            context.set_alpn_protocols(["h2"] if count == 1 else ["http/1.1"])
            assert not is_served(port, context)
            member.wait_for_log('revoked"', count)
