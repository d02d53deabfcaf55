"""Reads the few response fields that the client library itself needs.

The callers of the library decode the full messages.
"""

from etcdpy.pb.wire import LENGTH_DELIMITED, VARINT, Reader


class MessageFields:
    """The last value of each field of a protobuf message, by field number."""

    def __init__(self, message: bytes) -> None:
        """Raises: MalformedError."""
        self._bytes: dict[int, bytes] = {}
        self._numbers: dict[int, int] = {}
        reader = Reader(message, "response")
        while reader.next():
            if reader.wire_type == LENGTH_DELIMITED:
                self._bytes[reader.field] = reader.bytes("field")
            elif reader.wire_type == VARINT:
                self._numbers[reader.field] = reader.number("field")
            else:
                reader.skip()

    def number(self, field: int) -> int:
        """Return an integer or boolean field, or 0 if it is absent."""
        return self._numbers.get(field, 0)

    def bytes(self, field: int) -> bytes:
        """Return a bytes, string or message field, which is empty if it is absent."""
        return self._bytes.get(field, b"")
