"""Decodes a protobuf message without its schema, as a tree keyed by field number.

The encoding does not say whether bytes are text or a message, so that is guessed. A wrong guess
changes how a value looks but hides none of it. The console's keys/field-tree.js has the same rules.
"""

import re
from typing import Final

from etcdpy.pb.wire import LENGTH_DELIMITED, VARINT, MalformedError, read_varint, varint

#: Deeper messages are left as bytes. Kubernetes' built-in types have about 12 levels.
DEPTH_MAX: Final = 32
#: Limits the time and memory for one value. A large Pod has about 2,000 fields.
FIELDS_MAX: Final = 50_000

_CONTROL: Final = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f]")
#: The sizes of the fixed-width wire types.
_WIDTHS: Final = {1: 8, 5: 4}
_WIRE_TYPES: Final = (VARINT, LENGTH_DELIMITED, *_WIDTHS)
_FIELD_NUMBER_MAX: Final = (1 << 29) - 1


class TooLargeError(Exception):
    """The message has more than `FIELDS_MAX` fields."""


def field_tree(data: bytes, skipped: int) -> dict[object, object]:
    """Return the fields except number `skipped`. A field that occurs repeatedly is a list.

    Raises: MalformedError, TooLargeError.
    """
    decoder = _Decoder()
    fields = [(number, value) for number, value in decoder.split(data) if number != skipped]
    return decoder.tree(fields, depth=1)


class _Decoder:
    def __init__(self) -> None:
        self._fields_left = FIELDS_MAX

    def split(self, data: bytes) -> list[tuple[int, int | bytes]]:
        """Return each field's number and value. Raises: MalformedError, TooLargeError.

        The numbers must be in order, as Kubernetes writes them. Few other bytes pass that test.
        """
        fields: list[tuple[int, int | bytes]] = []
        at = 0
        last = 1
        while at < len(data):
            self._fields_left -= 1
            if self._fields_left < 0:
                raise TooLargeError
            tag, at = _shortest_varint(data, at)
            number = tag >> 3
            wire_type = tag & 7
            if not last <= number <= _FIELD_NUMBER_MAX or wire_type not in _WIRE_TYPES:
                raise MalformedError("unexpected field")
            last = number
            if wire_type == VARINT:
                unsigned, at = _shortest_varint(data, at)
                is_negative = unsigned >= (1 << 63)
                fields.append((number, (unsigned - (1 << 64)) if is_negative else unsigned))
                continue
            if wire_type == LENGTH_DELIMITED:
                size, at = _shortest_varint(data, at)
            else:
                size = _WIDTHS[wire_type]
            if at + size > len(data):
                raise MalformedError("truncated field")
            part = data[at : at + size]
            at = at + size
            if wire_type == LENGTH_DELIMITED:
                fields.append((number, part))
            else:
                fields.append((number, int.from_bytes(part, "little")))
        return fields

    def tree(self, fields: list[tuple[int, int | bytes]], depth: int) -> dict[object, object]:
        values_by_number: dict[int, list[object]] = {}
        for number, value in fields:
            decoded = self._guess(value, depth) if isinstance(value, bytes) else value
            values_by_number.setdefault(number, []).append(decoded)
        return {
            number: values if len(values) > 1 else values[0]
            for number, values in values_by_number.items()
        }

    def _guess(self, data: bytes, depth: int) -> object:
        text = _maybe_text(data)
        # The tag of field 1 is a line feed, so a message that starts with it can look like text.
        if depth < DEPTH_MAX and (text is None or text.startswith("\n")):
            try:
                return self.tree(self.split(data), depth + 1)
            except MalformedError:
                pass
        return data if text is None else text


def _shortest_varint(data: bytes, at: int) -> tuple[int, int]:
    value, end = read_varint(data, at)
    if end - at > 1 and varint(value) != data[at:end]:
        raise MalformedError("padded varint")
    return value, end


def _maybe_text(data: bytes) -> str | None:
    try:
        text = data.decode()
    except UnicodeDecodeError:
        return None
    return None if _CONTROL.search(text) else text
