"""Readers and writers for the protobuf wire format.

This module follows etcd's decoder, which is stricter than the protobuf library: a known field with
the wrong wire type is an error, not an unknown field. The error texts are copied from etcd, and
clients see them.
Source: spec/v3/rpc.md section 3.
"""

from typing import Final

VARINT: Final = 0
_FIXED64: Final = 1
LENGTH_DELIMITED: Final = 2
_GROUP: Final = 3
_GROUP_END: Final = 4
_FIXED32: Final = 5

_BYTES: Final = [bytes((byte,)) for byte in range(256)]
#: For each seven-bit value, the byte with the continuation bit set.
_CONTINUED: Final = _BYTES[0x80:]
_TWO_63: Final = 1 << 63
_TWO_64: Final = 1 << 64
_FIELD_MAX: Final = (1 << 31) - 1


class MalformedError(ValueError):
    """The bytes are not a valid message. The text is the one that etcd sends to its clients."""


class Reader:
    """Iterates over the fields of a message. After each `next`, read the field or `skip` it.

    `is_canonical` stays true while all fields are known and in ascending order, and only repeated
    fields occur more than once. Every release that knows the fields decodes such a message in the
    same way.
    """

    __slots__ = ("_at", "_data", "_end", "_kind", "_name", "_repeated_max", "field", "is_canonical")

    def __init__(self, data: bytes, name: str, repeated_max: int = 0) -> None:
        """`name` names the message in errors. Fields numbered up to `repeated_max` may repeat."""
        self._data = data
        self._at = 0
        self._end = len(data)
        self._kind = 0
        self.field = 0
        self.is_canonical = True
        self._name = name
        self._repeated_max = repeated_max

    @property
    def wire_type(self) -> int:
        """The encoding of the current field, such as VARINT or LENGTH_DELIMITED."""
        return self._kind

    def next(self) -> bool:
        """Advance to the next field, or return False at the end. Raises: MalformedError."""
        at = self._at
        if at >= self._end:
            return False
        tag = self._data[at]
        field = tag >> 3
        kind = tag & 7
        # The usual case: a one-byte tag, in ascending order or of a repeated field.
        is_in_order = self.field < field or 0 < self.field == field <= self._repeated_max
        if is_in_order and field < 16 and kind != _GROUP_END:
            self._at = at + 1
            self._kind = kind
            self.field = field
            return True
        tag = self._varint()
        field = (tag >> 3) & 0xFFFF_FFFF
        self._kind = tag & 7
        if self._kind == _GROUP_END:
            raise MalformedError(f"proto: {self._name}: wiretype end group for non-group")
        if not 0 < field <= _FIELD_MAX:
            raise MalformedError(f"proto: {self._name}: illegal tag {field} (wire type {tag})")
        # The field is out of order, or occurs again although it is not a repeated field.
        if field <= self.field and (field < self.field or field > self._repeated_max):
            self.is_canonical = False
        self.field = field
        return True

    def bytes(self, name: str) -> bytes:
        """Return the content of a length-delimited field. `name` names the field in errors."""
        if self._kind != LENGTH_DELIMITED:
            raise self._wrong_type(name)
        size = self._varint()
        begin = self._at
        self._at = begin + size
        if self._at > self._end:
            raise _truncated()
        return self._data[begin : self._at]

    def number(self, name: str) -> int:
        """Return the field as an int64."""
        if self._kind != VARINT:
            raise self._wrong_type(name)
        number = self._varint()
        return number - _TWO_64 if number >= _TWO_63 else number

    def flag(self, name: str) -> bool:
        """Return the field as a bool."""
        if self._kind != VARINT:
            raise self._wrong_type(name)
        return self._varint() != 0

    def skip(self) -> None:
        """Skip an unknown field, which makes the message non-canonical."""
        self.is_canonical = False
        kind = self._kind
        depth = 0
        while True:
            if kind == VARINT:
                self._varint()
            elif kind == LENGTH_DELIMITED:
                size = self._varint()
                self._at += size
            elif kind == _FIXED64:
                self._at += 8
            elif kind == _FIXED32:
                self._at += 4
            elif kind == _GROUP:
                depth += 1
            elif kind == _GROUP_END:
                depth -= 1  # ends the skipped group or a nested one
            else:
                raise MalformedError(f"proto: illegal wireType {kind}")
            if self._at > self._end:
                raise _truncated()
            if depth == 0:
                return
            kind = self._varint() & 7

    def _wrong_type(self, name: str) -> MalformedError:
        return MalformedError(f"proto: wrong wireType = {self._kind} for field {name}")

    def _varint(self) -> int:
        data = self._data
        at = self._at
        if at < self._end and data[at] < 0x80:  # the usual case
            self._at = at + 1
            return data[at]
        if at + 1 < self._end and data[at + 1] < 0x80:  # two bytes hold the size of most values
            self._at = at + 2
            return data[at] - 0x80 + data[at + 1] * 0x80
        value, self._at = read_varint(data, at)
        return value


