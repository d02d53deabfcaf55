"""Fills a server through both APIs, and reads back everything that an import must keep."""

import base64
import random
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc

from etcdpy.pb import auth_pb2
from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Member

V2_ROOT = {"Authorization": "Basic " + base64.b64encode(b"root:v2pw").decode()}
WRITERS = 8


class Client:
    """Makes unary gRPC calls by name, such as `KV/Put`."""

    def __init__(self, member: Member) -> None:
        options = [("grpc.max_receive_message_length", -1)]  # one Range returns all data
        self._channel = grpc.insecure_channel(f"127.0.0.1:{member.client_port}", options)
        self._metadata: list[tuple[str, str]] = []

    def call(self, method_name: str, /, **fields: Any) -> Any:
        service, _, name = method_name.partition("/")
        if service == "Auth" and not name.startswith("Auth"):
            name = f"Auth{name}"
        name = "Compaction" if name == "Compact" else name
        request = getattr(rpc, f"{name}Request")(**fields).SerializeToString()
        call = self._channel.unary_unary(f"/etcdserverpb.{method_name}")
        response = call(request, timeout=DEADLINE_S, metadata=self._metadata)
        return getattr(rpc, f"{name}Response").FromString(response)

    def fails(self, method_name: str, /, **fields: Any) -> bool:
        try:
            self.call(method_name, **fields)
        except grpc.RpcError:
            return True
        return False

    def log_in(self, name: str, password: str) -> None:
        self._metadata = []
        self._metadata = [
            ("token", self.call("Auth/Authenticate", name=name, password=password).token)
        ]

    def close(self) -> None:
        self._channel.close()


