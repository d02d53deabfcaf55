"""With --auto-repair, a member whose store is unusable replaces itself under a new ID."""

import json
import shutil
from contextlib import suppress
from pathlib import Path

import pytest

from etcdpy import Client, Error
from etcdpy.server.healing.join_rules import REPAIRS_MAX
from tests.cli.salvage.checking import Contents, salvage
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import (
    KEYS,
    HealingCluster,
    check_replaced,
    damage_log,
    keys_of,
    wait_for_reason,
    wipe,
    write_keys,
)
from tests.harness.loop_disk import open_or_skip
from tests.harness.process import LISTEN_MS, ROOT, Kind, run_to_end, wait_until
from tests.harness.releases import RELEASE_1, unpack_release
from tests.integration.storage.damage import flip, read_files, records_of, segments_of

pytestmark = pytest.mark.slow

NOT_STRICT = "--strict-reconfig-check=false"  # or a manual change waits for five seconds
NO_PROMOTION = {"etcdpy.server.healing.planner.PROMOTE_AFTER_S": 3600}


@pytest.fixture
def cluster(tmp_path):
    with HealingCluster(tmp_path, 3, NOT_STRICT, steady=False) as cluster:
        yield cluster


def eventually(call):
    """Repeat a membership call until it has had its effect."""

    def is_done():
        with suppress(Error):
            call()
            return True
        return False

    wait_until(is_done, DEADLINE_S, "the call succeeds")


def remove_and_add(cluster, member):
    """Do what an external tool does, and return the new ID."""
    others = [one for one in cluster.running if one is not member]
    cluster.request_any("DELETE", f"/v2/members/{member.id}", through=others, also=(410,))
    cluster.request_any(
        "POST", "/v2/members", {"peerURLs": [member.peer_url]}, through=others, also=(409,)
    )
    old_id = member.id

    def is_listed():
        member.id = ""
        cluster.identify(through=others)
        return member.id != old_id

    wait_until(is_listed, DEADLINE_S, "the new ID is listed")
    return member.id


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


@pytest.mark.parametrize("is_wal_lost", [False, True], ids=["data", "wal"])
def test_a_member_that_has_lost_one_of_two_disks_exits_and_names_the_remedy(cluster, is_wal_lost):
    for member in cluster.members:
        member.options += (f"--wal-dir={member.directory / 'wal'}",)
    member = cluster.start().followers()[0]
    assert keys_of(member) == KEYS
    member.kill()
    directories = [member.data_dir, member.directory / "wal"]
    lost, left = directories[::-1] if is_wal_lost else directories
    shutil.rmtree(lost)
    before = read_files(left)
    member.launch()
    assert member.wait_exit(DEADLINE_S) == 1
    assert "move both directories aside" in member.log_text()
    assert "runbooks/replace-a-member.md" in member.log_text()
    assert read_files(left) == before

    for directory in filter(Path.exists, directories):
        directory.rename(directory.with_suffix(".old"))
    member.launch()
    check_replaced(cluster, member)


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
    c.wait_for_log("keeping the old data in")
    assert keys_of(a) == KEYS


def test_the_first_node_of_kubeadm_is_replaced_each_time(tmp_path):
    """Its flags list only itself. kubeadm adds the others as learners, and promotes them."""
    with HealingCluster(tmp_path, 1, NOT_STRICT, steady=False) as cluster:
        first = cluster.start().members[0]
        for _ in range(2):
            member = cluster.prepare()
            cluster.configure(member)
            with Client(first.client_url, timeout=DEADLINE_S) as client:
                added = client.members.add(member.peer_url, learner=True)
                cluster.configure_join(member)
                member.launch()
                wait_for_reason(member, "not supported for learner")
                eventually(lambda: client.members.promote(added))  # noqa: B023
            cluster.wait_for_voters(cluster.members)
        assert cluster.count_actions("promote") == 0

        first.constants[LISTEN_MS] = 600_000  # it ends at the first dial
        for _ in range(2):  # the second time, its ID is not the one that its flags give
            wipe(first)
            first.launch()
            check_replaced(cluster, first)

        # With no peer running it cannot know of the cluster, so it founds one until a peer arrives.
        cluster.close()
        wipe(first)
        first.constants[LISTEN_MS] = 0
        cluster.restart([first])
        cluster.restart()
        wait_for_reason(first, "members of an earlier cluster know its ID")
        wipe(first)
        first.constants[LISTEN_MS] = 600_000
        first.launch()
        check_replaced(cluster, first)


def test_a_damaged_last_record_is_set_aside_where_salvage_reads_it(cluster, tmp_path):
    for member in cluster.members:
        member.constants |= NO_PROMOTION
    member = cluster.start().members[0]
    write_keys(member, ["/key/later"])
    member.stop()
    (segment,) = segments_of(member)
    flip(segment, list(records_of(segment))[-1][-1])
    member.launch()
    wait_for_reason(member, "not supported for learner")
    assert "add it again" not in member.log_text()

    outcome = salvage(member.data_dir / "member/set-aside/1", tmp_path / "db", "--assume-no-auth")
    assert outcome.losses, outcome.text
    assert Contents.of_file(outcome.path).keys.keys() >= {key.encode() for key in KEYS}

    # A full restart resumes the repair.
    cluster.close()
    for one in cluster.members:
        one.constants["etcdpy.server.healing.planner.PROMOTE_AFTER_S"] = 0
    cluster.restart()
    check_replaced(cluster, member, [*KEYS, "/key/later"])


