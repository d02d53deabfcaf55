"""A member whose state differs is reported, rebuilt or named in an alarm."""

from functools import partial

import pytest

from etcdpy import Client
from etcdpy.base.bolt.reader import BoltFile
from etcdpy.base.levels import LATEST
from etcdpy.server.healing.change_checksums import WINDOW_ENTRIES
from etcdpy.server.restore.snapshot_file_v2 import read_v2
from tests.cli.salvage.checking import Contents, salvage
from tests.harness.auth_requests import basic, http
from tests.harness.deadlines import DEADLINE_S
from tests.harness.forged_log import forge_log_value
from tests.harness.healing import KEYS, keys_of, write_keys
from tests.harness.metrics import metrics
from tests.harness.process import ROOT, wait_until
from tests.harness.releases import PREVIOUS, unpack_release
from tests.integration.upgrades import await_format
from tests.server.healing.diverging import CHECKS, diverge, is_refusing, make_cluster, swap
from tests.server.healing.states import (
    FEW_ENTRIES,
    assert_equal_states,
    damage_snapshots,
    set_v2,
    v2_values,
)

pytestmark = pytest.mark.slow


def is_logged(cluster, text):
    """Search the members' logs, including those of their earlier processes."""
    return any(text in member.log_path.read_text() for member in cluster.members)


def withheld_count(cluster, action):
    name = ("etcdpy_repair_actions_withheld_total", action)
    return sum(metrics(member.client_url).get(name, 0) for member in cluster.running)


def alarms_of(member):
    with Client(member.client_url, timeout=DEADLINE_S) as client:
        return [f"{alarm.member_id:x}" for alarm in client.maintenance.alarms()]


def catch_up(member):
    """Wait until the member has applied all writes, without a key request."""
    with Client(member.client_url, timeout=DEADLINE_S) as client:
        client.maintenance.alarms()


def refresh(cluster, key):
    """Write each member's own value again, which leaves the totals equal."""
    cluster.request_any("PUT", f"/v2/keys{key}?refresh=true&ttl=3600")


def report_divergence(cluster):
    """Start without --auto-repair, and have the leader find that the last member differs."""
    for member in cluster.members:
        member.options = tuple(one for one in member.options if one != "--auto-repair")
    last = cluster.members[-1]
    diverge(cluster.start(), last, "/a")
    swap(cluster, "/a")
    wait_until(lambda: withheld_count(cluster, "rebuild"), DEADLINE_S, "the report")
    wait_until((last.data_dir / "member" / "diverged").exists, DEADLINE_S, "the marker")
    return cluster.members


def test_the_minority_is_only_reported_without_the_flag_and_rebuilt_with_it(tmp_path):
    with make_cluster(tmp_path, *FEW_ENTRIES) as cluster:
        a, _, c = report_divergence(cluster)
        wait_until(
            lambda: is_logged(cluster, f"the state of member {c.id} differs"), DEADLINE_S, "a line"
        )
        assert (is_refusing(c), alarms_of(a)) == (True, [])

        # If `c` fell behind and received a snapshot, nothing would be left to rebuild.
        for member in cluster.members:
            catch_up(member)
        for member in reversed(cluster.members):
            member.kill()
            member.options += ("--auto-repair", "--snapshot-count=1000")
        for member in cluster.members:
            member.launch()
        c.wait_for_log("fetched the snapshot", deadline_s=DEADLINE_S)
        assert v2_values(c)["/a"] == "swapped"
        assert_equal_states(cluster)
        assert cluster.listed()[c.name]["id"] == c.id
        assert not (c.data_dir / "member" / "rebuild").exists()
        assert not (c.data_dir / "member" / "diverged").exists()

        # The majority may have been wrong, so the old state stays until an operator deletes it.
        c.wait_for_log("may have writes that this cluster lacks", deadline_s=DEADLINE_S)
        kept = c.data_dir / "member" / "set-aside" / "1"
        outcome = salvage(kept, tmp_path / "salvaged.db")
        with BoltFile(outcome.path) as file:
            assert read_v2(file).tree.find_node(b"/1/a").value == b"<wrong>"
        assert {key.encode() for key in KEYS[:5]} <= Contents.of_file(outcome.path).keys.keys()


def test_a_reported_member_passes_its_state_to_no_peer_even_after_a_restart(tmp_path):
    with make_cluster(tmp_path, *FEW_ENTRIES) as cluster:
        a, b, c = report_divergence(cluster)
        b.kill()
        write_keys(a)
        catch_up(c)
        a.kill()
        c.kill()

        # Only `c` can win the election, and `b` needs a snapshot.
        c.constants["etcdpy.server.healing.diverged_state.REMINDER_INTERVAL_S"] = 0.5
        c.launch()
        b.launch()

        def is_transfer_over():
            return "failed to be sent to" in c.log_text() or "applying snapshot" in b.log_text()

        wait_until(is_transfer_over, DEADLINE_S, "the transfer")
        a.launch()
        assert v2_values(b)["/a"] == "swapped"
        assert keys_of(b) == keys_of(a)
        c.wait_for_log("because its state has diverged", deadline_s=DEADLINE_S)
        c.wait_for_log("the state of this member differs", count=2, deadline_s=DEADLINE_S)
        assert metrics(c.client_url)["etcdpy_repair_actions_withheld_total", "rebuild"] >= 2

        # Nor does `c` help a member that has lost its snapshots.
        a.kill()
        b.kill()
        damage_snapshots(b)
        b.launch()
        b.wait_for_log("its own data is in doubt", deadline_s=DEADLINE_S)
        a.launch()
        b.wait_for_log(f"from member {a.id}", deadline_s=DEADLINE_S)
        assert v2_values(b)["/a"] == "swapped"


