"""Finds the first key of a serialized request without decoding the rest, for usage accounting.

The request has not been validated. The work is limited to a few fields at each of a few levels, and
anything unexpected gives an empty key.
"""

from enum import Enum
from typing import Final

from etcdpy.pb.field_numbers import (
    COMPARE_KEY,
    COMPARE_RANGE_END,
    REQUEST_OP_REQUEST_PUT,
    REQUEST_OP_REQUEST_RANGE,
    REQUEST_OP_REQUEST_TXN,
    TXN_REQUEST_COMPARE,
    TXN_REQUEST_FAILURE,
)
from etcdpy.pb.wire import LENGTH_DELIMITED, VARINT, MalformedError, read_varint

#: Clients send fields in ascending order, so the key is among the first few.
_FIELDS_MAX: Final = 8
#: How many levels of nested transactions are followed.
_DEPTH_MAX: Final = 4
#: Only the start of a key is copied.
KEY_BYTES_MAX: Final = 128

_NO_KEY: Final = (b"", False)
# The field numbers that `FirstKey` describes. No field has the number 0.
_NO_FIELD: Final = 0
_KEY_FIELD: Final = 1
_RANGE_END_FIELD: Final = 2


class FirstKey(Enum):
    """Where a request has its key."""

    KEY = 0  # field 1
    RANGE = 1  # field 1, with the end of the range in field 2
    NAME = 2  # field 1 names a lock or an election, whose keys are below it
    LEADER = 3  # field 1 is a LeaderKey, which starts with such a name
    WATCH = 4  # field 1 is a WatchCreateRequest, which starts like a RANGE
    TXN = 5


def find_first_key(place: FirstKey, message: bytes) -> tuple[bytes, bool]:
    """Return the start of a request's first key, and whether that key begins a range."""
    try:
        if place is FirstKey.TXN:
            return _find_in_txn(message)
        at = 0
        end = len(message)
        if place is FirstKey.LEADER or place is FirstKey.WATCH:
            # Descend into the nested message in field 1.
            _, at, end = _find_field(message, at, end, 1, 1)
        has_range = place is FirstKey.RANGE or place is FirstKey.WATCH
        end_field = _RANGE_END_FIELD if has_range else _NO_FIELD
        key, is_range = _read_key(message, at, end, _KEY_FIELD, end_field)
    except MalformedError:
        return _NO_KEY
    if key and (place is FirstKey.NAME or place is FirstKey.LEADER):
        return key + b"/", True
    return key, is_range


def _find_in_txn(message: bytes) -> tuple[bytes, bool]:
    """Return the key of the first comparison, or else of the first operation."""
    at = 0
    end = len(message)
    for _ in range(_DEPTH_MAX):
        number, at, end = _find_field(message, at, end, TXN_REQUEST_COMPARE, TXN_REQUEST_FAILURE)
        if number == TXN_REQUEST_COMPARE:
            return _read_key(message, at, end, COMPARE_KEY, COMPARE_RANGE_END)
        number, at, end = _find_field(
            message, at, end, REQUEST_OP_REQUEST_RANGE, REQUEST_OP_REQUEST_TXN
        )
        if number != REQUEST_OP_REQUEST_TXN:
            end_field = _NO_FIELD if number == REQUEST_OP_REQUEST_PUT else _RANGE_END_FIELD
            return _read_key(message, at, end, _KEY_FIELD, end_field)
    return _NO_KEY


def _read_key(message: bytes, at: int, end: int, key: int, range_end: int) -> tuple[bytes, bool]:
    """Return the field numbered `key`, and whether the one numbered `range_end` follows it."""
    _, begin, stop = _find_field(message, at, end, key, key)
    is_range = False
    if range_end and stop < end:
        _, other_begin, other_stop = _find_field(message, stop, end, range_end, range_end)
        is_range = other_begin < other_stop
    return message[begin : min(stop, begin + KEY_BYTES_MAX)], is_range


def _find_field(message: bytes, at: int, end: int, low: int, high: int) -> tuple[int, int, int]:
    """Return the number and extent of the first bytes field numbered from `low` to `high`.

    Without one, the number is 0 and the extent is empty. Raises: MalformedError.
    """
    for _ in range(_FIELDS_MAX):
        if at + 1 >= end:
            break
        tag = message[at]
        value = message[at + 1]
        if tag < 0x80 and value < 0x80:
            at += 2
        else:
            tag, at = read_varint(message, at)
            value, at = read_varint(message, at)
        wire_type = tag & 7
        if wire_type == LENGTH_DELIMITED and at + value <= end:
            if low <= tag >> 3 <= high:
                return tag >> 3, at, at + value
            at += value
        elif wire_type != VARINT:
            break
    return 0, end, end
