"""The state machine alone reproduces the KV responses recorded from etcd 3.5.16."""

from typing import Any

import pytest

from etcdpy.mvcc import command
from etcdpy.pb import rpc_pb2
from etcdpy.pb.errors import V3Error
from tests.conformance.v3.recordings import Scenario, Script, scenarios
from tests.mvcc.responses import response_of
from tests.mvcc.session import Session

KINDS = {
    "KV/Put": (command.PUT, rpc_pb2.PutRequest),
    "KV/DeleteRange": (command.DELETE_RANGE, rpc_pb2.DeleteRangeRequest),
    "KV/Txn": (command.TXN, rpc_pb2.TxnRequest),
    "KV/Compact": (command.COMPACT, rpc_pb2.CompactionRequest),
    "Lease/LeaseGrant": (command.LEASE_GRANT, rpc_pb2.LeaseGrantRequest),
    "Lease/LeaseRevoke": (command.LEASE_REVOKE, rpc_pb2.LeaseRevokeRequest),
}
STATUSES = {3: "INVALID_ARGUMENT", 5: "NOT_FOUND", 11: "OUT_OF_RANGE"}
#: The kv-server scenarios that need no users, alarms or sockets.
OURS = {"fresh_revision", "max_txn_ops", "default_txn_ops"}

FOUND = [
    *scenarios("kv-range", "kv-put", "kv-txn", "kv-compact"),
    *(scenario for scenario in scenarios("kv-server") if scenario.name in OURS),
]


def respond(session: Session, script: Script, step: dict[str, Any]) -> dict[str, Any]:
    """Return the response to a recorded step."""
    data = step.get("request", {})
    kind, message = KINDS.get(step["method"], (0, rpc_pb2.RangeRequest))
    request = script.fill(message(), data)
    try:
        if kind:
            result = session.write(kind, request.SerializeToString())
        else:
            result = session.read(request.SerializeToString())
    except V3Error as error:
        return {"error": {"code": STATUSES[error.code], "message": error.cause.decode()}}
    response = response_of(result)
    if kind == command.LEASE_GRANT:
        response.ID, response.TTL = data["ID"], data["TTL"]
    return script.show(response, step.get("mask", ()), step.get("sort", ()))


@pytest.mark.parametrize("scenario", FOUND, ids=lambda scenario: scenario.name)
def test_a_recorded_scenario(scenario: Scenario) -> None:
    flags = scenario.about.get("flags", [])
    operations_max = int(flags[0].partition("=")[2]) if flags else 128
    session = Session(operations_max)
    script = Script(is_absolute="flags" in scenario.about or "fresh" in scenario.about)
    for step in scenario.steps:
        if step["method"] == "Lease/LeaseTimeToLive":  # these steps depend on the leader's clock
            lease = session.keys.store.leases.keys_of(step["request"]["ID"])
            assert sorted(lease) == [key.encode() for key in step["answer"]["keys"]]
            continue
        response = respond(session, script, step)
        assert response in (step["answer"], *step.get("or", ())), step
