"""The engine returns each retained version, whether it is queued, cached or in a file."""

import tracemalloc
from collections.abc import Iterable
from random import Random

import pytest

from etcdpy.mvcc.encoded_kv import encode_kv
from etcdpy.mvcc.engine.batch import BATCH_BYTES, BATCH_VERSIONS, BlockTable
from etcdpy.mvcc.engine.core import RUN_BYTES, RUN_VERSIONS, Engine
from etcdpy.mvcc.engine.reader import CacheMissError
from etcdpy.mvcc.engine.scanning import read_batches
from etcdpy.mvcc.engine.stubs import new_reference
from etcdpy.mvcc.engine.version_file import VersionFile
from tests.mvcc.disk import MemoryDisk


def version(serial: int, value_bytes: int = 10) -> bytes:
    return encode_kv(b"%d" % serial, b"v" * value_bytes, created=2, modified=2, version=1, lease=0)


def append(engine: Engine, sizes: Iterable[int]) -> dict[int, bytes]:
    """Append versions whose sub-revisions are their serial numbers modulo 3."""
    added = {}
    for size in sizes:
        serial = engine.queue.end
        added[serial] = version(serial, size)
        engine.append(added[serial], serial % 3, 0)
    return added


def retained(engine: Engine) -> dict[int, bytes]:
    found = {}
    serial = 1
    while serial < engine.queue.end:
        run = engine.read_run(serial, engine.queue.end)
        assert run.next_serial > serial
        assert len(run.versions) <= RUN_VERSIONS
        assert sum(map(len, run.versions[:-1])) < RUN_BYTES
        assert run.sub_revisions == [each % 3 for each in run.serials]
        found.update(zip(run.serials, run.versions, strict=True))
        serial = run.next_serial
    return found


@pytest.fixture
def disk() -> MemoryDisk:
    return MemoryDisk(Random(1), miss_probability=0)


def test_a_batch_is_complete_at_its_count_or_size() -> None:
    many = Engine()
    large = Engine()
    append(many, [1] * (BATCH_VERSIONS - 1))
    overhead_bytes = len(version(1, 500_000)) - 500_000
    append(large, [500_000, BATCH_BYTES - 500_000 - 2 * overhead_bytes - 1])
    assert large.queue.size_bytes == BATCH_BYTES - 1
    for engine in (many, large):
        assert engine.next_batch() is None
        append(engine, [1, 1])
        batch = engine.next_batch()
        assert batch is not None
        assert batch.serials == [*range(1, engine.queue.end - 1)]


def test_discarded_versions_are_skipped_in_the_queue_in_files_and_after_a_rewrite(
    disk: MemoryDisk,
) -> None:
    random = Random(1)
    engine = Engine(disk)
    expected = {}
    for count, size in ((2 * BATCH_VERSIONS + 1, 10), (5, BATCH_BYTES // 2), (700, 600), (9, 1)):
        expected |= append(engine, [size] * count)
        for serial in random.sample(sorted(expected), len(expected) // 5):
            assert engine.discard(serial) == len(expected.pop(serial))
            assert engine.discard(serial) == 0
        assert retained(engine) == expected
        disk.flush(engine, is_sealed=size == 600)
        assert retained(engine) == expected
    engine.replace_files(engine.files, disk.copy(engine.files))
    assert retained(engine) == expected
    assert [file.dead_bytes for file in engine.files] == [0]
    for serial in range(1, engine.queue.end):
        if serial in expected:
            assert engine.load(new_reference(serial)) == expected[serial]
            assert engine.sub_revision_of(serial) == serial % 3
        else:
            assert engine.discard(serial) == 0


def test_a_version_that_is_discarded_during_its_write_is_dead_in_the_file(disk: MemoryDisk) -> None:
    engine = Engine(disk)
    expected = append(engine, [10] * 4)
    engine.discard(1)
    engine.queue.complete_batch()
    written = disk.begin_write(engine)
    assert written is not None
    engine.discard(3)
    engine.mark_written(*written)
    assert retained(engine) == {2: expected[2], 4: expected[4]}
    assert engine.queue.size_bytes == 0


def test_a_batch_that_was_discarded_entirely_is_not_written(disk: MemoryDisk) -> None:
    engine = Engine(disk)
    for serial in append(engine, [10] * 3):
        engine.discard(serial)
    disk.flush(engine)
    assert (engine.files, disk.data, retained(engine), engine.discard(2)) == ([], {}, {}, 0)


def test_a_stub_is_read_from_disk_once() -> None:
    disk = MemoryDisk(Random(1), miss_probability=1, cache_bytes=10_000)
    engine = Engine()
    stub = engine.append(version(1, 600), 0, 0)
    disk.flush(engine)
    with pytest.raises(CacheMissError):
        engine.load(stub)
    assert [engine.load(stub), engine.load(stub)] == [version(1, 600)] * 2
    assert (disk.read_count, engine.cache.miss_count, engine.cache.hit_count) == (1, 1, 1)
    engine.discard(1)
    assert engine.cache.size_bytes == 0


def test_repeated_rewrites_do_not_make_batches_ever_larger(disk: MemoryDisk) -> None:
    engine = Engine(disk)
    for count in (BATCH_VERSIONS // 2 - 1, BATCH_VERSIONS, 5, BATCH_VERSIONS):
        append(engine, [1] * count)
        disk.flush(engine)
        engine.replace_files(engine.files, disk.copy(engine.files))
    states = [file.state(file.end) for file in engine.files]
    assert max(len(batch.serials) for batch in read_batches(disk, states)) < 2 * BATCH_VERSIONS


def table(serials: Iterable[int]) -> BlockTable:
    listed = list(serials)
    return BlockTable(False, listed, [0] * len(listed), [0] * len(listed), [20] * len(listed))


def test_the_first_gap_in_a_file_costs_nothing_for_the_versions_before_it() -> None:
    file = VersionFile(1)
    count = 100_000
    file.add_table(table(range(1, count + 1)))
    file.add_table(table([count + 1]))  # makes room in the arrays
    tracemalloc.start()
    try:
        file.add_table(table([count + 3, count + 5]))
        assert tracemalloc.get_traced_memory()[1] < 3 * count
    finally:
        tracemalloc.stop()
    positions = [file.find(serial) for serial in range(count, count + 7)]
    assert positions == [count - 1, count, -1, count + 1, -1, count + 2, -1]


def test_the_dead_marks_of_a_large_file_are_compressed_in_steps() -> None:
    file = VersionFile(1)
    count = 200_000
    file.add_table(table(range(1, count + 1)))
    dead = {0, *Random(1).sample(range(1, count - 100), 1_000)}
    for position in dead - {0}:
        file.discard_at(position)
    assert file.pack_dead_marks()
    file.discard_at(0)  # in the part that has been compressed
    steps = 0
    while file.pack_dead_marks():
        steps += 1
    assert steps > 5
    marks = file.state(file.end).dead_marks()
    assert (len(marks), {at for at, mark in enumerate(marks) if mark}) == (count, dead)
