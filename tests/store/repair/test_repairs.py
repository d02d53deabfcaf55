"""After damage to any file, recovery finds all data and repairs it, or changes nothing."""

import random
from collections.abc import Iterator

import pytest

from etcdpy.base.errors import FatalError
from etcdpy.base.levels import LATEST
from etcdpy.consensus.messages import HardState
from etcdpy.store.damage import DamagedStoreError, RepairKind
from etcdpy.store.directory.format_file import READY, Format, read_format
from etcdpy.store.directory.layout import FORMAT_NAME, STORE_NAME
from etcdpy.store.findings import Repaired
from etcdpy.store.wal.record import decode_batch, decode_segment_header
from etcdpy.store.wal.segments import frames
from etcdpy.store.wal.writer import Limits
from tests.harness.batching import sampled
from tests.store.helpers import (
    DATA,
    LOG,
    SNAPSHOTS,
    Member,
    check_recovery,
    entry,
    restarted,
    segment_paths,
    simulated,
)
from tests.store.interruptions import interrupted
from tests.store.simulated_files import SimulatedFiles

ONE_SEGMENT = Limits(ahead_bytes=40, wals_max=0, snapshots_max=0)
SEGMENTS = Limits(segment_bytes=400, ahead_bytes=60, wals_max=0, snapshots_max=0)
LAYOUTS = pytest.mark.parametrize("limits", [ONE_SEGMENT, SEGMENTS], ids=["one", "several"])


def started(limits: Limits, seed: int = 0) -> Member:
    member = Member(simulated(seed), limits)
    member.start()
    return member


def stop(member: Member) -> Member:
    member.storage.record_end()
    member.stop()
    return member


def with_two_snapshots(limits: Limits) -> Member:
    """Return a stopped member with snapshots at entries 6 and 14, and 20 entries."""
    member = started(limits)
    for number in range(10):
        member.extend(2)
        if number in (3, 7):
            member.snapshot()
    return stop(member)


def copy_of(member: Member) -> Member:
    return restarted(member, member.files.crash(1.0))


def try_start(member: Member) -> bool:
    """Return whether the member starts and keeps all data. If not, assert that nothing changed."""
    before = member.files.contents()
    try:
        member.start()
    except DamagedStoreError:
        assert member.files.contents() == before
        return False
    member.extend(1)
    stop(member)
    again = restarted(member, member.files.crash(0.0))
    again.start()
    assert not [one for one in again.findings if getattr(one, "kind", None) != RepairKind.WAL_END]
    return True


def regions(data: bytes) -> Iterator[tuple[range, int]]:
    """Yield the parts of a segment, each with its last entry's index or 0."""
    header, link = decode_segment_header(data, "")
    end = link.end
    yield range(end), 0
    for frame in frames(data, header.salt, end):
        yield range(frame.offset, end := frame.end), decode_batch(data, frame)[1][-1][1]
    yield range(end, len(data)), 0


def flip_entry(member: Member, index: int) -> None:
    text = entry(index).data
    (path,) = (one for one in segment_paths(member.files, LOG) if text in member.files.peek(one))
    member.files.flip(path, member.files.peek(path).index(text))


@pytest.mark.slow
@LAYOUTS
@pytest.mark.parametrize("first", sampled(range(5), 5))
def test_a_flip_in_the_log_is_repaired_unless_it_follows_the_newest_snapshot(
    limits: Limits, first: int
) -> None:
    original = with_two_snapshots(limits)
    for path in segment_paths(original.files, LOG):
        for offsets, index in regions(original.files.peek(path)):
            for offset in offsets[first::5]:
                member = copy_of(original)
                member.files.flip(path, offset, 1 << offset % 8)
                assert try_start(member) == (index <= 14), (path, offset)
                if index <= 14:
                    assert member.data_dir.repairs.total() == 1
                    assert path in str(member.findings[0])


@pytest.mark.slow
def test_a_flip_in_any_other_file_is_repaired() -> None:
    original = with_two_snapshots(ONE_SEGMENT)
    intact = original.files.contents()
    for path in intact.keys() - segment_paths(original.files, LOG):
        for offset in range(len(intact[path])):
            member = copy_of(original)
            member.files.flip(path, offset, 1 << offset % 8)
            member.start()
            is_checked = "0006.snapshot" not in path
            findings = [path in str(one) for one in member.findings]
            assert findings == [True] * is_checked, (path, offset)
            assert member.data_dir.repairs.total() == is_checked


@pytest.mark.slow
@pytest.mark.parametrize("name", [FORMAT_NAME, STORE_NAME])
def test_every_flip_and_cut_of_a_format_file_is_undone_from_the_other(name: str) -> None:
    original = stop(started(ONE_SEGMENT))
    path = f"{DATA}/{name}"
    data = original.files.peek(path)
    number = int.from_bytes(data)
    flipped = [(number ^ 1 << bit).to_bytes(len(data)) for bit in range(8 * len(data))]
    for damaged in (*flipped, *(data[:end] for end in range(len(data)))):
        member = copy_of(original)
        member.files.poke(path, damaged)
        member.files.free_bytes = len(data) - len(damaged)
        member.start()
        assert member.files.crash(0.0).peek(path) == data, damaged
        assert member.data_dir.repairs == {RepairKind.FORMAT_FILE: 1}


def test_a_format_file_is_not_repaired_while_other_damage_prevents_startup() -> None:
    for other in (f"{DATA}/{STORE_NAME}", ""):
        member = with_two_snapshots(ONE_SEGMENT)
        member.files.flip(f"{DATA}/{FORMAT_NAME}", 30)
        if other:
            member.files.flip(other, 30)
        else:
            flip_entry(member, 20)
        assert not try_start(member)


