"""Answers: what the state machine says, as the messages of KV.

A large answer is not put together: it is measured, since a message begins with its size, and then
drawn piece by piece as its client takes it.  Until then it is a list of versions, which are the
store's own bytes.
Source: spec/v3/rpc.md section 7, spec/v3/kv.md section 6, "Revisions and headers".
"""

from collections.abc import Iterator
from typing import Final

from etcdpy.mvcc.results import DeleteResult, PutResult, RangeResult, Result, TxnResult
from etcdpy.mvcc.slices import Work
from etcdpy.pb import tags
from etcdpy.pb.wire import number_field, sized, varint

#: A piece of a large answer has as much at least; the last one may have less.
PIECE_BYTES: Final = 32 * 1024
#: So many versions are measured in a fraction of a millisecond.
VERSIONS_PER_SLICE: Final = 10_000

_SUCCEEDED: Final = number_field(tags.TXN_RESPONSE_SUCCEEDED, 1)
_MORE: Final = number_field(tags.RANGE_RESPONSE_MORE, 1)
_NO_HEADER: Final = sized(tags.TXN_RESPONSE_HEADER, b"")


class Versions:
    """Some versions, in the place of their own tag with `tag` if there is one."""

    __slots__ = ("items", "tag")

    def __init__(self, items: list[bytes], tag: bytes = b"") -> None:
        self.items = items
        self.tag = tag


class Body:
    """A message of `size` bytes, as what it is made of."""

    __slots__ = ("parts", "size")

    def __init__(self) -> None:
        self.parts: list[bytes | Versions] = []
        self.size = 0

    def add(self, data: bytes) -> None:
        """Add bytes."""
        if data:
            self.parts.append(data)
            self.size += len(data)

    def add_versions(self, items: list[bytes], tag: bytes = b"") -> Work[None]:
        """Add versions, which takes as long as to measure them."""
        for begin in range(0, len(items), VERSIONS_PER_SLICE):
            if begin:
                yield
            self.size += sum(map(len, items[begin : begin + VERSIONS_PER_SLICE]))
        if items:
            self.parts.append(Versions(items, tag))

    def add_message(self, field_tags: tuple[bytes, bytes], message: "Body") -> None:
        """Add a message in a message."""
        outer, inner = field_tags
        head = inner + varint(message.size)
        self.add(outer + varint(len(head) + message.size) + head)
        self.parts += message.parts
        self.size += message.size

    def pieces(self) -> Iterator[bytes]:
        """Yield all of it, in pieces that are neither small nor much larger than a version."""
        waiting: list[bytes] = []
        size = 0
        for data in _flatten(self.parts):
            waiting.append(data)
            size += len(data)
            if size >= PIECE_BYTES:
                yield b"".join(waiting)
                waiting, size = [], 0
        yield b"".join(waiting)


def _flatten(parts: list[bytes | Versions]) -> Iterator[bytes]:
    for part in parts:
        if isinstance(part, bytes):
            yield part
        elif part.tag:
            for version in part.items:
                yield part.tag + version[1:]
        else:
            yield from part.items


def maybe_encode_short(result: Result) -> bytes | None:
    """Return what `encode_result` has behind the header, at once: of a put, and a transaction of one.

    That is nearly every write.  None for all else.
    """
    if isinstance(result, PutResult):
        return result.prev_kv or b""
    if isinstance(result, TxnResult) and result.succeeded and len(result.responses) == 1:
        put = result.responses[0]
        if isinstance(put, PutResult) and put.prev_kv is None:
            return _SUCCEEDED + sized(
                tags.TXN_RESPONSE_RESPONSES, sized(_response_tag(put), _inner_header(put))
            )
    return None


def encode_result(result: Result, header: bytes) -> Work[Body]:
    """Return the answer that tells `result`; `header` is its field 1."""
    body = Body()
    body.add(header)
    if isinstance(result, RangeResult):
        yield from body.add_versions(result.versions)
        if result.more:
            body.add(_MORE)
        body.add(number_field(tags.RANGE_RESPONSE_COUNT, result.count))
    elif isinstance(result, PutResult):
        body.add(result.prev_kv or b"")
    elif isinstance(result, DeleteResult):
        body.add(number_field(tags.DELETE_RANGE_RESPONSE_DELETED, result.deleted))
        yield from body.add_versions(result.prev_kvs, tags.DELETE_RANGE_RESPONSE_PREV_KVS)
    elif isinstance(result, TxnResult):
        if result.succeeded:
            body.add(_SUCCEEDED)
        for response in result.responses:
            inner = yield from encode_result(response, _inner_header(response))
            body.add_message((tags.TXN_RESPONSE_RESPONSES, _response_tag(response)), inner)
    return body


def _inner_header(response: Result) -> bytes:
    """Return the header of an answer within that to a transaction."""
    if isinstance(response, TxnResult):
        return _NO_HEADER
    return sized(
        tags.RANGE_RESPONSE_HEADER, number_field(tags.RESPONSE_HEADER_REVISION, response.revision)
    )


def _response_tag(response: Result) -> bytes:
    """Return which kind of a ResponseOp it is."""
    if isinstance(response, RangeResult):
        return tags.RESPONSE_OP_RESPONSE_RANGE
    if isinstance(response, PutResult):
        return tags.RESPONSE_OP_RESPONSE_PUT
    if isinstance(response, DeleteResult):
        return tags.RESPONSE_OP_RESPONSE_DELETE_RANGE
    return tags.RESPONSE_OP_RESPONSE_TXN
