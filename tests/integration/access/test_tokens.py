"""Simple tokens of the v3 API after a restart and a change of leader."""

from contextlib import suppress
from pathlib import Path

import grpc
import pytest

from etcdpy.pb import rpc_pb2 as rpc
from tests.conformance.v3.player import Player, path_of, start
from tests.harness.cluster import Cluster
from tests.harness.process import Kind

pytestmark = pytest.mark.slow

#: More entries than the elections and restarts of the test add to the log.
TAIL_COUNT = 30
PUT = rpc.PutRequest(key=b"a").SerializeToString()

Metadata = tuple[tuple[str, str], ...]


def enable_auth(player: Player) -> None:
    for method, request in (
        ("UserAdd", rpc.AuthUserAddRequest(name="root", password="pw")),
        ("UserGrantRole", rpc.AuthUserGrantRoleRequest(user="root", role="root")),
        ("AuthEnable", rpc.AuthEnableRequest()),
    ):
        player.ask(path_of(f"Auth/{method}"), request.SerializeToString())


def log_in(player: Player) -> Metadata:
    request = rpc.AuthenticateRequest(name="root", password="pw").SerializeToString()
    response = player.ask(path_of("Auth/Authenticate"), request)
    return (("token", rpc.AuthenticateResponse.FromString(response).token),)


def test_a_former_leader_whose_log_tail_was_replaced_accepts_new_tokens(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 3, "--bcrypt-cost", "4", steady=False) as cluster:
        former = start(cluster).leader()
        others = cluster.followers()
        with Player(former.client_url) as player:
            enable_auth(player)
            old_token = log_in(player)
            for member in others:
                member.kill()
            for _ in range(TAIL_COUNT):
                with suppress(grpc.RpcError):  # appended, but never committed
                    player.ask(path_of("KV/Put"), PUT, old_token, deadline_s=0.02)
        former.kill()
        cluster.restart(others)
        cluster.restart([former])
        with Player(former.client_url) as player, Player(others[0].client_url) as other:
            for issuer in (player, other):
                token = log_in(issuer)
                for user in (player, other):
                    user.ask(path_of("KV/Put"), PUT, token)
            with pytest.raises(grpc.RpcError, match="invalid auth token"):
                player.ask(path_of("KV/Put"), PUT, old_token)
