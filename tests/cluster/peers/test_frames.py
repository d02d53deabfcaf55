"""Frames can be split at any byte, and any other change to them is detected."""

import itertools

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdpy.base.errors import PeerError
from etcdpy.cluster.peers.frames import HEADER_BYTES, Frame, FrameDecoder, FrameEncoder, FrameKind

ALL = frozenset(FrameKind)
FRAMES = [
    (FrameKind.PING, b"12345678"),
    (FrameKind.MESSAGES, b""),
    (FrameKind.MESSAGES, bytes(range(256)) * 3),
    (FrameKind.GOODBYE, b"why"),
]


def encoded(seed: int = 7) -> bytes:
    encoder = FrameEncoder(seed)
    return b"".join(encoder.encode(kind, payload) + payload for kind, payload in FRAMES)


@given(st.lists(st.integers(0, len(encoded())), max_size=8))
def test_frames_are_decoded_however_they_are_split(cuts: list[int]) -> None:
    data = encoded()
    decoder = FrameDecoder(7, ALL, 1024)
    got: list[Frame] = []
    edges = [0, *sorted(cuts), len(data)]
    for low, high in itertools.pairwise(edges):
        got += decoder.feed(data[low:high])
    assert got == FRAMES
    assert decoder.is_between_frames


@given(st.integers(0, len(encoded()) - 1), st.integers(1, 255))
def test_no_damaged_byte_gets_through(position: int, flip: int) -> None:
    data = bytearray(encoded())
    data[position] ^= flip
    decoder = FrameDecoder(7, ALL, 1024)
    try:
        got = decoder.feed(bytes(data))
    except PeerError:
        return
    # A length that grew leaves the frame waiting for bytes that never come.
    assert not decoder.is_between_frames
    assert got == FRAMES[: len(got)]


@given(st.binary(min_size=HEADER_BYTES, max_size=200))
def test_random_bytes_are_not_frames(data: bytes) -> None:
    decoder = FrameDecoder(7, ALL, 1024)
    try:
        got = decoder.feed(data)
    except PeerError:
        return
    assert got == []


def test_a_frame_of_another_stream_is_rejected() -> None:
    with pytest.raises(PeerError, match="checksum"):
        FrameDecoder(8, ALL, 1024).feed(encoded(7))


def test_reordered_frames_are_rejected() -> None:
    encoder = FrameEncoder(7)
    first = encoder.encode(FrameKind.PING, b"a") + b"a"
    second = encoder.encode(FrameKind.PING, b"b") + b"b"
    with pytest.raises(PeerError, match="checksum"):
        FrameDecoder(7, ALL, 1024).feed(second + first)


def test_an_excessive_length_is_rejected_before_the_payload_arrives() -> None:
    head = FrameEncoder(7).encode(FrameKind.MESSAGES, bytes(1025))
    with pytest.raises(PeerError, match="1025 bytes exceeds the limit of 1024"):
        FrameDecoder(7, ALL, 1024).feed(head)
