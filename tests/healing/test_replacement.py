"""With --auto-repair, a member whose store is unusable replaces itself under a new ID."""

import json
import shutil

import pytest

from tests.harness.healing import (
    DEADLINE_S,
    KEYS,
    HealingCluster,
    damage_log,
    keys_of,
    wait_for_reason,
    wipe,
    write_keys,
)
from tests.harness.process import wait_until


@pytest.fixture
def cluster(tmp_path):
    with HealingCluster(tmp_path, 3) as cluster:
        yield cluster


def check_replaced(cluster, member, keys=KEYS):
    """Wait until `member` votes under another ID, with all data and without its old files."""
    cluster.wait_for_voters(cluster.members, but=member.id)
    assert keys_of(member) == keys
    set_aside = member.data_dir / "member" / "set-aside"
    wait_until(lambda: not set_aside.exists(), DEADLINE_S, "the old data is deleted")
    assert "Traceback" not in cluster.log_tail()


def test_an_empty_disk_is_replaced_and_recorded(cluster):
    for member in cluster.members:
        member.options += (f"--audit-log={member.directory / 'audit.log'}",)
    member = cluster.start().leader()
    wipe(member)
    member.launch()
    check_replaced(cluster, member)
    assert cluster.listed()[member.name]["peerURLs"] == [member.peer_url]

    def recorded():
        texts = [(one.directory / "audit.log").read_text() for one in cluster.members]
        lines = [json.loads(line) for text in texts for line in text.split("\n")[:-1]]
        return {line["operation"] for line in lines if line.get("api") == "repair"}

    wait_until(lambda: recorded() == {"replace", "promote"}, DEADLINE_S, "the audit records")
    assert cluster.count_actions("replace") == 1


def test_a_damaged_log_is_kept_until_a_quorum_has_replaced_its_member(cluster):
    a, b, c = cluster.start().members
    assert keys_of(c) == KEYS
    b.kill()
    damage_log(c)
    log = c.data_dir / "member" / "log"
    before = {path.name: path.read_bytes() for path in log.glob("*.segment")}
    c.launch()
    wait_for_reason(c, "the cluster has no leader")
    assert {path.name: path.read_bytes() for path in log.glob("*.segment")} == before
    b.launch()
    check_replaced(cluster, c)
    assert "keeping the old data in" in c.log_text()
    assert keys_of(a) == KEYS


def test_an_old_copy_of_the_disk_is_replaced(cluster, tmp_path):
    member = cluster.start().followers()[0]
    member.stop()
    shutil.copytree(member.data_dir, tmp_path / "copy")
    cluster.restart()
    write_keys(member, ["/key/later"])
    cluster.wait_for_voters(cluster.members)
    wipe(member)
    shutil.copytree(tmp_path / "copy", member.data_dir)
    member.launch()
    check_replaced(cluster, member, [*KEYS, "/key/later"])


def test_an_empty_member_waits_beside_a_lagging_one(cluster):
    a, b, c = cluster.start().members
    c.kill()
    write_keys(a, ["/key/later"])
    a.kill()
    wipe(b)
    c.launch()
    b.launch()
    wait_for_reason(b, "the cluster has no leader")
    a.launch()
    check_replaced(cluster, b, [*KEYS, "/key/later"])
