"""A cluster at an earlier level migrates to the newest format, unless that is postponed."""

import shutil
import subprocess
from functools import partial
from pathlib import Path

import pytest

from etcdpy.base.levels import LATEST, V3_ALARMS
from etcdpy.mvcc import command
from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.blocking_client import BlockingClient
from tests.harness.cluster import Cluster
from tests.harness.compaction import write_until_compacted
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import ROOT, Kind, Member, run_to_end, wait_until
from tests.harness.snapshot_files import through_a_file
from tests.integration.campaign import Clients, Round
from tests.integration.upgrades import (
    OPTIONS,
    PLAN,
    SHORT_TAIL,
    await_format,
    catch_up,
    has_enough_history,
    make_cluster,
    restart_with,
    wait_for_logs,
)
from tests.mvcc.session import Session

POSTPONED = ("--max-feature-level", "4")
LENIENT = "--strict-reconfig-check=false"
RAISED = f"raised the level of the cluster from 4 to {LATEST}"
#: Too large to be kept inline, so that it is read from a version file.
VALUE = b"v" * 2000


def call(member: Member, method: str, request: bytes) -> bytes:
    with BlockingClient([member.client_url]) as client:
        response = client.call(f"/etcdserverpb.KV/{method}", request, timeout_s=DEADLINE_S)
    assert response.status.is_ok, response
    return response.message


def put(member: Member, key: bytes) -> None:
    call(member, "Put", rpc.PutRequest(key=key, value=VALUE).SerializeToString())


def keys_of(member: Member) -> list[bytes]:
    request = rpc.RangeRequest(key=b"\0", range_end=b"\0").SerializeToString()
    found = rpc.RangeResponse.FromString(call(member, "Range", request)).kvs
    assert all(pair.value == VALUE for pair in found)
    return [pair.key for pair in found]


def has_moved(member: Member) -> bool:
    names = {path.name for path in member.data_dir.iterdir()}
    return names == {"LOCK", "etcdpy.format", "member"}


def restore(member: Member, directory: Path, *options: str) -> None:
    """Restore a backup with the key `restored` into `directory`, with the member's release."""
    session = Session()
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


def check_exits(member: Member, text: str) -> None:
    member.launch()
    assert member.wait_exit() == 1
    assert text in member.log_text()
    assert "Traceback" not in member.log_text()


def test_a_migration_under_load_loses_nothing(tmp_path: Path) -> None:
    with Clients() as clients, make_cluster(tmp_path, ROOT) as cluster:
        last = cluster.members[-1]
        last.options = (*OPTIONS, *POSTPONED)
        await_format(cluster.start(), V3_ALARMS)
        load = Round(cluster, PLAN, clients)
        load.begin()
        wait_for_logs("saved snapshot at index", cluster.members)
        last.options = OPTIONS
        restart_with(ROOT, last)
        wait_for_logs(RAISED, cluster.members)
        assert all(map(has_moved, cluster.members))
        last.wait_for_log("saved snapshot at index", last.log_text().count("saved snapshot") + 1)
        last.kill()
        cluster.restart()
        wait_until(partial(has_enough_history, clients), DEADLINE_S, "both APIs make progress")
        load.end()


def test_the_flag_postpones_the_migration_of_a_restored_member(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path, *POSTPONED, "--snapshot-count", "3") as member:
        restore(member, member.data_dir, *POSTPONED)
        put(member.start(), b"a")
        member.kill()
        assert not has_moved(member)
        member.options = ()
        assert keys_of(member.start()) == [b"a", b"restored"]
        member.wait_for_log(RAISED)
        member.kill()
        member.options = POSTPONED
        check_exits(member, f"is at feature level {LATEST}, above --max-feature-level=4")


def test_a_new_single_member_serves_v3_when_it_reports_ready(tmp_path: Path) -> None:
    ready = "ready to serve client requests"
    with Member(Kind.ETCDPY, tmp_path) as member:
        member.launch()
        wait_until(lambda: ready in member.log_text(), DEADLINE_S, "ready")
        put(member, b"a")
        assert f"level of the cluster from 1 to {LATEST}" in member.log_text().partition(ready)[0]


def test_one_member_holds_the_cluster_and_cannot_join_a_higher_one(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 2, *OPTIONS, LENIENT) as cluster:
        first, holder = cluster.members
        holder.options = (*first.options, *POSTPONED)
        await_format(cluster.start(), V3_ALARMS)
        holder.options = first.options
        restart_with(ROOT, holder)
        wait_for_logs(RAISED, cluster.members)

        joiner = cluster.add()
        joiner.options = POSTPONED
        check_exits(joiner, f"it is at feature level {LATEST}, above --max-feature-level=4")
        assert [path.name for path in joiner.data_dir.iterdir()] == ["LOCK"]


def test_a_snapshot_of_level_5_moves_the_directory(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 2, *OPTIONS, *SHORT_TAIL, LENIENT) as cluster:
        await_format(cluster.start(), LATEST)
        put(cluster.leader(), b"a")
        write_until_compacted(cluster.members)
        joiner = cluster.add()
        catch_up(joiner, ROOT)
        assert has_moved(joiner)
        joiner.kill()
        assert keys_of(joiner.start()) == [b"a"]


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


@pytest.mark.parametrize("level", ["0", str(LATEST + 1)])
def test_an_unknown_level_is_rejected(tmp_path: Path, level: str) -> None:
    code, lines = run_to_end(Kind.ETCDPY, tmp_path, "--max-feature-level", level)
    assert code == 1
    assert f"--max-feature-level must be from 1 to {LATEST} (set to {level})" in "".join(lines)
