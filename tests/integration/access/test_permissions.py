"""Every HTTP route and RPC has a declared permission, and running members enforce exactly that.

One member has only v2 authentication enabled, one only v3's, and one both. Each request is made in
each form: without credentials, as a user without the permission, and as one with it.

It is also made over gRPC, through the proxies, and in each form of `request_forms.py`. A denied
request must change nothing and reveal no value.
"""

from base64 import b64encode
from collections.abc import Iterator
from functools import partial
from urllib.parse import urlsplit

import grpc
import pytest
from google.protobuf.json_format import MessageToJson
from prometheus_client.parser import text_string_to_metric_families

from etcdpy.pb import rpc_pb2
from etcdpy.server.console import v2_browsing
from etcdpy.server.console.guard import CONSOLE_HEADER
from etcdpy.server.member import route_tables
from etcdpy.server.v2.routes import Routes
from etcdpy.server.v3.gateway.entry import PREFIXES
from etcdpy.server.v3.gateway.paths import METHODS
from tests.conformance.v3.player import Player
from tests.conformance.v3.recordings import Script
from tests.harness.certificates import Authority
from tests.harness.client import FORM, Connection
from tests.harness.deadlines import DEADLINE_S
from tests.harness.ports import free_port
from tests.harness.process import Kind, Member, wait_until
from tests.harness.proxy import GrpcProxy, Proxy
from tests.integration import request_forms as forms
from tests.integration.auth_setup import (
    ANONYMOUS,
    CALLERS,
    PROTECTED,
    RANGE_STREAM,
    REJECTING,
    REJECTION,
    REQUESTS,
    ROOT,
    SECRET,
    AuthSetup,
    http_requests,
)
from tests.integration.permissions import (
    ANY,
    BROWSING,
    CONSOLE_ROUTES,
    KV_VARIANTS,
    ROUTES,
    RPCS,
    V2_VARIANTS,
    Needs,
    body_for,
)
from tests.server.proxy.grpc.proxied import Proxied, run

CONSOLE = "/ui/api"
DISABLING = {"DELETE /v2/auth/enable": "v2", "/etcdserverpb.Auth/AuthDisable": "v3"}
HTTP_1 = (
    forms.short,
    forms.late,
    forms.chunked,
    forms.expect_continue,
    forms.large,
    forms.http_1_0,
)
BODIES = {
    "/v2/auth/users/a": b'{"user":"a","password":"p"}',
    "/v2/auth/roles/a": b'{"role":"a"}',
}


@pytest.fixture(scope="module", params=PROTECTED)
def auth_setup(request, tmp_path_factory) -> Iterator[AuthSetup]:
    metrics_url = f"http://127.0.0.1:{free_port()}"
    tls_url = f"https://127.0.0.1:{free_port()}"
    directory = tmp_path_factory.mktemp(request.param)
    (directory / "token").write_text("a join token for this test")
    flags = ["--bcrypt-cost=4", "--discovery-service", "--log-level=debug", "--auto-repair"]
    flags += ["--enable-console"]
    flags += [f"--join-token-file={directory / 'token'}", f"--listen-metrics-urls={metrics_url}"]
    flags += Authority(directory).issue("server", "server").flags()
    member = Member(Kind.ETCDPY, directory, *flags)
    member.options += (f"--listen-client-urls={member.client_url},{tls_url}",)
    with (
        member,
        Player(member.start().client_url) as player,
        Proxy(Kind.ETCDPY, directory / "v2-proxy", [member]) as v2_proxy,
        GrpcProxy(Kind.ETCDPY, directory / "grpc-proxy", [member]) as grpc_proxy,
    ):
        setup = AuthSetup(request.param, member, metrics_url, player)
        setup.urls["tls"] = tls_url
        # This waits for the proxy's `/health`, which therefore has to work without a token.
        setup.urls["grpc_proxy"] = grpc_proxy.start().client_url
        setup.urls["v2_proxy"] = v2_proxy.start().client_url
        wait_until(v2_proxy.endpoints_are_known, DEADLINE_S, "the proxy's endpoints")
        yield setup


def ask_v2_as_root(setup, method, form=None):
    with setup.member.connect() as connection:
        return connection.request(method, "/v2/keys/a", form, setup.headers(ROOT, "v2"))


def store_secrets(setup):
    """Set a key in each API, and return the v2 index."""
    setup.add_lease()
    response = ask_v2_as_root(setup, "PUT", {"value": SECRET})
    assert response.status in (200, 201)
    return response.index


def read_state(setup):
    """The v2 index also counts the changes of members, and of v2's users and roles."""
    names = ("Auth/AuthStatus", "Lease/LeaseLeases", "Maintenance/Alarm")  # with the revision
    return ask_v2_as_root(setup, "GET").index, [setup.asker.ask(name, {}, ROOT) for name in names]


# Each of `routes`, `rpcs` and `gateway` yields rows: a name, what the request needs, and a function
# that sends it with the given headers, and returns whether it was denied and the response.


def routes(setup, port, form, rows=None):
    def send(method, target, needs, headers):
        body = (
            BODIES.get(target.removeprefix(CONSOLE), body_for(target).encode())
            if method in ("PUT", "POST")
            else b""
        )
        headers = {**headers, "content-type": FORM}
        status, text = form(forms.Request(number, method, target, headers, body))
        return status in REJECTING.get(needs, (401,)), f"{status} {text}"

    number = urlsplit(setup.urls[port]).port
    index = store_secrets(setup)
    for method, target, needs in rows or requests_for(port):
        filled = target.format(index=index)
        name = f"{method} {filled.removeprefix(CONSOLE)}"
        yield name, needs, partial(send, method, filled, needs)


