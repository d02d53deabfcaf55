"""A v2 key lasts for its TTL through each member, while a minority of the clocks is wrong.

No test measures a delay. A lock with a long TTL must keep its holder and show the true expiration,
and a key with a short TTL must end before the test's deadline, which an hour's error would prevent.
"""

import time
from datetime import datetime
from itertools import count

import pytest

from etcdpy import Client
from tests.harness.client import Connection
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.metrics import metrics
from tests.harness.process import Kind, wait_until
from tests.harness.releases import PREVIOUS, unpack_release

pytestmark = pytest.mark.slow

HOUR_S = 3600
TTL_S = 1800


class Locks:
    def __init__(self, cluster):
        self.cluster, self.held, self._numbers = cluster, [], count()

    def put(self, member, ttl_s):
        """Return a new key's path, and the range in which the error of its expiration lies."""
        path = f"/v2/keys/{next(self._numbers)}"
        before_s = time.time()
        target = f"{path}?value=1&ttl={ttl_s}"
        node = self.cluster.request_any("PUT", target, through=[member]).json()["node"]
        start_s = datetime.fromisoformat(node["expiration"]).timestamp() - ttl_s
        return path, start_s - time.time(), start_s - before_s

    def take(self, member):
        """Take a lock, which must not start early. Return whether it does not start late either."""
        path, least_s, most_s = self.put(member, TTL_S)
        self.held.append(path)
        assert most_s > -2, member.name
        return least_s < 2

    def check_exact(self):
        members = self.cluster.running
        for member in members:
            wait_until(lambda one=member: self.take(one), DEADLINE_S, "the true time")
        paths = [self.put(member, 1)[0] for member in members]
        wait_until(lambda: not self._list() & {*paths}, DEADLINE_S, "the expiry")
        self.check_held()

    def check_held(self):
        assert self._list() >= {*self.held}

    def _list(self):
        root = self.cluster.request_any("GET", "/v2/keys/?quorum=true").json()["node"]
        return {f"/v2/keys{node['key']}" for node in root.get("nodes", ())}


def wait_for_pongs(cluster):
    """On a busy machine, the first pongs can be too slow to count."""

    def has_all(member):
        found = [key for key in metrics(member.client_url) if "clock_difference" in key[0]]
        return len(found) == len(cluster.running) - 1

    wait_until(lambda: all(map(has_all, cluster.running)), DEADLINE_S, "the peers' clocks")


def start(cluster):
    wait_for_pongs(cluster.start())
    locks = Locks(cluster)
    locks.check_exact()
    return locks


@pytest.mark.parametrize("role", ["leader", "follower"])
@pytest.mark.parametrize("size", [3, 5])
def test_a_minority_jumps_either_way(tmp_path, size, role):
    with Cluster(Kind.ETCDPY, tmp_path, size, clocks=True) as cluster:
        locks = start(cluster)
        wrong = [cluster.leader(), *cluster.followers()][role == "follower" :][: size // 2]
        for offset_s in (-45, 45, HOUR_S, -HOUR_S, 0):
            for member in wrong:
                member.move_clock(offset_s)
                locks.take(member)
            locks.check_exact()
        wrong[0].wait_for_log("the clock of this machine was set forward")


@pytest.mark.parametrize("offset_s", [HOUR_S, -HOUR_S, "1970"])
def test_a_member_starts_wrong_is_elected_and_outlives_a_voter(tmp_path, offset_s):
    with Cluster(Kind.ETCDPY, tmp_path, 3, clocks=True) as cluster:
        wrong, lost, _ = cluster.members
        wrong.move_clock(-time.time() + 60 if offset_s == "1970" else offset_s)
        locks = start(cluster)
        uptime = wrong.request("GET", "/v2/stats/self").json()["leaderInfo"]["uptime"]
        assert not {"-", "h"} & {*uptime}
        with Connection(wrong.peer_url) as peer:
            probed = datetime.fromisoformat(peer.request("GET", "/raft/probing").json()["Now"])
        assert abs(probed.timestamp() - time.time()) > HOUR_S / 2  # it shows the wrong clock
        cluster.identify()
        with Client([cluster.leader().client_url]) as client:
            client.maintenance.move_leader(int(wrong.id, 16))
        locks.check_exact()
        lost.kill()
        locks.check_exact()
        wrong.move_clock(2 * HOUR_S)
        locks.check_exact()


def test_a_wrong_learner_has_no_vote(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 1, clocks=True) as cluster:
        locks = start(cluster)
        learner = cluster.prepare()
        with Client(cluster.client_urls) as client:
            client.members.add([learner.peer_url], learner=True)
        cluster.configure_join(learner)
        learner.move_clock(-HOUR_S)
        learner.start()
        wait_for_pongs(cluster)
        locks.check_exact()


def test_two_voters_that_disagree_are_late_but_never_early(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 2, clocks=True) as cluster:
        locks = start(cluster)
        leader = cluster.leader()
        for offset_s in (HOUR_S, -HOUR_S):
            leader.move_clock(offset_s)
            for member in cluster.members * 3:
                locks.take(member)
                time.sleep(0.3)  # across pongs and SYNCs
            locks.check_held()
        leader.move_clock(0)
        locks.check_exact()


@pytest.mark.parametrize("size", [1, 3])
def test_the_time_in_which_all_machines_sleep_counts(tmp_path, size):
    with Cluster(Kind.ETCDPY, tmp_path, size, clocks=True) as cluster:
        locks = start(cluster)
        for member in cluster.members:
            member.move_clock(HOUR_S)
        old, locks.held = locks.held, []
        for member in cluster.members:
            wait_until(lambda m=member: locks.put(m, 1)[2] > HOUR_S - 2, DEADLINE_S, "the new time")
            locks.take(member)
        wait_until(lambda: member.request("GET", old[0]).status == 404, DEADLINE_S, "the expiry")
        locks.check_held()


def test_a_member_of_the_previous_release_votes_with_its_clock(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 3, clocks=True) as cluster:
        old, wrong, _ = cluster.members
        old.sources = unpack_release(PREVIOUS)
        locks = start(cluster)
        for offset_s in (-HOUR_S, HOUR_S):
            wrong.move_clock(offset_s)
            locks.check_exact()
