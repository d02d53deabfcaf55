"""With --join and --cluster-size, a cluster founds itself, grows and keeps its size."""

from tests.harness.healing import (
    DEADLINE_S,
    KEYS,
    HealingCluster,
    keys_of,
    wait_for_reason,
    wipe,
)
from tests.harness.process import wait_until


def test_founding_waits_for_all_listed_members_and_a_wiped_one_returns(tmp_path):
    with HealingCluster(tmp_path, 3, size=3) as cluster:
        a, b, c = cluster.members
        for member in (a, b):
            member.launch()
        for member in (a, b):
            wait_for_reason(member, f"founding a cluster needs all listed members ({c.peer_url}")
        c.launch()
        cluster.wait_ready()
        cluster.start()
        wipe(a)
        a.launch()
        cluster.wait_for_voters(cluster.members, but=a.id)
        assert keys_of(a) == KEYS


def test_a_single_member_grows_to_its_size_and_a_standby_takes_over(tmp_path):
    with HealingCluster(tmp_path, 1, size=3) as cluster:
        first = cluster.start().members[0]
        second, third = cluster.launch_another(), cluster.launch_another()
        cluster.wait_for_voters([first, second, third])
        standby = cluster.launch_another()
        wait_for_reason(standby, "not supported for learner")

        for member in cluster.members:
            member.constants["etcdpy.healing.planner.EVICT_AFTER_S"] = 3
            member.kill()
        cluster.restart([first, second, standby])
        cluster.wait_for_voters([first, second, standby])
        assert keys_of(standby) == KEYS

        # The evicted machine returns as a standby, but not after an operator has removed it.
        third.launch()
        wait_until(lambda: third.name in cluster.listed(), DEADLINE_S, "the machine returns")
        third.wait_for_log("deleted the data that was set aside")
        cluster.ask("DELETE", f"/v2/members/{cluster.listed()[third.name]['id']}", also=(410,))
        assert third.wait_exit(DEADLINE_S) == 0
        third.launch()
        assert third.wait_exit(DEADLINE_S) == 0
        assert third.name not in cluster.listed()
