"""A member with authentication enabled, its users, and a request for each route and RPC."""

import json
import re
from collections.abc import Iterator
from contextlib import suppress

import grpc

from etcdpy.pb import rpc_pb2
from etcdpy.server.v3.gateway.paths import METHODS
from tests.conformance.v3.permission_matrix import PASSWORD, Caller
from tests.conformance.v3.player import Player
from tests.harness.auth_requests import basic
from tests.harness.client import Connection
from tests.harness.process import Member
from tests.integration.permissions import ANY, KEY, LEASE, ROUTES, Needs

#: Root is last, because its requests may revoke the lease or disable authentication.
CALLERS = ANONYMOUS, PLAIN, PERMITTED, ROOT = "anonymous", "plain", "permitted", "root"
#: The APIs that have authentication, by the name of the setup.
PROTECTED = {"v2": ("v2",), "v3": ("v3",), "both": ("v2", "v3")}
_USERS = (PLAIN, PERMITTED, ROOT)
#: The accepted callers in each setup.
ACCEPTED = {
    Needs.NOTHING: dict.fromkeys(PROTECTED, CALLERS),
    Needs.STATUS: {"v2": CALLERS, "v3": _USERS, "both": _USERS},
    Needs.USER: {"v2": (ROOT,), "v3": _USERS, "both": _USERS},
    Needs.OWN_TOKEN: {"v2": (), "v3": _USERS, "both": _USERS},
    Needs.V3_KEYS: {"v2": (ROOT,), "v3": (PERMITTED, ROOT), "both": (PERMITTED, ROOT)},
    Needs.V2_KEYS: {"v2": (PERMITTED, ROOT), "v3": (ROOT,), "both": (PERMITTED, ROOT)},
    Needs.V3_ROOT: dict.fromkeys(PROTECTED, (ROOT,)),
    Needs.CLUSTER: dict.fromkeys(PROTECTED, (ROOT,)),
    Needs.PEER: dict.fromkeys(PROTECTED, ()),
    Needs.JOIN: dict.fromkeys(PROTECTED, ()),
}
_WRONG = {"v2": basic("root:wrong"), "v3": "NotAValidToken.1"}
#: The statuses that reject an HTTP request, where they are not 401.
REJECTING = {Needs.PEER: (412, 505), Needs.JOIN: (403,)}
REJECTION = re.compile("user name is empty|permission denied|invalid auth token|needs the root")
SECRET = "a-secret-value"
RANGE_STREAM = "/etcdserverpb.KV/RangeStream"  # neither the JSON gateway nor the gRPC proxy has it
REQUESTS = {target.path: target.request for target in METHODS.values()}
REQUESTS[RANGE_STREAM] = rpc_pb2.RangeRequest


class AuthSetup:
    """A member on which one API has authentication, or both, and the credentials of its users."""

    def __init__(self, name: str, member: Member, metrics_url: str, player: Player) -> None:
        self.name = name
        self.apis = PROTECTED[name]
        self.member = member
        self.urls = {"client": member.client_url, "peer": member.peer_url, "metrics": metrics_url}
        self.asker = Caller(player)
        self.tokens = self.asker.tokens  # for RPCs
        self.issued: set[str] = set()
        if "v3" in self.apis:
            self._add_v3_users()
        if "v2" in self.apis:
            self._add_v2_users()
        for api in self.apis:
            self.enable(api)
        self.add_lease()

    def _add_v3_users(self) -> None:
        ask = self.asker.ask
        ask("Auth/RoleAdd", {"name": PERMITTED})
        permission = {"permType": "READWRITE", "key": "y", "range_end": "\0"}
        ask("Auth/RoleGrantPermission", {"name": PERMITTED, "perm": permission})
        for name in (PLAIN, PERMITTED, ROOT):
            ask("Auth/UserAdd", {"name": name, "password": PASSWORD})
        for name in (PERMITTED, ROOT):
            ask("Auth/UserGrantRole", {"user": name, "role": name})

    def _add_v2_users(self) -> None:
        for role, paths in (("guest", []), (PERMITTED, ["/*"])):
            permissions = {"kv": {"read": paths, "write": paths}}
            self._put(f"/v2/auth/roles/{role}", {"role": role, "permissions": permissions})
        for name, roles in ((PLAIN, []), (PERMITTED, [PERMITTED]), (ROOT, [])):
            user = {"user": name, "password": PASSWORD, "roles": roles}
            self._put(f"/v2/auth/users/{name}", user)
            self.tokens[name] = basic(f"{name}:{PASSWORD}")  # until v3 has authentication

    def _put(self, path, body) -> None:
        with Connection(self.member.client_url) as connection:
            response = connection.request("PUT", path, json.dumps(body), _login_of(ROOT))
        assert response.status in (200, 201), response

    def enable(self, api: str) -> None:
        """Enable an API's authentication. It must be disabled before."""
        if api == "v2":
            self._put("/v2/auth/enable", None)
            return
        self.tokens[ROOT] = _login_of(ROOT)["authorization"]
        self.asker.ask("Auth/AuthEnable", {}, ROOT)
        for name in (PLAIN, PERMITTED, ROOT):
            self.asker.log_in(name)
        self.issued |= {*self.tokens.values()}

    def add_lease(self) -> None:
        """Make sure that the lease and its key exist."""
        with suppress(grpc.RpcError):
            self.asker.ask("Lease/LeaseGrant", {"ID": LEASE, "TTL": 600}, ROOT)
        self.asker.ask("KV/Put", {"key": KEY, "value": SECRET, "lease": LEASE}, ROOT)

    def headers(self, caller: str, api: str) -> dict[str, str]:
        """Return a caller's credentials for a request to an API."""
        if caller == ANONYMOUS:
            return {}
        if self._guard_of(api) == "v2":
            return _login_of(caller)
        return {"authorization": self.tokens[caller]}

    def wrong_headers(self, api: str) -> dict[str, str]:
        return {"authorization": _WRONG[self._guard_of(api)]}

    def _guard_of(self, api: str) -> str:
        """Return the API whose users count for a request to `api`."""
        return api if api in self.apis else self.apis[0]

    def expected(self, needs: Needs) -> tuple[str, ...]:
        return ACCEPTED[needs][self.name]


def _login_of(name: str) -> dict[str, str]:
    return {"authorization": basic(f"{name}:{PASSWORD}")}


def http_requests() -> Iterator[tuple[str, str, str, Needs]]:
    """Yield the port, method and path of a request for each declaration, and what it needs."""
    subtrees = ("/v2/keys", "/v2/raw", "/v2/auth/users", "/v2/auth/roles", "/raft/stream")
    for port, routes in ROUTES.items():
        for path, methods in routes.items():
            for method, needs in methods.items():
                if needs is not Needs.RPC:
                    for each in ("GET", "PUT", "DELETE") if method == ANY else (method,):
                        slash = "/" * ((each, path) == ("POST", "/v2/raw"))
                        yield port, each, path + "/a" * (path in subtrees) + slash, needs
                if method == ANY and path in subtrees:
                    yield port, "GET", path, needs
