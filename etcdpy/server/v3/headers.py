"""Encodes the ResponseHeader by hand, because every response has one."""

from etcdpy.pb.tags import (
    RANGE_RESPONSE_HEADER,
    RESPONSE_HEADER_CLUSTER_ID,
    RESPONSE_HEADER_MEMBER_ID,
    RESPONSE_HEADER_RAFT_TERM,
    RESPONSE_HEADER_REVISION,
)
from etcdpy.pb.wire import number_field, varint
from etcdpy.server.v3.backend import Backend


class ResponseHeaders:
    """Builds one member's response headers, caching the latest because reads often repeat it."""

    __slots__ = ("_head", "_ids", "_last", "_raft", "_revision", "_size", "_tail", "_term")

    def __init__(self, backend: Backend) -> None:
        self._ids = number_field(RESPONSE_HEADER_CLUSTER_ID, backend.cluster_id)
        self._ids += number_field(RESPONSE_HEADER_MEMBER_ID, backend.member_id)
        self._raft = backend.raft
        self._revision = -1
        self._term = -1
        self._last = b""
        # These are the header's bytes before and after the revision. They stay valid while the term
        # is `_term` and the encoded revision has `_size` bytes.
        self._head = self._tail = b""
        self._size = 0

    def at(self, revision: int) -> bytes:
        """Return the encoded header field of a response. A `revision` of 0 is omitted."""
        term = self._raft.term
        if revision == self._revision and term == self._term:
            return self._last
        number = varint(revision) if revision else b""
        if len(number) != self._size or term != self._term:
            self._prepare(len(number), term)
        self._revision = revision
        self._last = header = self._head + number + self._tail
        return header

    def _prepare(self, size: int, term: int) -> None:
        fields = (self._ids + RESPONSE_HEADER_REVISION) if size else self._ids
        self._tail = number_field(RESPONSE_HEADER_RAFT_TERM, term)
        total = varint(len(fields) + size + len(self._tail))
        self._head = RANGE_RESPONSE_HEADER + total + fields  # the same tag in every response
        self._size = size
        self._term = term
