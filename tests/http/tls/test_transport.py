"""The transport of accepted TLS connections, on both event loops."""

import asyncio
import contextlib
import random
import shutil
import socket
import ssl
import struct
import subprocess
import threading

import pytest
import uvloop

from etcdpy.http.sockets.acceptor import Acceptor, Listener
from etcdpy.http.tls import transport
from etcdpy.http.tls.contexts import ServerTls
from etcdpy.http.tls.settings import TlsSettings
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until
from tests.harness.secure import Files
from tests.http.server import listen


class Echo(asyncio.Protocol):
    """Sends back what it receives, stops reading while it cannot, and records its other events."""

    def __init__(self):
        self.events = []
        self.last = b""

    def connection_made(self, transport):
        self.transport = transport

    def data_received(self, data):
        self.last = data
        if data == b"fail":
            raise ValueError(data)
        self.transport.write(data)
        if data == b"close":
            self.transport.close()

    def pause_writing(self):
        self.events.append("paused")
        self.transport.pause_reading()

    def resume_writing(self):
        self.transport.resume_reading()

    def eof_received(self):
        self.events.append("eof")

    def connection_lost(self, exc):
        self.events.append(type(exc).__name__ if exc else "closed")

    def wait_for(self, *events):
        wait_until(lambda: tuple(self.events) == events, DEADLINE_S, f"the events {events}")


class Client:
    """A client that decides when its records are sent. In TLS 1.3, its Finished is still unsent."""

    def __init__(self, sock, context):
        self.sock, self.incoming, self.outgoing = sock, ssl.MemoryBIO(), ssl.MemoryBIO()
        self.session = context.wrap_bio(self.incoming, self.outgoing, server_hostname="localhost")
        self._retry(self.session.do_handshake)

    def _retry(self, step):
        while True:
            with contextlib.suppress(ssl.SSLWantReadError):
                return step()
            if self.outgoing.pending:
                self.sock.sendall(self.outgoing.read())
            assert self.incoming.write(self.sock.recv(65536)), "EOF without close_notify"

    def encrypt(self, *messages):
        for message in messages:
            at = 0
            while at < len(message):
                at += self.session.write(message[at : at + 65536])
        return self.outgoing.read()

    def receive(self, size):
        """Return `size` bytes, or fewer if close_notify arrives."""
        data = bytearray()
        with contextlib.suppress(ssl.SSLZeroReturnError):
            while len(data) < size and (piece := self._retry(lambda: self.session.read(65536))):
                data += piece
        return data


@pytest.fixture
def files(tmp_path):
    return Files.make(tmp_path)


@pytest.fixture
def echo():
    return Echo()


@pytest.fixture
def verifies_clients():
    return True


@pytest.fixture(params=[uvloop.new_event_loop, asyncio.new_event_loop], ids=["uvloop", "asyncio"])
def address(request, files, echo, implementation, verifies_clients):
    async def start():
        authority = files.authority.path if verifies_clients else ""
        paths = map(str, (files.server.cert, files.server.key, authority))
        listener = Listener(sock, accepts_cleartext=False, is_tls=True)
        acceptor = Acceptor([listener], lambda _: echo, 1, ServerTls(TlsSettings(*paths)))
        acceptor.start()
        return acceptor

    async def stop():
        await acceptor.close()
        echo.transport.abort()
        await asyncio.sleep(0)

    loop = request.param()
    sock = listen()
    loop.set_exception_handler(lambda *_: echo.events.append("reported"))
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    try:
        acceptor = asyncio.run_coroutine_threadsafe(start(), loop).result(DEADLINE_S)
        yield sock.getsockname()
        asyncio.run_coroutine_threadsafe(stop(), loop).result(DEADLINE_S)
    finally:
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


@pytest.fixture(params=[ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3], ids=["1.2", "1.3"])
def client(request, files, address):
    context = files.context()
    context.maximum_version = request.param
    with socket.create_connection(address, DEADLINE_S) as sock:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        yield Client(sock, context)


