"""A member raises NOSPACE for its own quota, whichever member the writes arrive at."""

from pathlib import Path

import pytest

from etcdpy.pb import rpc_pb2 as rpc
from tests.conformance.v3.backups import keys_of
from tests.conformance.v3.permission_matrix import ANONYMOUS, Caller
from tests.conformance.v3.player import Player
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, wait_until

pytestmark = pytest.mark.slow

LARGE = {"key": "large", "value": "v" * 100_000}
NO_SPACE = "8 etcdserver: mvcc: database space exceeded"


def alarms(caller: Caller) -> list[tuple[str, int]]:
    response = rpc.AlarmResponse.FromString(caller.ask("Maintenance/Alarm", {}))
    return [(f"{one.memberID:x}", one.alarm) for one in response.alarms]


@pytest.mark.parametrize("kind", [Kind.ETCDPY, pytest.param(Kind.ETCD, marks=pytest.mark.live)])
def test_the_smallest_quota_raises_the_alarm(kind: Kind, tmp_path: Path) -> None:
    with Cluster(kind, tmp_path, 2, "--heartbeat-interval=50", "--election-timeout=500") as cluster:
        roomy, small = cluster.members
        small.options = (*small.options, "--quota-backend-bytes=500000")
        cluster.start()
        with Player(roomy.client_url) as player:
            caller = Caller(player)
            wait_until(
                lambda: caller.end("KV/Put", LARGE, ANONYMOUS) == NO_SPACE, DEADLINE_S, "the alarm"
            )
            assert alarms(caller) == [(small.id, rpc.NOSPACE)]
            small.wait_for_log("message exceeded backend quota; raising alarm")
            with Player(small.client_url) as other:
                assert keys_of(other).kvs == keys_of(player).kvs

            disarm = {"action": "DEACTIVATE", "memberID": int(small.id, 16), "alarm": "NOSPACE"}
            caller.ask("Maintenance/Alarm", disarm)
            caller.ask("KV/DeleteRange", {"key": "large"})
            caller.ask(
                "KV/Compact", {"revision": keys_of(player).header.revision, "physical": True}
            )
            with Player(small.client_url) as other:
                keys_of(other)  # it has applied the compaction
                Caller(other).ask("Maintenance/Defragment", {})
            assert alarms(caller) == [], "freeing space has raised it again"

        small.stop()
        cluster.restart([small])  # its log still has the large values
        for member in (roomy, small, roomy):
            with Player(member.client_url) as player:
                caller = Caller(player)
                assert caller.end("KV/Put", {"key": "a"}, ANONYMOUS) == ""
                assert alarms(caller) == []