@pytest.mark.soak
def test_repairs_stop_after_three_in_a_day_and_a_tool_takes_precedence(cluster):
    member = cluster.start().followers()[0]
    for _ in range(REPAIRS_MAX):
        wipe(member)
        member.launch()
        check_replaced(cluster, member)
    wipe(member)
    member.launch()
    wait_for_reason(member, "has been repaired 3 times within a day")

    member.kill()
    added_id = remove_and_add(cluster, member)
    member.launch()
    cluster.wait_for_voters(cluster.members)
    assert (member.id, keys_of(member)) == (added_id, KEYS)


@pytest.mark.soak
def test_a_member_that_is_restored_alone_waits(cluster, tmp_path):
    a, b, _ = cluster.start().members
    assert keys_of(b) == KEYS
    b.stop()
    assert salvage(b.data_dir, tmp_path / "db", "--assume-no-auth").code == 0
    write_keys(a, ["/key/later"])
    wipe(b)
    flags = b.arguments()[len(b.kind.command()) :]
    arguments = ("snapshot", "restore", str(tmp_path / "db"), *flags)
    assert run_to_end(Kind.ETCDPY, tmp_path / "restore", *arguments)[0] == 0
    b.launch()
    b.wait_for_log("store ID mismatch")
    wait_for_reason(b, "its peers reject it for a store ID mismatch")
    write_keys(a, ["/key/later"])
    assert cluster.listed()[b.name]["id"] == b.id
    assert "auto-repair" not in b.log_text()

    wipe(b)
    b.launch()
    check_replaced(cluster, b, [*KEYS, "/key/later"])


@pytest.mark.soak
def test_a_log_directory_and_a_linked_member_directory_stay_in_use(cluster, tmp_path):
    a, b, _ = cluster.members
    wal_dir = tmp_path / "wal"
    linked = tmp_path / "linked"
    a.options += (f"--wal-dir={wal_dir}",)
    linked.mkdir()
    b.data_dir.mkdir()
    (b.data_dir / "member").symlink_to(linked)
    cluster.start()
    for member, log in ((a, wal_dir), (b, linked / "log")):
        assert keys_of(member) == KEYS
        member.kill()
        (segment,) = log.glob("*.segment")
        flip(segment, segment.read_bytes().index(KEYS[0].encode()))
        member.launch()
        check_replaced(cluster, member)
        assert len([*log.glob("*.segment")]) == 1
    assert (b.data_dir / "member").is_symlink()

    # A log without its data directory may be another member's, or the volume is not mounted.
    wipe(a)
    before = read_files(wal_dir)
    a.launch()
    assert a.wait_exit(DEADLINE_S) == 1
    assert read_files(wal_dir) == before
    shutil.rmtree(wal_dir)
    a.launch()
    check_replaced(cluster, a)


@pytest.mark.soak
@pytest.mark.parametrize("level", [4, 5])
def test_an_old_copy_in_an_earlier_format_is_replaced(cluster, tmp_path, level):
    for member in cluster.members:
        member.sources = unpack_release(RELEASE_1)
        member.options += (f"--max-feature-level={level}",)
    cluster.restart()
    member.wait_for_log(f" to {level}\n")
    cluster.close()
    shutil.copytree(member.data_dir, tmp_path / "copy")
    for one in cluster.members:
        one.sources = ROOT
        one.options = one.options[:-1]
    cluster.start()
    cluster.wait_for_voters(cluster.members)
    wipe(member)
    shutil.copytree(tmp_path / "copy", member.data_dir)
    damaged = segments_of(member)[0]
    flip(damaged, next(records_of(damaged))[-1])
    member.launch()
    check_replaced(cluster, member)
    member.wait_for_log("keeping the old data")
    assert [path.parent.name for path in segments_of(member)] == ["log"]


@pytest.mark.soak
def test_a_repair_on_a_full_volume_waits_for_space(cluster, tmp_path):
    member = cluster.members[0]
    with open_or_skip(tmp_path / "volume", 256 << 20) as disk:
        member.data_dir.mkdir()
        (member.data_dir / "member").symlink_to(disk.path)
        cluster.start()
        assert keys_of(member) == KEYS
        damage_log(member)
        (disk.path / "etcdpy.reserve").unlink(missing_ok=True)
        disk.fill()
        member.launch()
        wait_for_reason(member, "is full; free some space")
        assert cluster.listed()[member.name]["id"] == member.id
        disk.free()
        check_replaced(cluster, member)
        member.kill()


@pytest.mark.soak
def test_old_data_is_kept_in_a_forced_new_cluster(cluster):
    for member in cluster.members:
        member.constants |= NO_PROMOTION
    assert keys_of(cluster.start().members[2]) == KEYS
    damage_log(member)
    member.launch()
    wait_for_reason(member, "not supported for learner")
    cluster.close()
    old_data = read_files(member.data_dir / "member/set-aside/1")
    for options in (("--force-new-cluster",), ()):
        member.options = (*cluster.options, "--auto-repair", *options)
        cluster.restart([member])
        member.wait_for_log("may have writes that this cluster lacks")
        assert keys_of(member) == KEYS
        member.stop()
    assert read_files(member.data_dir / "member/set-aside/1") == old_data
