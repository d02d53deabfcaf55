"""Every HTTP route and RPC has a declared permission, and running members enforce exactly that.

One member has only v3 authentication enabled and one only v2's.  Each request is made without
credentials, as a user without permissions, as a user with a permission on the keys, and as root.
"""

import json
import re
from base64 import b64encode
from collections.abc import Iterator
from contextlib import suppress

import grpc
import pytest
from google.protobuf.json_format import MessageToJson
from prometheus_client.parser import text_string_to_metric_families

from etcdpy.pb import rpc_pb2
from etcdpy.server.member import route_tables
from etcdpy.server.v2.routes import Routes
from etcdpy.server.v3.gateway.entry import PREFIXES
from etcdpy.server.v3.gateway.paths import METHODS
from tests.conformance.v3.player import DEADLINE_S, Player
from tests.conformance.v3.recordings import Script
from tests.conformance.v3.rights import PASSWORD, Asker
from tests.harness.client import Connection
from tests.harness.ports import free_port
from tests.harness.process import Kind, Member
from tests.harness.proxy import GrpcProxy
from tests.integration.permissions import ANY, KEY, LEASE, ROUTES, RPCS, Needs
from tests.server.proxy.grpc.proxied import Proxied, run

#: Root is last, because what it is allowed to do may revoke the lease or disable authentication.
CALLERS = ANONYMOUS, PLAIN, PERMITTED, ROOT = "anonymous", "plain", "permitted", "root"
#: Who is accepted, by the API that has authentication enabled; all are for what is not listed.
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
RANGE_STREAM = "/etcdserverpb.KV/RangeStream"  # neither the JSON gateway nor the gRPC proxy has it
REQUESTS = {target.path: target.request for target in METHODS.values()}
REQUESTS[RANGE_STREAM] = rpc_pb2.RangeRequest


class Guarded:
    """A member on which one API has authentication enabled, and the credentials of its users."""

    def __init__(self, api: str, member: Member, metrics_url: str, player: Player) -> None:
        self.api = api
        self.member = member
        self.urls = {"client": member.client_url, "peer": member.peer_url, "metrics": metrics_url}
        self.asker = Asker(player)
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
            answer = connection.request("PUT", path, json.dumps(body))
        assert answer.status in (200, 201), answer

    def enable(self) -> None:
        """Enable authentication, which is off."""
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
        self.asker.ask("KV/Put", {"key": KEY, "lease": LEASE}, ROOT)

    def headers(self, caller: str) -> dict[str, str]:
        return {"authorization": self.tokens[caller]} if caller in self.tokens else {}

    def expected(self, needs: Needs) -> list[str]:
        return ACCEPTED[self.api].get(needs, list(CALLERS))

    def mismatches(self, paths, call) -> list[tuple[object, ...]]:
        """Return the RPCs that accept other callers than declared; `call` returns the error."""
        script, found = Script(), []
        script.saved["peer_url"] = self.member.peer_url
        for path in paths:
            for needs, fields in RPCS[path]:
                request = script.fill(REQUESTS.get(path, rpc_pb2.StatusRequest)(), fields)
                errors = {who: call(path, request, self.headers(who)) for who in CALLERS}
                accepted = [who for who in CALLERS if not REJECTION.search(errors[who])]
                if accepted != self.expected(needs) or "unknown method" in errors[ROOT]:
                    found.append((path, fields, errors))
                if path.endswith("/LeaseRevoke"):
                    self.add_lease()
                if path.endswith("/AuthDisable") and self.api == "v3":
                    self.enable()
        return found


@pytest.fixture(scope="module", params=["v3", "v2"])
def guarded(request, tmp_path_factory) -> Iterator[Guarded]:
    metrics_url = f"http://127.0.0.1:{free_port()}"
    directory = tmp_path_factory.mktemp(request.param)
    (directory / "token").write_text("a join token for this test")
    flags = ("--bcrypt-cost=4", "--discovery-service", "--log-level=debug", "--auto-repair")
    flags += (f"--join-token-file={directory / 'token'}",)
    with (
        Member(Kind.ETCDPY, directory, *flags, f"--listen-metrics-urls={metrics_url}") as member,
        Player(member.start().client_url) as player,
    ):
        yield Guarded(request.param, member, metrics_url, player)


def grpc_mismatches(guarded: Guarded, url: str, paths=RPCS) -> list[tuple[object, ...]]:
    with grpc.insecure_channel(url.partition("://")[2]) as channel:

        def call(path, request, headers) -> str:
            answers = channel.unary_stream(path)(
                request.SerializeToString(), metadata=tuple(headers.items()), timeout=DEADLINE_S
            )
            try:
                first = next(answers)
            except grpc.RpcError:
                assert answers.code() != grpc.StatusCode.DEADLINE_EXCEEDED, path
                return answers.details()
            answers.cancel()
            is_watch = path == "/etcdserverpb.Watch/Watch"
            return rpc_pb2.WatchResponse.FromString(first).cancel_reason if is_watch else ""

        return guarded.mismatches(paths, call)


