"""The WAL's record format: written records are read back, and any other bytes are rejected."""

from typing import Any

import msgpack
import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdpy.base.errors import FatalError
from etcdpy.store.wal.record import (
    BATCH,
    DECODE_ERRORS,
    FILE_HEADER,
    FORMAT_VERSION,
    FRAME_HEADER_BYTES,
    SEGMENT_MAGIC,
    SegmentHeader,
    SegmentLink,
    check_ints,
    decode_batch,
    decode_install,
    decode_segment_header,
    encode_frame,
    encode_segment_header,
    find_frame,
    find_next_frame_header,
    header_crc,
)

SALT = b"saltsalt"
HEAD = SegmentHeader(3, SALT, b"store", b"meta", SegmentLink(2, 100, 7), 9, 2, (2, 1, 8))
entries_strategy = st.lists(
    st.tuples(
        st.integers(0, 2**64 - 1),
        st.integers(0, 2**64 - 1),
        st.integers(0, 255),
        st.binary(max_size=50),
    ).map(tuple)
)


@given(entries_strategy, st.none() | st.tuples(*[st.integers(0, 2**64 - 1)] * 3))
def test_a_batch_is_read_back(
    entries: list[tuple[int, int, int, bytes]], hard_state: tuple[int, int, int] | None
) -> None:
    data, crc = encode_frame(SALT, BATCH, 0, msgpack.packb((hard_state, entries)))
    frame = find_frame(data, 0, SALT)
    assert frame is not None
    assert (frame.kind, frame.end, frame.crc) == (BATCH, len(data), crc)
    assert decode_batch(data, frame) == (hard_state, tuple(entries))


@given(st.binary(max_size=200))
def test_random_bytes_are_not_a_frame(data: bytes) -> None:
    assert find_frame(data, 0, SALT) is None
    assert find_frame(SALT + data, 0, SALT) is None


def test_a_frame_is_valid_only_at_its_own_offset() -> None:
    data, _ = encode_frame(SALT, BATCH, 8, b"body")
    assert find_frame(bytes(8) + data, 8, SALT) is not None
    assert find_frame(bytes(9) + data, 9, SALT) is None
    assert find_frame(bytes(8) + data, 8, b"another!") is None


def test_a_later_header_counts_only_at_its_recorded_offset() -> None:
    stale, _ = encode_frame(SALT, BATCH, 3, b"body")
    real, _ = encode_frame(SALT, BATCH, 10 + len(stale), b"body")
    assert find_next_frame_header(bytes(10) + stale + real, 0, SALT) == 10 + len(stale)
    assert find_next_frame_header(bytes(10) + stale, 0, SALT) is None
    assert find_next_frame_header(bytes(10) + stale + SALT, 0, SALT) is None


def test_a_segment_header_is_read_back() -> None:
    data = encode_segment_header(HEAD)
    head, link = decode_segment_header(data + b"frames", "path")
    assert head == HEAD
    assert link.end == len(data)


def test_an_unknown_version_is_named_in_the_error() -> None:
    body = encode_segment_header(HEAD)[FILE_HEADER.size :]
    version = FORMAT_VERSION + 1
    data = FILE_HEADER.pack(SEGMENT_MAGIC, version, len(body), header_crc(version, body)) + body
    with pytest.raises(FatalError, match=r"^/p: unknown format version 2 at offset 8: "):
        decode_segment_header(data, "/p")


@pytest.mark.parametrize(
    "changed",
    [
        {"salt": 7},
        {"sequence": -1},
        {"sequence": True},
        {"previous": (1, 2)},
        {"last_term": "x"},
        {"hard_state": (1, 2, 10)},
    ],
)
def test_an_intact_but_invalid_header_is_rejected(changed: dict[str, Any]) -> None:
    with pytest.raises(FatalError, match=r"^/p: the segment's header at offset 0 is malformed"):
        decode_segment_header(encode_segment_header(HEAD._replace(**changed)), "/p")


@pytest.mark.parametrize("length", range(20))
def test_a_truncated_header_is_rejected(length: int) -> None:
    with pytest.raises(FatalError, match="its header is damaged at offset 0"):
        decode_segment_header(encode_segment_header(HEAD)[:length], "/p")


def decode_body(body: bytes, decode: object = decode_batch) -> object:
    data, _ = encode_frame(SALT, BATCH, 0, body)
    frame = find_frame(data, 0, SALT)
    assert frame is not None
    assert callable(decode)
    return decode(data, frame)


@pytest.mark.parametrize(
    "value",
    [
        None,
        (None,),
        (None, None),
        (None, [(1, 2, 3)]),
        (None, [(1, 2, 3, "text")]),
        (None, [(1, True, 0, b"")]),
        ((1, 2), []),
        ((1, -2, 3), []),
        ("abc", []),
    ],
)
def test_an_intact_frame_that_is_not_a_batch_raises_the_expected_error(value: object) -> None:
    with pytest.raises(DECODE_ERRORS):
        decode_body(msgpack.packb(value))


@pytest.mark.parametrize("body", [b"", b"\xc1", b"\x92\xc0", b"\x92\xc0\x90\x00"])
def test_an_intact_frame_that_is_not_msgpack_raises_the_expected_error(body: bytes) -> None:
    with pytest.raises(DECODE_ERRORS):
        decode_body(body)


def test_an_install_record_is_read_back() -> None:
    assert decode_body(msgpack.packb(((1, 2, 3), 3, 1)), decode_install) == ((1, 2, 3), 3, 1)


def test_numbers_must_be_non_negative_integers() -> None:
    check_ints(0, 2**64)
    with pytest.raises(TypeError):
        check_ints(1, 1.5)
    with pytest.raises(ValueError, match="negative"):
        check_ints(-1)


def test_a_frame_header_has_the_declared_length() -> None:
    assert len(encode_frame(SALT, BATCH, 0, b"")[0]) == FRAME_HEADER_BYTES
