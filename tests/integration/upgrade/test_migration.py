"""Members migrate the directories that an old release wrote, and then serve the same data."""

import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from etcdpy.base.levels import LATEST, V3_ALARMS
from etcdpy.mvcc import command
from etcdpy.mvcc.auth.permissions import READ, Permission
from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.blocking_client import BlockingClient
from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.deadlines import DEADLINE_S
from tests.harness.metrics import raft_metric
from tests.harness.old_directories import (
    PINNED,
    SAVED,
    at_level_4,
    check_old_data,
    write_old_directory,
)
from tests.harness.process import Kind, Member, run_to_end, wait_until
from tests.harness.releases import PREVIOUS, unpack_release
from tests.harness.snapshot_files import through_a_file
from tests.integration import grpc_calls
from tests.integration.archives import unpack
from tests.integration.nemesis import INSTALLED
from tests.mvcc.session import Session

CATCH_UP_ENTRIES = 2
SHORT_TAIL = f"--experimental-snapshot-catchup-entries={CATCH_UP_ENTRIES}"
MIGRATING = "migrating the snapshot at index"
#: Too large to be kept inline, so that it is read from a version file.
VALUE = b"v" * 2000


def call(member: Member, method: str, request: bytes) -> bytes:
    """Call a method of the KV service, again if an election makes it fail."""
    responses = []

    def has_succeeded() -> bool:
        responses.append(client.call(f"/etcdserverpb.KV/{method}", request, timeout_s=DEADLINE_S))
        return bool(responses[-1].status.is_ok)

    with BlockingClient([member.client_url]) as client:
        wait_until(has_succeeded, DEADLINE_S, method)
    return bytes(responses[-1].message)


def put(member: Member, key: bytes) -> None:
    call(member, "Put", rpc.PutRequest(key=key, value=VALUE).SerializeToString())


def keys_of(member: Member) -> list[bytes]:
    request = rpc.RangeRequest(key=b"\0", range_end=b"\0").SerializeToString()
    found = rpc.RangeResponse.FromString(call(member, "Range", request)).kvs
    assert all(pair.value == VALUE for pair in found)
    return [pair.key for pair in found]


def restore(member: Member, directory: Path, *options: str) -> None:
    """Restore a backup into `directory`, with the member's release.

    It has the key `restored`, and a role with the same permission twice, as etcd's data can have.
    """
    session = Session()
    users = session.keys.store.users
    users.roles[b"twice"] = [Permission(b"a", b"", READ) for _ in range(2)]
    users.note_change()
    backup = directory.with_suffix(".db")
    session.write(command.PUT, rpc.PutRequest(key=b"restored", value=VALUE).SerializeToString())
    through_a_file(session, backup)
    arguments = [
        *("snapshot", "restore", str(backup), "--skip-hash-check", *options),
        *("--name", member.name, "--data-dir", str(directory)),
        *("--initial-advertise-peer-urls", member.peer_url),
        *("--initial-cluster", member.initial_cluster),
    ]
    environment = member.environment()
    subprocess.run([*member.kind.command(), *arguments], env=environment, cwd="/", check=True)


def test_a_new_single_member_serves_v3_when_it_reports_ready(tmp_path: Path) -> None:
    ready = "ready to serve client requests"
    with Member(Kind.ETCDPY, tmp_path) as member:
        member.launch()
        wait_until(lambda: ready in member.log_text(), DEADLINE_S, "ready")
        put(member, b"a")
        assert f"level of the cluster from 1 to {LATEST}" in member.log_text().partition(ready)[0]


