"""Bit flips, truncation and removal of a version file's parts, in a store with a varied history."""

from collections.abc import Iterator
from random import Random
from typing import Any

import pytest

from etcdpy.base.errors import ContentError
from etcdpy.mvcc import command
from etcdpy.mvcc.compaction import bump_store
from etcdpy.mvcc.engine import batch, rebuilding, write_queue
from etcdpy.mvcc.engine.stubs import INLINE_BYTES_MAX, is_loaded
from etcdpy.mvcc.engine.version_file import INDEX_SUFFIX
from etcdpy.mvcc.revisions import Revisions
from etcdpy.mvcc.snapshot.restorer import Restorer
from etcdpy.mvcc.snapshot.rows import totals_of
from etcdpy.mvcc.store import Store
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.server.engine.loading import StoreRestorer, new_engine
from etcdpy.server.engine.rebuilding import rebuild_index, save_rebuilt
from etcdpy.store.disk.files import make_dirs, write_whole
from etcdpy.store.engine.directory import Rebuilt, VersionDirectory
from tests.mvcc.disk import MemoryDisk
from tests.mvcc.session import Session
from tests.store.simulated_files import SimulatedFiles

PATH = "/versions"


@pytest.fixture(autouse=True)
def _small_blocks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(write_queue, "BATCH_VERSIONS", 4)
    monkeypatch.setattr(rebuilding, "BATCH_VERSIONS", 5)


def _write(session: Session, random: Random, *, has_transactions: bool) -> None:
    operations = []
    for key in random.sample(b"abcdefgh", random.randint(1, 3) if has_transactions else 1):
        if random.random() < 0.25:
            deletion = rpc.DeleteRangeRequest(key=bytes([key]))
            operations.append(rpc.RequestOp(request_delete_range=deletion))
        else:
            value = random.randbytes(random.choice([0, 3, 9, INLINE_BYTES_MAX]))
            put = rpc.PutRequest(key=bytes([key]), value=value)
            operations.append(rpc.RequestOp(request_put=put))
    session.write(command.TXN, rpc.TxnRequest(success=operations).SerializeToString())


def _grow_old(store: Store, count: int) -> None:
    """Skip revisions and serial numbers, as if their versions had been compacted."""
    bump_store(store, store.revision + count)
    store.engine.queue = write_queue.WriteQueue(store.engine.queue.end + count)
    store.revisions = Revisions(store.first, store.engine.queue.end)


class Original:
    """A snapshot with three files: one with gaps, one with dead versions, and one of changes."""

    def __init__(self, seed: int, *, has_transactions: bool = True, age: int = 0) -> None:
        """`age` is the number of compacted versions before each file."""
        random = Random(seed)
        session = Session()
        disk = MemoryDisk(Random(seed), 0.0)
        keys = session.keys
        for count in (12, 8, 6):
            if age:
                _grow_old(keys.store, age)
            for _ in range(count):
                _write(session, random, has_transactions=has_transactions)
            disk.flush(keys.store.engine, is_sealed=True)
        revision = keys.store.revision - random.randint(*(1, 2) if age else (5, 11))
        session.write(command.COMPACT, rpc.CompactionRequest(revision=revision).SerializeToString())
        keys.sweeper.sweep(10_000)
        disk.rewrite(keys.store, keys.store.engine.files[:1])
        self.rows = disk.snapshot(keys)
        numbers = {file.number for file in keys.store.engine.files}
        self.parts = {
            name: bytes(data) for name, data in disk.data.items() if int(name[:16], 16) in numbers
        }
        self.indexes = [name for name in self.parts if name.endswith(INDEX_SUFFIX)]
        self.contents = contents(keys.store)

    def load(self, name: str, data: bytes | None) -> tuple[Store, VersionDirectory]:
        """Load the snapshot, with other data in one part or without it. Raises: ContentError."""
        files = SimulatedFiles(Random(0))
        make_dirs(files, PATH)
        for each, content in (self.parts | {name: data}).items():
            if content is not None:
                write_whole(files, f"{PATH}/{each}", content)
        directory = VersionDirectory(files, PATH)
        restorer = StoreRestorer(directory)
        return self._restore(restorer), directory

    def save(self, store: Store, directory: VersionDirectory) -> Store:
        """Save the repairs, and return what a reader without repairs loads after a crash."""
        save_rebuilt(directory, store.engine.files)
        assert isinstance(directory.files, SimulatedFiles)
        after = VersionDirectory(directory.files.crash(0.0), PATH)
        return self._restore(Restorer(lambda: new_engine(after)))

    def _restore(self, restorer: StoreRestorer | Restorer) -> Store:
        for row in self.rows:
            restorer.feed(row)
        return restorer.finish()


def contents(store: Store) -> dict[str, list[Any]]:
    """Return the keys at every revision, and all retained versions with their places."""
    found: dict[str, list[Any]] = {"keys": [], "versions": [], "sub-revisions": []}
    for revision in range(store.compacted, store.revision + 1):
        page = store.page(b"", None, revision, 100)
        found["keys"].append([store.engine.load(entry) for entry in page.kvs])
    serial = 1
    while serial < store.revisions.end:
        run = store.engine.read_run(serial, store.revisions.end)
        found["versions"] += zip(run.serials, run.versions, strict=True)
        found["sub-revisions"] += run.sub_revisions
        serial = run.next_serial
    return found


def flips(data: bytes, step: int) -> Iterator[bytes]:
    for bit in range(0, 8 * len(data), step):
        damaged = bytearray(data)
        damaged[bit >> 3] ^= 1 << (bit & 7)
        yield bytes(damaged)


