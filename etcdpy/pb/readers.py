"""The requests of the KV service, and renewals of leases, read by hand: they are what is hot.

All other messages are protobuf's, and so is the check of this file in the tests.  It takes what a
client may send: fields in any order, repeated, unknown; of several values of one field the last
counts, and so it does of the kinds of an operation.
"""

from typing import Final

from etcdpy.pb.requests import (
    CompactionRequest,
    Compare,
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    Request,
    TxnRequest,
)
from etcdpy.pb.wire import MalformedError, Reader, number_field

#: So deep may transactions lie in each other.  Each level uses up one of `--max-txn-ops`, 128.
NESTING_MAX: Final = 128

# Of a RangeRequest.
_KEY_TAG: Final = 0x0A
_SERIALIZABLE: Final = number_field(b"\x38", 1)


class NestingError(MalformedError):
    """A transaction in a transaction, too often; to clients that is too many operations."""


def read_put(data: bytes) -> PutRequest:
    """Return a PutRequest.  Raises: MalformedError."""
    request, reader = PutRequest(), Reader(data, "PutRequest")
    while reader.next():
        field = reader.field
        if field == 1:
            request.key = reader.bytes("Key")
        elif field == 2:
            request.value = reader.bytes("Value")
        elif field == 3:
            request.lease = reader.number("Lease")
        elif field == 4:
            request.prev_kv = reader.flag("PrevKv")
        elif field == 5:
            request.ignore_value = reader.flag("IgnoreValue")
        elif field == 6:
            request.ignore_lease = reader.flag("IgnoreLease")
        else:
            reader.skip()
    request.is_canonical = reader.is_canonical
    return request


def read_range(data: bytes) -> RangeRequest:
    """Return a RangeRequest.  Raises: MalformedError."""
    if len(data) > 1 and data[0] == _KEY_TAG and data[1] < 0x80:
        end = 2 + data[1]
        is_serializable = data[end:] == _SERIALIZABLE
        if is_serializable or end == len(data):  # one key and no more, as most are
            request = RangeRequest(data[2:end])
            request.serializable = is_serializable
            return request
    request, reader = RangeRequest(), Reader(data, "RangeRequest")
    key = range_end = b""
    while reader.next():
        field = reader.field
        if field == 1:
            key = reader.bytes("Key")
        elif field == 2:
            range_end = reader.bytes("RangeEnd")
        elif field == 3:
            request.limit = reader.number("Limit")
        elif field == 4:
            request.revision = reader.number("Revision")
        elif field == 7:
            request.serializable = reader.flag("Serializable")
        else:
            _read_filter(request, reader)
    request.select(key, range_end)
    request.is_canonical = reader.is_canonical
    return request


def _read_filter(request: RangeRequest, reader: Reader) -> None:
    """Take what few ask for."""
    field = reader.field
    if field == 5:
        request.sort_order = _enum(reader.number("SortOrder"))
    elif field == 6:
        request.sort_target = _enum(reader.number("SortTarget"))
    elif field == 8:
        request.keys_only = reader.flag("KeysOnly")
    elif field == 9:
        request.count_only = reader.flag("CountOnly")
    elif field == 10:
        request.min_mod_revision = reader.number("MinModRevision")
    elif field == 11:
        request.max_mod_revision = reader.number("MaxModRevision")
    elif field == 12:
        request.min_create_revision = reader.number("MinCreateRevision")
    elif field == 13:
        request.max_create_revision = reader.number("MaxCreateRevision")
    else:
        reader.skip()


def read_delete_range(data: bytes) -> DeleteRangeRequest:
    """Return a DeleteRangeRequest.  Raises: MalformedError."""
    request, reader = DeleteRangeRequest(), Reader(data, "DeleteRangeRequest")
    key = range_end = b""
    while reader.next():
        field = reader.field
        if field == 1:
            key = reader.bytes("Key")
        elif field == 2:
            range_end = reader.bytes("RangeEnd")
        elif field == 3:
            request.prev_kv = reader.flag("PrevKv")
        else:
            reader.skip()
    request.select(key, range_end)
    request.is_canonical = reader.is_canonical
    return request


