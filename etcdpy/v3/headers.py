"""Headers: the ResponseHeader of every answer, written by hand since no call is without one."""

from etcdpy.pb.tags import (
    RANGE_RESPONSE_HEADER,
    RESPONSE_HEADER_CLUSTER_ID,
    RESPONSE_HEADER_MEMBER_ID,
    RESPONSE_HEADER_RAFT_TERM,
    RESPONSE_HEADER_REVISION,
)
from etcdpy.pb.wire import number_field, sized
from etcdpy.v3.backend import Backend


class Headers:
    """Makes the headers of one member; the last one is kept, for reads ask for the same again."""

    __slots__ = ("_ids", "_last", "_raft", "_revision", "_term")

    def __init__(self, backend: Backend) -> None:
        self._ids = number_field(RESPONSE_HEADER_CLUSTER_ID, backend.cluster_id)
        self._ids += number_field(RESPONSE_HEADER_MEMBER_ID, backend.member_id)
        self._raft = backend.raft
        self._revision = -1
        self._term = -1
        self._last = b""

    def at(self, revision: int) -> bytes:
        """Return field 1 of an answer, with the store's revision; 0 is not told."""
        term = self._raft.term
        if revision != self._revision or term != self._term:
            fields = (
                self._ids
                + number_field(RESPONSE_HEADER_REVISION, revision)
                + number_field(RESPONSE_HEADER_RAFT_TERM, term)
            )
            self._last = sized(RANGE_RESPONSE_HEADER, fields)  # the same tag in every response
            self._revision = revision
            self._term = term
        return self._last
