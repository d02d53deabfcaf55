"""A fast decoder for lease renewals."""

import re
from typing import Final

from etcdpy.pb.field_numbers import LEASE_KEEP_ALIVE_REQUEST_ID as _ID_FIELD
from etcdpy.pb.tags import LEASE_KEEP_ALIVE_REQUEST_ID, LEASE_KEEP_ALIVE_RESPONSE_ID
from etcdpy.pb.wire import Reader, number_field, read_varint

#: Matches a request that is only a positive ID in its shortest encoding.
_CANONICAL: Final = re.compile(
    re.escape(LEASE_KEEP_ALIVE_REQUEST_ID) + rb"[\x80-\xff]{0,8}[\x01-\x7f]"
).fullmatch


def read_keep_alive(data: bytes) -> tuple[int, bytes]:
    """Return the lease ID of a LeaseKeepAliveRequest, and the encoded ID field of the response.

    The field reuses the client's bytes if possible, because encoding the ID again would account for
    a seventh of a renewal's time.
    Raises: MalformedError.
    """
    if _CANONICAL(data):
        return read_varint(data, 1)[0], LEASE_KEEP_ALIVE_RESPONSE_ID + data[1:]
    id_ = 0
    reader = Reader(data, "LeaseKeepAliveRequest")
    while reader.next():
        if reader.field == _ID_FIELD:
            id_ = reader.number("ID")
        else:
            reader.skip()
    return id_, number_field(LEASE_KEEP_ALIVE_RESPONSE_ID, id_)
