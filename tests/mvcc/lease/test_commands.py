"""Lease commands in the log: grants, revocations, expirations and attached keys.

Source: the v3 API's page on leases, "Grant", "Attached keys" and "Expiry: who and when".
"""

import pytest

from etcdpy.base.machine import UNFINISHED, EntryPosition
from etcdpy.mvcc import command
from etcdpy.mvcc.encoded_kv import key_of
from etcdpy.mvcc.lease.requests import LeaseCheckpoint, LeaseGrant, LeaseRevoke
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.mvcc.results import Result
from etcdpy.pb.base import V3Request
from etcdpy.pb.errors import LEASE_EXISTS, LEASE_NOT_FOUND, ErrorKind, V3Error
from etcdpy.pb.requests import PutRequest
from tests.sizes.round_trips import changes_of

KINDS: dict[type[V3Request], int] = {
    PutRequest: command.PUT,
    LeaseGrant: command.LEASE_GRANT,
    LeaseRevoke: command.LEASE_REVOKE,
    LeaseCheckpoint: command.LEASE_CHECKPOINT,
}


def apply(keys: KVStateMachine, request: V3Request, index: int = 5, term: int = 2) -> Result:
    entry = keys.decode(command.Command(KINDS[type(request)], request).encode())
    while (result := keys.apply(entry, EntryPosition(index, term, 2))) is UNFINISHED:
        pass
    assert isinstance(result, Result)
    return result


def error_of(keys: KVStateMachine, request: V3Request, index: int = 5, term: int = 2) -> ErrorKind:
    with pytest.raises(V3Error) as rejected:
        apply(keys, request, index, term)
    return rejected.value.kind


@pytest.fixture
def keys() -> KVStateMachine:
    """Return a state machine with a lease granted by entry 5, and three attached keys."""
    keys = KVStateMachine(slice_keys=2)
    apply(keys, LeaseGrant(-7, 60))
    for key in (b"c", b"a", b"b"):
        apply(keys, PutRequest(key, b"", -7))
    return keys


def test_an_id_is_granted_once(keys: KVStateMachine) -> None:
    assert error_of(keys, LeaseGrant(-7, 60)) is LEASE_EXISTS


def test_revoking_a_lease_deletes_its_keys_in_order_in_one_revision(keys: KVStateMachine) -> None:
    revision = keys.store.revision + 1
    assert apply(keys, LeaseRevoke(-7)).revision == revision == keys.store.revision
    assert [key_of(version) for version in changes_of(keys.store, revision)] == [
        b"a",
        b"b",
        b"c",
    ]
    assert error_of(keys, LeaseRevoke(-7)) is LEASE_NOT_FOUND


def test_revoking_a_lease_without_keys_creates_no_revision(keys: KVStateMachine) -> None:
    for key in (b"a", b"b", b"c"):
        apply(keys, PutRequest(key))
    revision = keys.store.revision
    assert apply(keys, LeaseRevoke(-7)).revision == revision == keys.store.revision


def test_an_expiry_applies_only_in_the_term_in_which_it_was_decided(keys: KVStateMachine) -> None:
    assert error_of(keys, LeaseRevoke(-7, 2, 5), term=3) is LEASE_NOT_FOUND
    assert len(keys.store.leases.keys_of(-7)) == 3
    apply(keys, LeaseRevoke(-7, 2, 5), term=2)
    assert keys.store.leases.find(-7) is None


def test_an_expiry_does_not_revoke_a_later_lease_with_the_same_id(
    keys: KVStateMachine,
) -> None:
    apply(keys, LeaseRevoke(-7))
    apply(keys, LeaseGrant(-7, 60), index=9)
    assert error_of(keys, LeaseRevoke(-7, 2, 5)) is LEASE_NOT_FOUND
    apply(keys, LeaseRevoke(-7, 2, 9))


def test_the_remaining_ttl_is_kept_for_the_next_leader(keys: KVStateMachine) -> None:
    revision = keys.store.revision
    digest = keys.digest()
    assert apply(keys, LeaseCheckpoint(-7, 2, 5, 40)).revision == revision
    lease = keys.store.leases.find(-7)
    assert lease is not None
    assert lease.remaining_s == 40
    assert keys.digest() != digest
    assert error_of(keys, LeaseCheckpoint(-7, 1, 5, 30)) is LEASE_NOT_FOUND


def test_the_listener_is_notified_of_granted_and_revoked_leases(keys: KVStateMachine) -> None:
    notified: list[list[int]] = []
    keys.notify_watchers()
    keys.on_lease_changes = lambda changed: notified.append([lease.id for lease in changed])
    for request in (LeaseGrant(8, 60), PutRequest(b"d", b"", 8), LeaseRevoke(-7)):
        apply(keys, request)
        keys.notify_watchers()
    assert notified == [[8], [-7]]


def test_an_unknown_lease_has_no_keys(keys: KVStateMachine) -> None:
    assert list(keys.store.leases.keys_of(1)) == []
    keys.store.leases.detach(1, b"a")  # as during a restore, where leases follow the keys
