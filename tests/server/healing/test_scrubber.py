"""The scrubber of one member on a simulated disk: its repairs, its rate and its schedule."""

import errno
import json
import time
from collections.abc import Callable

import pytest

from etcdpy.cluster.membership.journal import Action
from etcdpy.mvcc.engine.version_file import index_name, versions_name
from etcdpy.server.engine.scrubbing import STEP_BYTES
from etcdpy.server.healing import scrubber
from etcdpy.store.damage import RepairKind
from tests.server.engine.damage import KEY, LARGE, damage_value, flip, locate
from tests.server.engine.simulated_member import (
    DATA,
    VERSIONS,
    Disk,
    SimulatedMember,
    discard_gone,
    in_loop,
    running,
)

POSITION = f"{DATA}/member/scrub.json"


@pytest.fixture(autouse=True)
def _without_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("START_DELAY_S", "PAUSE_PER_MIB_S", "PAUSE_FACTOR"):
        monkeypatch.setattr(scrubber, name, 0)
    monkeypatch.setattr(scrubber, "_POLL_S", 0.001)
    monkeypatch.setattr("etcdpy.server.engine.retention.RELEASE_INTERVAL_S", 0)


async def scrub(member: SimulatedMember) -> None:
    member.scrubber.tick()
    await member.until(lambda: member.scrubber.stats.completed_s)


async def fill(member: SimulatedMember) -> None:
    await member.put(KEY, len(LARGE))
    await member.put(b"gone", 1000)
    await member.snapshot()
    await discard_gone(member)
    await member.snapshot()
    await member.put(b"last", 1000)


def note_reads(disk: Disk, then: Callable[[str], None] = lambda _: None) -> list[str]:
    """Return a list that receives each file that the scrubber reads."""
    paths: list[str] = []

    def note(operation: str, path: str) -> None:
        if operation == "read_uncached" and path not in paths:
            paths.append(path)
            then(path)

    disk.before = note
    return paths


def _path(member: SimulatedMember, name: Callable[[int], str]) -> str:
    return f"{VERSIONS}/{name(member.keys.store.engine.files[0].number)}"


def _snapshot(member: SimulatedMember, age: int) -> str:
    return member.storage.snapshots.listing().snapshots[age].path


def _segment(member: SimulatedMember) -> tuple[str, int]:
    segment, end = member.storage.durable_segments()[-1]
    return segment.path, end - 1


#: The kind of repair, and the path and offset of the damage. Without an offset, the file is lost.
DAMAGE: dict[str, tuple[RepairKind, Callable[[SimulatedMember], tuple[str, int | None]]]] = {
    "value": (RepairKind.VERSION, lambda member: (locate(member)[0], 1000)),
    "compacted value": (
        RepairKind.VERSION,
        lambda member: (locate(member)[0], locate(member, 1)[1] + 99),
    ),
    "lost values": (RepairKind.VERSION, lambda member: (_path(member, versions_name), None)),
    "index": (RepairKind.INDEX, lambda member: (_path(member, index_name), 50)),
    "lost index": (RepairKind.INDEX, lambda member: (_path(member, index_name), None)),
    "newest snapshot": (RepairKind.SNAPSHOT, lambda member: (_snapshot(member, 0), 100)),
    "previous snapshot": (RepairKind.SNAPSHOT, lambda member: (_snapshot(member, 1), 10)),
    "segment header": (RepairKind.WAL, lambda member: (_segment(member)[0], 30)),
    "last frame": (RepairKind.WAL, _segment),
    "lost segment": (RepairKind.WAL, lambda member: (_segment(member)[0], None)),
}


@pytest.mark.slow
@pytest.mark.parametrize("damage", DAMAGE)
@in_loop
async def test_after_a_pass_a_restart_finds_no_damage(damage: str) -> None:
    disk = Disk()
    (kind, find) = DAMAGE[damage]
    async with running(disk) as member:
        await fill(member)
        digest = member.keys.digest()
        (path, offset) = find(member)
        if offset is None:
            disk.files.remove(path)
        else:
            flip(disk, path, offset)
        await scrub(member)
        await member.until(
            lambda: not (member.runner.is_shrinking_log or member.is_taking_snapshot)
        )
        assert member.start.data_dir.repairs == {kind: 1}
        action = Action.REPAIR_VALUE if damage == "value" else Action.REPAIR_FILE
        assert member.replica.journal.counts == {action: 1}
    disk.files.remove(POSITION)
    async with running(disk) as member:
        await scrub(member)
        assert (member.keys.digest(), member.start.data_dir.repairs) == (digest, {})
        assert member.scrubber.stats.failure_count == 0


@pytest.mark.interpreted
@in_loop
async def test_damage_that_the_page_cache_hides_is_repaired(monkeypatch, caplog) -> None:
    disk = Disk()
    async with running(disk) as member:
        await fill(member)
        path = locate(member)[0]
        read = disk.files.read

        def read_disk(handle: int, offset: int, length: int) -> bytes:
            data = read(handle, offset, length)
            return data.replace(LARGE, bytes(len(LARGE))) if path in disk.open_paths else data

        monkeypatch.setattr(disk.files, "read_uncached", read_disk, raising=False)
        monkeypatch.setattr(member.storage, "durable_segments", list)
        await scrub(member)
        assert "restored it from memory" in caplog.text


