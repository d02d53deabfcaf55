"""Removing the leader transfers leadership first."""

import signal

import pytest

from etcdpy import Client
from tests.harness.cluster import Cluster, request_json
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import KEYS, keys_of, write_keys
from tests.harness.process import Kind

pytestmark = pytest.mark.slow

LOOSE = "--strict-reconfig-check=false"  # which would take five seconds


def remove_with_v2(through, member):
    assert request_json(through.client_url, "DELETE", f"/v2/members/{member.id}").status == 204


def remove_with_v3(through, member):
    with Client(through.client_url, timeout=DEADLINE_S) as client:
        client.members.remove(int(member.id, 16))


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (remove_with_v2, remove_with_v3),
        pytest.param(remove_with_v3, remove_with_v2, marks=pytest.mark.soak),
    ],
)
def test_another_member_leads_before_the_removal_is_applied(tmp_path, first, second):
    """The first request goes to the leader itself, and the second to a follower."""
    with Cluster(Kind.ETCDPY, tmp_path, 3, LOOSE, steady=True) as cluster:
        write_keys(cluster.start().leader())
        for remove in (first, second):
            leader = cluster.leader()
            remove(leader if remove is first else cluster.followers()[0], leader)
            cluster.members.remove(leader)
            cluster.removed.append(leader)
            log = cluster.leader().wait_for_log(f"removed member {leader.id} from")
            assert log.rindex("became leader") < log.index(f"removed member {leader.id} from")
        assert keys_of(cluster.leader()) == KEYS


@pytest.mark.soak
def test_the_removal_proceeds_if_the_transfer_fails(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 3, LOOSE, steady=True) as cluster:
        leader = cluster.start().leader()
        followers = cluster.followers()
        # With equal logs, the leader chooses the lowest ID.
        target, other = sorted(followers, key=lambda member: int(member.id, 16))
        write_keys(leader)
        assert keys_of(target) == keys_of(other) == KEYS
        target.send_signal(signal.SIGSTOP)
        remove_with_v3(leader, leader)
        leader.wait_for_log("failed to transfer leadership")
        target.send_signal(signal.SIGCONT)
        assert leader.wait_exit() == 0
        assert keys_of(other) == KEYS
        assert len(cluster.request_any("GET", "/v2/members").json()["members"]) == 2
