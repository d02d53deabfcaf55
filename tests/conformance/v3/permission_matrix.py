"""The v3 permission matrix: the outcome of many requests for each kind of user.

`permission_matrix.json` has the outcomes on etcd 3.5.30. To record it again, run `python -m
tests.conformance.v3.permission_matrix URL` against a new server that has authentication disabled.
"""

import json
import sys
from collections.abc import Iterator
from typing import Any

import grpc

from etcdpy.pb import rpc_pb2 as rpc
from tests.conformance.v3.player import Player, messages_of, path_of
from tests.conformance.v3.recordings import HERE, Script

FILE = HERE / "permission_matrix.json"
PASSWORD = "r"
#: Roles by name, with their permissions: the type, the key and the range end.
ROLES = {
    "read-b": [("READ", "b", "")],
    "write-b": [("WRITE", "b", "")],
    "read-a-m": [("READ", "a", "c"), ("READ", "c", "m")],
    "write-all": [("WRITE", "\0", "\0")],
    "from-m": [("READWRITE", "m", "\0")],
    "prefix": [("READWRITE", "b/", "b0")],
}
#: Users by name, and their roles.
USERS = {
    "root": ["root"],
    "admin": ["root", "read-b"],
    "none": [],
    "reader": ["read-b"],
    "writer": ["write-b"],
    "both": ["read-a-m", "write-b"],
    "blind": ["write-all"],
    "halves": ["read-a-m", "from-m"],
    "app": ["prefix"],
}
ANONYMOUS = "nobody"
BAD_TOKEN = "a bad token"
DELETED_USER = "a deleted user"
CALLERS = (ANONYMOUS, BAD_TOKEN, DELETED_USER, *USERS)
RANGES = [
    ("b", ""),
    ("b/x", ""),
    ("m", ""),
    ("z", ""),
    ("a", "b"),
    ("a", "d"),
    ("a", "m"),
    ("a", "n"),
    ("b", "b\0"),
    ("b/", "b0"),
    ("m", "\0"),
    ("b", "\0"),
    ("\0", "\0"),
]
KEYS = ["b", "b/x", "m", "z", "a"]
LEASES = {1: "b", 2: "m", 3: None}


def requests() -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield methods and their requests. No request affects the outcome of another."""
    # These come first, because the deletions below remove the keys that are attached to the leases.
    yield from lease_requests()
    for key in KEYS:
        for lease in LEASES:
            yield "KV/Txn", {"failure": [{"request_put": {"key": key, "lease": lease}}]}
    for key, end in RANGES:
        keys = {"key": key, "range_end": end}
        yield "KV/Range", keys
        yield "KV/Range", {**keys, "serializable": True, "count_only": True}
        yield "KV/DeleteRange", keys
        yield "KV/DeleteRange", {**keys, "prev_kv": True}
        yield "KV/Txn", {"compare": [{**keys, "target": "VERSION", "version": 9}]}
        yield "KV/Txn", {"success": [{"request_range": keys}]}
        yield "KV/Txn", {"failure": [{"request_delete_range": keys}]}
    for key in KEYS:
        yield "KV/Put", {"key": key, "value": "1"}
        yield "KV/Put", {"key": key, "value": "1", "prev_kv": True}
        yield "KV/Txn", {"failure": [{"request_put": {"key": key}}]}
        yield "KV/Put", {"key": key, "ignore_value": True, "value": "1"}
        yield "KV/Txn", {"failure": [{"request_put": {"key": key, "prev_kv": True}}]}
        for lease in LEASES:
            yield "KV/Put", {"key": key, "lease": lease + 10}
        yield from nested_requests(key)
    yield from lease_requests()
    yield from user_requests()
    yield "KV/Txn", {}
    yield "KV/Compact", {"revision": 1 << 40}
    for member in (5, 6):
        yield "Cluster/MemberRemove", {"ID": member}
        yield "Cluster/MemberPromote", {"ID": member}
    yield "Cluster/MemberUpdate", {"ID": 5, "peerURLs": ["http://127.0.0.1:1"]}
    yield "Cluster/MemberAdd", {"peerURLs": ["x"]}
    yield "Cluster/MemberList", {}
    yield "Cluster/MemberList", {"linearizable": True}
    yield "Maintenance/Status", {}
    yield "Maintenance/Alarm", {}
    for action in ("ACTIVATE", "DEACTIVATE"):
        yield "Maintenance/Alarm", {"action": action, "memberID": 5}
    yield "Maintenance/HashKV", {}
    yield "Maintenance/MoveLeader", {"targetID": 5}
    yield "Maintenance/Downgrade", {"version": "3.4"}
    yield "Maintenance/Downgrade", {"action": "ENABLE", "version": "3.1"}
    yield "Maintenance/Downgrade", {"action": "CANCEL"}
    yield from recipe_requests()


def nested_requests(key: str) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield transactions that touch a key only two levels down, in a branch that is not taken."""
    for inner in (
        {"compare": [{"key": key, "target": "VERSION", "version": 9}]},
        {"failure": [{"request_range": {"key": key}}]},
        {"failure": [{"request_put": {"key": key}}]},
        {"failure": [{"request_delete_range": {"key": key}}]},
    ):
        yield "KV/Txn", {"failure": [{"request_txn": {"success": [{"request_txn": inner}]}}]}


