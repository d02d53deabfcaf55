"""The recorded answers of etcd 3.5.16 to the calls of KV, given by the machine alone."""

from typing import Any

import pytest

from etcdpy.mvcc import command
from etcdpy.pb import rpc_pb2
from etcdpy.pb.errors import V3Error
from tests.conformance.v3.recordings import Scenario, Script, scenarios
from tests.mvcc.answers import answer_of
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
#: Of kv-server those that need neither users nor alarms nor a socket.
OURS = {"fresh_revision", "max_txn_ops", "default_txn_ops"}

FOUND = [
    *scenarios("kv-range", "kv-put", "kv-txn", "kv-compact"),
    *(scenario for scenario in scenarios("kv-server") if scenario.name in OURS),
]


def ask(session: Session, script: Script, step: dict[str, Any]) -> dict[str, Any]:
    """Return the answer to a step."""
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
    answer = answer_of(result)
    if kind == command.LEASE_GRANT:
        answer.ID, answer.TTL = data["ID"], data["TTL"]
    return script.show(answer, step.get("mask", ()), step.get("sort", ()))


@pytest.mark.parametrize("scenario", FOUND, ids=lambda scenario: scenario.name)
def test_a_recorded_scenario(scenario: Scenario) -> None:
    flags = scenario.about.get("flags", [])
    operations_max = int(flags[0].partition("=")[2]) if flags else 128
    session = Session(operations_max)
    script = Script(is_absolute="flags" in scenario.about or "fresh" in scenario.about)
    for step in scenario.steps:
        if step["method"] == "Lease/LeaseTimeToLive":  # the leader's clock is asked, too
            lease = session.keys.store.leases.keys_of(step["request"]["ID"])
            assert sorted(lease) == [key.encode() for key in step["answer"]["keys"]]
            continue
        answer = ask(session, script, step)
        assert answer in (step["answer"], *step.get("or", ())), step
