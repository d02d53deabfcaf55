"""The errors that v3 clients expect while faults are injected."""

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.client_call import Status

COMPACTED = Status(Code.OUT_OF_RANGE, "etcdserver: mvcc: required revision has been compacted")
FUTURE = Status(Code.OUT_OF_RANGE, "etcdserver: mvcc: required revision is a future revision")
LEASE_GONE = Status(Code.NOT_FOUND, "etcdserver: requested lease not found")
NOT_CAPABLE = Status(Code.UNAVAILABLE, "etcdserver: not capable")
TOO_MANY = Status(Code.RESOURCE_EXHAUSTED, "etcdserver: too many requests")
NOT_SENT = 'connection error: desc = "transport: Error while dialing'
#: These codes leave the outcome of a request unknown.
UNKNOWN = frozenset({Code.CANCELED, Code.DEADLINE_EXCEEDED, Code.UNAVAILABLE})
#: So do all errors of a proposal to etcd's Raft node, which etcd reports with the code UNKNOWN.
UNKNOWN_TEXTS = (
    "context deadline exceeded",
    "context canceled",
    "raft proposal dropped",
    "raft: stopped",
)


def is_retryable(status: Status) -> bool:
    """Return whether the request was rejected without effect, for a temporary reason."""
    return status in (NOT_CAPABLE, TOO_MANY) or status.text.startswith(NOT_SENT)
