"""etcdpy: an etcd-compatible distributed key-value store that serves the v2 and v3 APIs.

The names in `__all__` and those of `etcdpy.testing` are the public API (see
docs/guides/python.md). All other modules are internal. The server and the clients are imported
when they are first used.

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
    "Alarm": "etcdpy.client.admin.maintenance_calls",
    "AsyncAuth": "etcdpy.client.admin.auth",
    "AsyncClient": "etcdpy.client.async_client",
    "AsyncElection": "etcdpy.client.coordination.elections",
    "AsyncLease": "etcdpy.client.coordination.leases",
    "AsyncListing": "etcdpy.client.listings",
    "AsyncLock": "etcdpy.client.coordination.locks",
    "AsyncMaintenance": "etcdpy.client.admin.maintenance",
    "AsyncMembers": "etcdpy.client.admin.members",
    "AsyncSemaphore": "etcdpy.client.coordination.locks",
    "AsyncView": "etcdpy.client.views",
    "AsyncWatch": "etcdpy.client.async_iterators",
    "Auth": "etcdpy.client.admin.auth",
    "AuthStatus": "etcdpy.client.admin.auth_calls",
    "Client": "etcdpy.client.client",
    "Cluster": "etcdpy.server.embedded.cluster",
    "Compare": "etcdpy.client.txn",
    "Delete": "etcdpy.client.txn",
    "DeleteResult": "etcdpy.client.results",
    "Election": "etcdpy.client.coordination.elections",
    "Event": "etcdpy.client.results",
    "EventType": "etcdpy.client.results",
    "Get": "etcdpy.client.txn",
    "GetResult": "etcdpy.client.results",
    "HashResult": "etcdpy.client.admin.maintenance_calls",
    "Key": "etcdpy.client.txn",
    "KeyField": "etcdpy.client.txn",
    "KeyValue": "etcdpy.client.results",
    "Lease": "etcdpy.client.coordination.leases",
    "LeaseInfo": "etcdpy.client.coordination.lease_state",
    "Listing": "etcdpy.client.listings",
    "Lock": "etcdpy.client.coordination.locks",
    "Maintenance": "etcdpy.client.admin.maintenance",
    "Member": "etcdpy.client.admin.member_calls",
    "MemberStatus": "etcdpy.client.admin.maintenance_calls",
    "Members": "etcdpy.client.admin.members",
    "Permission": "etcdpy.client.admin.auth_calls",
    "Operation": "etcdpy.client.txn",
    "Put": "etcdpy.client.txn",
    "PutResult": "etcdpy.client.results",
    "Role": "etcdpy.client.admin.auth_calls",
    "Semaphore": "etcdpy.client.coordination.locks",
    "Server": "etcdpy.server.embedded.server",
    "Txn": "etcdpy.client.txn",
    "TxnResult": "etcdpy.client.results",
    "User": "etcdpy.client.admin.auth_calls",
    "View": "etcdpy.client.views",
    "ViewSnapshot": "etcdpy.client.view_state",
    "Watch": "etcdpy.client.iterators",
}

# Type checkers know this name, and importing `typing` takes 5 ms. Without the annotation, jedi
# takes the value at its word, and editors find nothing behind these imports.
TYPE_CHECKING: bool = False
if TYPE_CHECKING:
    from etcdpy.client.admin.auth import AsyncAuth, Auth
    from etcdpy.client.admin.auth_calls import AuthStatus, Permission, Role, User
    from etcdpy.client.admin.maintenance import AsyncMaintenance, Maintenance
    from etcdpy.client.admin.maintenance_calls import Alarm, HashResult, MemberStatus
    from etcdpy.client.admin.member_calls import Member
    from etcdpy.client.admin.members import AsyncMembers, Members
    from etcdpy.client.async_client import AsyncClient
    from etcdpy.client.async_iterators import AsyncWatch
    from etcdpy.client.client import Client
    from etcdpy.client.coordination.elections import AsyncElection, Election
    from etcdpy.client.coordination.lease_state import LeaseInfo
    from etcdpy.client.coordination.leases import AsyncLease, Lease
    from etcdpy.client.coordination.locks import AsyncLock, AsyncSemaphore, Lock, Semaphore
    from etcdpy.client.iterators import Watch
    from etcdpy.client.listings import AsyncListing, Listing
    from etcdpy.client.results import (
        DeleteResult,
        Event,
        EventType,
        GetResult,
        KeyValue,
        PutResult,
        TxnResult,
    )
    from etcdpy.client.txn import Compare, Delete, Get, Key, KeyField, Operation, Put, Txn
    from etcdpy.client.view_state import ViewSnapshot
    from etcdpy.client.views import AsyncView, View
    from etcdpy.server.embedded.cluster import Cluster
    from etcdpy.server.embedded.server import Server
else:  # hidden from type checkers, which would otherwise accept any misspelled name

    def __getattr__(name: str) -> object:
        if name not in _MODULES:
            raise AttributeError(f"module 'etcdpy' has no attribute {name!r}")
        from importlib import import_module  # noqa: PLC0415 - not needed until now

        value = globals()[name] = getattr(import_module(_MODULES[name]), name)
        return value


def __dir__() -> list[str]:
    import sys  # noqa: PLC0415 - not needed until now

    # When freezegun starts, it reads every name, which would load the server and pydantic.
    is_freezing = sys._getframe(1).f_globals.get("__name__") == "freezegun.api"  # noqa: SLF001
    names = [name for name in __all__ if name in globals()] if is_freezing else __all__
    return sorted({*names, *(name for name in globals() if name.startswith("__"))})
