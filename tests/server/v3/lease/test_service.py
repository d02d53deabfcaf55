"""The Lease service on a leader, through HTTP/2 frames and on virtual time."""

from collections.abc import Callable
from typing import Any

import pytest

from etcdpy.base.errors import EtcdError
from etcdpy.mvcc.command import LEASE_CHECKPOINT, PUT, Command
from etcdpy.mvcc.encoded_kv import key_of
from etcdpy.mvcc.lease.requests import LeaseCheckpoint
from etcdpy.mvcc.lease.state import Lease
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.pb.requests import read_put
from etcdpy.server.v3.lease import lessor, service
from tests.server.v3.backend import IgnoringWaiter, SmallBackend
from tests.server.v3.caller import Caller
from tests.server.v3.stream import Stream


class LeaseClient(Caller):
    """A client of the Lease service."""

    def grant(self, id_: int, ttl_s: int) -> rpc.LeaseGrantResponse:
        request = rpc.LeaseGrantRequest(ID=id_, TTL=ttl_s)
        return self.call("Lease/LeaseGrant", request, rpc.LeaseGrantResponse)

    def left(self, id_: int, **options: Any) -> rpc.LeaseTimeToLiveResponse:
        request = rpc.LeaseTimeToLiveRequest(ID=id_, **options)
        return self.call("Lease/LeaseTimeToLive", request, rpc.LeaseTimeToLiveResponse)

    def ids(self) -> list[int]:
        response = self.call("Lease/LeaseLeases", rpc.LeaseLeasesRequest(), rpc.LeaseLeasesResponse)
        return [each.ID for each in response.leases]


class KeepAliveStream(Stream[rpc.LeaseKeepAliveResponse]):
    """A LeaseKeepAlive stream."""

    def __init__(self, caller: Caller, *fields: tuple[str, str]) -> None:
        super().__init__(caller, "Lease/LeaseKeepAlive", rpc.LeaseKeepAliveResponse, *fields)

    def renew(self, *ids: int) -> None:
        for id_ in ids:
            self.send(rpc.LeaseKeepAliveRequest(ID=id_))

    def renewed(self) -> list[tuple[int, int]]:
        return [(each.ID, each.TTL) for each in self.receive()]


def attach(backend: SmallBackend, id_: int, *keys: bytes) -> None:
    for key in keys:
        message = rpc.PutRequest(key=key, lease=id_).SerializeToString()
        backend.propose(Command(PUT, read_put(message), message), IgnoringWaiter())


def test_a_grant_returns_the_id_and_the_ttl() -> None:
    backend = SmallBackend()
    caller = LeaseClient(backend)
    assert [caller.grant(id_, ttl_s).TTL for id_, ttl_s in ((1, 1), (2, -5), (-7, 10))] == [
        2,
        2,
        10,
    ]
    drawn = caller.grant(0, 60)
    assert drawn.ID > 0
    assert sorted(caller.ids()) == sorted([1, 2, -7, drawn.ID])
    for id_, ttl_s, rejection in (
        (1, 10, (9, "etcdserver: lease already exists")),
        (1, 9_000_000_001, (11, "etcdserver: too large lease TTL")),
    ):
        request = rpc.LeaseGrantRequest(ID=id_, TTL=ttl_s)
        assert caller.rejection("Lease/LeaseGrant", request) == rejection
    backend.times = backend.times._replace(election_s=5.0)
    assert caller.grant(3, 1).TTL == 8


def test_time_to_live_returns_the_remaining_ttl_and_the_keys() -> None:
    backend = SmallBackend()
    caller = LeaseClient(backend)
    caller.grant(1, 100)
    attach(backend, 1, b"b", b"a")
    caller.pass_time(10.5)
    found = caller.left(1, keys=True)
    assert (found.TTL, found.grantedTTL, sorted(found.keys)) == (89, 100, [b"a", b"b"])
    assert not caller.left(1).keys
    missing = caller.left(99, keys=True)
    assert (missing.ID, missing.TTL, missing.grantedTTL) == (99, -1, 0)


def test_leases_are_listed_in_order_of_expiry() -> None:
    caller = LeaseClient(SmallBackend())
    for id_, ttl_s in ((1, 300), (2, 100), (3, 150)):
        caller.grant(id_, ttl_s)
    assert caller.ids() == [2, 3, 1]
    caller.pass_time(90)
    stream = KeepAliveStream(caller)
    stream.renew(2)
    assert caller.ids() == [3, 2, 1]


