"""Another program fills the disk just before one step of the storage, and keeps it full.

The member must keep running and restart. Once the space is freed, it must have all its data.
"""

from pathlib import Path

import pytest

from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, wait_until
from tests.integration.storage.filler import Filler
from tests.integration.storage.full_disks import (
    MIB,
    assert_writes_resume,
    await_full,
    await_reserve,
    delete_and_compact,
    on_own_disk,
    put_all,
    read_all,
    used_bytes,
)

pytestmark = pytest.mark.soak

VALUE_BYTES = 50_000
#: The suffix of the file, and what the member is doing.
STEPS = [
    (".segment", "writes"),
    (".versions", "writes"),
    (".index", "writes"),
    ("taken.snapshot.tmp", "writes"),
    (".segment.tmp", "compaction"),
    (".versions", "compaction"),
    (".index", "compaction"),
    ("taken.snapshot.tmp", "compaction"),
    ("", "restart"),
]
CASES = [
    (suffix, phase, skipped_count)
    for suffix, phase in STEPS
    for skipped_count in range(2 if phase == "compaction" else 4)
]


@pytest.mark.parametrize(("suffix", "phase", "skipped_count"), CASES)
def test_a_member_survives_a_disk_that_fills_at_any_step(
    tmp_path: Path, suffix: str, phase: str, skipped_count: int
) -> None:
    member = Member(Kind.ETCDPY, tmp_path, "--snapshot-count=70")
    with on_own_disk(member, 128 * MIB) as disk:
        filler = Filler(member, disk)
        keys = put_all(member.start(), range(200), VALUE_BYTES)
        await_reserve(member, 12 * MIB)
        if phase == "restart":
            member.kill()
        filler.arm(suffix, skipped_count)
        if phase == "writes":
            keys |= put_all(member, range(200, 2000), VALUE_BYTES)
            assert filler.has_filled
        elif phase == "restart":
            member.start()
        assert read_all(member) == keys
        delete_and_compact(member, keys, kept_every=20)
        wait_until(lambda: used_bytes(member.data_dir) < 5 * MIB, DEADLINE_S, "space is released")
        assert filler.has_filled
        assert read_all(member) == keys
        member.kill()
        disk.cut_power()
        assert read_all(member.start()) == keys
        filler.stop()
        assert_writes_resume(member)
        assert read_all(member) == keys


@pytest.mark.parametrize("skipped_count", [0, 1, 3])
@pytest.mark.parametrize("suffix", ["received.snapshot.tmp", ".versions", ".index"])
def test_a_follower_survives_a_disk_that_fills_while_it_receives_a_snapshot(
    tmp_path: Path, suffix: str, skipped_count: int
) -> None:
    options = ("--snapshot-count=50", "--experimental-snapshot-catchup-entries=5")
    with Cluster(Kind.ETCDPY, tmp_path, 3, *options, steady=True) as cluster:
        behind = cluster.members[2]
        with on_own_disk(behind, 96 * MIB) as disk:
            filler = Filler(behind, disk)
            cluster.start()
            await_reserve(behind)
            behind.stop()
            leader = cluster.leader()
            keys = put_all(leader, range(250), VALUE_BYTES)
            filler.arm(suffix, skipped_count)
            behind.launch()
            leader.wait_for_log("database snapshot failed to be sent", count=2)
            behind.wait_for_log("is full")
            keys |= put_all(leader, range(250, 260), VALUE_BYTES)
            assert len(keys) == 260
            filler.stop()
            behind.wait_ready(DEADLINE_S)
            await_full(behind, is_full=False)
            assert read_all(behind) == keys
