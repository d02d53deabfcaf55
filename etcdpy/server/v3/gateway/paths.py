"""Maps the gateway's URL paths to gRPC methods.

Source: spec/v3/gateway.md section 1.
"""

from typing import Final, NamedTuple

from google.protobuf.message import Message

from etcdpy.pb import election_pb2, lock_pb2, rpc_pb2


class RpcMethod(NamedTuple):
    """A gRPC method and its message types."""

    path: str
    request: type[Message]
    response: type[Message]
    is_server_stream: bool = False

    @property
    def is_client_stream(self) -> bool:
        """Whether the client may send a stream of requests."""
        return self.request in (rpc_pb2.WatchRequest, rpc_pb2.LeaseKeepAliveRequest)


def _etcdserver_method(
    service: str, method: str, messages: str = "", *, is_server_stream: bool = False
) -> RpcMethod:
    """Return an etcdserverpb method with the types `<messages>Request` and `<messages>Response`.

    `messages` defaults to `method`.
    """
    stem = messages or method
    request = getattr(rpc_pb2, f"{stem}Request")
    response = getattr(rpc_pb2, f"{stem}Response")
    return RpcMethod(f"/etcdserverpb.{service}/{method}", request, response, is_server_stream)


_LEASE: Final = {
    "revoke": _etcdserver_method("Lease", "LeaseRevoke"),
    "timetolive": _etcdserver_method("Lease", "LeaseTimeToLive"),
    "leases": _etcdserver_method("Lease", "LeaseLeases"),
}
_AUTH: Final = {
    "enable": "AuthEnable",
    "disable": "AuthDisable",
    "status": "AuthStatus",
    "authenticate": "Authenticate",
    "user/add": "UserAdd",
    "user/get": "UserGet",
    "user/list": "UserList",
    "user/delete": "UserDelete",
    "user/changepw": "UserChangePassword",
    "user/grant": "UserGrantRole",
    "user/revoke": "UserRevokeRole",
    "role/add": "RoleAdd",
    "role/get": "RoleGet",
    "role/list": "RoleList",
    "role/delete": "RoleDelete",
    "role/grant": "RoleGrantPermission",
    "role/revoke": "RoleRevokePermission",
}
_ELECTION: Final = "/v3electionpb.Election/"

METHODS: Final[dict[str, RpcMethod]] = {
    "kv/range": _etcdserver_method("KV", "Range"),
    "kv/put": _etcdserver_method("KV", "Put"),
    "kv/deleterange": _etcdserver_method("KV", "DeleteRange"),
    "kv/txn": _etcdserver_method("KV", "Txn"),
    "kv/compaction": _etcdserver_method("KV", "Compact", "Compaction"),
    "watch": _etcdserver_method("Watch", "Watch", is_server_stream=True),
    "lease/grant": _etcdserver_method("Lease", "LeaseGrant"),
    "lease/keepalive": _etcdserver_method("Lease", "LeaseKeepAlive", is_server_stream=True),
    **{f"lease/{name}": target for name, target in _LEASE.items()},
    **{f"kv/lease/{name}": target for name, target in _LEASE.items()},
    **{
        f"cluster/member/{name}": _etcdserver_method("Cluster", f"Member{name.capitalize()}")
        for name in ("add", "remove", "update", "list", "promote")
    },
    "maintenance/alarm": _etcdserver_method("Maintenance", "Alarm"),
    "maintenance/status": _etcdserver_method("Maintenance", "Status"),
    "maintenance/defragment": _etcdserver_method("Maintenance", "Defragment"),
    "maintenance/hash": _etcdserver_method("Maintenance", "Hash"),
    "maintenance/hashkv": _etcdserver_method("Maintenance", "HashKV"),
    "maintenance/snapshot": _etcdserver_method("Maintenance", "Snapshot", is_server_stream=True),
    "maintenance/transfer-leadership": _etcdserver_method("Maintenance", "MoveLeader"),
    "maintenance/downgrade": _etcdserver_method("Maintenance", "Downgrade"),
    **{
        f"auth/{name}": _etcdserver_method(
            "Auth", method, method if method.startswith("Auth") else f"Auth{method}"
        )
        for name, method in _AUTH.items()
    },
    "lock/lock": RpcMethod("/v3lockpb.Lock/Lock", lock_pb2.LockRequest, lock_pb2.LockResponse),
    "lock/unlock": RpcMethod(
        "/v3lockpb.Lock/Unlock", lock_pb2.UnlockRequest, lock_pb2.UnlockResponse
    ),
    "election/campaign": RpcMethod(
        f"{_ELECTION}Campaign", election_pb2.CampaignRequest, election_pb2.CampaignResponse
    ),
    "election/proclaim": RpcMethod(
        f"{_ELECTION}Proclaim", election_pb2.ProclaimRequest, election_pb2.ProclaimResponse
    ),
    "election/leader": RpcMethod(
        f"{_ELECTION}Leader", election_pb2.LeaderRequest, election_pb2.LeaderResponse
    ),
    "election/observe": RpcMethod(
        f"{_ELECTION}Observe",
        election_pb2.LeaderRequest,
        election_pb2.LeaderResponse,
        is_server_stream=True,
    ),
    "election/resign": RpcMethod(
        f"{_ELECTION}Resign", election_pb2.ResignRequest, election_pb2.ResignResponse
    ),
}


def find_method(path: bytes) -> RpcMethod | None:
    """Return the method for a URL path, or None."""
    _, _, name = path[1:].partition(b"/")
    return METHODS.get(name.decode("latin-1"))
