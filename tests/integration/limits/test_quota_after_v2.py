"""The v3 quota's rules hold on a member that has applied only v2 entries since its snapshot."""

import json
from base64 import b64encode
from pathlib import Path
from urllib.request import urlopen

import pytest

from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, wait_until

pytestmark = pytest.mark.slow

KEY = b64encode(b"key").decode()


def call(member, path: str, **request):
    with urlopen(f"{member.client_url}/v3/{path}", json.dumps(request).encode(), 30) as response:
        return json.load(response)


def write_v2(member, count: int) -> None:
    for _ in range(count):
        assert member.request("PUT", "/v2/keys/a", {"value": "v"}).status < 300


@pytest.mark.parametrize("is_installed", [False, True], ids=["restarted", "installed"])
def test_a_put_raises_the_alarm_and_a_deletion_does_not(tmp_path: Path, is_installed: bool) -> None:
    options = ("--snapshot-count=20", "--experimental-snapshot-catchup-entries=5")
    with Cluster(Kind.ETCDPY, tmp_path, 3, *options, steady=True) as cluster:
        leader = cluster.start().leader()
        follower = cluster.followers()[0]
        call(leader, "lease/grant", TTL=600)
        call(leader, "kv/put", key=b64encode(b"large").decode(), value="AAAA" * 100_000)
        call(leader, "kv/put", key=KEY)
        write_v2(follower, 100)
        follower.stop()
        write_v2(leader, 200 * is_installed)
        follower.options = (*follower.options, "--quota-backend-bytes=100000")
        cluster.restart([follower])
        write_v2(follower, 2)
        if not is_installed:
            call(follower, "kv/deleterange", key=KEY)
            write_v2(follower, 1)  # an alarm that it has proposed comes before this
            assert "alarms" not in call(follower, "maintenance/alarm")
        call(cluster.leader(), "kv/put", key=KEY)
        wait_until(lambda: "alarms" in call(follower, "maintenance/alarm"), DEADLINE_S, "the alarm")