def requests_for(port):
    table = port if port in ROUTES else "client"
    rows = [row[1:] for row in http_requests() if row[0] == table]
    if table == "client":
        rows += [(method, path, Needs.V2_KEYS) for method, path in V2_VARIANTS]
    return rows


def console_routes(setup, port, form):
    rows = [row for row in requests_for(port) if row[1].startswith("/v2/")]
    rows += [("GET", f"/v2/browse/{name}", needs) for name, needs in BROWSING.items() if needs]
    mounted = [(method, CONSOLE + path, needs) for method, path, needs in rows]
    return routes(setup, port, form, mounted)


def messages(setup, path):
    script = Script()
    script.saved["peer_url"] = setup.member.peer_url
    variants = [(Needs.V3_KEYS, fields) for fields in KV_VARIANTS.get(path, ())]
    for needs, fields in RPCS[path] + variants:
        yield needs, script.fill(REQUESTS.get(path, rpc_pb2.StatusRequest)(), fields)


def rpcs(setup, port, _form):
    def send(path, message, headers):
        with grpc.insecure_channel(urlsplit(setup.urls[port]).netloc) as channel:
            responses = channel.unary_stream(path)(
                message.SerializeToString(), metadata=tuple(headers.items()), timeout=DEADLINE_S
            )
            try:
                text = next(responses).decode(errors="replace")
            except grpc.RpcError:
                assert responses.code() != grpc.StatusCode.DEADLINE_EXCEEDED, path
                text = responses.details()
        assert "unknown method" not in text
        return bool(REJECTION.search(text)), text

    for path in RPCS:
        if (port, path) != ("grpc_proxy", RANGE_STREAM):
            for needs, message in messages(setup, path):
                yield path, needs, partial(send, path, message)


def gateway(setup, port, form, prefix="/v3"):
    def send(target, body, headers):
        _, text = form(forms.Request(number, "POST", target, headers, body))
        return bool(REJECTION.search(text)), text

    number = urlsplit(setup.urls[port]).port
    for name, method in METHODS.items():
        for needs, message in messages(setup, method.path):
            body = MessageToJson(message, indent=None).encode()
            yield method.path, needs, partial(send, f"{prefix}/{name}", body)


def beta_gateway(setup, port, form):
    return gateway(setup, port, form, "/v3beta")


def console_gateway(setup, port, form):
    return gateway(setup, port, form, f"{CONSOLE}/v3")


def as_console(request):
    return forms.short(request._replace(headers={**request.headers, CONSOLE_HEADER: "1"}))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("list_rows", "port", "form"),
    [
        *((rows, "client", form) for rows in (routes, gateway) for form in HTTP_1),
        (routes, "tls", forms.http_2),
        (routes, "v2_proxy", forms.short),
        (routes, "v2_proxy", forms.chunked),
        (routes, "peer", forms.short),
        (routes, "metrics", forms.short),
        (gateway, "tls", forms.http_2),
        (gateway, "client", forms.websocket),
        (gateway, "v2_proxy", forms.short),
        (beta_gateway, "client", forms.short),
        (console_routes, "client", as_console),
        (console_gateway, "client", as_console),
        (rpcs, "client", None),
        (rpcs, "grpc_proxy", None),
    ],
)
def test_each_request_needs_what_is_declared(auth_setup, list_rows, port, form):
    setup = auth_setup
    rows = list(list_rows(setup, port, form))
    is_basic = form in (forms.short, None)
    if not is_basic:  # to save time, leave out what any client may do
        rows = [row for row in rows if ANONYMOUS not in setup.expected(row[1])]
    api = "v2" if list_rows in (routes, console_routes) else "v3"
    for name, needs, send in rows:
        for caller in setup.expected(needs)[: None if is_basic else 1]:
            is_denied, text = send(setup.headers(caller, api))
            assert not is_denied, (name, send.args, caller, text)
        if DISABLING.get(name) in setup.apis:
            setup.enable(DISABLING[name])
        elif name.endswith(("/LeaseRevoke", "/DeleteRange")):
            setup.add_lease()

    store_secrets(setup)
    before = read_state(setup)
    for name, needs, send in rows:
        accepted = setup.expected(needs)
        denied = [setup.headers(caller, api) for caller in CALLERS if caller not in accepted]
        if ANONYMOUS not in accepted and (is_basic or needs is Needs.V2_KEYS):
            denied.append(setup.wrong_headers(api))
        for headers in denied:
            is_denied, text = send(headers)
            assert is_denied, (name, send.args, headers, text)
            assert SECRET not in text
            assert b64encode(SECRET.encode()).decode() not in text
    assert read_state(setup) == before


@pytest.mark.parametrize(("name", "needs"), CONSOLE_ROUTES.items())
def test_each_route_of_the_console_needs_what_is_declared(auth_setup, name, needs):
    setup = auth_setup
    for caller in CALLERS:
        headers = {**setup.headers(caller, "v3"), CONSOLE_HEADER: "1"}
        with setup.member.connect() as connection:
            status = connection.request(*name.split(), None, headers).status
        assert status in ((200,) if caller in setup.expected(needs) else (400, 401)), caller
        if needs is Needs.OWN_TOKEN and status == 200:
            setup.asker.log_in(caller)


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
    assert {name.decode() for name in v2_browsing._ROUTES} == BROWSING.keys()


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
