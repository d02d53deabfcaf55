"""Real clients leave a member that cannot serve, and real commands say what is wrong with it."""

import subprocess
import time
from contextlib import ExitStack
from pathlib import Path

import pytest

from etcdpy import Client
from tests.harness import commands, go
from tests.harness.cluster import Cluster, request_json
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import (
    HealingCluster,
    make_leader,
    restore,
    save_snapshot,
    wait_for_reason,
)
from tests.harness.loop_disk import open_or_skip
from tests.harness.process import Kind, Member, wait_until
from tests.harness.proxy import GrpcProxy
from tests.harness.releases import PREVIOUS, unpack_release
from tests.integration.storage.full_disks import await_reserve
from tests.server.proxy.v2.serving import ProxyThread, url_of

pytestmark = pytest.mark.slow

CLIENT_COUNT = 24
TTL_S = 10


def etcdctl(member: Member, *words: str) -> tuple[int, str]:
    command = [*commands.ETCDCTL, f"--endpoints={member.client_url}"]
    done = subprocess.run([*command, *words], capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr


def wait_for_output(member: Member, words: str, *parts: str) -> str:
    found = [""]

    def is_shown() -> bool:
        time.sleep(0.5)
        found[0] = etcdctl(member, *words.split())[1]
        return all(part in found[0] for part in parts)

    try:
        wait_until(is_shown, DEADLINE_S, f"{parts} from {words}")
    finally:
        print(found[0])
    return found[0]


@pytest.mark.skipif(not go.has_client(), reason=go.MISSING)
@pytest.mark.parametrize("has_older_peers", [False, True])
def test_go_clients_leave_a_follower_that_loses_its_link_to_the_leader(
    tmp_path: Path, *, has_older_peers: bool
) -> None:
    program = go.build(Path(__file__).with_name("movers.go"), tmp_path / "movers")
    with Cluster(Kind.ETCDPY, tmp_path, 3, links=True, steady=False) as cluster:
        leader, witness, follower = cluster.members
        if has_older_peers:
            leader.sources = witness.sources = unpack_release(PREVIOUS)
        make_leader(cluster.start(), leader)
        words = [program, str(CLIENT_COUNT), str(TTL_S), *(m.client_url for m in cluster.members)]
        with (
            subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as movers,
            Client(leader.client_url, timeout=DEADLINE_S) as client,
        ):
            assert movers.stdout.readline() == b"ready\n"
            cluster.links.split([leader.name], [follower.name])
            client.put("news", "1")
            time.sleep(TTL_S + 2)
            assert movers.communicate()[0].split() == [b"event"] * CLIENT_COUNT
        cause = f"cut off from the leader {leader.name}"
        wait_for_output(follower, "cluster status", cause, "repair the network")
        cluster.links.heal()
        wait_for_output(leader, "endpoint health --cluster", f"{follower.client_url} is healthy")
        assert wait_for_output(leader, "cluster status", follower.name).count(" voting") == 4


def test_a_view_leaves_a_full_follower_and_the_status_names_the_full_disks(tmp_path: Path) -> None:
    with ExitStack() as stack:
        disks = [open_or_skip(tmp_path / f"disk{number}") for number in (1, 2)]
        for disk in disks:
            stack.callback(disk.close)
        cluster = stack.enter_context(Cluster(Kind.ETCDPY, tmp_path, 3, steady=False))
        first, second, leader = cluster.members
        first.data_dir, second.data_dir = (disk.path / "data" for disk in disks)
        make_leader(cluster.start(), leader)
        proxy = stack.enter_context(GrpcProxy(Kind.ETCDPY, tmp_path / "proxy", [first, leader]))
        proxy.start()
        writer, staying, *moving = (
            stack.enter_context(Client([one.client_url for one in members], timeout=DEADLINE_S))
            for members in ([leader], [first], [first, leader], [proxy])
        )
        stale, *views = [stack.enter_context(one.view("news")) for one in (staying, *moving)]
        await_reserve(first)
        await_reserve(second)
        disks[0].fill()
        first.wait_for_log("its disk is full")

        def has_paused() -> bool:
            writer.put("ballast", bytes(200_000))
            time.sleep(0.1)
            return "appends no entries" in first.log_text()

        wait_until(has_paused, DEADLINE_S, "the end of the reserve")
        writer.put("news", "1")
        wait_until(lambda: stale.is_stale, DEADLINE_S, "the view without a choice is stale")
        wait_until(lambda: all(len(v) and not v.is_stale for v in views), DEADLINE_S, "the move")
        # It tries the members in this order.
        with ProxyThread([first.client_url, leader.client_url]) as v2_proxy:
            put = leader.request("PUT", "/v2/keys/news?value=1").json()
            path = f"/v2/keys/news?wait=true&waitIndex={put['node']['modifiedIndex']}"
            with first.connect() as connection:  # the response breaks off after its body
                assert connection.open("GET", path).status == 500
            assert request_json(url_of(v2_proxy.port), "GET", path).json()["node"] == put["node"]
        disks[1].fill()
        remedy = "free disk space on m1, m2"
        alarm = "Alarm NOSPACE: no quorum has disk space, because the disk is full on m1, m2"
        wait_for_output(leader, "cluster status", alarm, remedy)
        assert "defrag" not in wait_for_output(leader, "put a b", "space exceeded", remedy)


def test_both_sides_say_that_a_restored_member_is_rejected(tmp_path: Path) -> None:
    with HealingCluster(tmp_path, 3, steady=False) as cluster:
        first, _, restored = cluster.start().members
        snapshot = save_snapshot(first, tmp_path / "snapshot.db")
        restored.stop()
        restore(restored, snapshot)
        restored.launch()
        cause = "its peers reject it for a store ID mismatch"
        wait_for_reason(restored, cause)
        assert "Start or" not in wait_for_output(first, "cluster status", cause, "member remove")


def test_a_failing_backup_is_advised_on_briefly(tmp_path: Path) -> None:
    target = tmp_path / "backup"
    target.mkdir()
    with Member(Kind.ETCDPY, tmp_path / "m", f"--backup-url=file://{target}") as member:
        member.start()
        assert etcdctl(member, "put", "a", "1")[0] == 0
        wait_until(lambda: any(target.iterdir()), DEADLINE_S, "the first upload")
        target.rename(tmp_path / "gone")
        target.write_text("not a directory")
        assert etcdctl(member, "put", "a", "2")[0] == 0
        wait_for_output(member, "cluster status", "cannot ship the continuous backup")
        assert f"{target}/" not in wait_for_output(member, "top", "backup failing")
        assert member.request("GET", "/readyz").status == 200


def test_the_health_of_a_cluster_with_a_standby_passes(tmp_path: Path) -> None:
    with HealingCluster(tmp_path, 1, size=1) as cluster:
        voter = cluster.start().members[0]
        standby = cluster.launch_another()
        standby.wait_ready(DEADLINE_S)
        wait_for_output(voter, "cluster status", "standby")
        code, text = etcdctl(voter, "endpoint", "health", "--cluster")
        assert (code, text.count(" is healthy: "), text.count("\n")) == (0, 2, 2), text