def test_a_revocation_deletes_the_keys() -> None:
    backend = SmallBackend()
    caller = LeaseClient(backend)
    caller.grant(1, 100)
    attach(backend, 1, b"b", b"a")
    request = rpc.LeaseRevokeRequest(ID=1)
    revoked = caller.call("Lease/LeaseRevoke", request, rpc.LeaseRevokeResponse)
    assert revoked.header.revision == 4
    assert not backend.kv_machine.store.live
    gone = (5, "etcdserver: requested lease not found")
    assert caller.rejection("Lease/LeaseRevoke", request) == gone


def test_all_renewals_are_answered_in_order() -> None:
    backend = SmallBackend()
    caller = LeaseClient(backend)
    caller.grant(1, 50)
    stream = KeepAliveStream(caller)
    backend.is_held = True
    stream.renew(1, 99, 1)
    stream.send(rpc.LeaseKeepAliveRequest(), is_last=True)
    assert stream.renewed() == []
    backend.complete_reads()
    assert stream.renewed() == [(1, 50), (99, 0), (1, 50), (0, 0)]
    assert stream.status == (0, "")


def test_a_lease_and_its_keys_expire_promptly_but_never_early() -> None:
    backend = SmallBackend()
    caller = LeaseClient(backend)
    caller.grant(1, 2)
    caller.grant(2, 3)
    attach(backend, 1, b"a")
    attach(backend, 2, b"b")
    caller.pass_time(1.9)
    stream = KeepAliveStream(caller)
    stream.renew(2)
    assert caller.ids() == [1, 2]
    caller.pass_time(0.7)
    assert caller.ids() == [2]
    assert list(map(key_of, backend.kv_machine.store.live.page(b"", None, 9))) == [b"b"]
    caller.pass_time(2.2)
    assert caller.ids() == [2]
    caller.pass_time(0.7)
    assert caller.ids() == []


@pytest.mark.parametrize("is_stalled", [False, True])
def test_an_expired_lease_is_not_renewed(is_stalled: bool) -> None:
    """The response waits for the deletion of the keys, but for no longer than one poll."""
    backend = SmallBackend()
    caller = LeaseClient(backend)
    caller.grant(1, 2)
    caller.grant(2, 50)
    caller.pass_time(2.0 - 0.1)
    backend.is_held = True
    caller.pass_time(0.2)
    stream = KeepAliveStream(caller)
    stream.renew(1, 2)
    backend.complete_reads()
    backend.complete_reads()  # a renewal that must wait for the log is retried separately
    caller.pass_time(0.4)
    assert stream.renewed() == []
    assert len(backend.proposed) == 1
    if is_stalled:
        caller.pass_time(0.2)
    else:
        backend.apply()
    assert stream.renewed() == [(1, 0), (2, 50)]


def test_leases_that_expire_together_are_revoked_as_fast_as_the_log_applies_them() -> None:
    backend = SmallBackend()
    caller = LeaseClient(backend)
    for id_ in range(1, 1_001):
        caller.grant(id_, 2)
    caller.grant(-1, 3)
    backend.is_held = True
    backend.holds_confirmations = False
    caller.pass_time(3.5)
    leases = backend.kv_machine.store.leases
    alive = []
    while leases:
        assert len(backend.proposed) == min(len(leases), lessor.REVOKING_MAX)
        backend.apply()
        caller.turn()
        alive.append(leases.find(-1) is not None)
    assert alive == [True, False, False, False]  # another TTL does not wait for the crowd


def test_a_lease_with_another_prefix_does_not_wait_in_the_middle_of_a_crowd() -> None:
    backend = SmallBackend()
    caller = LeaseClient(backend)
    store = backend.kv_machine.store
    for id_ in range(1, 1_001):
        caller.grant(id_, 2)
        store.put(b"/locks/a/1" if id_ == 500 else b"/crowd/%d" % id_, b"", id_)
        store.commit()
    backend.is_held = True
    backend.holds_confirmations = False
    caller.pass_time(3.5)
    backend.apply()
    assert store.leases.find(500) is None
    assert len(store.leases) == 1_000 - lessor.REVOKING_MAX


def lose_leadership(backend: SmallBackend) -> None:
    backend.raft.leader_id = 0


def be_reelected(backend: SmallBackend) -> None:
    backend.raft.term += 1


def test_a_new_leader_restarts_the_ttls() -> None:
    backend = SmallBackend()
    caller = LeaseClient(backend)
    caller.grant(1, 10)
    caller.pass_time(8)
    be_reelected(backend)
    assert caller.left(1).TTL == 11  # plus one election timeout
    caller.pass_time(10.9)
    assert caller.ids() == [1]
    caller.pass_time(0.7)
    assert caller.ids() == []


