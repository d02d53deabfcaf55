"""etcdpy: an etcd-compatible distributed key-value store that serves the v2 and v3 APIs.

The names in `__all__` and those of `etcdpy.testing` are the public API (see docs/python.md). All
other modules are internal. The server and the clients are imported when they are first used.

PYTEST_DONT_REWRITE: without this, pytest warns if the package was imported before it started.
"""

from etcdpy.base.versions import CLUSTER_VERSION, ETCD_VERSION, PEER_VERSION, __version__
from etcdpy.exceptions import (
    AlreadyExistsError,
    AuthenticationError,
    ClientClosedError,
    CompactedError,
    ConfigError,
    DeadlineExceededError,
    Error,
    FutureRevisionError,
    LeaseLostError,
    LeaseNotFoundError,
    LockTimeoutError,
    NoSpaceError,
    NotFoundError,
    PermissionDeniedError,
    RequestError,
    ServerError,
    UnavailableError,
)

__all__ = [
    "CLUSTER_VERSION",
    "ETCD_VERSION",
    "PEER_VERSION",
    "Alarm",
    "AlreadyExistsError",
    "AsyncAuth",
    "AsyncClient",
    "AsyncElection",
    "AsyncLease",
    "AsyncListing",
    "AsyncLock",
    "AsyncMaintenance",
    "AsyncMembers",
    "AsyncSemaphore",
    "AsyncView",
    "AsyncWatch",
    "Auth",
    "AuthStatus",
    "AuthenticationError",
    "Client",
    "ClientClosedError",
    "Cluster",
    "CompactedError",
    "Compare",
    "ConfigError",
    "DeadlineExceededError",
    "Delete",
    "DeleteResult",
    "Election",
    "Error",
    "Event",
    "EventType",
    "FutureRevisionError",
    "Get",
    "GetResult",
    "HashResult",
    "Key",
    "KeyField",
    "KeyValue",
    "Lease",
    "LeaseInfo",
    "LeaseLostError",
    "LeaseNotFoundError",
    "Listing",
    "Lock",
    "LockTimeoutError",
    "Maintenance",
    "Member",
    "MemberStatus",
    "Members",
    "NoSpaceError",
    "NotFoundError",
    "Operation",
    "Permission",
    "PermissionDeniedError",
    "Put",
    "PutResult",
    "RequestError",
    "Role",
    "Semaphore",
    "Server",
    "ServerError",
    "Txn",
    "TxnResult",
    "UnavailableError",
    "User",
    "View",
    "ViewSnapshot",
    "Watch",
    "__version__",
]

#: The module of each name that is imported on first use.
_MODULES: dict[str, str] = {
    "Alarm": "etcdpy.api.admin.maintenance_calls",
    "AsyncAuth": "etcdpy.api.admin.auth",
    "AsyncClient": "etcdpy.api.async_client",
    "AsyncElection": "etcdpy.api.coordination.elections",
    "AsyncLease": "etcdpy.api.coordination.leases",
    "AsyncListing": "etcdpy.api.async_iterators",
    "AsyncLock": "etcdpy.api.coordination.locks",
    "AsyncMaintenance": "etcdpy.api.admin.maintenance",
    "AsyncMembers": "etcdpy.api.admin.members",
    "AsyncSemaphore": "etcdpy.api.coordination.locks",
    "AsyncView": "etcdpy.api.views",
    "AsyncWatch": "etcdpy.api.async_iterators",
    "Auth": "etcdpy.api.admin.auth",
    "AuthStatus": "etcdpy.api.admin.auth_calls",
    "Client": "etcdpy.api.client",
    "Cluster": "etcdpy.embed.cluster",
    "Compare": "etcdpy.api.txn",
    "Delete": "etcdpy.api.txn",
    "DeleteResult": "etcdpy.api.results",
    "Election": "etcdpy.api.coordination.elections",
    "Event": "etcdpy.api.results",
    "EventType": "etcdpy.api.results",
    "Get": "etcdpy.api.txn",
    "GetResult": "etcdpy.api.results",
    "HashResult": "etcdpy.api.admin.maintenance_calls",
    "Key": "etcdpy.api.txn",
    "KeyField": "etcdpy.api.txn",
    "KeyValue": "etcdpy.api.results",
    "Lease": "etcdpy.api.coordination.leases",
    "LeaseInfo": "etcdpy.api.coordination.lease_state",
    "Listing": "etcdpy.api.iterators",
    "Lock": "etcdpy.api.coordination.locks",
    "Maintenance": "etcdpy.api.admin.maintenance",
    "Member": "etcdpy.api.admin.member_calls",
    "MemberStatus": "etcdpy.api.admin.maintenance_calls",
    "Members": "etcdpy.api.admin.members",
    "Permission": "etcdpy.api.admin.auth_calls",
    "Operation": "etcdpy.api.txn",
    "Put": "etcdpy.api.txn",
    "PutResult": "etcdpy.api.results",
    "Role": "etcdpy.api.admin.auth_calls",
    "Semaphore": "etcdpy.api.coordination.locks",
    "Server": "etcdpy.embed.server",
    "Txn": "etcdpy.api.txn",
    "TxnResult": "etcdpy.api.results",
    "User": "etcdpy.api.admin.auth_calls",
    "View": "etcdpy.api.views",
    "ViewSnapshot": "etcdpy.api.view_state",
    "Watch": "etcdpy.api.iterators",
}

TYPE_CHECKING = False  # type checkers know this name, and importing `typing` takes 5 ms
if TYPE_CHECKING:
    from etcdpy.api.admin.auth import AsyncAuth, Auth
    from etcdpy.api.admin.auth_calls import AuthStatus, Permission, Role, User
    from etcdpy.api.admin.maintenance import AsyncMaintenance, Maintenance
    from etcdpy.api.admin.maintenance_calls import Alarm, HashResult, MemberStatus
    from etcdpy.api.admin.member_calls import Member
    from etcdpy.api.admin.members import AsyncMembers, Members
    from etcdpy.api.async_client import AsyncClient
    from etcdpy.api.async_iterators import AsyncListing, AsyncWatch
    from etcdpy.api.client import Client
    from etcdpy.api.coordination.elections import AsyncElection, Election
    from etcdpy.api.coordination.lease_state import LeaseInfo
    from etcdpy.api.coordination.leases import AsyncLease, Lease
    from etcdpy.api.coordination.locks import AsyncLock, AsyncSemaphore, Lock, Semaphore
    from etcdpy.api.iterators import Listing, Watch
    from etcdpy.api.results import (
        DeleteResult,
        Event,
        EventType,
        GetResult,
        KeyValue,
        PutResult,
        TxnResult,
    )
    from etcdpy.api.txn import Compare, Delete, Get, Key, KeyField, Operation, Put, Txn
    from etcdpy.api.view_state import ViewSnapshot
    from etcdpy.api.views import AsyncView, View
    from etcdpy.embed.cluster import Cluster
    from etcdpy.embed.server import Server
else:  # hidden from type checkers, which would otherwise accept any misspelled name

    def __getattr__(name: str) -> object:
        if name not in _MODULES:
            raise AttributeError(f"module 'etcdpy' has no attribute {name!r}")
        from importlib import import_module  # noqa: PLC0415 - not needed until now

        value = globals()[name] = getattr(import_module(_MODULES[name]), name)
        return value


def __dir__() -> list[str]:
    return sorted({*__all__, *(name for name in globals() if name.startswith("__"))})