def write_keys(member: Member, client: Client, count: int, large_bytes: int) -> None:
    """Write `count` keys of each API, a large value of each, and a history with every request."""
    large = random.Random(1).randbytes(large_bytes // 2).hex()
    client.call("Lease/LeaseGrant", ID=1, TTL=3600)

    def write(first: int) -> None:
        with member.connect(deadline_s=DEADLINE_S) as connection:
            for number in range(first, count, WRITERS):
                form = {"value": f"välue {number}"} | ({"ttl": "3600"} if number % 3 else {})
                assert (
                    connection.request("PUT", f"/v2/keys/d{number % 7}/{number}", form).status
                    == 201
                )
                client.call(
                    "KV/Put",
                    key=b"/k/%d" % number,
                    value=b"\xff" * (number % 900),
                    lease=number % 2,
                )

    with ThreadPoolExecutor(WRITERS) as pool:
        list(pool.map(write, range(WRITERS)))
    client.call("KV/Put", key=b"large", value=large.encode())
    for method, path, form in (
        ("PUT", "large", {"value": large}),
        ("PUT", "_hidden", {"value": "h"}),
        ("POST", "queue", {"value": "first"}),
        ("PUT", "d0/0", {"value": "no", "prevValue": "wrong"}),
        ("DELETE", "d6?recursive=true", None),
    ):
        assert member.request(method, f"/v2/keys/{path}", form).status in (200, 201, 412)
    _write_history(client)


def _write_history(client: Client) -> None:
    revision = client.call("KV/DeleteRange", key=b"/k/10", range_end=b"/k/11").header.revision
    client.call("KV/Put", key=b"/k/1", ignore_value=True)
    client.call("KV/Compact", revision=revision + 1, physical=True)
    assert client.fails("KV/Compact", revision=1)
    assert client.fails("KV/Put", key=b"no", lease=2)
    client.call("Lease/LeaseGrant", ID=2, TTL=500)
    for key in (b"z", b"y"):
        client.call("KV/Put", key=key, lease=2)
    client.call("Lease/LeaseRevoke", ID=2)
    compare = rpc.Compare(key=b"large", target=rpc.Compare.VALUE, value=b"other")
    puts = [rpc.RequestOp(request_put=rpc.PutRequest(key=key)) for key in (b"t1", b"t2")]
    nested = rpc.RequestOp(request_txn=rpc.TxnRequest(success=puts[1:]))
    assert not client.call("KV/Txn", compare=[compare], failure=[puts[0], nested]).succeeded
    client.call("Maintenance/Alarm", action="ACTIVATE", memberID=1, alarm="NOSPACE")
    assert client.fails("KV/Put", key=b"no")
    client.call("Maintenance/Alarm", action="DEACTIVATE", memberID=1, alarm="NOSPACE")
    client.call("KV/Put", key=b"after the alarm")


def enable_auth(member: Member, client: Client) -> None:
    """Enable both APIs' authentication, using every auth request. The client ends as root."""
    for name in ("root", "alice", "gone"):
        client.call("Auth/UserAdd", name=name, password=f"{name}pw")
        client.call("Auth/RoleAdd", name=name)
        client.call("Auth/UserGrantRole", user=name, role=name)
    for key in (b"a", b"b"):
        permission = auth_pb2.Permission(permType="READWRITE", key=key)
        client.call("Auth/RoleGrantPermission", name="alice", perm=permission)
    client.call("Auth/AuthEnable")
    client.log_in("root", "rootpw")
    client.call("Auth/RoleRevokePermission", role="alice", key=b"b")
    client.call("Auth/UserRevokeRole", name="gone", role="gone")
    client.call("Auth/RoleDelete", role="gone")
    client.call("Auth/UserDelete", name="gone")
    client.call("Auth/UserChangePassword", name="alice", password="changed")
    client.log_in("alice", "changed")
    client.call("KV/Put", key=b"a")
    assert client.fails("KV/Put", key=b"b")
    assert client.fails("Auth/RoleAdd", name="no")
    client.log_in("root", "rootpw")
    with member.connect(deadline_s=DEADLINE_S) as connection:
        user = '{"user": "root", "password": "v2pw"}'
        assert connection.request("PUT", "/v2/auth/users/root", user).status == 201
        assert connection.request("PUT", "/v2/auth/enable").status == 200


def read_v3(client: Client) -> dict[str, Any]:
    """Return the state of v3. The client ends as root."""
    client.log_in("alice", "changed")
    assert client.fails("KV/Range", key=b"b")
    client.log_in("root", "rootpw")
    hashed = client.call("Maintenance/HashKV")
    lease_ids = [lease.ID for lease in client.call("Lease/LeaseLeases").leases]
    leases = [client.call("Lease/LeaseTimeToLive", ID=id_, keys=True) for id_ in lease_ids]
    return {
        "hash": (hashed.hash, hashed.compact_revision, hashed.header.revision),
        "keys": list(client.call("KV/Range", key=b"\0", range_end=b"\0").kvs),
        "leases": {lease.ID: (lease.grantedTTL, sorted(lease.keys)) for lease in leases},
        "users": {
            name: list(client.call("Auth/UserGet", name=name).roles)
            for name in client.call("Auth/UserList").users
        },
        "roles": list(client.call("Auth/RoleList").roles),
        "permissions": list(client.call("Auth/RoleGet", role="alice").perm),
    }


def read_v2(member: Member) -> dict[str, Any]:
    """Return v2's listing with all indexes and expiration times, its hidden key and its users."""

    def without_ttl(node: dict[str, Any]) -> dict[str, Any]:
        return node | {"ttl": None, "nodes": [without_ttl(one) for one in node.get("nodes", ())]}

    with member.connect(deadline_s=DEADLINE_S) as connection:
        assert connection.request("GET", "/v2/auth/users").status == 401
        listing, hidden, users = (
            connection.request("GET", f"/v2/{path}", headers=V2_ROOT).json()
            for path in ("keys/?recursive=true&sorted=true", "keys/_hidden", "auth/users")
        )
    return {"listing": without_ttl(listing["node"]), "hidden": hidden["node"], "users": users}
