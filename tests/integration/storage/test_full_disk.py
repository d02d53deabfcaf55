"""A full disk stops only the writes that need space, and the documented remedy brings them back.

The remedies are to delete and compact, or to free space outside the data directory.
"""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

import etcdpy
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.loop_disk import LoopDisk, open_or_skip
from tests.harness.process import Kind, Member, wait_until
from tests.integration.storage.filler import Filler
from tests.integration.storage.full_disks import (
    MIB,
    assert_writes_resume,
    assert_writes_stop,
    await_full,
    await_reserve,
    client_of,
    delete_and_compact,
    has_alarm,
    on_own_disk,
    put_all,
    put_v2,
    read_all,
    used_bytes,
)

pytestmark = pytest.mark.slow

Disks = dict[str, LoopDisk]


def test_deleting_and_compacting_frees_a_disk_with_less_room_than_data(tmp_path: Path) -> None:
    member = Member(Kind.ETCDPY, tmp_path)
    with on_own_disk(member, 320 * MIB) as disk:
        keys = put_all(member.start(), range(800), 100_000)
        assert len(keys) == 800
        disk.fill(25_000_000)
        delete_and_compact(member, keys, kept_every=100)
        wait_until(lambda: used_bytes(member.data_dir) < 8 * MIB, DEADLINE_S, "space is released")
        member.kill()
        assert read_all(member.start()) == keys
        warning = member.wait_for_log("the disk will be full before")
        assert "enlarge the disk, or lower --quota-backend-bytes" in warning


def test_a_disk_that_another_program_keeps_full_allows_all_but_writes(tmp_path: Path) -> None:
    member = Member(Kind.ETCDPY, tmp_path)
    with on_own_disk(member, 128 * MIB) as disk:
        filler = Filler(member, disk)
        keys = put_all(member.start(), range(200), 50_000)
        assert put_v2(member, "old") == 0
        await_reserve(member, 12 * MIB)
        filler.arm(".segment")
        keys |= put_all(member, range(200, 2000), 50_000)
        assert_writes_stop(member)
        member.kill()
        disk.fill()
        assert read_all(member.start()) == keys
        assert_writes_stop(member)
        assert member.request("GET", "/v2/keys/old").status == 200
        with client_of(member) as client:
            client.maintenance.snapshot(tmp_path / "backup.db")
        assert (tmp_path / "backup.db").stat().st_size > 200 * 50_000
        assert member.request("DELETE", "/v2/keys/old").status == 200
        delete_and_compact(member, keys, kept_every=100)
        wait_until(lambda: used_bytes(member.data_dir) < 2 * MIB, DEADLINE_S, "space is released")
        filler.stop()
        assert_writes_resume(member)
        member.kill()
        assert read_all(member.start()) == keys


def test_a_full_wal_volume_has_its_own_reserve(tmp_path: Path) -> None:
    with open_or_skip(tmp_path) as disk, Member(Kind.ETCDPY, tmp_path) as member:
        member.options = (f"--wal-dir={disk.path}/wal",)
        member.constants = {
            "etcdpy.server.v3.quota_alarm.DISARM_AFTER_S": 1,
            "etcdpy.server.v3.quota_alarm.DISARM_AFTER_DISKS_S": 1,
        }
        await_reserve(member.start(), volume="wal")
        disk.fill()
        keys = put_all(member, range(2000), 50_000)
        assert_writes_stop(member)
        member.kill()
        disk.fill()
        assert read_all(member.start()) == keys
        assert "etcdpy.reserve" not in member.log_text()
        disk.free()
        assert_writes_resume(member)


@pytest.fixture
def three(tmp_path: Path) -> Iterator[tuple[Cluster, Disks]]:
    with Cluster(Kind.ETCDPY, tmp_path, 3, steady=True) as cluster, ExitStack() as stack:
        disks = {m.name: stack.enter_context(on_own_disk(m, 96 * MIB)) for m in cluster.members}
        cluster.start()
        for member in cluster.members:
            await_reserve(member)
        yield cluster, disks


def test_one_full_member_gives_up_leadership_and_two_stop_the_writes(
    three: tuple[Cluster, Disks],
) -> None:
    cluster, disks = three
    first = cluster.leader()
    disks[first.name].fill()
    await_full(first)
    first.wait_for_log("because its disk is full")
    wait_until(lambda: cluster.leader() is not first, DEADLINE_S, "another member leads")
    leader = cluster.leader()
    keys = put_all(leader, range(120), 100_000)  # more than the full member's reserve
    assert len(keys) == 120
    assert put_v2(leader) == 0
    assert not has_alarm(leader)
    assert first.is_running

    (second,) = (member for member in cluster.members if member not in (first, leader))
    disks[second.name].fill()
    assert_writes_stop(leader)
    assert_writes_stop(second)
    with client_of(second) as client:
        client.delete(keys.popitem()[0])
    assert read_all(second) == keys
    assert second.request("GET", "/v2/keys/").status == 200

    disks[second.name].free()
    assert_writes_resume(second)
    disks[first.name].free()
    await_full(first, is_full=False)
    first.wait_for_log("has room again")
    assert read_all(first) == keys


@pytest.mark.soak
@pytest.mark.parametrize("value_bytes", [20_000, 1_000_000])
def test_members_with_equal_disks_fill_up_together_and_recover(
    three: tuple[Cluster, Disks], value_bytes: int
) -> None:
    cluster, _ = three

    def write(number: int) -> dict[bytes, bytes]:
        keys: dict[bytes, bytes] = {}
        with suppress(etcdpy.UnavailableError):  # leadership has moved, or the member has paused
            for at in range(number, 100_000, 9):
                if not (
                    written := put_all(cluster.members[at % 3], range(at, at + 1), value_bytes)
                ):
                    break
                keys |= written
        return keys

    with ThreadPoolExecutor(9) as pool:
        acknowledged = {k: v for keys in pool.map(write, range(9)) for k, v in keys.items()}
    keys = read_all(cluster.leader())
    assert acknowledged.items() <= keys.items()
    delete_and_compact(cluster.leader(), keys, kept_every=100)
    for member in cluster.members:
        assert_writes_resume(member)
        assert read_all(member) == keys


@pytest.mark.soak
def test_deleting_v2_keys_frees_a_disk_that_they_have_filled(tmp_path: Path) -> None:
    member = Member(Kind.ETCDPY, tmp_path)
    with on_own_disk(member, 96 * MIB):
        member.start()
        assert put_v2(member, "kept", "value") == 0
        count = 0
        while put_v2(member, f"bulk/{count}", "v" * 10_000) == 0:
            count += 1
        assert_writes_stop(member)
        member.kill()
        assert len(member.start().request("GET", "/v2/keys/bulk").json()["node"]["nodes"]) == count
        assert member.request("DELETE", "/v2/keys/bulk?recursive=true").status == 200
        assert_writes_resume(member)
        member.kill()
        assert member.start().request("GET", "/v2/keys/kept").json()["node"]["value"] == "value"