def test_records_of_any_size_arrive_however_they_are_split(client):
    draw = random.Random(0)
    messages = [draw.randbytes(50_000)]  # together with the end of the handshake
    client.sock.sendall(client.encrypt(*messages))
    for _ in range(20):
        assert client.receive(sum(map(len, messages))) == b"".join(messages)
        messages = [draw.randbytes(size) for size in draw.choices((1, 300, 16384, 16385), k=4)]
        data = client.encrypt(*messages)
        while data:
            data = data[client.sock.send(data[: draw.choice((1, 5, 9000, 100_000))]) :]


@pytest.mark.slow
def test_a_client_that_does_not_read_pauses_the_protocol(client, echo):
    message = random.Random(0).randbytes(1000) * 16_000
    sender = threading.Thread(target=client.sock.sendall, args=[client.encrypt(message)])
    sender.start()
    wait_until(lambda: "paused" in echo.events, DEADLINE_S, "writing pauses")
    assert 0 < echo.transport.get_write_buffer_size() < 1_000_000
    assert client.receive(len(message)) == message
    sender.join()


def test_data_before_close_notify_is_answered(client, echo):
    data = client.encrypt(b"last")
    with contextlib.suppress(ssl.SSLWantReadError):
        client.session.unwrap()
    client.sock.sendall(data + client.outgoing.read())
    assert client.receive(5) == b"last"
    echo.wait_for("eof", "closed")


@pytest.mark.parametrize("verifies_clients", [False])  # otherwise there is no ticket
def test_a_request_arrives_although_its_client_left_before_the_session_ticket(
    files, address, echo, monkeypatch
):
    has_left = threading.Event()
    receive = transport.TlsTransport._receive_early

    def receive_late(self, data):
        has_left.wait(DEADLINE_S)
        receive(self, data)

    with socket.create_connection(address, DEADLINE_S) as sock:
        client = Client(sock, files.context())
        monkeypatch.setattr(transport.TlsTransport, "_receive_early", receive_late)
        sock.sendall(client.encrypt(b"last"))
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    has_left.set()
    wait_until(lambda: echo.last == b"last" and echo.events, DEADLINE_S, "the request and the end")


def test_an_end_without_close_notify_is_not_reported_as_the_end_of_the_data(client, echo):
    client.sock.sendall(client.encrypt(b"a"))
    assert client.receive(1) == b"a"
    client.sock.shutdown(socket.SHUT_WR)
    echo.wait_for("closed")


@pytest.mark.slow
@pytest.mark.parametrize("is_answered", [True, False])
def test_closing_discards_input_until_close_notify_or_the_timeout(
    client, echo, monkeypatch, is_answered
):
    if not is_answered:
        monkeypatch.setattr(transport, "CLOSE_TIMEOUT_S", 0.05)
    client.sock.sendall(client.encrypt(b"close"))
    assert client.receive(6) == b"close"
    if is_answered:
        data = client.encrypt(b"fail")
        client.session.unwrap()
        client.sock.sendall(data + client.outgoing.read())
    echo.wait_for("closed" if is_answered else "TimeoutError")


def test_a_damaged_record_aborts_the_connection(client, echo):
    data = client.encrypt(b"a")
    client.sock.sendall(data[:-1] + bytes([data[-1] ^ 1]))
    echo.wait_for("SSLError")


def test_an_exception_of_the_protocol_is_reported_and_aborts_the_connection(client, echo):
    client.sock.sendall(client.encrypt(b"fail"))
    wait_until(lambda: len(echo.events) == 2, DEADLINE_S, "the connection is lost")
    assert echo.events[0] == "reported"


@pytest.mark.skipif(not shutil.which("openssl"), reason="needs the openssl command")
def test_a_client_that_asks_for_short_records_receives_everything(files, address):
    command = ["openssl", "s_client", "-quiet", "-maxfraglen", "512"]
    command += ["-connect", f"127.0.0.1:{address[1]}"]
    command += ["-cert", files.client.cert, "-key", files.client.key]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
    with subprocess.Popen(command, **pipes) as process:
        timer = threading.Timer(DEADLINE_S, process.kill)
        timer.start()
        process.stdin.write(b"x" * 40_000)
        process.stdin.flush()
        received = process.stdout.read(40_000)
        timer.cancel()
        process.kill()
    assert received == b"x" * 40_000
