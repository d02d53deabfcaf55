"""The requests of locks and elections, with the same keys and order as Go's concurrency package.

Each contender creates the key `name/LEASE`, where the lease ID is hexadecimal. The oldest key under
the name belongs to the owner. Each other contender waits until the key before its own is deleted,
so a release wakes only one of them. Both transactions can be repeated safely. A semaphore is the
same queue, in which the oldest `count` keys are owners.
"""

from collections.abc import Sequence
from typing import NamedTuple

from etcdpy.pb import requests
from etcdpy.pb.messages.kv import KeyValue, TxnResponse
from etcdpy.pb.requests import PutRequest, RangeRequest
from etcdpy.pb.txn import Compare, TxnRequest


class Ticket(NamedTuple):
    """A contender's key, and its create revision, which is the contender's place in the queue."""

    key: bytes
    revision: int


class Turn(NamedTuple):
    """A contender's position at `revision`. It is the owner if it is queued with no predecessor."""

    revision: int
    is_queued: bool
    #: Up to `count` of the older keys, the nearest first.
    ahead: Sequence[KeyValue]

    @property
    def predecessor(self) -> bytes | None:
        """The key just before the contender's."""
        return self.ahead[0].key if self.ahead else None


def key_of(name: bytes, lease_id: int) -> bytes:
    """Return a contender's key."""
    return b"%b/%x" % (name, lease_id)


def key_range(name: bytes) -> tuple[bytes, bytes]:
    """Return the `key` and `range_end` that select all contenders."""
    return name + b"/", name + b"0"  # "0" is the byte after "/"


def owner_request(name: bytes, count: int = 1) -> RangeRequest:
    """Return the request for the `count` oldest keys."""
    return _first_by_age(name, requests.SORT_ASCEND, count)


def enqueue_request(name: bytes, lease_id: int, value: bytes, count: int = 1) -> bytes:
    """Return the transaction that creates a contender's key unless it exists."""
    key = key_of(name, lease_id)
    request = TxnRequest()
    request.compare = [_created_at(key, 0)]
    request.success = [PutRequest(key, value, lease_id), owner_request(name, count)]
    request.failure = [RangeRequest(key), owner_request(name, count)]
    return request.encode()


def read_enqueued(name: bytes, lease_id: int, response: TxnResponse) -> tuple[Ticket, bool]:
    """Return the contender's ticket, and whether it is already the owner."""
    # The first operation has read the contender's key if it existed, and has created it otherwise.
    existing = response.responses[0].response_range
    revision = existing.kvs[0].create_revision if existing else response.header.revision
    key = key_of(name, lease_id)
    is_owner = any(kv.key == key for kv in read_oldest(response))
    return Ticket(key, revision), is_owner


def read_oldest(response: TxnResponse) -> Sequence[KeyValue]:
    """Return the owners' keys from the response to `enqueue_request`."""
    # In both branches, the second operation is the `owner_request`.
    oldest = response.responses[1].response_range
    return oldest.kvs if oldest else ()


def turn_request(name: bytes, ticket: Ticket, count: int = 1) -> bytes:
    """Return the transaction that finds the previous keys, provided that the contender's exists.

    Without that condition, a contender whose lease has expired would take itself for the owner.
    """
    previous = _first_by_age(name, requests.SORT_DESCEND, count)
    request = TxnRequest()
    previous.max_create_revision = ticket.revision - 1
    request.compare = [_created_at(ticket.key, ticket.revision)]
    request.success = [previous]
    return request.encode()


def read_turn(response: TxnResponse) -> Turn:
    """Return the contender's position from the response to `turn_request`."""
    ahead = response.responses[0].response_range if response.succeeded else None
    return Turn(response.header.revision, response.succeeded, ahead.kvs if ahead else ())


def quoted(key: bytes) -> str:
    """Return a key or a name for a message."""
    return repr(key.decode(errors="backslashreplace"))


def describe_foreign(key: bytes) -> str:
    """Return the advice for a key that blocks the queue."""
    return (
        f"the key {quoted(key)} is in its queue but is not one of its contenders;"
        " delete that key, or use a name that has no other keys below it"
    )


def _created_at(key: bytes, revision: int) -> Compare:
    compare = Compare(key)
    compare.target = requests.TARGET_CREATE
    compare.number = revision
    return compare


def _first_by_age(name: bytes, order: int, count: int) -> RangeRequest:
    request = RangeRequest(*key_range(name))
    request.sort_order = order
    request.sort_target = requests.BY_CREATE
    request.limit = count
    return request
