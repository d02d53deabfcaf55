"""How the calls of each v3 method are counted and limited, and whom a token identifies."""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

from etcdpy.http.grpc.metering import Policy
from etcdpy.http.grpc.methods import Method
from etcdpy.http.usage.prefixes import V3, Prefix, prefix_of
from etcdpy.pb.first_key import FirstKey, find_first_key
from etcdpy.server.credentials.simple_tokens import index_of
from etcdpy.server.v3.backend import Backend

#: Health checks and etcdpy's own status reports are neither counted nor limited.
_UNCOUNTED_SERVICES: Final = (b"/grpc.health.", b"/etcdpy.")

#: The methods that change the cluster's state, by name. The names are unique across the services.
_WRITES: Final = frozenset(
    b"""Put DeleteRange Txn Compact LeaseGrant LeaseRevoke MemberAdd MemberRemove MemberUpdate
    MemberPromote MoveLeader Downgrade AuthEnable AuthDisable UserAdd UserDelete UserChangePassword
    UserGrantRole UserRevokeRole RoleAdd RoleDelete RoleGrantPermission RoleRevokePermission Lock
    Unlock Campaign Proclaim Resign""".split()
)
#: The methods that stream their responses. A watch counts its own, by watcher.
_STREAMED: Final = frozenset([b"RangeStream", b"Snapshot", b"Observe", b"LeaseKeepAlive"])
#: A lease must not expire, and a member must not look dead, because a client is over its limit.
_UNLIMITED: Final = frozenset([b"LeaseKeepAlive", b"Status"])
#: The requests of `etcdctl endpoint health`: a read of the key "health", and the list of alarms.
_HEALTH_REQUESTS: Final = {b"Range": b"\n\x06health", b"Alarm": b""}
#: Where each method's request has its key.
_KEYS: Final = {
    b"Range": FirstKey.RANGE,
    b"RangeStream": FirstKey.RANGE,
    b"DeleteRange": FirstKey.RANGE,
    b"Put": FirstKey.KEY,
    b"Txn": FirstKey.TXN,
    b"Watch": FirstKey.WATCH,
    b"Lock": FirstKey.NAME,
    b"Unlock": FirstKey.KEY,
    b"Campaign": FirstKey.NAME,
    b"Leader": FirstKey.NAME,
    b"Observe": FirstKey.NAME,
    b"Proclaim": FirstKey.LEADER,
    b"Resign": FirstKey.LEADER,
}


def policies_of(methods: Mapping[bytes, Method]) -> dict[bytes, Policy]:
    """Return the policies of the methods that are counted, by gRPC path."""
    return {
        path: _policy_of(path.rpartition(b"/")[2], method)
        for path, method in methods.items()
        if not path.startswith(_UNCOUNTED_SERVICES)
    }


def _policy_of(name: bytes, method: Method) -> Policy:
    find_prefix: Callable[[bytes], Prefix | None] | None = None
    if name in _KEYS:
        find_prefix = partial(_find_prefix, _KEYS[name])
    # Campaign and Lock wait for other clients, unlike the rest of their services.
    waits = method.is_stream or name in _STREAMED or name in (b"Campaign", b"Lock")
    return Policy(
        is_write=name in _WRITES,
        is_timed=not waits,
        counts_parts=name in _STREAMED,
        is_limited=name not in _UNLIMITED,
        exempt_request=_HEALTH_REQUESTS.get(name),
        find_prefix=find_prefix,
    )


def _find_prefix(place: FirstKey, request: bytes) -> Prefix | None:
    key, is_range = find_first_key(place, request)
    return prefix_of(V3, key, is_range) if key else None


def peek_user(backend: Backend, token: bytes) -> bytes | None:
    """Return the user of a valid token, else b""; None if its login is not applied here yet."""
    if not backend.kv_machine.store.users.is_enabled:
        return b""
    user = backend.tokens.peek(token)
    if not user and index_of(token) > backend.raft.applied:
        return None
    return user
