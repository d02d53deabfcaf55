"""Every method and route that can change something is recorded, under a name of its own."""

from pathlib import Path

import pytest

from etcdpy.http.grpc.server import GrpcServer
from etcdpy.server.member.route_tables import CLIENT_ROUTES_WITH_DISCOVERY as ROUTES
from etcdpy.server.v3.audit.calls import CallAudit
from etcdpy.server.v3.audit.operations import OPERATIONS, Kind
from etcdpy.testing import Etcd
from tests.server.audit.audited import SECRET, Audited, b64

KEY = b64("/k")
VALUE = b64(SECRET)


def test_every_grpc_method_is_classified(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    served: set[str] = set()

    def note(_self: CallAudit, server: GrpcServer) -> None:
        served.update(path.rpartition(b"/")[2].decode() for path in server.methods)

    monkeypatch.setattr(CallAudit, "attach", note)
    with Etcd(audit_log=tmp_path / "audit.log"):
        assert served == set(OPERATIONS), "list the method in etcdpy/server/v3/audit/operations.py"


def call_every_change(audited: Audited, idle_url: str) -> tuple[list[str], str, str]:
    """Return the methods that were called, root's token and the ID of the added member."""
    called: list[str] = []

    def call(name: str, path: str, auth: str = "", /, **body: object) -> dict:
        called.append(name)
        return audited.v3(path, auth, **body)

    member = call("Put", "kv/put", key=KEY, value=VALUE)["header"]["member_id"]
    call("Txn", "kv/txn", success=[{"request_put": {"key": KEY, "value": VALUE}}])
    call("DeleteRange", "kv/deleterange", key=KEY, prev_kv=True)
    call("Compact", "kv/compaction", revision=2, physical=True)
    call("LeaseGrant", "lease/grant", ID=7, TTL=600)
    call("Unlock", "lock/unlock", key=call("Lock", "lock/lock", name=KEY, lease=7)["key"])
    leader = call("Campaign", "election/campaign", name=KEY, lease=7, value=VALUE)["leader"]
    call("Proclaim", "election/proclaim", leader=leader, value=VALUE)
    call("Resign", "election/resign", leader=leader)
    call("LeaseRevoke", "lease/revoke", ID=7)
    call("Alarm", "maintenance/alarm", action="DEACTIVATE", alarm="NOSPACE", memberID=member)
    call("Defragment", "maintenance/defragment")
    call("Downgrade", "maintenance/downgrade", action="VALIDATE", version="3.4")
    call("MoveLeader", "maintenance/transfer-leadership", targetID=member)
    added = call("MemberAdd", "cluster/member/add", peerURLs=[idle_url], isLearner=True)
    learner = added["member"]["ID"]
    call("MemberUpdate", "cluster/member/update", ID=learner, peerURLs=[idle_url])
    call("MemberPromote", "cluster/member/promote", ID=learner)
    call("MemberRemove", "cluster/member/remove", ID=learner)
    call("UserAdd", "auth/user/add", name="root", password=SECRET)
    call("UserChangePassword", "auth/user/changepw", name="root", password=SECRET)
    call("RoleAdd", "auth/role/add", name="r")
    call("RoleGrantPermission", "auth/role/grant", name="r", perm={"key": KEY})
    call("RoleRevokePermission", "auth/role/revoke", role="r", key=KEY)
    call("UserGrantRole", "auth/user/grant", user="root", role="r")
    call("UserRevokeRole", "auth/user/revoke", name="root", role="r")
    call("RoleDelete", "auth/role/delete", role="r")
    call("UserGrantRole", "auth/user/grant", user="root", role="root")
    call("AuthEnable", "auth/enable")
    token = call("Authenticate", "auth/authenticate", name="root", password=SECRET)["token"]
    call("AuthDisable", "auth/disable", token)
    call("UserDelete", "auth/user/delete", name="root")
    call("Snapshot", "maintenance/snapshot")
    return called, token, learner


def test_every_grpc_method_that_is_not_a_read_gets_one_line(
    audited: Audited, idle_url: str
) -> None:
    called, token, learner = call_every_change(audited, idle_url)
    changes = {name for name, one in OPERATIONS.items() if one.kind is not Kind.READ}
    assert set(called) == changes - {"Resize"}  # it has no JSON route, so etcdctl's tests cover it
    audited.wait_for("Snapshot")
    lines = audited.take()
    outer = [line for line in lines if "internal" not in line]
    assert [line["operation"] for line in outer] == called
    failed = {line["operation"] for line in lines if line["result"] != "ok"}
    assert failed - {"Snapshot"} == {"Downgrade", "MemberPromote"}  # no learner is running
    assert {line["client"] for line in lines} == {"127.0.0.1"}
    assert token.partition(".")[0] not in audited.path.read_text()
    of = {line["operation"]: line for line in outer}
    for name in ("MemberAdd", "MemberUpdate", "MemberPromote", "MemberRemove"):
        assert of[name]["target_member"] == f"{int(learner):x}"
    assert of["Authenticate"]["target_user"] == of["AuthDisable"]["user"] == "root"
    assert of["RoleGrantPermission"]["keys"] == [
        {"action": "grant", "key": "/k", "permission": "read"}
    ]
    inner = [line["keys"][0] for line in lines if "internal" in line]
    assert [key["action"] for key in inner] == ["put", "delete", "put", "put", "delete"]
    assert {key["key"] for key in inner} == {"/k/7"}


def test_every_route_records_its_changes_and_rejections(audited: Audited) -> None:
    """A route that accepts a method other than GET needs a row in `server.v2.audit.routes`."""
    paths = [path.decode() for path in ROUTES._exact if not path.startswith((b"/v3", b"/metrics"))]
    paths += [path + "/1" for path in paths if ROUTES._find(path.encode() + b"/1")]
    requests = [(method, path) for path in paths for method in ("PUT", "POST", "DELETE")]
    statuses = [audited.send(method, path, {"password": SECRET})[0] for method, path in requests]
    lines = audited.take()
    assert len(lines) == len(requests)
    for request, status, line in zip(requests, statuses, lines, strict=True):
        assert (line["result"] == "ok") == (status < 300), request
        assert line["api"] == "v2" or status == 405, request


def test_v2_administration_names_its_user_and_target(audited: Audited, idle_url: str) -> None:
    root = audited.enable_v2_auth()
    audited.send("PUT", "/v2/auth/roles/r", {"role": "r"}, root)
    audited.send("DELETE", "/v2/auth/roles/r", None, root)
    audited.send("PUT", "/v2/auth/users/root", {"user": "root", "password": SECRET}, root)
    audited.v3("auth/role/add", root, name="r")
    audited.send("GET", "/new", None, root)
    audited.send("DELETE", "/v2/auth/enable", None, root)
    added = audited.send("POST", "/v2/members", {"peerURLs": [idle_url]})[1]
    by_root = {"user": "root", "result": "ok"}
    assert audited.take_brief() == [
        {"operation": "UserSet", "target_user": "root", "result": "ok"},
        {"operation": "AuthEnable", "result": "ok"},
        {"operation": "RoleSet", "role": "r", **by_root},
        {"operation": "RoleDelete", "role": "r", **by_root},
        {"operation": "UserSet", "target_user": "root", **by_root},
        {"operation": "RoleAdd", "role": "r", "revision": 1, **by_root},
        {"operation": "DiscoveryNew", **by_root},
        {"operation": "AuthDisable", **by_root},
        {
            "operation": "MemberAdd",
            "peer_urls": idle_url,
            "target_member": added["id"],
            "result": "ok",
        },
    ]


def test_a_v2_member_change_that_was_not_attempted_is_a_rejection(audited: Audited) -> None:
    (own,) = audited.send("GET", "/v2/members", None)[1]["members"]
    assert audited.send("DELETE", f"/v2/members/{own['id']}", None)[0] == 500
    (line,) = audited.take()
    assert (line["result"], line["reason"]) == ("rejected", "unavailable")
    assert "not enough started members" in line["error"]
