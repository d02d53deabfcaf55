"""What the log says of leases, written by the leader or by the member that a client has asked.

Source: the v3 API's page on leases, and "Who decides" there.
"""

from typing import Final

from etcdpy.pb import field_numbers, tags
from etcdpy.pb.base import Request
from etcdpy.pb.wire import Reader, number_field

#: Seconds; so that no sum of times can overflow.
TTL_MAX_S: Final = 9_000_000_000


class LeaseGrant(Request):
    """A new lease, whose id and time to live were chosen by who proposes it."""

    __slots__ = ("id", "ttl_s")

    def __init__(self, id_: int = 0, ttl_s: int = 0) -> None:
        self.is_canonical = True
        self.id = id_
        self.ttl_s = ttl_s

    def encode(self) -> bytes:
        """Return the message's bytes."""
        ttl = number_field(tags.LEASE_GRANT_REQUEST_TTL, self.ttl_s)
        return ttl + number_field(tags.LEASE_GRANT_REQUEST_ID, self.id)


class FencedLeaseRequest(Request):
    """A lease that the leader has judged: in which term, and as granted by which entry.

    It counts only while both are still so: a deposed leader hands on what it had proposed, and an
    id may have been granted anew.  Both are 0 where a client has asked.
    """

    __slots__ = ("granted_index", "id", "term")

    def __init__(self, id_: int = 0, term: int = 0, granted_index: int = 0) -> None:
        self.is_canonical = True
        self.id = id_
        self.term = term
        self.granted_index = granted_index

    def encode(self) -> bytes:
        """Return the message's bytes."""
        return b"".join(
            (
                number_field(tags.LEASE_COMMAND_ID, self.id),
                number_field(tags.LEASE_COMMAND_TERM, self.term),
                number_field(tags.LEASE_COMMAND_GRANTED_INDEX, self.granted_index),
            )
        )


class LeaseRevoke(FencedLeaseRequest):
    """A lease that ends, with its keys."""

    __slots__ = ()


class LeaseCheckpoint(FencedLeaseRequest):
    """What is left of a long lease, for the next leader; 0 is all of it."""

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
        """Return the message's bytes."""
        return super().encode() + number_field(tags.LEASE_COMMAND_REMAINING, self.remaining_s)


def read_lease_grant(data: bytes) -> LeaseGrant:
    """Return a LeaseGrant.  Raises: MalformedError."""
    request, reader = LeaseGrant(), Reader(data, "LeaseGrantRequest")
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
    """Return a LeaseRevoke.  Raises: MalformedError."""
    request = LeaseRevoke()
    _read_fenced(request, data)
    return request


def read_lease_checkpoint(data: bytes) -> LeaseCheckpoint:
    """Return a LeaseCheckpoint.  Raises: MalformedError."""
    request = LeaseCheckpoint()
    request.remaining_s = _read_fenced(request, data)
    return request


def _read_fenced(request: FencedLeaseRequest, data: bytes) -> int:
    """Set the fields that all judgements have, and return the fourth."""
    reader, remaining_s = Reader(data, "LeaseRevokeRequest"), 0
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
