"""Commands survive encoding and decoding unchanged."""

import pytest

from etcdpy.mvcc.command import (
    COMPACT,
    DELETE_RANGE,
    LEASE_CHECKPOINT,
    LEASE_GRANT,
    LEASE_REVOKE,
    PUT,
    TXN,
    Command,
    decode,
)
from etcdpy.mvcc.lease.requests import LeaseCheckpoint, LeaseGrant, LeaseRevoke
from etcdpy.pb.base import V3Request
from etcdpy.pb.requests import CompactionRequest, DeleteRangeRequest, PutRequest, read_put
from etcdpy.pb.txn import TxnRequest

REQUESTS: list[tuple[int, V3Request]] = [
    (PUT, PutRequest(b"a", b"1", -5)),
    (DELETE_RANGE, DeleteRangeRequest(b"a", b"b")),
    (TXN, TxnRequest()),
    (COMPACT, CompactionRequest(7)),
    (LEASE_GRANT, LeaseGrant(-(2**63), 9)),
    (LEASE_REVOKE, LeaseRevoke(4, 2, 300)),
    (LEASE_CHECKPOINT, LeaseCheckpoint(4, 2, 300, 1_000)),
]


@pytest.mark.parametrize(("kind", "request_"), REQUESTS)
@pytest.mark.parametrize(("user", "auth_revision"), [(b"", 0), (b"root", 3), (b"", 200)])
def test_a_command_is_read_as_it_was_written(
    kind: int, request_: V3Request, user: bytes, auth_revision: int
) -> None:
    message = request_.encode()
    found = decode(Command(kind, request_, message, user, auth_revision).encode())
    assert (found.kind, found.user, found.auth_revision) == (kind, user, auth_revision)
    assert type(found.request) is type(request_)
    assert found.request.encode() == found.message == message


def test_bytes_that_another_release_could_decode_differently_are_not_logged() -> None:
    message = bytes.fromhex("0a0161120162a00601")
    command = Command(PUT, read_put(message), message)
    assert command.message == bytes.fromhex("0a0161120162")


@pytest.mark.parametrize("data", ["", "00", "ff0000", "010005", "0100", "0180", "01000005"])
def test_a_malformed_command_is_rejected(data: str) -> None:
    with pytest.raises(ValueError, match=r"unknown|truncated|EOF|illegal"):
        decode(bytes.fromhex(data))


def test_unknown_fields_of_lease_commands_are_ignored() -> None:
    for kind in (LEASE_GRANT, LEASE_REVOKE):
        command = decode(bytes((kind, 0, 0)) + bytes.fromhex("0803a00601"))
        assert command.message == bytes.fromhex("0803")
