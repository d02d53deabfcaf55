"""Snapshots keep rows as large as a block, and directories where dc9be8a lost one recover it."""

import subprocess
import sys
from pathlib import Path

import grpc
import pytest

from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.store.snapshots.file_format import BLOCK_BYTES
from tests.harness.auth_requests import FAST_HASHES, basic, http
from tests.harness.prelude import PreludeMember
from tests.harness.process import ROOT, Kind, Member, ServerError
from tests.harness.releases import FORMAT_4, unpack_release
from tests.integration.grpc_calls import call

pytestmark = pytest.mark.slow

EVERYTHING = rpc.RangeRequest(key=b"\0", range_end=b"\0", keys_only=True)


@pytest.fixture(scope="module")
def release():
    return unpack_release(FORMAT_4)


def put(member, count, size):
    for number in range(count):
        value = b"%d" % number + bytes(size - 1)
        call(member, "KV/Put", rpc.PutRequest(key=b"%d" % (number % 100), value=value))


def contents(member):
    """Return the keys and the hash of the whole history."""
    keys = rpc.RangeResponse.FromString(call(member, "KV/Range", EVERYTHING))
    hashed = rpc.HashKVResponse.FromString(call(member, "Maintenance/HashKV", rpc.HashKVRequest()))
    return keys.header.revision, list(keys.kvs), hashed.hash


def run(sources, *arguments):
    subprocess.run([sys.executable, "-m", *arguments], cwd=sources, check=True, capture_output=True)


@pytest.mark.parametrize("size", [BLOCK_BYTES - 100, BLOCK_BYTES, 1 << 20])
def test_large_values_survive_a_snapshot_and_a_restart(tmp_path: Path, size: int) -> None:
    with Member(Kind.ETCDPY, tmp_path, "--snapshot-count", "10") as member:
        put(member.start(), 12, size)
        member.wait_for_log("saved snapshot at index")
        before = contents(member)
        member.kill()
        assert contents(member.start()) == before
        assert ".broken" not in member.log_text()


@pytest.mark.parametrize(
    ("count", "options", "line"),
    [
        (12, ("--snapshot-count", "10"), "did not use snapshot"),
        pytest.param(300, (), "did not use snapshot", marks=pytest.mark.soak),
        pytest.param(300, ("--max-wals", "3"), "repaired snapshot", marks=pytest.mark.soak),
    ],
)
def test_a_directory_whose_snapshot_lost_a_value_opens_with_all_data(
    tmp_path, release, count, options, line
):
    with PreludeMember(Kind.ETCDPY, tmp_path, *options) as member:
        member.sources = release
        # That release needs this name, which conda's builds of Python lack.
        member.prelude = "import os; vars(os).setdefault('RWF_NOWAIT', 0)"
        put(member.start(), count, 1 << 20)
        member.wait_for_log("purged file" if "--max-wals" in options else "saved snap", 1, 60)
        before = contents(member)
        member.kill()
        with pytest.raises(ServerError, match="snapshot of the keys is damaged"):
            member.start(90)
        member.sources = ROOT
        member.prelude = ""
        assert contents(member.start(90)) == before
        member.wait_for_log(line)
        member.kill()
        assert contents(member.start(90)) == before


@pytest.mark.parametrize("is_released", [False, True])
def test_authentication_stays_on_with_many_permissions_and_no_keys(tmp_path, release, is_released):
    with Member(Kind.ETCDPY, tmp_path, "--snapshot-count", "10", *FAST_HASHES) as member:
        member.sources = release if is_released else ROOT
        member.start()
        call(member, "Auth/UserAdd", rpc.AuthUserAddRequest(name="root", password="pw"))
        call(member, "Auth/RoleAdd", rpc.AuthRoleAddRequest(name="root"))
        call(member, "Auth/UserGrantRole", rpc.AuthUserGrantRoleRequest(user="root", role="root"))
        grant = rpc.AuthRoleGrantPermissionRequest(name="root", perm={"key": b"k" * 300_000})
        call(member, "Auth/RoleGrantPermission", grant)
        call(member, "Auth/AuthEnable", rpc.AuthEnableRequest())
        for number in range(25):
            http(member, "PUT", f"/v2/keys/filler?value={number}", None, basic("root:pw"))
        member.wait_for_log("saved snapshot at index", 2)
        member.kill()
        member.sources = ROOT
        with pytest.raises(grpc.RpcError, match="user name is empty"):
            contents(member.start())


@pytest.mark.parametrize("damage", ["large value", "flipped byte", "removed"])
def test_a_member_that_the_release_restored_never_starts_without_its_keys(
    tmp_path, release, damage
):
    backup = str(tmp_path / "backup.db")
    with Member(Kind.ETCDPY, tmp_path / "source") as source:
        put(source.start(), 1, 270_000 if damage == "large value" else 10)
        run(
            ROOT, "etcdpy.cli.etcdctl", "--endpoints", source.client_url, "snapshot", "save", backup
        )
    with Member(Kind.ETCDPY, tmp_path / "restored") as member:
        flags = ["--name", member.name, "--data-dir", str(member.data_dir)]
        flags += ["--initial-cluster", member.initial_cluster]
        flags += ["--initial-advertise-peer-urls", member.peer_url]
        run(release, "etcdpy", "snapshot", "restore", backup, *flags)
        (snapshot,) = member.data_dir.glob("snapshots/*.snapshot")
        snapshot = member.data_dir / "member/snapshots" / snapshot.name  # after any start
        if damage != "large value":
            assert len(contents(member.start())[1]) == 1
            member.kill()
            data = bytearray(snapshot.read_bytes())
            data[len(data) // 2] ^= 1
            snapshot.write_bytes(data)
        if damage == "removed":
            snapshot.unlink()
        with pytest.raises(ServerError, match=r"restored from a backup.* restore a backup"):
            member.start()
        assert snapshot.exists() == (damage != "removed")
