"""Read the revision from a member's response without decoding the whole message."""

from etcdpy.pb import field_numbers
from etcdpy.pb.wire import Reader


def revision_of(response: bytes) -> int:
    """Return the revision in a response's header."""
    reader = Reader(response, "Response")
    # The header has the same field number in every response.
    if reader.next() and reader.field == field_numbers.RANGE_RESPONSE_HEADER:
        return revision_in(reader.bytes("Header"))
    return 0


def revision_in(header: bytes) -> int:
    """Return the revision in an encoded ResponseHeader, or 0 if it has none."""
    reader = Reader(header, "ResponseHeader")
    while reader.next():
        if reader.field == field_numbers.RESPONSE_HEADER_REVISION:
            return reader.number("Revision")
        reader.skip()
    return 0