def _truncated() -> MalformedError:
    return MalformedError("unexpected EOF")


def read_varint(data: bytes, at: int) -> tuple[int, int]:
    """Return the varint at offset `at`, and the offset after it. Raises: MalformedError."""
    try:
        value = data[at]
        if value < 0x80:
            return value, at + 1
        byte = data[at + 1]
        if byte < 0x80:
            return value - 0x80 + byte * 0x80, at + 2
        # Subtracting 1 from a byte removes the continuation bit of the byte before it.
        value += (byte - 1) * 0x80
        byte = data[at + 2]
        if byte < 0x80:  # nearly all sizes and most revisions end here at the latest
            return value + (byte - 1) * 0x4000, at + 3
        value += (byte - 1) * 0x4000
        for count in range(3, 10):
            byte = data[at + count]
            value += (byte - 1) << (7 * count)
            if byte < 0x80:
                # Only the tenth byte can take the value beyond 64 bits.
                return (value if count < 9 else value % _TWO_64), at + count + 1
    except IndexError:
        raise _truncated() from None
    raise MalformedError("proto: integer overflow")


def varint(value: int) -> bytes:
    """Encode a number as a varint. Negative numbers take ten bytes."""
    if value < 0x80:
        return _BYTES[value] if value >= 0 else varint(value + _TWO_64)
    if value < 0x4000:
        return _CONTINUED[value & 0x7F] + _BYTES[value >> 7]
    if value < 0x20_0000:
        return _CONTINUED[value & 0x7F] + _CONTINUED[(value >> 7) & 0x7F] + _BYTES[value >> 14]
    # Spread the lowest 28 bits over four bytes, seven in each, and then set the continuation bits.
    low = value & 0xFFF_FFFF
    spread = (
        (low & 0x7F) | ((low << 1) & 0x7F00) | ((low << 2) & 0x7F_0000) | ((low << 3) & 0x7F00_0000)
    )
    if value == low:
        return (spread | 0x80_8080).to_bytes(4, "little")
    return (spread | 0x8080_8080).to_bytes(4, "little") + varint(value >> 28)


def length_delimited(tag: bytes, data: bytes) -> bytes:
    """Encode a length-delimited field, even if it is empty."""
    return b"".join((tag, varint(len(data)), data))


def bytes_field(tag: bytes, data: bytes) -> bytes:
    """Encode a bytes field, or return nothing if it is empty."""
    return length_delimited(tag, data) if data else b""


def number_field(tag: bytes, number: int) -> bytes:
    """Encode a varint field, or return nothing if it is zero."""
    return tag + varint(number) if number else b""


def tag_of(number: int, wire_type: int) -> bytes:
    """Return the encoded tag of a field whose number is only known at run time."""
    return varint((number << 3) | wire_type)


def to_int32(number: int) -> int:
    """Truncate an int64 to an int32, as Go does when it decodes an enum."""
    number &= 0xFFFF_FFFF
    return number - (1 << 32) if number >> 31 else number


def find_field(data: bytearray, at: int) -> tuple[int, int, int]:
    """Return the number of the field at offset `at`, and the offsets of its content.

    The message must be one that this server encoded: it is not validated.
    """
    tag, begin = _read_trusted_varint(data, at)
    value, end = _read_trusted_varint(data, begin)
    if tag & 7 == VARINT:
        return tag >> 3, begin, end
    assert tag & 7 == LENGTH_DELIMITED  # the API has no fixed-width numbers
    return tag >> 3, end, end + value


def _read_trusted_varint(data: bytearray, at: int) -> tuple[int, int]:
    """Return the number at offset `at`, and the offset after it."""
    value = shift = 0
    while (byte := data[at]) >= 0x80:
        value |= (byte & 0x7F) << shift
        shift += 7
        at += 1
    return value | (byte << shift), at + 1
