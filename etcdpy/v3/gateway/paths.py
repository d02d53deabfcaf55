"""Maps the gateway's URL paths to gRPC methods.

Source: spec/v3/gateway.md section 1.
"""

from typing import Final, NamedTuple

from google.protobuf.message import Message

from etcdpy.pb import election_pb2, lock_pb2, rpc_pb2

#: The path prefixes. `/v3beta` was the prefix before etcd 3.4.
PREFIXES: Final = (b"/v3", b"/v3beta")


class Target(NamedTuple):
    """A gRPC method and its message types. `is_stream` is set if the response is a stream."""

    path: str
    request: type[Message]
    response: type[Message]
    is_stream: bool = False

    @property
    def is_client_stream(self) -> bool:
        """Whether the client may send a stream of requests."""
        return self.request in (rpc_pb2.WatchRequest, rpc_pb2.LeaseKeepAliveRequest)


def _etcd(service: str, method: str, messages: str = "", *, is_stream: bool = False) -> Target:
    """Return an etcdserverpb method with the types `<messages>Request` and `<messages>Response`.

    `messages` defaults to `method`.
    """
    request, response = (
        getattr(rpc_pb2, f"{messages or method}{end}") for end in ("Request", "Response")
    )
    return Target(f"/etcdserverpb.{service}/{method}", request, response, is_stream)


_LEASE: Final = {
    "revoke": _etcd("Lease", "LeaseRevoke"),
    "timetolive": _etcd("Lease", "LeaseTimeToLive"),
    "leases": _etcd("Lease", "LeaseLeases"),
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

TARGETS: Final[dict[str, Target]] = {
    "kv/range": _etcd("KV", "Range"),
    "kv/put": _etcd("KV", "Put"),
    "kv/deleterange": _etcd("KV", "DeleteRange"),
    "kv/txn": _etcd("KV", "Txn"),
    "kv/compaction": _etcd("KV", "Compact", "Compaction"),
    "watch": _etcd("Watch", "Watch", is_stream=True),
    "lease/grant": _etcd("Lease", "LeaseGrant"),
    "lease/keepalive": _etcd("Lease", "LeaseKeepAlive", is_stream=True),
    **{f"lease/{name}": target for name, target in _LEASE.items()},
    **{f"kv/lease/{name}": target for name, target in _LEASE.items()},
    **{
        f"cluster/member/{name}": _etcd("Cluster", f"Member{name.capitalize()}")
        for name in ("add", "remove", "update", "list", "promote")
    },
    "maintenance/alarm": _etcd("Maintenance", "Alarm"),
    "maintenance/status": _etcd("Maintenance", "Status"),
    "maintenance/defragment": _etcd("Maintenance", "Defragment"),
    "maintenance/hash": _etcd("Maintenance", "Hash"),
    "maintenance/hashkv": _etcd("Maintenance", "HashKV"),
    "maintenance/snapshot": _etcd("Maintenance", "Snapshot", is_stream=True),
    "maintenance/transfer-leadership": _etcd("Maintenance", "MoveLeader"),
    "maintenance/downgrade": _etcd("Maintenance", "Downgrade"),
    **{
        f"auth/{name}": _etcd(
            "Auth", method, method if method.startswith("Auth") else f"Auth{method}"
        )
        for name, method in _AUTH.items()
    },
    "lock/lock": Target("/v3lockpb.Lock/Lock", lock_pb2.LockRequest, lock_pb2.LockResponse),
    "lock/unlock": Target("/v3lockpb.Lock/Unlock", lock_pb2.UnlockRequest, lock_pb2.UnlockResponse),
    "election/campaign": Target(
        f"{_ELECTION}Campaign", election_pb2.CampaignRequest, election_pb2.CampaignResponse
    ),
    "election/proclaim": Target(
        f"{_ELECTION}Proclaim", election_pb2.ProclaimRequest, election_pb2.ProclaimResponse
    ),
    "election/leader": Target(
        f"{_ELECTION}Leader", election_pb2.LeaderRequest, election_pb2.LeaderResponse
    ),
    "election/observe": Target(
        f"{_ELECTION}Observe", election_pb2.LeaderRequest, election_pb2.LeaderResponse, True
    ),
    "election/resign": Target(
        f"{_ELECTION}Resign", election_pb2.ResignRequest, election_pb2.ResignResponse
    ),
}


def find_target(path: bytes) -> Target | None:
    """Return the method for a URL path, or None."""
    _, _, name = path[1:].partition(b"/")
    return TARGETS.get(name.decode("latin-1"))
