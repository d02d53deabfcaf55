"""A fast decoder for lease renewals."""

from etcdpy.pb.field_numbers import LEASE_KEEP_ALIVE_REQUEST_ID as _ID_FIELD
from etcdpy.pb.tags import LEASE_KEEP_ALIVE_REQUEST_ID, LEASE_KEEP_ALIVE_RESPONSE_ID
from etcdpy.pb.wire import Reader, number_field


def read_keep_alive(data: bytes) -> tuple[int, bytes]:
    """Return the lease ID of a LeaseKeepAliveRequest, and the encoded ID field of the response.

    The field reuses the client's bytes if possible, because encoding the ID again would account for
    a seventh of a renewal's time.
    Raises: MalformedError.
    """
    id_, reader = 0, Reader(data, "LeaseKeepAliveRequest")
    while reader.next():
        if reader.field == _ID_FIELD:
            id_ = reader.number("ID")
        else:
            reader.skip()
    if reader.is_canonical and data.startswith(LEASE_KEEP_ALIVE_REQUEST_ID):
        return id_, LEASE_KEEP_ALIVE_RESPONSE_ID + data[1:]
    return id_, number_field(LEASE_KEEP_ALIVE_RESPONSE_ID, id_)
