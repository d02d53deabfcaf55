"""A member whose state differs is reported, rebuilt or named in an alarm."""

import pytest

from etcdpy import Client
from etcdpy.healing.change_checksums import WINDOW_ENTRIES
from tests.cluster.storage.test_salvage import forge
from tests.harness.healing import DEADLINE_S, KEYS, HealingCluster, keys_of, write_keys
from tests.harness.metrics import metrics
from tests.harness.process import wait_until
from tests.healing.states import (
    FEW_ENTRIES,
    assert_equal_states,
    forge_snapshot,
    set_v2,
    v2_values,
)


def withheld_count(cluster, action):
    name = ("etcdpy_repair_actions_withheld_total", action)
    return sum(metrics(member.client_url).get(name, 0) for member in cluster.running)


def alarms_of(member):
    with Client(member.client_url, timeout=DEADLINE_S) as client:
        return [f"{alarm.member_id:x}" for alarm in client.maintenance.alarms()]


def diverge(cluster, member, key):
    """Give `member` another v2 value, and make a write depend on it."""
    set_v2(member, key, "<right>")
    saved_count = member.log_text().count("saved snapshot")
    while member.log_text().count("saved snapshot") < saved_count + 2:
        write_keys(member, KEYS[:5])
    member.stop()
    forge_snapshot(member, b"<right>", b"<wrong>")
    cluster.restart()
    assert v2_values(member)[key] == "<wrong>"


def swap(cluster, key):
    path = f"/v2/keys{key}?prevValue=%3Cright%3E&value=swapped"
    cluster.ask("PUT", path, also=(412,))


def test_the_minority_is_only_reported_without_the_flag_and_rebuilt_with_it(tmp_path):
    with HealingCluster(tmp_path, 3, *FEW_ENTRIES) as cluster:
        for member in cluster.members:
            member.options = tuple(one for one in member.options if one != "--auto-repair")
        a, _, c = cluster.start().members
        diverge(cluster, c, "/a")
        swap(cluster, "/a")
        wait_until(lambda: withheld_count(cluster, "rebuild"), DEADLINE_S, "the report")
        assert f"the state of member {c.id} differs" in cluster.leader().log_text()
        assert (v2_values(c)["/a"], alarms_of(a)) == ("<wrong>", [])

        for member in cluster.members:
            member.stop()
            member.options += ("--auto-repair",)
        for member in cluster.members:
            member.launch()
        c.wait_for_log("fetched the snapshot", deadline_s=DEADLINE_S)
        assert v2_values(c)["/a"] == "swapped"
        assert_equal_states(cluster)
        assert cluster.listed()[c.name]["id"] == c.id
        assert not (c.data_dir / "member" / "rebuild").exists()


def test_a_member_whose_log_differs_too_is_named_in_the_alarm_and_keeps_its_data(tmp_path):
    with HealingCluster(tmp_path, 3) as cluster:
        a, _, c = cluster.start().members
        with Client(a.client_url, timeout=DEADLINE_S) as client:
            client.put("other", "<right>")
        keys_of(c)
        c.stop()
        forge(c, b"<right>", b"<wrong>")
        c.launch()
        wait_until(lambda: "raising the CORRUPT" in cluster.log_tail(), DEADLINE_S, "the alarm")
        wait_until(lambda: alarms_of(a) == [c.id], DEADLINE_S, "the alarm names the member")
        assert "their logs differ too" in cluster.log_tail()
        with Client(c.client_url, timeout=DEADLINE_S) as client:
            assert client.get("other").value == b"<wrong>"

        c.kill()
        c.data_dir.rename(tmp_path / "kept")
        c.launch()
        wait_until(lambda: cluster.count_actions("promote"), DEADLINE_S, "the replacement")
        with Client(a.client_url, timeout=DEADLINE_S) as client:
            client.maintenance.disarm()
        cluster.wait_for_voters(cluster.members, but=c.id)
        assert_equal_states(cluster)


@pytest.mark.soak
def test_a_diverged_leader_rebuilds_itself_after_a_value_is_overwritten(tmp_path):
    with HealingCluster(tmp_path, 3, *FEW_ENTRIES) as cluster:
        c = cluster.start().members[2]
        diverge(cluster, c, "/a")
        for _ in range(WINDOW_ENTRIES):  # the window of the restart is not compared
            set_v2(c, "/b", "value")
        while (leader := cluster.leader()) is not c:
            with Client(leader.client_url, timeout=DEADLINE_S) as client:
                client.maintenance.move_leader(int(c.id, 16))
        set_v2(c, "/a", "overwritten")
        c.wait_for_log("fetched the snapshot", deadline_s=DEADLINE_S)
        assert f"rebuilding member {c.id}" in c.log_text()
        assert_equal_states(cluster)


@pytest.mark.soak
def test_restarts_snapshots_compactions_and_leases_cause_no_report(tmp_path):
    with HealingCluster(tmp_path, 3, "--snapshot-count=150", FEW_ENTRIES[1]) as cluster:
        for member in cluster.start().members * 2:
            member.kill()
            writer = cluster.leader()
            with Client(writer.client_url, timeout=DEADLINE_S) as client:
                lease = client.lease(2)
                for number in range(150):
                    client.put(f"/leased/{number % 20}", "x" * 10 * number, lease=lease)
                    writer.request("PUT", f"/v2/keys/t{number % 20}", {"value": "x", "ttl": "1"})
                    if number == 100:
                        client.compact(client.put("last", "x").revision)
                        member.launch()
                lease.revoke()
            member.wait_ready()
        wait_until(lambda: not v2_values(writer), DEADLINE_S, "the v2 keys expire")
        assert_equal_states(cluster)
        assert not any("divergence" in member.log_text() for member in cluster.members)

        # Once the last key has expired, the checks add nothing to the log.
        def read_index():
            return metrics(writer.client_url)["etcdpy_raft_log_last_index", ""]

        index = read_index()
        with pytest.raises(Exception, match="the log grows"):
            wait_until(lambda: read_index() != index, 2.5, "the log grows")
