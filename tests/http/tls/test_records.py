"""A TLS session delivers every byte, however its records are split, and detects tampering."""

import contextlib
import random
import shutil
import ssl
import subprocess

import pytest

from etcdpy.http.tls.contexts import ServerTls
from etcdpy.http.tls.settings import TlsSettings
from etcdpy.http.tls.transport import RECORD_BYTES_MAX
from tests.harness.secure import Files
from tests.http.server import ServerThread


class Wire:
    """A client of Python's `ssl` and a session of ours, connected through memory."""

    def __init__(self, files, version):
        self.incoming, self.outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.sent = ssl.MemoryBIO()
        paths = map(str, (files.server.cert, files.server.key, files.authority.path))
        context = ServerTls(TlsSettings(*paths)).context()
        self.session = context.wrap_bio(self.incoming, self.outgoing, server_side=True)
        context = files.context()
        context.maximum_version = version
        self.client = context.wrap_bio(self.outgoing, self.sent, server_hostname="localhost")

    def shake_hands(self, early=b""):
        """`early` is sent as soon as the client can: in TLS 1.3, together with its Finished."""
        for _ in range(3):
            with contextlib.suppress(ssl.SSLWantReadError):
                self.client.do_handshake()
                if early:
                    early = early[self.client.write(early) :]
            self.incoming.write(self.sent.read())
            with contextlib.suppress(ssl.SSLWantReadError):
                self.session.do_handshake()

    def deliver(self, data=b"", size=1 << 18):
        """Return what the session reads when it is called as uvloop calls it. None marks EOF."""
        self.incoming.write(data)
        pieces = []
        with contextlib.suppress(ssl.SSLWantReadError):
            while (self.incoming.pending or self.session.pending()) and None not in pieces:
                pieces.append(self.session.read(size) or None)
        return pieces


@pytest.fixture(params=[ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def wire(request, tmp_path, implementation):
    return Wire(Files.make(tmp_path), request.param)


def test_a_request_that_arrives_with_the_handshake_is_read(wire):
    wire.shake_hands(b"early")
    assert wire.deliver() == [b"early"]


def test_each_record_is_read_as_soon_as_it_is_whole(wire):
    wire.shake_hands()
    draw = random.Random(0)
    for _ in range(100):
        sizes = draw.choices((1, 3, 100, RECORD_BYTES_MAX, RECORD_BYTES_MAX + 1), k=3)
        messages = [draw.randbytes(size) for size in sizes[: draw.randint(1, 3)]]
        for message in messages:
            wire.client.write(message)
        pieces = []
        while data := wire.sent.read(draw.choice((1, 4, 5, 23, 122, 9000, -1))):
            pieces += wire.deliver(data, draw.choice((1000, 1 << 18)))
        assert b"".join(pieces) == b"".join(messages)


@pytest.mark.parametrize("size", [1, RECORD_BYTES_MAX, RECORD_BYTES_MAX + 1, 1_000_000])
def test_all_that_is_written_is_sent_at_once(wire, size):
    wire.shake_hands()
    message = random.Random(0).randbytes(size)
    received = b""
    assert wire.session.write(memoryview(message)) == size
    while len(received) < size:
        received += wire.client.read(size)
    assert received == message


def test_the_end_of_the_connection_comes_after_its_last_bytes(wire):
    wire.shake_hands()
    wire.client.write(b"last")
    with contextlib.suppress(ssl.SSLWantReadError):
        wire.client.unwrap()
    assert wire.deliver(wire.sent.read()) == [b"last", None]
    wire.session.unwrap()
    wire.client.unwrap()


@pytest.mark.parametrize("fault", ["type", "content", "tag", "replayed", "dropped", "plain close"])
def test_a_record_that_was_tampered_with_ends_the_connection(wire, fault):
    wire.shake_hands()
    first, second, third = (wire.client.write(b"request") and wire.sent.read() for _ in range(3))
    assert wire.deliver(first) == [b"request"]
    wrong = {
        "type": b"\x16" + second[1:],
        "content": second[:14] + bytes([second[14] ^ 1]) + second[15:],
        "tag": second[:-1] + bytes([second[-1] ^ 1]),
        "replayed": first,
        "dropped": third,
        "plain close": bytes.fromhex("15 0303 0002 0100"),
    }
    for record in (wrong[fault], second):
        with pytest.raises(ssl.SSLError):
            wire.deliver(record)


@pytest.mark.parametrize("implementation", ["pyOpenSSL"], indirect=True)
def test_nothing_is_read_or_written_before_the_handshake_has_succeeded(wire):
    with pytest.raises(ssl.SSLError, match="not complete"):
        wire.session.write(b"secret")
    with pytest.raises(ssl.SSLError, match="not complete"):
        wire.session.read(1)


@pytest.mark.skipif(not shutil.which("openssl"), reason="needs the openssl command")
def test_a_client_that_negotiates_small_records_gets_them(tmp_path):
    files = Files.make(tmp_path)
    paths = map(str, (files.server.cert, files.server.key, files.authority.path))
    value = "v" * 3000
    request = f"PUT /v2/keys/a?value={value} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"
    with ServerThread(tls=ServerTls(TlsSettings(*paths))) as server:
        words = ["openssl", "s_client", "-quiet", "-tls1_3", "-maxfraglen", "512"]
        words += ["-cert", files.client.cert, "-key", files.client.key, f"127.0.0.1:{server.port}"]
        done = subprocess.run(words, input=request, text=True, capture_output=True, check=True)
    assert value in done.stdout
