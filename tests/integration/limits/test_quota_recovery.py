"""Real members recover from a full quota after a compaction, with no defrag and no disarm.

Each test waits for the minute in real time. `tests/server/v3/test_quota_alarm.py` uses virtual
time.
"""

import time
from pathlib import Path
from typing import Any

import pytest

from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.server.v3.quota_alarm import DISARM_AFTER_S
from tests.conformance.v3.permission_matrix import Caller
from tests.conformance.v3.player import Player
from tests.harness.auth_requests import basic, http
from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.deadlines import scaled
from tests.harness.process import Kind, wait_until

pytestmark = pytest.mark.soak

QUOTA_BYTES = 500_000
OPTIONS = (
    f"--quota-backend-bytes={QUOTA_BYTES}",
    "--snapshot-count=10",
    "--experimental-snapshot-catchup-entries=2",
)
LARGE = {"key": "large", "value": "v" * 100_000}
NO_SPACE = "8 etcdserver: mvcc: database space exceeded"
CLEARED = "cleared this member's NOSPACE alarm"
LOGIN = {"name": "root", "password": "r"}
DEADLINE_S = DISARM_AFTER_S + 60


class Operator:
    """Sends each request to a given member, as root once authentication is enabled."""

    def __init__(self) -> None:
        self._has_auth = False

    def enable_auth(self, member: ClusterMember) -> None:
        self.ask(member, "Auth/UserAdd", **LOGIN)
        self.ask(member, "Auth/UserGrantRole", user="root", role="root")
        self.ask(member, "Auth/AuthEnable")
        self._has_auth = True

    def _log_in(self, player: Player) -> Caller:
        asker = Caller(player)
        if self._has_auth:
            response = rpc.AuthenticateResponse.FromString(asker.ask("Auth/Authenticate", LOGIN))
            asker.tokens["root"] = response.token
        return asker

    def ask(self, member: ClusterMember, method: str, **request: Any) -> bytes:
        with Player(member.client_url) as player:
            return self._log_in(player).ask(method, request, "root")

    def fill(self, member: ClusterMember) -> None:
        with Player(member.client_url) as player:
            asker = self._log_in(player)
            wait_until(
                lambda: asker.end("KV/Put", LARGE, "root") == NO_SPACE, scaled(30), "the alarm"
            )

    def status(self, member: ClusterMember) -> Any:
        return rpc.StatusResponse.FromString(self.ask(member, "Maintenance/Status"))

    def compact(self, member: ClusterMember) -> None:
        self.ask(member, "KV/Compact", revision=self.status(member).header.revision)
        wait_until(
            lambda: self.status(member).dbSize < QUOTA_BYTES / 2, scaled(30), "a smaller dbSize"
        )

    def owners(self, member: ClusterMember) -> set[str]:
        """Return the IDs of the members that have an alarm."""
        response = rpc.AlarmResponse.FromString(self.ask(member, "Maintenance/Alarm"))
        return {f"{alarm.memberID:x}" for alarm in response.alarms}


def take_snapshots(cluster: Cluster, member: ClusterMember) -> None:
    """Write v2 keys, which NOSPACE allows, until a member's log no longer has the alarms."""
    count = member.log_text().count("compacted raft log") + 3
    login = f"{LOGIN['name']}:{LOGIN['password']}"

    def is_done() -> bool:
        response = http(cluster.leader(), "PUT", "/v2/keys/a?value=1", authorization=basic(login))
        assert response.status < 300
        return member.log_text().count("compacted raft log") >= count

    wait_until(is_done, scaled(60), "three snapshots")


def test_the_mark_survives_snapshots_restarts_and_elections_with_auth(tmp_path: Path) -> None:
    with Cluster(Kind.ETCDPY, tmp_path, 3, *OPTIONS, "--bcrypt-cost=4") as cluster:
        operator = Operator()
        owner = cluster.start().leader()
        manual, other = cluster.followers()
        operator.enable_auth(owner)
        other.stop()
        operator.fill(owner)
        for_manual = {"memberID": int(manual.id, 16), "alarm": "NOSPACE"}
        operator.ask(owner, "Maintenance/Alarm", action="ACTIVATE", **for_manual)
        take_snapshots(cluster, owner)
        cluster.restart([other])
        other.wait_for_log("finished applying incoming snapshot")
        owner.kill()
        leader = cluster.leader()
        cluster.restart([owner])

        began_s = time.monotonic()
        operator.compact(leader)
        owner.wait_for_log(CLEARED, deadline_s=DEADLINE_S)
        assert time.monotonic() - began_s >= DISARM_AFTER_S
        assert [operator.owners(member) for member in cluster.members] == [{manual.id}] * 3
        operator.ask(owner, "Maintenance/Alarm", action="DEACTIVATE", **for_manual)
        operator.ask(owner, "KV/Put", **LARGE)
