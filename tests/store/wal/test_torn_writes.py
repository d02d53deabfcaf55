"""Whatever a crash can leave of the last frame is a torn write, and other changes are damage."""

from collections.abc import Iterator
from itertools import pairwise, product
from random import Random

import pytest

from etcdpy.store.damage import DamagedStoreError
from etcdpy.store.wal.durable_end import UNKNOWN_END
from etcdpy.store.wal.record import BATCH, FRAME_HEADER_BYTES, SegmentLink, encode_frame
from etcdpy.store.wal.segments import check_end, read_tail
from tests.store.helpers import SECTOR_BYTES

SALT = b"saltSALT"
#: As every v2 write, this body ends with two zeros.
V2_BODY = b"v" * 30 + b"\xc0\0\0"


def frame_at(offset: int, body: bytes) -> bytes:
    return encode_frame(SALT, BATCH, offset, body)[0]


def is_rejected(offset: int, remains: bytes) -> bool:
    """Return whether a log is rejected that has `remains` after its last valid frame."""
    tail = read_tail("log", bytes(offset) + remains, SALT, SegmentLink(1, offset, 0))
    try:
        check_end("log", tail, UNKNOWN_END)
    except DamagedStoreError:
        return True
    return False


def flipped(frame: bytes, bit: int) -> bytes:
    damaged = bytearray(frame)
    damaged[bit // 8] ^= 1 << (bit % 8)
    return bytes(damaged)


def after_power_cuts(offset: int, written: bytes) -> Iterator[bytes]:
    """Yield what remains of a write for each subset of its sectors that reaches the disk."""
    first_border = SECTOR_BYTES - offset % SECTOR_BYTES
    borders = (0, *range(first_border, len(written), SECTOR_BYTES), len(written))
    parts = [written[low:high] for low, high in pairwise(borders)]
    for choice in product(*((part, bytes(len(part))) for part in parts)):
        yield b"".join(choice)


@pytest.mark.parametrize(
    "body", [V2_BODY, bytes(9) + b"\1", b"\1" + bytes(9)], ids=["v2", "late bit", "early bit"]
)
def test_a_write_that_is_cut_at_any_byte_and_loses_any_sector_is_torn(body: bytes) -> None:
    size = FRAME_HEADER_BYTES + len(body)
    for offset in range(SECTOR_BYTES - size, SECTOR_BYTES + 1):  # the border is at each byte
        frame = frame_at(offset, body)
        for cut in range(size + 1):
            for remains in after_power_cuts(offset, frame[:cut]):
                assert not is_rejected(offset, remains), (offset, remains)
                assert not is_rejected(offset, remains.ljust(size + 9, b"\0")), (offset, remains)


def test_a_long_write_that_loses_any_sectors_is_torn() -> None:
    random = Random(1)
    for offset in range(SECTOR_BYTES - FRAME_HEADER_BYTES - 1, SECTOR_BYTES + 1):
        frame = frame_at(offset, random.randbytes(random.randrange(1500, 2100)))
        for cut in (len(frame), random.randrange(len(frame))):
            for remains in after_power_cuts(offset, frame[:cut]):
                assert not is_rejected(offset, remains + bytes(3000)), (offset, cut)


@pytest.mark.slow
@pytest.mark.parametrize("zeros", [b"", bytes(600)], ids=["at the file's end", "over zeros"])
@pytest.mark.parametrize(
    "body", [V2_BODY, b"v" * 30, b"v" + bytes(40) + b"v"], ids=["v2", "text", "zeros"]
)
def test_every_flipped_bit_is_damage(body: bytes, zeros: bytes) -> None:
    size = FRAME_HEADER_BYTES + len(body)
    # The last offset leaves only the final two bytes in the second sector.
    for offset in (100, SECTOR_BYTES - 10, SECTOR_BYTES - size + 2):
        frame = frame_at(offset, body)
        for bit in range(8 * size):
            assert is_rejected(offset, flipped(frame, bit) + zeros), (offset, bit)


@pytest.mark.parametrize(
    "body", [b"v" + bytes(2 * SECTOR_BYTES) + b"v", b"v" + bytes(4)], ids=["sector", "end"]
)
def test_damage_is_not_found_beside_zeros_that_a_crash_can_leave(body: bytes) -> None:
    assert not is_rejected(100, flipped(frame_at(100, body), 8 * FRAME_HEADER_BYTES))


def test_stray_bytes_without_a_frame_header_are_no_damage() -> None:
    assert not is_rejected(100, Random(1).randbytes(2000))
