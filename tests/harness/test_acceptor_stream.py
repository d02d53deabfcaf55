"""The proxy holds back the messages of a stream's accepting side, and nothing else."""

import pytest

from etcdpy.cluster.peers.frames import Frame, FrameDecoder, FrameEncoder, FrameKind
from tests.harness.acceptor_stream import AcceptorStream

pytestmark = pytest.mark.soak

SEED = 0x1234
HEAD = b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: etcdpy-peer\r\nX-Etcdpy-Stream: 1234\r\n\r\n"
MESSAGE = (FrameKind.MESSAGES, b"m" * 300)
PONG = (FrameKind.PONG, b"12345678")


def encode_frames(*frames: Frame) -> bytes:
    encoder = FrameEncoder(SEED ^ 0xFFFFFFFF)
    return b"".join(encoder.encode(kind, payload) + payload for kind, payload in frames)


def decode_frames(data: bytes) -> list[Frame]:
    decoder = FrameDecoder(SEED ^ 0xFFFFFFFF, frozenset(FrameKind), 1000)
    return decoder.feed(data)


def test_everything_passes_without_a_cut_however_it_is_chunked() -> None:
    stream = AcceptorStream()
    passed = b""
    data = HEAD + encode_frames(PONG, MESSAGE, PONG)
    for start in range(0, len(data), 7):
        passed += stream.take(data[start : start + 7])
    assert passed == data


def test_messages_are_held_until_they_are_released() -> None:
    stream = AcceptorStream()
    passed = stream.take(HEAD + encode_frames(PONG, MESSAGE, PONG), is_held=True)
    assert passed.startswith(HEAD)
    passed += stream.release()
    assert decode_frames(passed.removeprefix(HEAD)) == [PONG, PONG, MESSAGE]
    assert stream.release() == b""


def test_messages_are_counted() -> None:
    stream = AcceptorStream()
    stream.take(HEAD + encode_frames(PONG), is_held=True)
    assert stream.message_count == 0
    stream = AcceptorStream()
    stream.take(HEAD + encode_frames(MESSAGE, PONG, MESSAGE), is_held=True)
    assert stream.message_count == 2


@pytest.mark.parametrize("status", [b"HTTP/1.1 410 Gone", b"HTTP/1.1 101 X"])
def test_a_response_that_is_not_a_stream_passes(status: bytes) -> None:
    stream = AcceptorStream()
    data = status + b"\r\nContent-Length: 3\r\n\r\nabc"
    passed = stream.take(data[:20], is_held=True)
    assert passed + stream.take(data[20:], is_held=True) == data
