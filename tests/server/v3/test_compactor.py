"""Compactor: when history goes by itself, by etcd's clockwork; time passes when a test says so."""

import logging

import pytest

from etcdpy.base.errors import EtcdError
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.server.v3.backend import Retention
from tests.server.v3.backend import SmallBackend
from tests.server.v3.caller import Caller

S = 1_000_000_000


def writing(retention: Retention) -> tuple[SmallBackend, Caller]:
    """Return a member that leads, and a client of it."""
    backend = SmallBackend()
    backend.retention = retention
    return backend, Caller(backend)


def write(caller: Caller, count: int = 1) -> None:
    for _ in range(count):
        caller.call("KV/Put", rpc.PutRequest(key=b"a"), rpc.PutResponse)


def compacted_at(backend: SmallBackend, caller: Caller, steps: int, step_s: float) -> list[int]:
    """Write once a step, and return what is compacted after each; revisions are then steps."""
    found = []
    for _ in range(steps):
        write(caller)
        caller.pass_time(step_s)
        found.append(backend.kv_machine.store.compacted)
    return found


def test_an_hours_history_goes_when_the_hour_is_full_and_then_each_hour() -> None:
    backend, caller = writing(Retention(period_ns=3600 * S))
    found = compacted_at(backend, caller, 31, 360)
    assert found[8] < 1
    assert found[9:19] == [1] * 10  # the revision of an hour ago
    assert found[19:29] == [10] * 10  # and from then on of an hour and a tenth
    assert found[29] == 20


def test_a_longer_history_goes_each_hour() -> None:
    backend, caller = writing(Retention(period_ns=2 * 3600 * S))
    found = compacted_at(backend, caller, 41, 360)
    assert found[18] < 1
    assert found[19:29] == [1] * 10
    assert found[29:39] == [10] * 10
    assert found[39] == 20


def test_so_many_revisions_stay_and_that_is_seen_to_every_five_minutes() -> None:
    backend, caller = writing(Retention(revisions=5))
    caller.pass_time(301)
    assert backend.kv_machine.store.compacted < 1
    write(caller, 10)
    caller.pass_time(290)
    assert backend.kv_machine.store.compacted < 1
    caller.pass_time(10)
    assert backend.kv_machine.store.compacted == 11 - 5
    commit = backend.raft.commit
    caller.pass_time(300)
    assert backend.raft.commit == commit  # there is nothing more to do


def test_who_does_not_lead_notes_revisions_and_compacts_once_it_does() -> None:
    backend, caller = writing(Retention(period_ns=10 * S))
    backend.raft.leader_id = 0xB
    found = compacted_at(backend, caller, 15, 1)
    assert max(found) < 1
    backend.raft.leader_id = backend.member_id
    caller.pass_time(1)
    assert backend.kv_machine.store.compacted == 6


def test_what_fails_is_tried_again_after_a_tenth(caplog: pytest.LogCaptureFixture) -> None:
    backend, caller = writing(Retention(period_ns=10 * S))
    caller.pass_time(9.5)
    backend.refusal = EtcdError(121, b"etcdserver: too many requests")
    with caplog.at_level(logging.INFO, "etcdpy.compactor"):
        caller.pass_time(1)
        backend.refusal = None
        caller.pass_time(1)
    assert backend.kv_machine.store.compacted == 1
    assert [record.getMessage() for record in caplog.records] == [
        "Starting auto-compaction at revision 1 (retention: 10s)",
        "Failed auto-compaction at revision 1 (etcdserver: too many requests)",
        "Starting auto-compaction at revision 1 (retention: 10s)",
        "Finished auto-compaction at revision 1",
    ]


def test_one_goes_on_at_a_time_and_one_that_is_done_already_is_done() -> None:
    backend, caller = writing(Retention(period_ns=10 * S))
    backend.is_held = True
    caller.pass_time(15)
    assert len(backend.proposed) == 1
    backend.is_held = False
    backend.apply()
    commit = backend.raft.commit
    caller.pass_time(9)
    assert backend.raft.commit == commit
    caller.pass_time(1.5)  # the same revision again, as etcd does it
    assert backend.raft.commit == commit + 1
    caller.pass_time(9)
    assert backend.raft.commit == commit + 1