def test_a_member_whose_log_differs_too_is_named_in_the_alarm_and_keeps_its_data(tmp_path):
    with make_cluster(tmp_path) as cluster:
        a, _, c = cluster.start().members
        with Client(a.client_url, timeout=DEADLINE_S) as client:
            client.put("other", "<right>")
        keys_of(c)
        c.stop()
        forge_log_value(c, b"<right>", b"<wrong>")
        c.launch()
        wait_until(lambda: is_logged(cluster, "raising the CORRUPT"), DEADLINE_S, "the alarm")
        wait_until(lambda: alarms_of(a) == [c.id], DEADLINE_S, "the alarm names the member")
        wait_until(lambda: is_logged(cluster, "their logs differ too"), DEADLINE_S, "the cause")
        wait_until(lambda: is_refusing(c), DEADLINE_S, "the refusal")
        assert any(b"<wrong>" in path.read_bytes() for path in c.data_dir.rglob("*.segment"))

        c.kill()
        c.data_dir.rename(tmp_path / "kept")
        c.launch()
        wait_until(lambda: cluster.count_actions("promote"), DEADLINE_S, "the replacement")
        with Client(a.client_url, timeout=DEADLINE_S) as client:
            client.maintenance.disarm()
        cluster.wait_for_voters(cluster.members, but=c.id)
        assert_equal_states(cluster)


@pytest.mark.soak
def test_a_diverged_leader_rebuilds_itself_after_a_value_is_refreshed(tmp_path):
    with make_cluster(tmp_path, *FEW_ENTRIES) as cluster:
        c = cluster.start().members[2]
        diverge(cluster, c, "/a")
        for _ in range(WINDOW_ENTRIES):  # the window of the restart is not compared
            set_v2(c, "/b", "value")
        while (leader := cluster.leader()) is not c:
            with Client(leader.client_url, timeout=DEADLINE_S) as client:
                client.maintenance.move_leader(int(c.id, 16))
        refresh(cluster, "/a")
        c.wait_for_log("fetched the snapshot", deadline_s=DEADLINE_S)
        c.wait_for_log(f"rebuilding member {c.id}")
        assert_equal_states(cluster)


@pytest.mark.soak
@pytest.mark.parametrize("count", [2, 3], ids=["no majority", "releases differ"])
def test_the_alarm_is_raised_if_no_state_is_known_to_be_right(tmp_path, count):
    with make_cluster(tmp_path, *FEW_ENTRIES, count=count) as cluster:
        first, last = cluster.members[0], cluster.members[-1]
        if count == 2:
            for member in cluster.members:
                member.constants[CHECKS + "UNDECIDED_S"] = 0
        else:
            last.constants[CHECKS + "__version__"] = "another"
        diverge(cluster.start(), last, "/a")
        swap(cluster, "/a")
        wait_until(lambda: is_logged(cluster, "raising the CORRUPT"), DEADLINE_S, "the alarm")
        named = "0" if count == 2 else last.id
        wait_until(lambda: alarms_of(first) == [named], DEADLINE_S, "the alarm names the member")
        assert v2_values(last)["/a"] == "<wrong>"

        cluster.remove(last, through=[first])  # while it still counts towards the quorum
        last.kill()
        replacement = cluster.add()
        cluster.restart()
        with Client(first.client_url, timeout=DEADLINE_S) as client:
            client.maintenance.disarm()
        assert v2_values(replacement)["/a"] == "swapped"
        assert_equal_states(cluster)


def test_an_upgrade_with_authentication_and_failed_writes_causes_no_report(tmp_path):
    with make_cluster(tmp_path, "--snapshot-count=40") as cluster:
        for member in cluster.members[:2]:
            member.sources = unpack_release(PREVIOUS)
        cluster.restart()
        write_keys(cluster.members[0])
        with Client(cluster.client_urls, timeout=DEADLINE_S) as client:
            for name in ("root", "guest"):
                client.auth.add_user(name, "secret")
            client.auth.grant_role("root", "root")
            client.auth.enable()

        def write(member):
            login = partial(Client, member.client_url, password="secret", timeout=DEADLINE_S)
            with login(user="root") as root, login(user="guest") as guest:
                root.auth.add_role(f"role{root.put('key', 'value').revision}")
                for number in range(20):
                    root.put(f"key{number}", "value", lease=root.lease(1))
                    with pytest.raises(Exception, match="permission denied"):
                        guest.put("key", "denied")
                    with pytest.raises(Exception, match="lease not found"):
                        root.put("key", "value", lease=5)
                    failing = "/v2/keys/missing?prevValue=a&value=b"
                    assert http(member, "PUT", failing, None, basic("root:secret")).status == 404
                root.delete_prefix("key1")

        for member in cluster.members:
            write(member)
            member.stop()
            member.sources = ROOT
            cluster.restart()
        await_format(cluster, LATEST)
        for member in cluster.members:
            write(member)
        with Client(cluster.client_urls, user="root", password="secret") as client:
            client.auth.disable()
        with Client(cluster.client_urls, timeout=DEADLINE_S) as client:
            # An expiry between two members' hashes would make them differ.
            wait_until(lambda: not client.list_leases(), DEADLINE_S, "the leases have expired")
        assert not is_logged(cluster, "divergence")

        # The checks were running.
        diverge(cluster, member, "/a")
        swap(cluster, "/a")
        member.wait_for_log("fetched the snapshot", deadline_s=DEADLINE_S)
        assert_equal_states(cluster)
