"""The revision in members' answers, read without reading the rest of them."""

from etcdpy.pb import field_numbers
from etcdpy.pb.wire import Reader


def revision_of(answer: bytes) -> int:
    """Return the revision in an answer's header, which is its field 1."""
    reader = Reader(answer, "Response")
    # The header has the same field number in every response.
    if reader.next() and reader.field == field_numbers.RANGE_RESPONSE_HEADER:
        return revision_in(reader.bytes("Header"))
    return 0


def revision_in(header: bytes) -> int:
    """Return the revision that a header says, 0 for none."""
    reader = Reader(header, "ResponseHeader")
    while reader.next():
        if reader.field == field_numbers.RESPONSE_HEADER_REVISION:
            return reader.number("Revision")
        reader.skip()
    return 0