def test_every_http_route_has_a_declared_permission() -> None:
    served: dict[str, dict[str, set[str]]] = {}
    for name, table in vars(route_tables).items():
        if isinstance(table, Routes):
            routes = served.setdefault(name.partition("_")[0].lower(), {})
            for path, route in table._exact.items():  # with the roots of the subtrees
                methods = (route.allowed.decode() or ANY).split(",")
                routes.setdefault(path.decode(), set()).update(methods)
    declared = {
        port: {path: set(methods) for path, methods in routes.items()}
        for port, routes in ROUTES.items()
    }
    assert served == declared, "declare it in tests/integration/permissions.py"


def test_every_rpc_has_a_declared_permission(guarded: Guarded) -> None:
    """A member has a counter for each entry of its table of methods."""
    page = guarded.member.request("GET", "/metrics").body.decode()
    served = {
        "/{grpc_service}/{grpc_method}".format(**sample.labels)
        for family in text_string_to_metric_families(page)
        for sample in family.samples
        if sample.name == "grpc_server_started_total"
    }
    assert served == RPCS.keys(), "declare it in tests/integration/permissions.py"


def test_the_gateway_and_the_grpc_proxy_serve_only_declared_rpcs() -> None:
    async def check_proxy() -> None:
        assert {path.decode() for path in Proxied().methods} <= RPCS.keys()

    run(check_proxy)
    assert REQUESTS.keys() <= RPCS.keys()
    to_gateway = [
        path for path, methods in ROUTES["client"].items() if Needs.RPC in methods.values()
    ]
    assert to_gateway == [prefix.decode() for prefix in PREFIXES]


def test_rpcs_need_what_is_declared(guarded: Guarded) -> None:
    assert not grpc_mismatches(guarded, guarded.member.client_url)


def test_rpcs_need_the_same_through_the_grpc_proxy(guarded: Guarded, tmp_path) -> None:
    """The harness waits for the proxy's `/health`, which therefore has to work without a token."""
    served = [path for path in RPCS if path != RANGE_STREAM]
    with GrpcProxy(Kind.ETCDPY, tmp_path, [guarded.member]) as proxy:
        assert not grpc_mismatches(guarded, proxy.start().client_url, served)


@pytest.mark.parametrize("prefix", ["/v3", pytest.param("/v3beta", marks=pytest.mark.soak)])
def test_rpcs_need_the_same_through_the_json_gateway(guarded: Guarded, prefix: str) -> None:
    for name, target in METHODS.items():

        def call(_path, request, headers, route=f"{prefix}/{name}") -> str:
            with (
                Connection(guarded.member.client_url) as connection,
                connection.open("POST", route, MessageToJson(request), headers) as response,
            ):
                return response.readline().decode()

        assert not guarded.mismatches([target.path], call), name


def http_requests() -> Iterator[tuple[str, str, str, Needs]]:
    """Yield the port, method and path of a request for each declaration, and what it needs."""
    below = {"/v2/keys": "/a", "/v2/auth/users": "/a", "/v2/auth/roles": "/a", "/raft/stream": "/a"}
    for port, routes in ROUTES.items():
        for path, methods in routes.items():
            for method, needs in methods.items():
                if needs is not Needs.RPC:
                    for each in ("GET", "PUT", "DELETE") if method == ANY else (method,):
                        yield port, each, path + below.get(path, ""), needs
                if method == ANY and path in below:
                    yield port, "GET", path, needs


def test_http_routes_need_what_is_declared(guarded: Guarded) -> None:
    found = []
    for port, method, path, needs in http_requests():
        statuses = {}
        for caller in CALLERS:
            with Connection(guarded.urls[port]) as connection:
                statuses[caller] = connection.request(
                    method, path, "", guarded.headers(caller)
                ).status
        rejected = REJECTING.get(needs, (401,))
        accepted = [caller for caller in CALLERS if statuses[caller] not in rejected]
        if accepted != guarded.expected(needs):
            found.append((port, method, path, statuses))
        if (guarded.api, method, path) == ("v2", "DELETE", "/v2/auth/enable"):
            guarded.enable()
    assert not found


def test_no_token_is_logged(guarded: Guarded) -> None:
    """Neither a valid nor a rejected one, at the most verbose level."""
    secrets = {token.partition(".")[0] for token in (*guarded.issued, *guarded.tokens.values())}
    for token in (*guarded.tokens.values(), "NotAValidToken.1"):
        for method, path in (("POST", "/v3/maintenance/defragment"), ("PUT", "/v2/members")):
            with Connection(guarded.member.client_url) as connection:
                connection.request(method, path, "{}", {"Authorization": token})
    log = guarded.member.log_path.read_text()
    assert "ready to serve client requests" in log
    assert not [secret for secret in (*secrets, "NotAValidToken") if secret in log]