@pytest.mark.parametrize("name", [FORMAT_NAME, STORE_NAME])
def test_a_newer_format_is_not_taken_for_damage(name: str) -> None:
    member = stop(started(ONE_SEGMENT))
    store = read_format(member.files, f"{DATA}/{name}")
    member.files.poke(f"{DATA}/{name}", Format(READY, store.store_id, LATEST + 1).encode())
    with pytest.raises(FatalError, match="unknown format version") as caught:
        member.start()
    assert not isinstance(caught.value, DamagedStoreError)


def test_a_cut_or_missing_segment_is_repaired_if_the_snapshot_covers_it() -> None:
    original = with_two_snapshots(SEGMENTS)
    outcomes = set()
    for path in segment_paths(original.files, LOG):
        data = original.files.peek(path)
        last_frame, index = list(regions(data))[-2]
        for end in (-1, *range(0, last_frame.stop, 29)):
            member = copy_of(original)
            member.files.poke(path, data[:end])
            if end < 0:
                member.files.remove(path)
            assert try_start(member) == (index <= 14), (path, end)
            outcomes.add(index <= 14)
    assert outcomes == {True, False}


@LAYOUTS
def test_the_older_snapshot_remains_a_fallback_after_a_repair(limits: Limits) -> None:
    member = with_two_snapshots(limits)
    flip_entry(member, 6)
    assert try_start(member)
    member.files.flip(f"{SNAPSHOTS}/{member.files.names(SNAPSHOTS)[-1]}", 8)
    assert try_start(member)
    assert member.storage.snapshot_meta().index == 6


@LAYOUTS
@pytest.mark.parametrize(("index", "is_covered"), [(6, True), (7, False)])
def test_a_damaged_snapshot_covers_nothing(limits: Limits, index: int, is_covered: bool) -> None:
    member = with_two_snapshots(limits)
    flip_entry(member, index)
    member.files.flip(f"{SNAPSHOTS}/{member.files.names(SNAPSHOTS)[-1]}", -20)
    assert try_start(member) == is_covered


def test_a_frame_with_the_last_vote_is_never_skipped() -> None:
    member = started(ONE_SEGMENT)
    member.append([entry(1), entry(2)], HardState(1, 1, 2))
    member.snapshot()
    (path,) = segment_paths(member.files, LOG)
    member.append((), HardState(2, 3, 2))
    offset = member.storage._wal.last_location.offset
    member.append([entry(3, 2)])
    stop(member).files.flip(path, offset)
    assert not try_start(member)


def test_a_frame_with_the_last_entries_is_never_skipped() -> None:
    member = started(ONE_SEGMENT)
    member.append([entry(1), entry(2)], HardState(1, 1, 2))
    member.snapshot()
    member.append([entry(3)])
    member.append((), HardState(2, 3, 2))
    flip_entry(stop(member), 3)
    assert not try_start(member)


@pytest.mark.slow
@pytest.mark.parametrize("limits", sampled([ONE_SEGMENT, SEGMENTS], 2))
def test_an_interrupted_repair_is_repeated(limits: Limits) -> None:
    original = with_two_snapshots(limits)
    flip_entry(original, 5)
    original.files.flip(f"{DATA}/{FORMAT_NAME}", 30)
    original.files.flip(segment_paths(original.files, LOG)[-1], 30)

    def start(files: SimulatedFiles) -> None:
        restarted(original, files).start()

    for _, files in interrupted(lambda: original.files.crash(1.0), start):
        check_recovery(original, files)


def test_a_repair_that_finds_no_room_leaves_nothing_behind() -> None:
    member = with_two_snapshots(ONE_SEGMENT)
    flip_entry(member, 1)
    before = member.files.contents()
    member.files.free_bytes = 200
    with pytest.raises(FatalError, match="no space left on device"):
        member.start()
    assert member.files.contents() == before
    member.files.free_bytes = None
    assert try_start(member)


@pytest.mark.slow
@pytest.mark.parametrize("first_seed", sampled(range(0, 1500, 30), 50))
def test_no_history_loses_data_to_a_repair(first_seed: int) -> None:
    """Histories with replaced tails, installed snapshots, bare votes and bare entries."""
    repaired_count = 0
    for seed in range(first_seed, first_seed + 30):
        source = random.Random(seed)
        original = started(source.choice((ONE_SEGMENT, SEGMENTS)), seed)
        original.extend(1)
        for _ in range(source.randrange(25)):
            _take_step(original, source)
        paths = segment_paths(stop(original).files, LOG)
        for _ in range(6):
            member = copy_of(original)
            for path in source.choices(paths, k=source.choice((1, 1, 2))):
                offset = source.randrange(len(member.files.peek(path)))
                member.files.flip(path, offset, source.choice((1, 0x80, 0xFF)))
            try_start(member)
            repaired_count += any(isinstance(one, Repaired) for one in member.findings)
    assert repaired_count > 20


def _take_step(member: Member, source: random.Random) -> None:
    term, _, commit = member.state.hard_state
    count = source.randrange(1, 4)
    last = len(member.state.entries)
    steps = (
        lambda: member.extend(count),
        lambda: member.append([entry(last + 1, term)]),
        lambda: member.append((), HardState(term + 1, count, commit)),
        lambda: member.rewrite(count),
        lambda: member.install(count),
        member.snapshot,
    )
    source.choices(steps, (6, 4, 2, 2, 1, 4))[0]()
