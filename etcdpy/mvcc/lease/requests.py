"""Lease requests as they are stored in the Raft log.

They are proposed by the leader, or by the member that received the client's request.
Source: spec/v3/lease.md section 3.
"""

from typing import Final

from etcdpy.pb import field_numbers, tags
from etcdpy.pb.base import V3Request
from etcdpy.pb.wire import Reader, number_field

#: The maximum TTL. It keeps sums of times from overflowing.
TTL_MAX_S: Final = 9_000_000_000


class LeaseGrant(V3Request):
    """A request to create a lease. The proposing member has already chosen the ID and the TTL."""

    __slots__ = ("id", "ttl_s")

    def __init__(self, id_: int = 0, ttl_s: int = 0) -> None:
        self.is_canonical = True
        self.id = id_
        self.ttl_s = ttl_s

    def encode(self) -> bytes:
        """Return the serialized request."""
        ttl = number_field(tags.LEASE_GRANT_REQUEST_TTL, self.ttl_s)
        return ttl + number_field(tags.LEASE_GRANT_REQUEST_ID, self.id)


class FencedLeaseRequest(V3Request):
    """A lease request that is valid only in one term and for one grant of the lease.

    The leader sets `term` and `granted_index` on its own requests. `term` guards against proposals
    that a former leader forwards after losing leadership. `granted_index` guards against requests
    for an earlier lease with the same ID. Both are 0 in a client's request.
    """

    __slots__ = ("granted_index", "id", "term")

    def __init__(self, id_: int = 0, term: int = 0, granted_index: int = 0) -> None:
        self.is_canonical = True
        self.id = id_
        self.term = term
        self.granted_index = granted_index

    def encode(self) -> bytes:
        """Return the serialized request."""
        return b"".join(
            (
                number_field(tags.LEASE_COMMAND_ID, self.id),
                number_field(tags.LEASE_COMMAND_TERM, self.term),
                number_field(tags.LEASE_COMMAND_GRANTED_INDEX, self.granted_index),
            )
        )


class LeaseRevoke(FencedLeaseRequest):
    """A request to remove a lease and delete its keys."""

    __slots__ = ()


class LeaseCheckpoint(FencedLeaseRequest):
    """Records the remaining TTL of a long-lived lease, so that a new leader does not reset it.

    A `remaining_s` of 0 means the full TTL.
    """

    __slots__ = ("remaining_s",)

    def __init__(
        self, id_: int = 0, term: int = 0, granted_index: int = 0, remaining_s: int = 0
    ) -> None:
        self.is_canonical = True
        self.id = id_
        self.term = term
        self.granted_index = granted_index
        self.remaining_s = remaining_s

    def encode(self) -> bytes:
        """Return the serialized request."""
        return super().encode() + number_field(tags.LEASE_COMMAND_REMAINING, self.remaining_s)


def read_lease_grant(data: bytes) -> LeaseGrant:
    """Decode a LeaseGrant. Raises: MalformedError."""
    request = LeaseGrant()
    reader = Reader(data, "LeaseGrantRequest")
    while reader.next():
        if reader.field == field_numbers.LEASE_GRANT_REQUEST_TTL:
            request.ttl_s = reader.number("TTL")
        elif reader.field == field_numbers.LEASE_GRANT_REQUEST_ID:
            request.id = reader.number("ID")
        else:
            reader.skip()
    request.is_canonical = reader.is_canonical
    return request


def read_lease_revoke(data: bytes) -> LeaseRevoke:
    """Decode a LeaseRevoke. Raises: MalformedError."""
    request = LeaseRevoke()
    _read_fenced(request, data)
    return request


def read_lease_checkpoint(data: bytes) -> LeaseCheckpoint:
    """Decode a LeaseCheckpoint. Raises: MalformedError."""
    request = LeaseCheckpoint()
    request.remaining_s = _read_fenced(request, data)
    return request


def _read_fenced(request: FencedLeaseRequest, data: bytes) -> int:
    """Decode the common fields into `request`, and return the remaining TTL (field 4)."""
    reader = Reader(data, "LeaseRevokeRequest")
    remaining_s = 0
    while reader.next():
        field = reader.field
        if field == field_numbers.LEASE_COMMAND_ID:
            request.id = reader.number("ID")
        elif field == field_numbers.LEASE_COMMAND_TERM:
            request.term = reader.number("Term")
        elif field == field_numbers.LEASE_COMMAND_GRANTED_INDEX:
            request.granted_index = reader.number("GrantedIndex")
        elif field == field_numbers.LEASE_COMMAND_REMAINING:
            remaining_s = reader.number("Remaining")
        else:
            reader.skip()
    request.is_canonical = reader.is_canonical
    return remaining_s
