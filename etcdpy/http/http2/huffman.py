"""The decoder for HPACK's Huffman-coded strings.

The code is canonical, so the code lengths define it completely. Nearly all header text uses codes
of up to eight bits, which are decoded with one table lookup.

Source: RFC 7541 section 5.2 and appendix B.
"""

from typing import Final

_SHORT_BITS: Final = 8
#: The code length in bits of each byte value.
_SIZES: Final = bytes.fromhex(
    "0d171c1c1c1c1c1c1c181e1c1c1e1c1c1c1c1c1c1c1c1e1c1c1c1c1c1c1c1c1c"
    "060a0a0c0d06080b0a0a080b080606060505050606060606060607080f060c0a"
    "0d06070707070707070707070707070707070707070707070807080d130d0e06"
    "0f05060506050606060507070606060506070605050607070707070f0b0e0d1c"
    "1416141416161617161717171717181718181617181717171715161716171718"
    "1615141616171715171616181516171715151615171617171416161617161617"
    "1a1a1413161716191a1a1a1b1b1a181913151a1b1b1a1b1815151a1a1c1b1b1b"
    "14181415161515171616191918181a171a1b1a1a1b1b1b1b1b1c1b1b1b1b1b1a"
)


def _codes() -> dict[int, tuple[int, int]]:
    """Return the code and the code length of each byte value."""
    codes = {}
    code = 0
    last_size = 0
    for size, symbol in sorted(zip(_SIZES, range(256), strict=True)):
        code <<= size - last_size
        codes[symbol] = (code, size)
        code = code + 1
        last_size = size
    return codes


def _short_table(codes: dict[int, tuple[int, int]]) -> list[int]:
    """Map each 8-bit prefix to `symbol << 8 | length`, or to 0 if the code is longer."""
    table = [0] * (1 << _SHORT_BITS)
    for symbol, (code, size) in codes.items():
        spare = _SHORT_BITS - size
        if spare >= 0:
            for rest in range(1 << spare):
                table[(code << spare) | rest] = (symbol << 8) | size
    return table


_CODES: Final = _codes()
_SHORT: Final[list[int]] = _short_table(_CODES)
_LONG: Final[dict[int, int]] = {  # keyed by the code with a leading 1 bit, which marks its length
    (1 << size) | code: symbol for symbol, (code, size) in _CODES.items() if size > _SHORT_BITS
}
_LONG_BITS_MAX: Final = max(size for _, size in _CODES.values())


def decompress(data: bytes) -> bytes:
    """Decode a Huffman-coded string. Raises: ValueError."""
    text = bytearray()
    bits = count = 0  # the bits not yet decoded, and their number
    for byte in data:
        bits = (bits << 8) | byte
        count += 8
        while count >= _SHORT_BITS:
            symbol_and_size = _SHORT[bits >> (count - _SHORT_BITS)]
            if symbol_and_size:
                count -= symbol_and_size & 0xFF
                text.append(symbol_and_size >> 8)
            else:
                size = _long_size(bits, count)
                if not size:
                    break
                count -= size
                text.append(_LONG[(1 << size) | (bits >> count)])
            bits &= (1 << count) - 1
    while 0 < count < _SHORT_BITS:  # the last short codes, then padding of 1 bits
        spare = _SHORT_BITS - count
        padding = (1 << spare) - 1
        symbol_and_size = _SHORT[(bits << spare) | padding]
        if not symbol_and_size or (symbol_and_size & 0xFF) > count:
            break
        count -= symbol_and_size & 0xFF
        text.append(symbol_and_size >> 8)
        bits &= (1 << count) - 1
    if count >= _SHORT_BITS or bits != (1 << count) - 1:
        raise ValueError("malformed Huffman code")
    return bytes(text)


def _long_size(bits: int, count: int) -> int:
    """Return the length of the long code at the start of `bits`, or 0 if it is incomplete.

    Raises: ValueError for an invalid code.
    """
    for size in range(_SHORT_BITS + 1, min(count, _LONG_BITS_MAX) + 1):
        code = bits >> (count - size)
        if ((1 << size) | code) in _LONG:
            return size
    if count >= _LONG_BITS_MAX:
        raise ValueError("invalid Huffman code")
    return 0