@in_loop
async def test_unrepairable_damage_is_reported_and_the_pass_continues(monkeypatch) -> None:
    def fail(path: str) -> None:
        if path.endswith(".snapshot"):
            raise OSError(errno.EMFILE, "Too many open files")

    monkeypatch.setattr("etcdpy.store.storage.Storage.segment_paths", lambda _: [])
    async with running(Disk(), value_cache_bytes=0) as member:
        await fill(member)
        damage_value(member)
        paths = note_reads(member.disk, fail)
        snapshots = member.storage.snapshots.listing().snapshots
        await scrub(member)
        assert member.scrubber.stats.failure_count == len(snapshots)
        assert (len(member.runner.directory.unreadable), member.start.data_dir.repairs) == (1, {})
        assert paths[-1].endswith(".segment")


@in_loop
async def test_a_denied_read_is_not_blamed_on_the_disk(caplog) -> None:
    def fail(path: str) -> None:
        if path.endswith(".snapshot"):
            raise OSError(errno.EACCES, "Permission denied")

    async with running(Disk()) as member:
        await fill(member)
        note_reads(member.disk, fail)
        await scrub(member)
    assert "check its owner and mode" in caplog.text
    assert "check the disk" not in caplog.text


@in_loop
async def test_large_frames_are_read_at_the_rate_limit_and_bypass_the_cache(monkeypatch) -> None:
    pauses_s: list[float] = []

    async def pause(_: object, duration_s: float) -> None:
        pauses_s.append(duration_s)
        await original(_, duration_s if duration_s == scrubber.IDLE_S else 0)

    original = scrubber.Scrubber._pause
    monkeypatch.setattr(scrubber.Scrubber, "_pause", pause)
    monkeypatch.setattr(scrubber, "PAUSE_PER_MIB_S", 1)
    disk = Disk()
    async with running(disk) as member:
        for key in (b"first", b"second"):
            await member.put(key, STEP_BYTES + 1)
        await member.snapshot()
    async with running(disk) as member:
        await scrub(member)
        stats = member.scrubber.stats
        total_s = sum(s for s in pauses_s if s < scrubber.IDLE_S)
        assert stats.read_bytes > 4 * STEP_BYTES
        assert total_s == pytest.approx(stats.read_bytes / 2**20)
        assert (member.keys.store.engine.cache.size_bytes, member.start.data_dir.repairs) == (0, {})


@in_loop
async def test_restarts_neither_starve_nor_repeat_a_pass() -> None:
    disk = Disk()
    async with running(disk) as member:
        for key in (b"first", b"second", b"third"):
            await member.put(key, 1000)
            await member.snapshot()
            member.keys.store.engine.files[-1].is_sealed = True
        await member.snapshot()
    finished: list[str] = []
    completed_s = 0

    def stop_at_second(_: str) -> None:
        if len([one for one in paths if not one.endswith(".index")]) == 2:
            raise scrubber._StoppedError

    while not completed_s:  # each run is stopped in its second file
        async with running(disk) as member:
            paths, stats = note_reads(disk, stop_at_second), member.scrubber.stats
            member.scrubber.tick()
            job = member.scrubber._job
            await member.until(lambda job=job, stats=stats: stats.completed_s or not job.is_running)
            finished.append(next(path for path in paths if not path.endswith(".index")))
            completed_s = stats.completed_s
    assert len(set(finished)) == len(finished)
    assert [path.rpartition(".")[2] for path in finished].count("versions") == 3
    assert finished[-1].endswith(".segment")


WEEK_S = scrubber.PASS_INTERVAL_S


@pytest.mark.parametrize(
    ("change", "is_due"),
    [
        ({"age_s": WEEK_S - 3600}, False),
        ({"age_s": WEEK_S + 1}, True),
        ({"age_s": -2 * WEEK_S}, True),
        ({"store_id": "00"}, True),
        ({"stage": 9}, True),
        ({"below": []}, True),
    ],
)
@in_loop
async def test_a_pass_is_due_after_a_week_or_without_a_valid_record(
    monkeypatch, change: dict[str, object], is_due: bool
) -> None:
    pauses_s: list[float] = []

    async def pause(self: scrubber.Scrubber, duration_s: float) -> None:
        pauses_s.append(duration_s)
        await original(self, duration_s)

    disk = Disk()
    async with running(disk) as member:
        await scrub(member)
    record = json.loads(disk.files.peek(POSITION)) | change
    record["completed_s"] = int(time.time() - record.pop("age_s", 0))
    disk.files.poke(POSITION, json.dumps(record).encode())
    original = scrubber.Scrubber._pause
    monkeypatch.setattr(scrubber.Scrubber, "_pause", pause)
    async with running(disk) as member:
        member.scrubber.tick()
        await member.until(lambda: scrubber.IDLE_S in pauses_s)
        stats = member.scrubber.stats
        assert (stats.read_bytes > 0, stats.completed_s > 0) == (is_due, True)
