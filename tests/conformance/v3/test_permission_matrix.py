"""Each call is allowed or denied for each kind of user as in etcd 3.5.30."""

import json
from pathlib import Path
from typing import Any

import pytest
from google.protobuf.json_format import MessageToDict

from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.server.v3.gateway.paths import METHODS
from tests.conformance.v3 import permission_matrix as matrix
from tests.conformance.v3.gateway_client import ask
from tests.conformance.v3.player import Player, messages_of, path_of
from tests.conformance.v3.recordings import Script, scenarios
from tests.harness.process import AS_3_5, Kind, Member
from tests.harness.proxy import GrpcProxy

STATUS = "Maintenance/Status"


def expected_rows() -> list[list[str]]:
    """Return the recording, except that Status needs no credentials, a listed difference."""
    return [
        [""] * len(row) if method == STATUS else row
        for (method, _), row in zip(matrix.requests(), matrix.read(), strict=True)
    ]


def differences(url: str) -> list[tuple[Any, ...]]:
    """Return the callers and outcomes that differ from the recording."""
    found = matrix.play(url)
    return [
        (request, caller, expected, end)
        for request, row, ends in zip(matrix.requests(), expected_rows(), found, strict=True)
        for caller, expected, end in zip(matrix.CALLERS, row, ends, strict=True)
        if end != expected
    ]


def test_the_matrix_covers_many_requests() -> None:
    assert sum(map(len, matrix.read())) > 2_000


@pytest.mark.slow
def test_each_call_as_each_kind_of_user(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path, "--bcrypt-cost=4", AS_3_5) as member:
        assert not differences(member.start().client_url)


@pytest.mark.soak
def test_the_grpc_proxy_enforces_the_same_permissions(tmp_path: Path) -> None:
    with (
        Member(Kind.ETCDPY, tmp_path / "member", "--bcrypt-cost=4", AS_3_5) as member,
        GrpcProxy(Kind.ETCDPY, tmp_path / "proxy", [member.start()]) as proxy,
    ):
        assert not differences(proxy.start().client_url)


def test_no_method_is_left_out() -> None:
    requested = {method for method, _ in matrix.requests()} | {"Election/Observe"}
    for scenario in scenarios("auth-permissions", "auth-admin"):
        requested |= {step["method"] for step in scenario.steps if "method" in step}
    assert {target.path for target in METHODS.values()} - set(map(path_of, requested)) == set()


def test_observing_an_election_needs_read_permission(tmp_path: Path) -> None:
    with (
        Member(Kind.ETCDPY, tmp_path, "--bcrypt-cost=4") as member,
        Player(member.start().client_url) as player,
    ):
        client = matrix.Caller(player)
        client.prepare()
        ends = [
            client.end("Election/Observe", {"name": "z"}, caller)
            for caller in (matrix.ANONYMOUS, "app")
        ]
    assert ends == ["2 etcdserver: user name is empty", "2 etcdserver: permission denied"]


def test_a_watch_needs_permission_for_its_whole_range(tmp_path: Path) -> None:
    with (
        Member(Kind.ETCDPY, tmp_path, "--bcrypt-cost=4") as member,
        Player(member.start().client_url) as player,
    ):
        client = matrix.Caller(player)
        client.prepare()
        for caller in matrix.USERS:
            stream = player.open("Watch/Watch", (("token", client.tokens[caller]),))
            for key, end in matrix.RANGES:
                keys = {"key": key, "range_end": end}
                stream.send(Script().fill(rpc.WatchRequest(), {"create_request": keys}))
                is_rejected = bool(client.end("KV/Range", keys, caller))
                assert stream.receive().canceled == is_rejected, (caller, keys)
            stream.cancel()


@pytest.mark.slow
def test_the_gateway_enforces_the_same_permissions(tmp_path: Path) -> None:
    paths = {target.path: f"/v3/{name}" for name, target in METHODS.items()}
    with Member(Kind.ETCDPY, tmp_path, "--bcrypt-cost=4", AS_3_5) as member:
        with Player(member.start().client_url) as player:
            client = matrix.Caller(player)
            client.prepare()
        for (method, request), row in zip(matrix.requests(), expected_rows(), strict=True):
            body = MessageToDict(Script().fill(messages_of(method)[0](), request))
            for caller in (matrix.ANONYMOUS, matrix.BAD_TOKEN, "root", "both"):
                headers = (
                    {"Authorization": client.tokens[caller]} if caller in client.tokens else {}
                )
                step = {"path": paths[path_of(method)], "body": body, "headers": headers}
                status, _, output = ask(member.client_url, step, {})
                if status != 200 and isinstance(output, list):  # a stream
                    output = output[0]["error"]
                end = "" if status == 200 else f"{output['code']} {output['message']}"
                assert end == row[matrix.CALLERS.index(caller)], (method, request, caller)


@pytest.mark.live
@pytest.mark.soak
def test_the_real_etcd_matches_the_recording(tmp_path: Path) -> None:
    with Member(Kind.ETCD, tmp_path, "--bcrypt-cost=4") as member:
        version = json.loads(member.start().request("GET", "/version").body)["etcdserver"]
        if tuple(map(int, version.split("."))) < (3, 5, 30):
            pytest.skip(f"etcd {version} has different permission checks")
        assert not [each for each in differences(member.client_url) if each[0][0] != STATUS]
