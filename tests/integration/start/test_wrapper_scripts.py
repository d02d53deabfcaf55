"""What the scripts around etcd 3.7 do to a member, and what they wait for in its log."""

import json
import shutil
from pathlib import Path

import pytest

from tests.conformance.v3.player import Player
from tests.harness.cluster import Cluster, request_json
from tests.harness.learners import add_learner
from tests.harness.process import Kind, Member

RESET = "held a store, but"


@pytest.mark.parametrize("logger", ["capnslog", "zap"])
def test_the_ready_lines_of_old_and_new_releases_are_logged(tmp_path: Path, logger: str) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        member.options = (f"--logger={logger}",)
        member.start()
        for text in (
            "now serving peer/client/metrics",
            "published local member to cluster through raft",
            "ready to serve client requests",
            "serving insecure client requests on",
            "serving client traffic insecurely; this is strongly discouraged!",
            "grpc service status changed",
            '"status":"SERVING"',
        ):
            member.wait_for_log(text)
        member.stop()
        if logger == "zap":
            assert all(json.loads(line)["msg"] for line in member.log_path.read_text().splitlines())


def test_a_member_warns_once_that_its_data_was_removed(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        member.start().stop()
        assert RESET not in member.log_path.read_text()
        shutil.rmtree(member.data_dir / "member")
        member.start().wait_for_log(RESET)
        member.stop()
        member.start().stop()
        assert member.log_path.read_text().count(RESET) == 1


def test_a_learner_rejects_a_lock_with_the_code_of_the_clients_release(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 1) as cluster:
        cluster.start()
        with Player(cluster.members[0].client_url) as player:
            learner, _ = add_learner(cluster, player)
        learner.launch()
        learner.wait_for_log("ready to serve client requests")
        for path, version, code in (
            ("lock/lock", "3.7", 9),
            ("lock/lock", "3.5", 14),
            ("election/campaign", "3.6", 9),
        ):
            headers = {"Grpc-Metadata-Client-Api-Version": version}
            with learner.connect() as connection:
                error = connection.request("POST", f"/v3/{path}", '{"name":"YQ=="}', headers).json()
            assert error["message"] == "etcdserver: rpc not supported for learner"
            assert error["code"] == code


def test_a_member_joins_one_that_advertises_the_path_of_a_socket(tmp_path: Path) -> None:
    url = "unix:///run/etcd.sock"
    with Cluster(Kind.ETCDPY, tmp_path, 1) as cluster:
        (first,) = cluster.members
        first.options = (f"--advertise-client-urls={url},{first.client_url}",)
        cluster.start()
        with Member(Kind.ETCDPY, tmp_path / "second", name="second") as second:
            request_json(first.client_url, "POST", "/v2/members", {"peerURLs": [second.peer_url]})
            second.options = (
                f"--initial-cluster={first.name}={first.peer_url},second={second.peer_url}",
                "--initial-cluster-state=existing",
            )
            listed = second.start().request("GET", "/v2/members").json()["members"]
            assert any(url in one["clientURLs"] for one in listed)
