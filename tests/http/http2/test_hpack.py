"""Our HPACK codec agrees with the hpack package in both directions."""

import contextlib
import random

import hpack
import pytest
from hpack.huffman_table import decode_huffman

from etcdpy.http.http2.frames import Http2ConnectionError
from etcdpy.http.http2.hpack import HpackDecoder, encode_string, literal
from etcdpy.http.http2.huffman import decompress

NAMES = [b":path", b":method", b"content-type", b"grpc-timeout", b"token", b"x-bin"]


def text_of(rng: random.Random) -> bytes:
    if rng.random() < 0.5:
        return rng.randbytes(rng.randrange(30))
    return bytes(rng.choices(b"abcdefghijkl0123456789/-{}\\ \0\xff", k=rng.randrange(300)))


def test_we_decode_what_the_library_encodes() -> None:
    rng = random.Random(7)
    for _ in range(8):
        encoder = hpack.Encoder()
        reader = HpackDecoder()
        for _ in range(40):
            fields = [(rng.choice(NAMES), text_of(rng)) for _ in range(rng.randrange(9))]
            if rng.random() < 0.1:
                encoder.header_table_size = rng.choice([0, 100, 1000, 4096])
            marked = [(*field, rng.random() < 0.2) for field in fields]
            block = encoder.encode(marked, huffman=rng.random() < 0.7)
            assert reader.read(block) == fields


def test_the_library_decodes_what_we_encode() -> None:
    for size in (0, 126, 127, 128, 300, 20_000):
        block = literal(b"name", b"v" * size) + literal(b"n" * size, b"")
        assert hpack.Decoder().decode(block, raw=True) == [
            (b"name", b"v" * size),
            (b"n" * size, b""),
        ]
        assert HpackDecoder().read(b"\x00" + encode_string(b"a") + encode_string(b"v" * size)) == [
            (b"a", b"v" * size)
        ]


def test_random_huffman_codes_decode_alike_or_are_rejected() -> None:
    rng = random.Random(7)
    for _ in range(5_000):
        data = rng.randbytes(rng.randrange(1, 8))
        try:
            expected = decode_huffman(data)
        except hpack.HPACKDecodingError:
            expected = None
        if expected is None:
            with pytest.raises(ValueError, match="Huffman"):
                decompress(data)
        else:
            assert decompress(data) == expected


def test_random_blocks_are_decoded_or_rejected() -> None:
    rng = random.Random(7)
    for _ in range(5_000):
        reader = HpackDecoder()
        with contextlib.suppress(Http2ConnectionError):
            reader.read(rng.randbytes(rng.randrange(40)))