def test_lease_time_starts_when_the_first_entry_of_the_term_is_applied() -> None:
    backend = SmallBackend()
    caller = LeaseClient(backend)
    caller.grant(1, 5)
    backend.raft.term_start_index = backend.raft.applied + 100
    be_reelected(backend)
    caller.grant(2, 5)  # as if it were replayed
    caller.pass_time(30)
    assert caller.ids() == [1, 2]
    backend.raft.applied = backend.raft.commit = backend.raft.term_start_index
    caller.pass_time(5.9)
    assert caller.ids() == [1, 2]
    caller.pass_time(1.2)
    assert caller.ids() == []


def test_lease_time_starts_when_the_leader_accepts_clients() -> None:
    backend = SmallBackend()
    backend.is_serving = False
    caller = LeaseClient(backend)
    caller.grant(1, 5)
    stream = KeepAliveStream(caller)  # simulates the renewals that other members forward
    stream.renew(1)
    assert stream.renewed() == [(1, 5)]
    caller.pass_time(30)
    assert caller.ids() == [1]
    backend.is_serving = True
    caller.pass_time(5.9)
    assert caller.ids() == [1]
    caller.pass_time(1.2)
    assert caller.ids() == []


def test_a_checkpoint_that_a_later_entry_resets_does_not_shorten_a_lease() -> None:
    backend = SmallBackend()
    caller = LeaseClient(backend)
    caller.grant(1, 1000)
    backend.raft.term_start_index = backend.raft.applied + 2
    be_reelected(backend)
    backend.propose_internal(Command(LEASE_CHECKPOINT, LeaseCheckpoint(1, 0, 0, 3)))
    caller.pass_time(1)
    backend.propose_internal(Command(LEASE_CHECKPOINT, LeaseCheckpoint(1, 0, 0, 0)))
    assert caller.left(1).TTL == 1001


def test_a_new_leader_uses_the_checkpoint_of_a_long_lease() -> None:
    backend = SmallBackend()
    backend.times = backend.times._replace(checkpoint_s=300.0)
    caller = LeaseClient(backend)
    caller.grant(1, 1000)
    caller.grant(2, 200)
    caller.pass_time(290)
    assert caller.ids() == [1]
    be_reelected(backend)
    assert caller.left(1).TTL == 1001  # no checkpoint yet
    caller.pass_time(310)
    be_reelected(backend)
    assert pytest.approx(701, abs=1) == caller.left(1).TTL
    stream = KeepAliveStream(caller)
    stream.renew(1)
    assert stream.renewed() == [(1, 1000)]
    caller.pass_time(100)
    be_reelected(backend)
    assert caller.left(1).TTL == 1001


def test_rounding_a_checkpoint_to_seconds_expires_no_lease_early() -> None:
    """An election timeout of less than a second would not make up for rounding down."""
    backend = SmallBackend()
    backend.times = backend.times._replace(election_s=0.1, checkpoint_s=3.2)
    caller = LeaseClient(backend)
    caller.pass_time(0.3)
    caller.grant(1, 10)
    caller.pass_time(3.3)  # 6.8 s remain at the checkpoint
    be_reelected(backend)
    assert caller.left(1).TTL == 7  # the new leader counts from here on
    caller.pass_time(6.5)
    assert caller.ids() == [1]
    caller.pass_time(2.0)
    assert caller.ids() == []


def test_a_renewal_waits_until_the_log_has_cleared_the_checkpoint() -> None:
    backend = SmallBackend()
    backend.times = backend.times._replace(checkpoint_s=300.0)
    caller = LeaseClient(backend)
    caller.grant(1, 1000)
    caller.pass_time(310)
    stream = KeepAliveStream(caller)
    backend.is_held = True
    stream.renew(1)
    backend.complete_reads()
    backend.complete_reads()  # a renewal that must wait for the log is retried separately
    assert stream.renewed() == []
    (proposal,) = backend.proposed
    backend.proposed.clear()
    proposal[1].set_exception(EtcdError(300, b"etcdserver: request timed out"))
    backend.rejection = EtcdError(121, b"etcdserver: too many requests")
    caller.pass_time(0.2)
    assert stream.renewed() == []
    backend.rejection = None
    backend.is_held = False
    caller.pass_time(0.2)
    assert stream.renewed() == [(1, 1000)]
    assert caller.left(1).TTL == 999


