"""A fast reader for the responses that a client decodes on every call.

Unlike `wire.Reader`, it does not check the wire types of known fields, so it is not for requests.
"""

import re
from typing import Any, Final

from etcdpy.pb.field_numbers import RESPONSE_HEADER_REVISION
from etcdpy.pb.tags import RESPONSE_HEADER_CLUSTER_ID, RESPONSE_HEADER_MEMBER_ID
from etcdpy.pb.wire import LENGTH_DELIMITED, VARINT, MalformedError, Reader, read_varint

#: The integers and bytes of a message, by field number. Fields with default values are absent.
FieldValues = dict[int, Any]

_VARINT: Final = rb"[\x80-\xff]*[\x00-\x7f]"
_HEADER_IDS: Final = re.compile(
    RESPONSE_HEADER_CLUSTER_ID + _VARINT + RESPONSE_HEADER_MEMBER_ID + _VARINT
)


def read_fields(data: bytes, repeated: int = 0) -> FieldValues:
    """Return the last value of each field, and a list of all values for the field `repeated`.

    Raises: MalformedError.
    """
    values: FieldValues = {}
    items: list[bytes] = []
    at = 0
    end = len(data)
    while at + 1 < end:
        tag = data[at]
        number = data[at + 1]
        if tag & 0x85:  # a tag of several bytes, or a wire type that etcd does not use
            break
        at += 2
        if number >= 0x80:
            if at < end and data[at] < 0x80:  # two bytes hold the size of most values
                number = number - 0x80 + (data[at] << 7)
                at = at + 1
            elif at + 1 < end and data[at + 1] < 0x80:  # three bytes hold most revisions
                # Subtracting 0x4080 removes the continuation bits of the first two bytes.
                number = number - 0x4080 + (data[at] << 7) + (data[at + 1] << 14)
                at = at + 2
            else:
                number, at = read_varint(data, at - 1)
        if not tag & LENGTH_DELIMITED:
            # Bit 63 is the sign of an int64.
            values[tag >> 3] = (number - (1 << 64)) if number >> 63 else number
            continue
        if tag >> 3 == repeated:
            items.append(data[at : at + number])
        else:
            values[tag >> 3] = data[at : at + number]
        at += number
    if at > end:
        raise MalformedError("unexpected EOF")
    if at < end:
        _read_rest(Reader(data[at:], "response"), repeated, values, items)
    if repeated:
        values[repeated] = items
    return values


def read_revision(header: bytes) -> int:
    """Return the revision in a ResponseHeader. Raises: MalformedError."""
    # The IDs before it take up to 20 bytes, and decoding them would double the cost of a put.
    ids = _HEADER_IDS.match(header)
    ids_end = ids.end() if ids else 0
    revision: int = read_fields(header[ids_end:]).get(RESPONSE_HEADER_REVISION, 0)
    return revision


def _read_rest(reader: Reader, repeated: int, values: FieldValues, items: list[bytes]) -> None:
    while reader.next():
        if reader.field == repeated:
            items.append(reader.bytes("field"))
        elif reader.wire_type == LENGTH_DELIMITED:
            values[reader.field] = reader.bytes("field")
        elif reader.wire_type == VARINT:
            values[reader.field] = reader.number("field")
        else:
            reader.skip()
