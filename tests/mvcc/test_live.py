"""The state machine, a member and etcd give the same responses and hashes for a random history."""

import os
from pathlib import Path
from typing import Any

import pytest

from etcdpy.mvcc import command
from etcdpy.pb import rpc_pb2
from etcdpy.pb.errors import V3Error
from tests.harness.process import Kind
from tests.mvcc.grpc_server import Server, server
from tests.mvcc.hashes import hash_of
from tests.mvcc.random_requests import RandomRequests, avoid_etcd_crash
from tests.mvcc.responses import plain
from tests.mvcc.session import Session

pytestmark = pytest.mark.live

STEPS = 400 * int(os.environ.get("ETCDPY_SOAK_EXAMPLES", "1"))


def ask(session: Session, name: str, request: Any) -> Any:
    """Return the state machine's response in the form that `Server.ask` uses."""
    kinds = {
        "KV/Put": command.PUT,
        "KV/DeleteRange": command.DELETE_RANGE,
        "KV/Txn": command.TXN,
        "KV/Compact": command.COMPACT,
        "Lease/LeaseGrant": command.LEASE_GRANT,
        "Lease/LeaseRevoke": command.LEASE_REVOKE,
    }
    data = request.SerializeToString()
    try:
        response = plain(
            session.read(data) if name == "KV/Range" else session.write(kinds[name], data)
        )
    except V3Error as error:
        return error.code, error.cause.decode()
    if name == "Lease/LeaseGrant":
        response.ID = request.ID
        response.TTL = request.TTL
    return response


def step(requests: RandomRequests, session: Session, etcd: Server, member: Server) -> None:
    """Send one random request to all three and compare the responses."""
    store = session.keys.store
    requests.revision, requests.compacted = store.revision, store.compacted
    kinds = [
        *[("KV/Put", requests.put)] * 7,
        *[("KV/DeleteRange", requests.delete_range)] * 2,
        *[("KV/Txn", requests.txn)] * 5,
        *[("KV/Range", requests.range)] * 5,
        ("Lease/LeaseGrant", requests.grant),
        ("Lease/LeaseRevoke", requests.revoke),
    ]
    if requests.with_probability(0.02):
        kinds = [("KV/Compact", requests.compact)]
    name, make = requests.random.choice(kinds)
    request = make()
    if name == "KV/Txn":
        avoid_etcd_crash(request)
    expected = etcd.ask(name, request)
    for found in (ask(session, name, request), member.ask(name, request)):
        if name.startswith("Lease") or name == "KV/Compact":
            assert str(found) == str(expected), request
        else:
            assert found == expected, request
    session.keys.sweeper.sweep(requests.random.randint(0, 3))


def test_a_random_history_gives_the_same_results_as_etcd(tmp_path: Path) -> None:
    requests = RandomRequests(5)
    session = Session(slice_keys=3)
    with server(Kind.ETCD, tmp_path / "a") as etcd, server(Kind.ETCDPY, tmp_path / "b") as member:
        for number in range(STEPS):
            step(requests, session, etcd, member)
            store = session.keys.store
            first = max(2, store.compacted + 1)
            if number % 25 == 0 and store.revision >= first:
                revision = requests.random.randint(first, store.revision)
                request = rpc_pb2.HashKVRequest(revision=revision)
                expected = etcd.ask("Maintenance/HashKV", request)
                assert member.ask("Maintenance/HashKV", request) == expected, (number, revision)
                assert hash_of(session, revision) == expected.hash, (
                    number,
                    revision,
                    store.compacted,
                )
                assert expected.compact_revision == store.compacted
