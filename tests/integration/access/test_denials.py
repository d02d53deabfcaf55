"""Every RPC and route that denies a caller is audited with the reason, and hides its settings."""

from collections.abc import Iterator

import grpc
import pytest

from etcdpy.pb import rpc_pb2
from tests.conformance.v3.player import Player
from tests.conformance.v3.recordings import Script
from tests.harness.client import Connection
from tests.harness.deadlines import DEADLINE_S
from tests.harness.ports import free_port
from tests.harness.process import Kind, Member
from tests.integration.auth_setup import ANONYMOUS, PLAIN, REQUESTS, AuthSetup, http_requests
from tests.integration.permissions import RPCS, Needs
from tests.server.audit.audited import Audited

PRIVATE = "private-name"
REASONS = {ANONYMOUS: "unauthenticated", PLAIN: "permission_denied"}


@pytest.fixture(scope="module", params=["v3", "v2"])
def auth_setup(request, tmp_path_factory) -> Iterator[AuthSetup]:
    directory = tmp_path_factory.mktemp(request.param)
    (directory / PRIVATE).mkdir()
    metrics_url = f"http://127.0.0.1:{free_port()}"
    flags = (
        *("--discovery-service", f"--listen-metrics-urls={metrics_url}", "--metrics=extensive"),
        *(f"--audit-log={directory}/audit.log", "--audit-log-rejection-rate=0"),
        *("--backup-url", f"{directory}/{PRIVATE}", f"--initial-cluster-token={PRIVATE}"),
        f"--client-rate-limit-overrides=user:{PRIVATE}=5",
    )
    with (
        Member(Kind.ETCDPY, directory, *flags) as member,
        Player(member.start().client_url) as player,
    ):
        yield AuthSetup(request.param, member, metrics_url, player)


@pytest.fixture(scope="module")
def audited(auth_setup: AuthSetup) -> Audited:
    return Audited(auth_setup.member.client_url, auth_setup.member.directory / "audit.log")


def test_every_denied_rpc_has_its_reason(auth_setup: AuthSetup, audited: Audited) -> None:
    script = Script()
    expected = []
    script.saved["peer_url"] = auth_setup.member.peer_url
    audited.take()
    with grpc.insecure_channel(audited.address) as channel:
        for path, cases in RPCS.items():
            for needs, fields in cases:
                request = script.fill(REQUESTS.get(path, rpc_pb2.StatusRequest)(), fields)
                for caller in (one for one in REASONS if one not in auth_setup.expected(needs)):
                    metadata = tuple(auth_setup.headers(caller, "v3").items())
                    call = channel.unary_stream(path)(
                        request.SerializeToString(), metadata=metadata, timeout=DEADLINE_S
                    )
                    try:
                        next(call)  # a watch is denied in a response
                    except grpc.RpcError:
                        assert call.code() != grpc.StatusCode.DEADLINE_EXCEEDED
                    call.cancel()
                    expected.append((path.rpartition("/")[2], REASONS[caller]))
    assert [(line["operation"], line.get("reason")) for line in audited.take()] == expected


def test_every_denied_route_has_its_reason(auth_setup: AuthSetup, audited: Audited) -> None:
    audited.take()
    denied = [
        (method, path, caller)
        for port, method, path, needs in http_requests()
        for caller in REASONS
        if port == "client" and caller not in auth_setup.expected(needs)
    ]
    for method, path, caller in denied:
        assert audited.send(method, path, "", auth_setup.tokens.get(caller, ""))[0] == 401
    found = [(*one, line.get("reason")) for one, line in zip(denied, audited.take(), strict=True)]
    assert found == [(*one, REASONS[one[2]]) for one in denied]


def test_no_anonymous_route_shows_private_settings(auth_setup: AuthSetup) -> None:
    for port, method, path, needs in http_requests():
        if needs is Needs.NOTHING and method == "GET":
            with Connection(auth_setup.urls[port]) as connection:
                assert PRIVATE.encode() not in connection.request(method, path).body, path
    assert (
        "--audit-log-rejection-rate=0"
        in auth_setup.member.request("GET", "/debug/vars").json()["cmdline"]
    )