def test_a_checkpoint_made_during_a_renewal_is_cleared_too() -> None:
    backend = SmallBackend()
    backend.times = backend.times._replace(checkpoint_s=300.0)
    caller = LeaseClient(backend)
    caller.grant(1, 1000)
    caller.pass_time(599)
    stream = KeepAliveStream(caller)
    backend.is_held = True
    stream.renew(1)
    backend.complete_reads()
    backend.complete_reads()  # a renewal that must wait for the log is retried separately
    caller.pass_time(3)  # another checkpoint is logged after the renewal
    assert len(backend.proposed) == 2
    backend.apply()
    assert stream.renewed() == []  # the second checkpoint is being cleared
    backend.is_held = False
    backend.apply()
    caller.turn()
    assert stream.renewed() == [(1, 1000)]
    be_reelected(backend)
    assert pytest.approx(1001, abs=1) == caller.left(1).TTL


def test_a_revocation_by_a_deposed_leader_has_no_effect() -> None:
    backend = SmallBackend()
    caller = LeaseClient(backend)
    caller.grant(1, 2)
    backend.is_held = True
    caller.pass_time(2.6)
    be_reelected(backend)
    backend.is_held = False
    backend.apply()
    assert caller.ids() == [1]


@pytest.mark.parametrize("change", [lose_leadership, be_reelected])
def test_a_renewal_that_waits_for_a_revocation_is_retried_with_the_next_leader(
    change: Callable[[SmallBackend], None],
) -> None:
    backend = SmallBackend()
    caller = LeaseClient(backend)
    caller.grant(1, 2)
    backend.is_held = True
    backend.holds_confirmations = False
    caller.pass_time(2.6)
    stream = KeepAliveStream(caller)
    stream.renew(1)
    backend.complete_reads()
    change(backend)
    backend.proposed.clear()
    backend.is_held = False
    caller.pass_time(1.0)
    if not backend.raft.leader_id:
        assert stream.renewed() == []
        backend.raft.leader_id = backend.member_id
        backend.raft.term += 1
        caller.pass_time(1.0)
    assert stream.renewed() == [(1, 2)]


def test_a_request_times_out_without_a_leader() -> None:
    backend = SmallBackend()
    caller = LeaseClient(backend)
    lose_leadership(backend)
    stream = KeepAliveStream(caller)
    stream.renew(1)
    requesting = caller.open("Lease/LeaseTimeToLive", rpc.LeaseTimeToLiveRequest(ID=1))
    caller.pass_time(6.8)
    assert not caller.ended & {requesting, stream.number}
    caller.pass_time(0.4)
    assert caller.status(requesting) == stream.status == (14, "etcdserver: no leader")


@pytest.mark.interpreted
def test_renewals_beyond_the_limit_wait_and_are_answered(monkeypatch: pytest.MonkeyPatch) -> None:
    backend = SmallBackend()
    caller = LeaseClient(backend)
    backend.is_held = True
    monkeypatch.setattr(service, "RENEWALS_MAX", 3)
    stream = KeepAliveStream(caller)
    stream.renew(1, 2, 3, 4)
    assert caller.server._sender.unread_bytes > 0
    backend.is_held = False
    backend.complete_reads()
    assert [response.ID for response in stream.receive()] == [1, 2, 3, 4]


def test_a_malformed_message_ends_the_stream() -> None:
    stream = KeepAliveStream(Caller(SmallBackend()))
    stream.send(b"\x08\x85")
    text = "grpc: failed to unmarshal the received message: unexpected EOF"
    assert stream.status == (13, text)


def test_identical_leases_restored_from_a_backup_expire() -> None:
    """All restored leases count as granted by the same entry."""
    backend = SmallBackend()
    for id_ in (1, 2, 3):
        backend.kv_machine.store.leases.add(Lease(id_, 5, 1))
    backend.kv_machine.notify_watchers()
    caller = LeaseClient(backend)
    caller.pass_time(4.0)
    assert caller.ids() == [1, 2, 3]
    caller.pass_time(4.0)
    assert not caller.ids()


def test_a_lease_that_one_batch_grants_and_revokes_counts_as_both() -> None:
    backend = SmallBackend()
    LeaseClient(backend)
    leases = backend.kv_machine.store.leases
    metrics = backend.kv_machine.metrics
    for id_ in (1, 2):
        leases.add(Lease(id_, 5, 1))
    leases.remove(1)
    backend.kv_machine.notify_watchers()
    assert (metrics.granted_count, metrics.revoked_count, metrics.expired_count) == (2, 1, 0)
