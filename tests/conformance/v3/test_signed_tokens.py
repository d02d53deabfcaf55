"""JWT tokens on etcdpy and the real etcd: what they permit, and when they become stale."""

import json
from pathlib import Path

import grpc
import pytest
from cryptography.hazmat.primitives.asymmetric import ec

from tests.conformance.v3.permission_matrix import Caller
from tests.conformance.v3.player import Player
from tests.harness.process import Kind, Member
from tests.harness.token_keys import pems

OLD = "3 etcdserver: revision of auth store is old"
#: The steps in order: the user, the request and the expected outcome.
STEPS = (
    ("root", "KV/Put", {"key": "a"}, ""),
    ("ann", "KV/Put", {"key": "a"}, "7 etcdserver: permission denied"),
    ("root", "Auth/RoleAdd", {"name": "new"}, ""),
    ("root", "KV/Put", {"key": "a"}, OLD),
    ("root", "KV/Range", {"key": "a"}, OLD),
    ("root", "KV/Txn", {}, OLD),
    ("ann", "KV/Range", {"key": "a"}, OLD),
    ("root", "Auth/UserList", {}, ""),
    ("ann", "Lease/LeaseGrant", {"ID": 5, "TTL": 60}, ""),
)


@pytest.mark.parametrize("kind", [Kind.ETCDPY, pytest.param(Kind.ETCD, marks=pytest.mark.live)])
def test_a_jwt_grants_its_users_permissions_until_it_is_stale(kind: Kind, tmp_path: Path) -> None:
    (tmp_path / "private").write_bytes(pems(ec.generate_private_key(ec.SECP256R1()))[0])
    option = f"--auth-token=jwt,sign-method=ES256,priv-key={tmp_path}/private"
    with Member(kind, tmp_path, "--bcrypt-cost=4", option) as member:
        version = json.loads(member.start().request("GET", "/version").body)["etcdserver"]
        with Player(member.client_url) as player:
            asker = Caller(player)
            for name in ("root", "ann"):
                asker.ask("Auth/UserAdd", {"name": name, "password": "r"})
            asker.ask("Auth/UserGrantRole", {"user": "root", "role": "root"})
            asker.ask("Auth/AuthEnable", {})
            for name in ("root", "ann"):
                asker.log_in(name)
            found = [(caller, *rest, asker.end(*rest, caller)) for caller, *rest, _ in STEPS]
    assert found == list(STEPS), version


def test_a_member_with_only_the_public_key_issues_no_tokens(tmp_path: Path) -> None:
    (tmp_path / "public").write_bytes(pems(ec.generate_private_key(ec.SECP256R1()))[1])
    option = f"--auth-token=jwt,sign-method=ES256,pub-key={tmp_path}/public"
    with (
        Member(Kind.ETCDPY, tmp_path, "--bcrypt-cost=4", option) as member,
        Player(member.start().client_url) as player,
    ):
        caller = Caller(player)
        caller.ask("Auth/UserAdd", {"name": "root", "password": "r"})
        caller.ask("Auth/UserGrantRole", {"user": "root", "role": "root"})
        caller.ask("Auth/AuthEnable", {})
        with pytest.raises(grpc.RpcError, match="token signing attempted with verify-only key"):
            caller.log_in("root")
