"""Which requests wait for the quorum before they are authorized and served, in both APIs.

After the wait, the member has applied every write that was acknowledged before the request arrived.
So the request sees current data, and its caller is judged by the current accounts. Every route of
the client port and every RPC waits unless it is listed here, so a new one does too.
"""

from typing import Final

from etcdpy.server.access.policy import OPEN, V2_ROOT, V3_CALLS, Mode

_ALL_MODES: Final = frozenset(V3_CALLS)
#: The modes in which a write waits, because this member must judge its caller. Without
#: authentication the log alone decides, and a wait would only slow the write down.
WRITE_MODES: Final = _ALL_MODES - {OPEN}
#: The modes in which a call needs a check that its method does not make.
V2_ROOT_MODES: Final = frozenset(mode for mode, rule in V3_CALLS.items() if rule is V2_ROOT)

#: People diagnose an outage with these, and clients find another member. Each includes the paths
#: below it. The probes ask the quorum by themselves, and so does a change of the membership.
LOCAL_ROUTES: Final = (
    b"/config/local/log",
    b"/debug/vars",
    b"/health",
    b"/livez",
    b"/metrics",
    b"/readyz",
    b"/v2/machines",
    b"/v2/members",
    b"/v2/stats",
    b"/version",
)
#: A GET of these routes may ask for this member's own copy with `quorum=false`, as one of keys may.
OWN_COPY_ROUTES: Final = b"/v2/auth/"

_LOCAL_CALLS: Final = (
    b"/etcdpy.Maintenance/Activity",
    b"/etcdpy.Maintenance/ApiStatus",
    b"/etcdserverpb.Cluster/MemberList",  # unless the request says `linearizable`
    b"/etcdserverpb.Maintenance/Defragment",
    b"/etcdserverpb.Maintenance/Hash",
    b"/etcdserverpb.Maintenance/HashKV",
    b"/etcdserverpb.Maintenance/Status",
    # A stream follows what this member applies, including a change of its user's permissions.
    b"/etcdserverpb.Lease/LeaseKeepAlive",
    b"/etcdserverpb.Watch/Watch",
)
#: A read waits in its method unless it is serializable, and a write is authorized in the log.
_KEY_CALLS: Final = (
    b"/etcdserverpb.KV/DeleteRange",
    b"/etcdserverpb.KV/Put",
    b"/etcdserverpb.KV/Range",
    b"/etcdserverpb.KV/RangeStream",
    b"/etcdserverpb.KV/Txn",
)
_WRITE_CALLS: Final = (
    b"/etcdserverpb.Cluster/MemberAdd",
    b"/etcdserverpb.Cluster/MemberPromote",
    b"/etcdserverpb.Cluster/MemberRemove",
    b"/etcdserverpb.Cluster/MemberUpdate",
    b"/etcdserverpb.KV/Compact",
    b"/etcdserverpb.Lease/LeaseGrant",
    b"/etcdserverpb.Lease/LeaseRevoke",
    b"/etcdserverpb.Maintenance/MoveLeader",
)


def is_local_route(path: bytes) -> bool:
    """Return whether a route's handler starts without a wait."""
    return any((path + b"/").startswith(local + b"/") for local in LOCAL_ROUTES)


def waiting_modes_of(path: bytes) -> frozenset[Mode]:
    """Return the modes in which a gRPC call waits before its method gets it."""
    if path in _LOCAL_CALLS:
        return frozenset()
    if path in _KEY_CALLS:
        return V2_ROOT_MODES
    return WRITE_MODES if path in _WRITE_CALLS else _ALL_MODES