def recipe_requests() -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield lock and election requests that fail at once, for lack of a lease or leader."""
    for name in ("c", "z"):
        leader = {"name": name, "key": f"{name}/1", "rev": 1, "lease": 99}
        yield "Lock/Lock", {"name": name, "lease": 99}
        yield "Lock/Unlock", {"key": leader["key"]}
        yield "Election/Campaign", {"name": name, "lease": 99}
        yield "Election/Leader", {"name": name}
        yield "Election/Proclaim", {"leader": leader}
        yield "Election/Resign", {"leader": leader}


def lease_requests() -> Iterator[tuple[str, dict[str, Any]]]:
    yield "Lease/LeaseGrant", {"ID": 1, "TTL": 60}
    yield "Lease/LeaseLeases", {}
    for lease in (*LEASES, 99):
        yield "Lease/LeaseKeepAlive", {"ID": lease}
        yield "Lease/LeaseTimeToLive", {"ID": lease}
        yield "Lease/LeaseTimeToLive", {"ID": lease, "keys": True}
    yield "Lease/LeaseRevoke", {"ID": 99}


def user_requests() -> Iterator[tuple[str, dict[str, Any]]]:
    yield "Auth/AuthEnable", {}
    yield "Auth/AuthStatus", {}
    yield "Auth/UserList", {}
    yield "Auth/RoleList", {}
    for name in ("root", "reader", "app", "nobody", ""):
        yield "Auth/UserGet", {"name": name}
    for name in ("root", "read-b", "prefix", "nothing", ""):
        yield "Auth/RoleGet", {"role": name}
    yield "Auth/UserAdd", {"name": "reader", "password": "p"}
    yield "Auth/UserAdd", {"name": "", "password": "p"}
    for name in ("nobody", "", "root"):
        yield "Auth/UserDelete", {"name": name}
        yield "Auth/UserRevokeRole", {"name": name, "role": "nothing"}
        yield "Auth/UserGrantRole", {"user": name, "role": "nothing"}
    yield "Auth/UserRevokeRole", {"name": "root", "role": "root"}
    yield "Auth/UserGrantRole", {"user": "reader", "role": "read-b"}
    yield "Auth/UserChangePassword", {"name": "nobody", "password": "p"}
    for name in ("read-b", ""):
        yield "Auth/RoleAdd", {"name": name}
    for name in ("nothing", "", "root"):
        yield "Auth/RoleDelete", {"role": name}
        yield "Auth/RoleRevokePermission", {"role": name, "key": "b"}
        yield "Auth/RoleGrantPermission", {"name": name, "perm": {"key": "b"}}
    yield "Auth/RoleGrantPermission", {"name": "read-b"}
    yield "Auth/RoleGrantPermission", {"name": "read-b", "perm": {"key": "b", "range_end": "a"}}
    yield "Auth/RoleRevokePermission", {"role": "read-b", "key": "c"}


class Caller:
    """Makes requests as a given user."""

    def __init__(self, player: Player) -> None:
        self._player = player
        self.tokens: dict[str, str] = {}

    def ask(self, method: str, request: dict[str, Any], caller: str = ANONYMOUS) -> bytes:
        """Return the response. Raises: grpc.RpcError."""
        message = Script().fill(messages_of(method)[0](), request)
        token = self.tokens.get(caller)
        fields = () if token is None else (("token", token),)
        return self._player.ask(path_of(method), message.SerializeToString(), fields)

    def end(self, method: str, request: dict[str, Any], caller: str) -> str:
        """Return a request's error, or an empty string if it succeeds."""
        try:
            self.ask(method, request, caller)
        except grpc.RpcError as error:
            status: Any = error
            return f"{status.code().value[0]} {status.details()}"
        return ""

    def log_in(self, name: str, password: str = PASSWORD) -> None:
        data = self.ask("Auth/Authenticate", {"name": name, "password": password})
        self.tokens[name] = rpc.AuthenticateResponse.FromString(data).token

    def prepare(self) -> None:
        """Create all users and roles, enable authentication, and log in."""
        for role, permissions in ROLES.items():
            self.ask("Auth/RoleAdd", {"name": role})
            for kind, key, end in permissions:
                right = {"permType": kind, "key": key, "range_end": end}
                self.ask("Auth/RoleGrantPermission", {"name": role, "perm": right})
        for name, roles in {**USERS, DELETED_USER: ["write-all"]}.items():
            self.ask("Auth/UserAdd", {"name": name, "password": PASSWORD})
            for role in roles:
                self.ask("Auth/UserGrantRole", {"user": name, "role": role})
        for lease, key in LEASES.items():
            for id_ in (lease, lease + 10):
                self.ask("Lease/LeaseGrant", {"ID": id_, "TTL": 600})
            if key is not None:
                self.ask("KV/Put", {"key": key, "lease": lease + 10})
                self.ask("KV/Put", {"key": f"{key}\0", "lease": lease})
        self.ask("Auth/AuthEnable", {})
        for name in (*USERS, DELETED_USER):
            self.log_in(name)
        self.ask("Auth/UserDelete", {"name": DELETED_USER}, "root")
        self.tokens[BAD_TOKEN] = "abc.1"


def play(url: str) -> list[list[str]]:
    """Return the outcome of each request for each kind of user."""
    with Player(url) as player:
        asker = Caller(player)
        asker.prepare()
        return [[asker.end(*each, caller) for caller in CALLERS] for each in requests()]


def read() -> list[list[str]]:
    """Return the recorded outcomes."""
    recorded = json.loads(FILE.read_text())
    return [[recorded["ends"][number] for number in row] for row in recorded["rows"]]


def write(found: list[list[str]]) -> None:
    """Write the distinct outcomes, and for each request the number of each caller's outcome."""
    ends = sorted({end for row in found for end in row})
    rows = ",\n".join(json.dumps([ends.index(end) for end in row]) for row in found)
    FILE.write_text(f'{{"ends": {json.dumps(ends, indent=0)},\n"rows": [\n{rows}\n]}}\n')


if __name__ == "__main__":
    write(play(sys.argv[1]))