def read_compaction(data: bytes) -> CompactionRequest:
    """Return a CompactionRequest.  Raises: MalformedError."""
    request, reader = CompactionRequest(), Reader(data, "CompactionRequest")
    while reader.next():
        field = reader.field
        if field == 1:
            request.revision = reader.number("Revision")
        elif field == 2:
            request.physical = reader.flag("Physical")
        else:
            reader.skip()
    request.is_canonical = reader.is_canonical
    return request


def read_keep_alive(data: bytes) -> tuple[int, bytes]:
    """Return the lease of a LeaseKeepAliveRequest, and the field that names it in the answer.

    That is the client's own bytes where it can be: to write an id anew is a seventh of a renewal.
    Raises: MalformedError.
    """
    id_, reader = 0, Reader(data, "LeaseKeepAliveRequest")
    while reader.next():
        if reader.field == 1:
            id_ = reader.number("ID")
        else:
            reader.skip()
    is_copy = reader.is_canonical and data.startswith(b"\x08")
    return id_, (b"\x10" + data[1:] if is_copy else number_field(b"\x10", id_))


def read_txn(data: bytes, depth: int = 0) -> TxnRequest:
    """Return a TxnRequest that lies in `depth` others.  Raises: MalformedError."""
    if depth > NESTING_MAX:
        raise NestingError("transactions lie too deep in each other")
    request, reader = TxnRequest(), Reader(data, "TxnRequest", repeated_max=3)
    is_canonical = True
    while reader.next():
        field = reader.field
        if field == 1:
            compare = _read_compare(reader.bytes("Compare"))
            request.compare.append(compare)
            is_canonical = is_canonical and compare.is_canonical
        elif field in (2, 3):
            inner = Reader(reader.bytes("Success" if field == 2 else "Failure"), "RequestOp")
            operation = _read_operation(inner, depth)
            (request.success if field == 2 else request.failure).append(operation)
            is_canonical = (
                is_canonical
                and inner.is_canonical
                and (operation is None or operation.is_canonical)
            )
        else:
            reader.skip()
    request.is_canonical = is_canonical and reader.is_canonical
    return request


def _read_operation(reader: Reader, depth: int) -> Request | None:
    """Return what a RequestOp holds, None when it is empty."""
    request: Request | None = None
    while reader.next():
        field = reader.field
        if request is not None:
            reader.is_canonical = False  # the last kind counts, others are not kept
        if field == 1:
            request = read_range(reader.bytes("RequestRange"))
        elif field == 2:
            request = read_put(reader.bytes("RequestPut"))
        elif field == 3:
            request = read_delete_range(reader.bytes("RequestDeleteRange"))
        elif field == 4:
            request = read_txn(reader.bytes("RequestTxn"), depth + 1)
        else:
            reader.skip()
    return request


def _read_compare(data: bytes) -> Compare:
    """Return a Compare."""
    request, reader = Compare(), Reader(data, "Compare")
    key = range_end = operand = b""
    number = kind = 0  # `kind` is the field of the operand that came last
    while reader.next():
        field = reader.field
        if field == 1:
            request.result = _enum(reader.number("Result"))
        elif field == 2:
            request.target = _enum(reader.number("Target"))
        elif field == 3:
            key = reader.bytes("Key")
        elif 4 <= field <= 8:
            reader.is_canonical = reader.is_canonical and kind == 0
            kind, number, operand = field, 0, b""
            if field == 7:
                operand = reader.bytes("Value")
            else:
                number = reader.number(_OPERANDS[field - 4])
        elif field == 64:
            range_end = reader.bytes("RangeEnd")
        else:
            reader.skip()
    request.select(key, range_end)
    if kind == request.target + 4:
        request.number, request.operand = number, operand
    request.is_canonical = reader.is_canonical
    return request


_OPERANDS: Final = ("Version", "CreateRevision", "ModRevision", "Value", "Lease")


def _enum(number: int) -> int:
    """Return what an int64 says where the field is an enum: an int32, cut as Go cuts it."""
    number &= 0xFFFF_FFFF
    return number - (1 << 32) if number >> 31 else number
