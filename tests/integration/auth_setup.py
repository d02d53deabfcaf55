"""A member with authentication enabled, its users, and a request for each route and RPC."""

import json
import re
from base64 import b64encode
from collections.abc import Iterator
from contextlib import suppress

import grpc

from etcdpy.pb import rpc_pb2
from etcdpy.server.v3.gateway.paths import METHODS
from tests.conformance.v3.permission_matrix import PASSWORD, Caller
from tests.conformance.v3.player import Player
from tests.harness.client import Connection
from tests.harness.process import Member
from tests.integration.permissions import ANY, KEY, LEASE, ROUTES, Needs

#: Root is last, because its requests may revoke the lease or disable authentication.
CALLERS = ANONYMOUS, PLAIN, PERMITTED, ROOT = "anonymous", "plain", "permitted", "root"
#: The accepted callers, by the API with authentication. Unlisted requirements accept everyone.
ACCEPTED = {
    "v3": {
        Needs.USER: [PLAIN, PERMITTED, ROOT],
        Needs.V3_KEYS: [PERMITTED, ROOT],
        Needs.V3_ROOT: [ROOT],
        Needs.CLUSTER: [ROOT],
        Needs.PEER: [],
        Needs.JOIN: [],
    },
    "v2": {Needs.V2_KEYS: [PERMITTED, ROOT], Needs.CLUSTER: [ROOT], Needs.PEER: [], Needs.JOIN: []},
}
#: The statuses that reject an HTTP request, where they are not 401.
REJECTING = {Needs.PEER: (412, 505), Needs.JOIN: (403,)}
REJECTION = re.compile("user name is empty|permission denied|invalid auth token|needs the root")
SECRET = "a-secret-value"
RANGE_STREAM = "/etcdserverpb.KV/RangeStream"  # neither the JSON gateway nor the gRPC proxy has it
REQUESTS = {target.path: target.request for target in METHODS.values()}
REQUESTS[RANGE_STREAM] = rpc_pb2.RangeRequest


class AuthSetup:
    """A member on which one API has authentication enabled, and the credentials of its users."""

    def __init__(self, api: str, member: Member, metrics_url: str, player: Player) -> None:
        self.api = api
        self.member = member
        self.urls = {"client": member.client_url, "peer": member.peer_url, "metrics": metrics_url}
        self.asker = Caller(player)
        self.tokens = self.asker.tokens
        self.issued: set[str] = set()
        self._add_v3_users() if api == "v3" else self._add_v2_users()
        self.enable()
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
            self.tokens[name] = "Basic " + b64encode(f"{name}:{PASSWORD}".encode()).decode()

    def _put(self, path, body) -> None:
        with Connection(self.member.client_url) as connection:
            response = connection.request("PUT", path, json.dumps(body))
        assert response.status in (200, 201), response

    def enable(self) -> None:
        """Enable authentication. It must be disabled before."""
        if self.api == "v2":
            self._put("/v2/auth/enable", None)
            return
        self.asker.ask("Auth/AuthEnable", {})
        for name in (PLAIN, PERMITTED, ROOT):
            self.asker.log_in(name)
        self.issued |= {*self.tokens.values()}

    def add_lease(self) -> None:
        """Make sure that the lease and its key exist."""
        with suppress(grpc.RpcError):
            self.asker.ask("Lease/LeaseGrant", {"ID": LEASE, "TTL": 600}, ROOT)
        self.asker.ask("KV/Put", {"key": KEY, "value": SECRET, "lease": LEASE}, ROOT)

    def headers(self, caller: str) -> dict[str, str]:
        return {"authorization": self.tokens[caller]} if caller in self.tokens else {}

    def expected(self, needs: Needs) -> list[str]:
        return ACCEPTED[self.api].get(needs, list(CALLERS))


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
