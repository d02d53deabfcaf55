"""Works backwards from a CRC: to a flipped bit, or to the 32 bits that produced it."""

import zlib
from collections.abc import Callable
from typing import Final

_BITS: Final = 32
_CRC32_POLYNOMIAL: Final = 0xEDB88320


def undo_flip(data: bytes, checksum: int) -> bytes | None:
    """Return what had the CRC-32 `checksum`, if at most one bit of it or of `data` has flipped.

    Other damage passes for one bit about `8 * len(data)` times in 2**32, so this suits only small
    data whose result is checked in another way too.
    """
    difference = zlib.crc32(data) ^ checksum
    if difference.bit_count() <= 1:  # the data is intact
        return data
    # `effect` is how flipping one bit of the data changes the checksum. Try the last bit first.
    effect = 1
    for bit in range(8 * len(data) - 1, -1, -1):
        effect = (effect >> 1) ^ (_CRC32_POLYNOMIAL if effect & 1 else 0)
        if effect == difference:
            corrected = bytearray(data)
            corrected[bit // 8] ^= 1 << (bit % 8)
            return bytes(corrected)
    return None


class Inverse:
    """Inverts a CRC as a function of its initial value, or of four consecutive bytes."""

    def __init__(self, function: Callable[[int], int]) -> None:
        # A CRC is linear, so Gaussian elimination finds the input that flips each output bit.
        origin = function(0)
        # A row has an input in its upper half, and the output bits that it flips in its lower half.
        rows = [(function(1 << bit) ^ origin) | (1 << (_BITS + bit)) for bit in range(_BITS)]
        for bit in range(_BITS):
            pivot = next(at for at in range(bit, _BITS) if (rows[at] >> bit) & 1)
            rows[bit], rows[pivot] = rows[pivot], rows[bit]
            for at in range(_BITS):
                if at != bit and (rows[at] >> bit) & 1:
                    rows[at] ^= rows[bit]
        self._inputs = [row >> _BITS for row in rows]

    def solve(self, difference: int) -> int:
        """Return the input whose result differs from that of 0 in the bits of `difference`."""
        result = 0
        for bit in range(_BITS):
            if (difference >> bit) & 1:
                result ^= self._inputs[bit]
        return result
