"""Every HTTP route and RPC has a declared permission, and running members enforce exactly that.

One member has only v3 authentication enabled and one only v2's. Each request is made without
credentials, as a user without permissions, as a user with a permission on the keys, and as root.
"""

from collections.abc import Iterator

import grpc
import pytest
from google.protobuf.json_format import MessageToJson
from prometheus_client.parser import text_string_to_metric_families

from etcdpy.pb import rpc_pb2
from etcdpy.server.member import route_tables
from etcdpy.server.v2.routes import Routes
from etcdpy.server.v3.gateway.entry import PREFIXES
from etcdpy.server.v3.gateway.paths import METHODS
from tests.conformance.v3.player import Player
from tests.harness.client import Connection
from tests.harness.deadlines import DEADLINE_S
from tests.harness.ports import free_port
from tests.harness.process import Kind, Member
from tests.harness.proxy import GrpcProxy
from tests.integration.auth_setup import (
    CALLERS,
    RANGE_STREAM,
    REJECTING,
    REQUESTS,
    AuthSetup,
    http_requests,
)
from tests.integration.permissions import ANY, ROUTES, RPCS, Needs
from tests.server.proxy.grpc.proxied import Proxied, run


@pytest.fixture(scope="module", params=["v3", "v2"])
def auth_setup(request, tmp_path_factory) -> Iterator[AuthSetup]:
    metrics_url = f"http://127.0.0.1:{free_port()}"
    directory = tmp_path_factory.mktemp(request.param)
    (directory / "token").write_text("a join token for this test")
    flags = ("--bcrypt-cost=4", "--discovery-service", "--log-level=debug", "--auto-repair")
    flags += (f"--join-token-file={directory / 'token'}",)
    with (
        Member(Kind.ETCDPY, directory, *flags, f"--listen-metrics-urls={metrics_url}") as member,
        Player(member.start().client_url) as player,
    ):
        yield AuthSetup(request.param, member, metrics_url, player)


def grpc_mismatches(auth_setup: AuthSetup, url: str, paths=RPCS) -> list[tuple[object, ...]]:
    with grpc.insecure_channel(url.partition("://")[2]) as channel:

        def call(path, request, headers) -> str:
            responses = channel.unary_stream(path)(
                request.SerializeToString(), metadata=tuple(headers.items()), timeout=DEADLINE_S
            )
            try:
                first = next(responses)
            except grpc.RpcError:
                assert responses.code() != grpc.StatusCode.DEADLINE_EXCEEDED, path
                return responses.details()
            responses.cancel()
            is_watch = path == "/etcdserverpb.Watch/Watch"
            return rpc_pb2.WatchResponse.FromString(first).cancel_reason if is_watch else ""

        return auth_setup.mismatches(paths, call)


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


def test_every_rpc_has_a_declared_permission(auth_setup: AuthSetup) -> None:
    """A member has a counter for each entry of its table of methods."""
    page = auth_setup.member.request("GET", "/metrics").body.decode()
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


def test_rpcs_need_what_is_declared(auth_setup: AuthSetup) -> None:
    assert not grpc_mismatches(auth_setup, auth_setup.member.client_url)


def test_rpcs_need_the_same_through_the_grpc_proxy(auth_setup: AuthSetup, tmp_path) -> None:
    """The harness waits for the proxy's `/health`, which therefore has to work without a token."""
    served = [path for path in RPCS if path != RANGE_STREAM]
    with GrpcProxy(Kind.ETCDPY, tmp_path, [auth_setup.member]) as proxy:
        assert not grpc_mismatches(auth_setup, proxy.start().client_url, served)


@pytest.mark.parametrize("prefix", ["/v3", pytest.param("/v3beta", marks=pytest.mark.soak)])
def test_rpcs_need_the_same_through_the_json_gateway(auth_setup: AuthSetup, prefix: str) -> None:
    for name, target in METHODS.items():

        def call(_path, request, headers, route=f"{prefix}/{name}") -> str:
            with (
                Connection(auth_setup.member.client_url) as connection,
                connection.open("POST", route, MessageToJson(request), headers) as response,
            ):
                return response.readline().decode()

        assert not auth_setup.mismatches([target.path], call), name


def test_http_routes_need_what_is_declared(auth_setup: AuthSetup) -> None:
    found = []
    for port, method, path, needs in http_requests():
        statuses = {}
        for caller in CALLERS:
            with Connection(auth_setup.urls[port]) as connection:
                statuses[caller] = connection.request(
                    method, path, "", auth_setup.headers(caller)
                ).status
        rejected = REJECTING.get(needs, (401,))
        accepted = [caller for caller in CALLERS if statuses[caller] not in rejected]
        if accepted != auth_setup.expected(needs):
            found.append((port, method, path, statuses))
        if (auth_setup.api, method, path) == ("v2", "DELETE", "/v2/auth/enable"):
            auth_setup.enable()
    assert not found


def test_no_token_is_logged(auth_setup: AuthSetup) -> None:
    """Neither a valid nor a rejected one, at the most verbose level."""
    secrets = {
        token.partition(".")[0] for token in (*auth_setup.issued, *auth_setup.tokens.values())
    }
    for token in (*auth_setup.tokens.values(), "NotAValidToken.1"):
        for method, path in (("POST", "/v3/maintenance/defragment"), ("PUT", "/v2/members")):
            with Connection(auth_setup.member.client_url) as connection:
                connection.request(method, path, "{}", {"Authorization": token})
    log = auth_setup.member.log_path.read_text()
    assert "ready to serve client requests" in log
    assert not [secret for secret in (*secrets, "NotAValidToken") if secret in log]
