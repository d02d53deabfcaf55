"""Setups that work with etcd 3.5.30: key files for tokens, binary passwords, damaged backups."""

import hashlib
import json
import os
import subprocess
from pathlib import Path

import jwt
import pytest
from cryptography import x509

from etcdpy.base.bolt.reader import BoltFile
from etcdpy.pb import rpc_pb2 as rpc
from tests.conformance.v3.backups import keys_of, put
from tests.conformance.v3.permission_matrix import Caller
from tests.conformance.v3.player import Player
from tests.harness import commands
from tests.harness.bolt_writer import write
from tests.harness.certificates import Authority
from tests.harness.originals import find_original
from tests.harness.process import ROOT, Kind, Member

pytestmark = [
    pytest.mark.slow,
    pytest.mark.parametrize("kind", [Kind.ETCDPY, pytest.param(Kind.ETCD, marks=pytest.mark.live)]),
]


def etcdctl(kind: Kind, *args: str | bytes | Path, stdin: bytes = b"") -> str:
    """Run that server's etcdctl, which must succeed, and return its stderr."""
    ours = [*commands.ETCDCTL]
    program = ours if kind is Kind.ETCDPY else [find_original("etcdctl")]
    environment = {**os.environ, "PYTHONPATH": str(ROOT), "PYTHONIOENCODING": "utf-8:strict"}
    result = subprocess.run(
        [*program, *args], input=stdin, env=environment, capture_output=True, check=False
    )
    assert result.returncode == 0, result.stderr
    return result.stderr.decode()


def enable_auth(caller: Caller) -> None:
    caller.ask("Auth/UserGrantRole", {"user": "root", "role": "root"})
    caller.ask("Auth/AuthEnable", {})


@pytest.mark.parametrize("method", ["ES256", "HS256"])
def test_a_certificate_is_a_public_key_and_pem_is_a_secret(
    method: str, kind: Kind, tmp_path: Path
) -> None:
    pair = Authority(tmp_path).issue("tokens")
    option = f"--auth-token=jwt,sign-method={method},priv-key={pair.key},pub-key={pair.cert}"
    with (
        Member(kind, tmp_path, "--bcrypt-cost=4", option) as member,
        Player(member.start().client_url) as player,
    ):
        caller = Caller(player)
        caller.ask("Auth/UserAdd", {"name": "root", "password": "r"})
        enable_auth(caller)
        caller.log_in("root", "r")
        assert caller.end("KV/Put", {"key": "a"}, "root") == ""
        login = caller.ask("Auth/Authenticate", {"name": "root", "password": "r"})
    token = rpc.AuthenticateResponse.FromString(login).token
    if method == "ES256":
        key = x509.load_pem_x509_certificate(pair.cert.read_bytes()).public_key()
    else:
        # HMAC hashes a secret of this length first, and PyJWT has no objection to the digest.
        key = hashlib.sha256(pair.key.read_bytes()).digest()
    assert jwt.decode(token, jwt.Key.load(key, method), [method])["username"] == "root"


def test_a_password_need_not_be_utf_8(kind: Kind, tmp_path: Path) -> None:
    with Member(kind, tmp_path, "--bcrypt-cost=4") as member:
        endpoint = f"--endpoints={member.start().client_url}"
        etcdctl(kind, endpoint, "user", "add", b"root:p\xe4ss")
        with Player(member.client_url) as player:
            enable_auth(Caller(player))
        etcdctl(kind, endpoint, b"--user=root:p\xe4ss", "put", "a", "b")
        with pytest.raises(AssertionError, match="invalid user ID or password"):
            etcdctl(kind, endpoint, b"--user=root:p\xe5ss", "put", "a", "b")
        if kind is Kind.ETCDPY:  # etcd's etcdctl replaces such bytes when it reads them from stdin
            change = ("user", "passwd", "root", "--interactive=false")
            etcdctl(kind, endpoint, b"--user=root:p\xe4ss", *change, stdin=b"\xff\xfd\n")
            etcdctl(kind, endpoint, b"--user=root:\xff\xfd", "put", "a", "b")


def test_a_key_whose_lease_is_missing_from_a_backup_is_restored(kind: Kind, tmp_path: Path) -> None:
    backup = tmp_path / "backup"
    with Member(kind, tmp_path / "old") as old, Player(old.start().client_url) as player:
        for lease in (5, 6):
            Caller(player).ask("Lease/LeaseGrant", {"ID": lease, "TTL": 600})
        for key, lease in (("compacted", 5), ("kept", 6), ("moved", 5), ("moved", 6), ("new", 5)):
            put(player, key, "v", lease)
        Caller(player).ask("KV/Compact", {"revision": 4, "physical": True})
        etcdctl(kind, f"--endpoints={old.client_url}", "snapshot", "save", backup)
    with BoltFile(backup) as file:
        buckets = {name: list(file.items(name)) for name in (b"key", b"lease", b"meta")}
    buckets |= {name: [] for name in (b"cluster", b"members", b"members_removed")}
    del buckets[b"lease"][0]
    backup.write_bytes(write(buckets))

    with Member(kind, tmp_path / "new") as new:
        log = etcdctl(
            kind,
            *("snapshot", "restore", backup, "--skip-hash-check", f"--data-dir={new.data_dir}"),
            *(f"--name={new.name}", f"--initial-cluster={new.initial_cluster}"),
            f"--initial-advertise-peer-urls={new.peer_url}",
        )
        assert log.index("restoring snapshot") < log.index("restored snapshot")
        with Player(new.start().client_url) as player:
            assert "failed to attach a lease" in log + new.wait_for_log("ready to serve")
            Caller(player).ask("Lease/LeaseRevoke", {"ID": 6})
            left = {pair.key: pair.mod_revision for pair in keys_of(player).kvs}
            assert left == {b"compacted": 2, b"new": 6}
        assert json.loads(new.request("GET", "/health").body)["health"] == "true"