@pytest.mark.parametrize("step", [29, pytest.param(1, marks=pytest.mark.soak)])
def test_an_index_with_a_flipped_bit_is_restored_exactly(step: int) -> None:
    original = Original(1)
    for name in original.indexes:
        for damaged in flips(original.parts[name], step):
            _, directory = original.load(name, damaged)
            assert {name: part.data for name, part in directory.rebuilt.items()} == {
                name: original.parts[name]
            }


def _losses(data: bytes, random: Random) -> Iterator[bytes | None]:
    """Yield a missing part, truncated ones, and ones with a range of zeros or of noise."""
    yield None
    yield b""
    yield data[:-1]
    for fill in (bytes, random.randbytes):
        begin = random.randrange(len(data))
        yield data[:begin]
        yield (data[:begin] + fill(40) + data[begin + 40 :])[: len(data)]


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed", [*range(6), *[pytest.param(seed, marks=pytest.mark.soak) for seed in range(6, 200)]]
)
def test_a_lost_index_is_derived_from_the_records(
    monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    if seed % 3 == 2:
        monkeypatch.setattr(batch.google_crc32c, "implementation", "python")
    original = Original(seed, has_transactions=seed % 2 == 0)
    for name in original.indexes:
        for damaged in _losses(original.parts[name], Random(seed)):
            store, directory = original.load(name, damaged)
            expected = dict(original.contents)
            is_guessed = any("were assumed" in part.detail for part in directory.rebuilt.values())
            if is_guessed and seed % 2 == 0:
                expected["sub-revisions"] = contents(store)["sub-revisions"]
            assert contents(store) == contents(original.save(store, directory)) == expected


@pytest.mark.slow
@pytest.mark.parametrize("age", [2**32 // 3 - 9, 2**32 - 9, 2**33, 2**40 + 5])
@pytest.mark.parametrize("seed", range(4))
def test_lost_indexes_are_derived_beyond_32_bits(seed: int, age: int) -> None:
    original = Original(seed, has_transactions=False, age=age)
    expected = original.contents
    first_serial = original.load("", None)[0].revisions.begin(0)

    def check(store: Store) -> None:
        """The numbers of old versions need only be consistent."""
        found = contents(store)
        assert found["keys"] == expected["keys"]
        for (serial, version), wanted in zip(found["versions"], expected["versions"], strict=True):
            assert version == wanted[1]
            assert serial == wanted[0] or (age > 2**31 and wanted[0] < first_serial)

    for name in original.indexes:
        for damaged in _losses(original.parts[name], Random(seed)):
            check(original.save(*original.load(name, damaged)))
    for name in original.indexes:
        del original.parts[name]
        check(original.save(*original.load("", None)))


@pytest.mark.parametrize("seed", range(4))
def test_truncated_records_are_restored_unless_a_retained_value_is_lost(seed: int) -> None:
    original = Original(seed)
    outcomes = set()
    intact, directory = original.load("", None)
    for file in intact.engine.files:
        state = file.state(file.end)
        name = f"{file.number:016x}.versions"
        listed = list(rebuilding.read_index(directory, state))
        for at, (record, _, _) in enumerate(listed):
            damaged = original.parts[name][: record.offset + 5] if at else None
            rest = enumerate(listed[at:], at)
            dead = file.dead_marks_at(0, len(file))
            is_lost = any(not (is_loaded(v.entry) or dead[p]) for p, v in rest)
            outcomes.add(is_lost)
            if is_lost:
                with pytest.raises(ContentError, match=rf"{name} is damaged: .*key .*revision"):
                    original.load(name, damaged)
            else:
                assert contents(original.save(*original.load(name, damaged))) == original.contents
    assert outcomes == {True, False}


def test_no_index_is_derived_from_a_damaged_record() -> None:
    original = Original(1)
    for index in original.indexes:
        name = index.replace(INDEX_SUFFIX, ".versions")
        intact, original.parts[index] = original.parts[index], b""
        for damaged in flips(original.parts[name], 211):
            with pytest.raises(ContentError, match=f"{index} is damaged: .* cannot be rebuilt"):
                original.load(name, damaged)
        original.parts[index] = intact


def test_the_index_of_a_loaded_file_gets_its_exact_serial_numbers() -> None:
    store, directory = Original(1, age=2**40).load("", None)
    states = [file.state(file.end) for file in store.engine.files]
    for at, file in enumerate(store.engine.files):
        name = f"{file.number:016x}{INDEX_SUFFIX}"
        directory.rebuilt[name] = Rebuilt(b"", "")
        damage = directory.report_damage(name, "it is empty")
        rebuild_index(
            directory, states[: at + 1], totals_of(store), damage, serial_at=file.serial_at
        )
        assert directory.rebuilt[name].data
        listed = rebuilding.read_index(directory, states[at])
        assert [each.record.serial for each in listed] == file.serials_at(0, len(file))


def test_a_damaged_record_is_not_taken_for_a_gap_of_32_bits() -> None:
    original = Original(1, age=2**40)
    index = original.indexes[1]
    name = index.replace(INDEX_SUFFIX, ".versions")
    store, directory = original.load("", None)
    file = store.engine.files[1]
    del original.parts[index]
    for record, _, _ in list(rebuilding.read_index(directory, file.state(file.end)))[1:-1]:
        damaged = bytearray(original.parts[name])
        damaged[record.offset + record.size - 1] ^= 4
        with pytest.raises(ContentError, match="cannot be rebuilt"):
            original.load(name, bytes(damaged))


def test_the_index_of_another_file_is_not_adopted() -> None:
    original = Original(1)
    first, second, *_ = original.indexes
    with pytest.raises(ContentError, match="belongs to another file"):
        original.load(first, original.parts[second])