@pytest.mark.slow
def test_swapping_member_restores_and_removing_it_resets(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        put(member.start(), b"a")
        member.kill()
        restore(member, tmp_path / "restored")
        shutil.rmtree(member.data_dir / "member")
        (tmp_path / "restored/member").rename(member.data_dir / "member")
        assert keys_of(member.start()) == [b"restored"]
        member.kill()
        shutil.rmtree(member.data_dir / "member")
        assert keys_of(member.start()) == []


@pytest.mark.parametrize("level", [0, LATEST - 1, LATEST + 1])
def test_only_the_latest_level_is_accepted(tmp_path: Path, level: int) -> None:
    code, lines = run_to_end(Kind.ETCDPY, tmp_path, f"--max-feature-level={level}")
    assert code == 1
    assert f"--max-feature-level must be {LATEST} (set to {level})" in "".join(lines)


def read_directory(directory: Path) -> dict[Path, bytes | None]:
    return {path: path.read_bytes() if path.is_file() else None for path in directory.rglob("*")}


@pytest.mark.parametrize("source", ["flag", "variable", "file"])
def test_a_pinned_member_exits_and_leaves_its_directory_unchanged(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, source: str
) -> None:
    unpack("format4-one", tmp_path)
    data_dir = tmp_path / "m1"
    before = read_directory(data_dir)
    with Member(Kind.ETCDPY, tmp_path, data_dir=data_dir) as member:
        if source == "flag":
            member.options = (PINNED,)
        elif source == "variable":
            environment = member.environment() | {"ETCD_MAX_FEATURE_LEVEL": "4"}
            monkeypatch.setattr(member, "environment", environment.copy)
        else:
            (tmp_path / "etcd.yml").write_text(f"data-dir: {data_dir}\nmax-feature-level: 4\n")
            member.options = ("--config-file=etcd.yml",)
        member.launch()
        assert member.wait_exit() == 1
        assert "nothing was changed: remove the setting from all members" in member.log_text()
    assert read_directory(data_dir) == before


def test_a_start_with_another_invalid_setting_migrates_nothing(tmp_path: Path) -> None:
    unpack("format4-one", tmp_path)
    data_dir = tmp_path / "m1"
    before = read_directory(data_dir)
    for option in ("--root-password-file=missing", "--auth-token=jwt,pub-key=missing"):
        with Member(Kind.ETCDPY, tmp_path, option, data_dir=data_dir) as member:
            member.launch()
            assert member.wait_exit() == 1
        assert read_directory(data_dir) == before, option


@pytest.mark.slow
@pytest.mark.parametrize("option", ["--force-new-cluster", "--auto-repair", "--wal-dir=log"])
def test_each_way_to_start_migrates_and_allows_a_rollback(tmp_path: Path, option: str) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        if option.startswith("--wal-dir"):
            member.options = (option,)
        write_old_directory(member)
        member.options = (option,)
        check_old_data(member.start())
        assert MIGRATING in member.log_text()
        member.kill()
        member.sources = unpack_release(PREVIOUS)
        check_old_data(member.start())


def count_permissions(member: Member) -> int:
    response = grpc_calls.call(member, "Auth/RoleGet", rpc.AuthRoleGetRequest(role="twice"))
    return len(rpc.AuthRoleGetResponse.FromString(response).perm)


@pytest.mark.slow
def test_a_revoke_from_below_level_5_still_leaves_the_duplicate(tmp_path: Path) -> None:
    """A member whose snapshot is from after that entry has the duplicate, so all must have it."""
    revoke = rpc.AuthRoleRevokePermissionRequest(role="twice", key=b"a")
    with Member(Kind.ETCDPY, tmp_path) as member:
        with at_level_4(member):
            restore(member, member.data_dir, PINNED)
            assert count_permissions(member.start()) == 2
            grpc_calls.call(member, "Auth/RoleRevokePermission", revoke)
            assert count_permissions(member) == 1
        assert count_permissions(member.start()) == 1
        assert MIGRATING in member.log_text()


def write_at_different_indexes(cluster: Cluster) -> tuple[list[bytes], ClusterMember]:
    """Give each member a snapshot at another index. Return the keys, and the member that lags.

    That member stops early, so that it needs entries which the others have dropped.
    """
    for member, interval in zip(cluster.members, (7, 11, 13), strict=True):
        member.options = (*member.options, f"--snapshot-count={interval}")
    for member in cluster.start().members:
        member.wait_for_log(f" to {V3_ALARMS}\n")
    keys: list[bytes] = []

    def write_until(condition: Callable[[], bool]) -> None:
        def write_and_check() -> bool:
            keys.append(b"%03d" % len(keys))
            put(cluster.leader(), keys[-1])
            return condition()

        wait_until(write_and_check, DEADLINE_S, "the snapshots")

    behind = cluster.followers()[0]
    write_until(lambda: SAVED in behind.log_text())
    behind.kill()
    last_index = raft_metric(cluster.leader(), "log_last_index")

    def have_moved_on() -> bool:
        indexes = {find_snapshot_index(member) for member in cluster.running}
        return len(indexes) == 2 and min(indexes) > last_index + CATCH_UP_ENTRIES

    write_until(have_moved_on)
    return keys, behind


def find_snapshot_index(member: Member) -> int:
    indexes = [int(path.stem.partition("-")[2], 16) for path in member.data_dir.rglob("*.snapshot")]
    return max(indexes, default=0)


def hash_keys(member: Member) -> int:
    response = grpc_calls.call(member, "Maintenance/HashKV", rpc.HashKVRequest())
    return int(rpc.HashKVResponse.FromString(response).hash)


def check_agreement(cluster: Cluster, keys: list[bytes], behind: ClusterMember) -> None:
    behind.wait_for_log(INSTALLED)
    put(behind, b"new")
    for member in cluster.members:
        assert keys_of(member) == [*keys, b"new"]

    def have_one_hash() -> bool:
        return len({hash_keys(member) for member in cluster.members}) == 1

    wait_until(have_one_hash, DEADLINE_S, "equal hashes")


@pytest.mark.slow
def test_members_that_lag_at_different_indexes_agree(tmp_path: Path) -> None:
    """Their snapshots are from one term, whose start none of them can know."""
    with Cluster(Kind.ETCDPY, tmp_path, 3, SHORT_TAIL, steady=False) as cluster:
        with at_level_4(*cluster.members):
            keys, behind = write_at_different_indexes(cluster)
        # Without the third member, nothing is committed until the migrated snapshot has been sent.
        ahead = next(member for member in cluster.members if member is not behind)
        cluster.restart([ahead, behind])
        cluster.restart()
        check_agreement(cluster, keys, behind)
