"""What systemd and clients see of a member that does not vote yet."""

import socket
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from etcdpy import Client
from tests.harness.cluster import ClusterMember, request_json
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import (
    KEYS,
    QUICK,
    HealingCluster,
    check_replaced,
    keys_of,
    receive_readiness,
    wait_for_reason,
    wipe,
)

pytestmark = pytest.mark.slow

READY = b"READY=1"
NEVER_PROMOTE = dict.fromkeys(QUICK, 3600)
PAIR = {"key": "Zm9v", "value": "YmFy"}  # foo and bar


@contextmanager
def supervising(member: ClusterMember) -> Iterator[socket.socket]:
    """Launch a member as systemd does, and yield the socket that it notifies."""
    name = f"etcdpy-test-{member.peer_port}"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(f"\0{name}")
        systemd.settimeout(DEADLINE_S)
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("NOTIFY_SOCKET", f"@{name}")
            member.launch()
        yield systemd


def start_without_promotions(cluster: HealingCluster) -> list[ClusterMember]:
    for member in cluster.members:
        member.constants |= NEVER_PROMOTE
    return cluster.start().members


def allow_promotions(cluster: HealingCluster, voters: list[ClusterMember]) -> None:
    for member in voters:
        member.constants |= QUICK
        member.kill()
    cluster.restart(voters)


def test_a_member_under_repair_notifies_systemd_when_it_votes(tmp_path):
    with HealingCluster(tmp_path, 3, size=3, steady=False) as cluster:
        a, b, c = start_without_promotions(cluster)
        wipe(c)
        with supervising(c) as systemd:
            wait_for_reason(c, "not supported for learner")
            c.wait_ready(DEADLINE_S)
            systemd.settimeout(0.5)
            with pytest.raises(TimeoutError):
                receive_readiness(systemd)
            allow_promotions(cluster, [a, b])
            systemd.settimeout(DEADLINE_S)
            assert receive_readiness(systemd) == READY
        a.kill()  # the operator goes on to the next machine
        assert keys_of(c) == KEYS


def test_a_member_under_repair_serves_clients(tmp_path):
    with HealingCluster(tmp_path, 3, size=3, steady=False) as cluster:
        a, b, c = start_without_promotions(cluster)
        wipe(c)
        c.launch()
        wait_for_reason(c, "not supported for learner")
        c.wait_ready(DEADLINE_S)
        response = request_json(c.client_url, "POST", "/v3/kv/put", PAIR)
        assert response.status == 200, response.body
        with Client(a.client_url, timeout=DEADLINE_S) as client:
            client.put("foo", "new")
        found = request_json(c.client_url, "POST", "/v3/kv/range", {"key": PAIR["key"]}).json()
        assert [(one["value"], one["version"]) for one in found["kvs"]] == [("bmV3", "2")]
        lease = request_json(c.client_url, "POST", "/v3/lease/grant", {"TTL": 600}).json()
        renewed = request_json(c.client_url, "POST", "/v3/lease/keepalive", {"ID": lease["ID"]})
        assert renewed.json()["result"]["TTL"] == "600"
        assert request_json(c.client_url, "POST", "/v3/maintenance/status", {}).json()["isLearner"]
        allow_promotions(cluster, [a, b])
        check_replaced(cluster, c)


def test_a_standby_notifies_systemd_at_once(tmp_path):
    with HealingCluster(tmp_path, 1, size=1) as cluster:
        standby = cluster.start().prepare()
        cluster.configure(standby)
        cluster.members.append(standby)
        with supervising(standby) as systemd:
            assert receive_readiness(systemd) == READY
        wait_for_reason(standby, "not supported for learner")
        assert keys_of(standby) == KEYS


def test_an_operators_learner_notifies_systemd_at_once_and_rejects_writes(tmp_path):
    with HealingCluster(tmp_path, 1) as cluster:
        first = cluster.start().members[0]
        learner = cluster.prepare()
        with Client(first.client_url, timeout=DEADLINE_S) as client:
            client.members.add([learner.advertised_peer_url], learner=True)
        cluster.configure(learner)
        cluster.configure_join(learner)
        with supervising(learner) as systemd:
            assert receive_readiness(systemd) == READY
        response = request_json(learner.client_url, "POST", "/v3/kv/put", PAIR)
        assert b"etcdserver: rpc not supported for learner" in response.body
