"""When a snapshot is taken, and when it is given up for one that the leader sent."""

import asyncio
from collections.abc import Callable, Coroutine
from random import Random
from typing import cast

import pytest

from etcdpy.base.errors import FatalError
from etcdpy.base.levels import DISK_SAFETY
from etcdpy.cluster.snapshots import taking, term_rows
from etcdpy.cluster.snapshots.restoring import restore
from etcdpy.cluster.snapshots.taking import PAUSE_S, SnapshotPolicy, SnapshotSource, Snapshotter
from etcdpy.consensus.driver import Driver
from etcdpy.consensus.messages import ConfState, HardState, SnapshotMeta
from etcdpy.consensus.terms import TermStart
from etcdpy.store.wal import Limits
from etcdpy.tree.machine import NUMBER as TREE
from etcdpy.tree.machine import TreeMachine
from etcdpy.tree.replacement import replace_state
from etcdpy.tree.snapshot_content import HEADER
from etcdpy.tree.tree import Tree
from tests.cluster.apply import ledger
from tests.cluster.apply.ledger import Ledger, Written
from tests.harness.virtual_time import run_virtual
from tests.simulation.disk import RESTORERS
from tests.store.helpers import Storage, entry, open_store, simulated
from tests.tree import writes

SNAPSHOT_COUNT = 5
TAIL_COUNT = 5000
CONF = ConfState((1, 2, 3))
DEADLINE_S = 20.0
TERM_STARTS = [TermStart(1, 1, 77)]


class FakeDriver:
    """A driver that has applied what the test says; its writer's jobs are done at once."""

    def __init__(self) -> None:
        self.places: Callable[[], SnapshotMeta | None]
        self.is_entry_in_progress = False
        self.status = self

    def applied_terms(self) -> list[TermStart]:
        return TERM_STARTS

    def applied_meta(self) -> SnapshotMeta | None:
        return self.places()

    async def run_in_writer(self, job: Callable[[], None]) -> None:
        job()

    def compact(self, index: int) -> int:
        raise AssertionError(f"nothing is to be forgotten, not even up to {index}")


class FakeFiles:
    """Records what is asked of the files that a snapshot names."""

    def __init__(self) -> None:
        self.is_shrinking_log = False
        self.calls: list[str] = []
        self.on_flush: Callable[[], None] = lambda: None

    async def flush(self, index: int, level: int) -> None:
        self.calls.append(f"flush {index} at level {level}")
        self.on_flush()

    def sync(self) -> None:
        self.calls.append("sync")

    def end_snapshot(self, *, is_saved: bool) -> None:
        self.calls.append("keep" if is_saved else "release")


class Rig:
    """A member with ten applied entries."""

    def __init__(self, level: int = 2) -> None:
        self.level = level
        _, recovered = open_store(simulated(), Limits())
        self.storage: Storage = recovered.storage
        entries = [entry(index) for index in range(1, 11)]
        self.storage.write(HardState(1, 1, 10), entries)
        self.storage.mark_persisted(HardState(1, 1, 10), entries)
        self.tree = Tree()
        for number in range(10):
            writes.set_(self.tree, b"/1/k%d" % number, value=b"v", now_ns=0)
        self.ledger = Ledger(Random(1), (Written(9, 1, 2, b"note"),), since=2)
        self.driver = FakeDriver()
        self.driver.places = lambda: SnapshotMeta(10, 1, CONF)
        self.files = FakeFiles()
        self.fatal: list[FatalError] = []
        self.snapshotter = Snapshotter(
            self.storage,
            cast(Driver, self.driver),
            SnapshotSource(
                [TreeMachine(self.tree, lambda: None), self.ledger],
                lambda: self.level,
                lambda: self.driver.is_entry_in_progress,
                self.files,
            ),
            SnapshotPolicy(SNAPSHOT_COUNT, TAIL_COUNT),
            fail=self.fatal.append,
        )
        self.snapshotter.start()

    async def take(self) -> SnapshotMeta:
        """Have a snapshot taken if one is due; return the newest one's place."""
        self.snapshotter.note_applied(10)
        await self.settle()
        return self.storage.snapshot_meta()

    async def settle(self) -> None:
        """Wait for the snapshot going on, if there is one."""
        if self.snapshotter._task is not None:
            await self.snapshotter._task


def run(test: Callable[[Rig], Coroutine[None, None, None]]) -> None:
    async def bounded() -> None:
        async with asyncio.timeout(DEADLINE_S):
            await test(Rig())

    asyncio.run(bounded())


@pytest.mark.parametrize("block_bytes", [50, 1 << 18])
def test_a_snapshot_is_all_machines_at_what_is_applied(
    monkeypatch: pytest.MonkeyPatch, block_bytes: int
) -> None:
    monkeypatch.setattr("etcdpy.store.snapshot_file.BLOCK_BYTES", block_bytes)

    async def test(rig: Rig) -> None:
        assert await rig.take() == SnapshotMeta(10, 1, CONF)
        reader = rig.storage.open_snapshot()
        assert reader is not None
        with reader:
            states = restore(reader.rows(), RESTORERS)
            assert (reader.version, reader.level) == (2, 2)
        assert states[TREE].digest() == rig.tree.digest()
        assert states[ledger.NUMBER] == rig.ledger.notes

    run(test)


@pytest.mark.parametrize(("level", "stored"), [(DISK_SAFETY - 1, None), (DISK_SAFETY, TERM_STARTS)])
def test_a_snapshot_stores_the_term_history_from_level_6(level: int, stored: object) -> None:
    async def test(rig: Rig) -> None:
        rig.level = level
        await rig.take()
        reader = rig.storage.open_snapshot()
        assert reader is not None
        with reader:
            assert restore(reader.rows(), RESTORERS).get(term_rows.NUMBER) == stored

    run(test)


def test_at_the_first_level_it_is_one_that_the_first_release_reads(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """That release takes the header first, and knows no machine but the tree."""
    monkeypatch.setattr("etcdpy.store.snapshot_file.BLOCK_BYTES", 50)

    async def test(rig: Rig) -> None:
        rig.level = 1
        assert await rig.take() == SnapshotMeta(10, 1, CONF)
        reader = rig.storage.open_snapshot()
        assert reader is not None
        with reader:
            found = list(reader.rows())
            assert (reader.version, reader.level) == (1, 1)
        assert {machine for machine, _ in found} == {TREE}
        assert found[0][1][0][0] == HEADER
        assert restore(found, RESTORERS)[TREE].digest() == rig.tree.digest()

    run(test)


def test_one_that_was_begun_at_another_level_is_given_up() -> None:
    async def test(rig: Rig) -> None:
        rig.level = 1
        places = rig.driver.places

        def rise() -> SnapshotMeta | None:
            rig.level += 1
            return places()

        rig.driver.places = rise
        assert await rig.take() == SnapshotMeta()
        assert rig.fatal == []
        rig.driver.places = places
        assert (await rig.take()).index == 10

    run(test)


def test_none_ends_amid_an_entry() -> None:
    async def test() -> None:
        rig = Rig()
        rig.driver.is_entry_in_progress = True
        rig.snapshotter.note_applied(10)
        await asyncio.sleep(10.5 * PAUSE_S)
        assert rig.storage.snapshot_meta() == SnapshotMeta()
        rig.driver.is_entry_in_progress = False
        await rig.settle()
        assert rig.storage.snapshot_meta().index == 10

    run_virtual(test)


def test_a_stop_does_not_wait_for_an_entry_that_nobody_goes_on_with() -> None:
    async def test() -> None:
        rig = Rig()
        rig.driver.is_entry_in_progress = True  # for good: the driver is stopped first
        rig.snapshotter.note_applied(10)
        await asyncio.sleep(1.5 * PAUSE_S)
        async with asyncio.timeout(10 * PAUSE_S):
            await rig.snapshotter.stop()
        assert (rig.storage.snapshot_meta(), rig.fatal) == (SnapshotMeta(), [])

    run_virtual(test)


def test_others_have_the_loop_to_themselves_between_two_slices(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("etcdpy.cluster.snapshots.taking.SLICE_S", 0.0)  # each row ends one

    async def test() -> None:
        rig = Rig()
        slices = 12  # the rows of its tree
        began_s = asyncio.get_running_loop().time()
        assert await rig.take() == SnapshotMeta(10, 1, CONF)
        rested_s = asyncio.get_running_loop().time() - began_s
        assert rested_s == pytest.approx(slices * PAUSE_S)

    run_virtual(test)


@pytest.mark.parametrize(("applied", "is_due"), [(SNAPSHOT_COUNT, False), (6, True)])
def test_one_is_due_after_more_than_the_count(applied: int, is_due: bool) -> None:
    async def test(rig: Rig) -> None:
        rig.driver.places = lambda: SnapshotMeta(applied, 1, CONF)
        rig.snapshotter.note_applied(applied)
        await rig.settle()
        assert rig.storage.snapshot_meta().index == (applied if is_due else 0)

    run(test)


def test_one_is_due_earlier_when_the_log_holds_much(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(rig: Rig) -> None:
        rig.driver.places = lambda: SnapshotMeta(2, 1, CONF)
        rig.snapshotter.note_applied(2)
        await rig.settle()
        assert rig.storage.snapshot_meta().index == 0
        monkeypatch.setattr(
            "etcdpy.cluster.snapshots.taking.LOG_BYTES_MAX", rig.storage.log_bytes - 1
        )
        rig.snapshotter.note_applied(2)
        await rig.settle()
        assert rig.storage.snapshot_meta().index == 2
        monkeypatch.setattr("etcdpy.cluster.snapshots.taking.LOG_BYTES_MAX", rig.storage.log_bytes)
        rig.snapshotter.note_applied(3)  # it has grown by nothing since
        assert rig.snapshotter._task is None

    run(test)


@pytest.mark.interpreted
def test_one_is_due_when_the_log_cannot_be_read(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(rig: Rig) -> None:
        rig.snapshotter._counts = SnapshotPolicy(99, TAIL_COUNT)
        failures = [FatalError("cannot read a segment"), None]
        monkeypatch.setattr(rig.storage, "take_read_failure", lambda: failures.pop(0))
        assert (await rig.take()).index == 10
        rig.snapshotter.note_applied(11)
        assert rig.snapshotter._task is None

    run(test)


@pytest.mark.parametrize(
    ("needed_after", "said"),
    [
        (9, "compacted raft log at 7"),
        (4, "compacted raft log at 4"),
        (0, "skip compaction since there is an inflight snapshot"),
    ],
)
def test_the_log_says_how_much_of_it_was_let_go(
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
    needed_after: int,
    said: str,
) -> None:
    monkeypatch.setattr("tests.cluster.snapshots.test_taking.TAIL_COUNT", 3)
    caplog.set_level("INFO", "etcdpy.etcdserver")

    async def test(rig: Rig) -> None:
        def compact(index: int) -> int:
            rig.storage.compact(min(index, needed_after))
            return min(index, needed_after)

        monkeypatch.setattr(rig.driver, "compact", compact)
        await rig.take()

    run(test)
    assert caplog.messages[-1] == said


@pytest.mark.parametrize("asked_before", [0, 1])
def test_none_is_taken_while_a_received_one_is_installed(asked_before: int) -> None:
    """Neither begun then, nor ended."""

    async def test(rig: Rig) -> None:
        places = [SnapshotMeta(10, 1, CONF)] * asked_before
        rig.driver.places = lambda: places.pop() if places else None
        assert await rig.take() == SnapshotMeta()
        assert rig.fatal == []
        rig.driver.places = lambda: SnapshotMeta(10, 1, CONF)
        assert (await rig.take()).index == 10  # the next one is none the worse for it

    run(test)


def test_one_is_given_up_between_two_slices_when_the_member_stops(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("etcdpy.cluster.snapshots.taking.SLICE_S", 0.0)

    async def test() -> None:
        rig = Rig()
        for number in range(20):
            writes.set_(rig.tree, b"/1/more/%d" % number, value=b"v", now_ns=0)
        rig.snapshotter.note_applied(10)
        began_s = asyncio.get_running_loop().time()
        await asyncio.sleep(2.5 * PAUSE_S)
        await rig.snapshotter.stop()
        assert asyncio.get_running_loop().time() - began_s == pytest.approx(3 * PAUSE_S)
        assert rig.storage.snapshot_meta() == SnapshotMeta()
        assert rig.tree.journal is None
        assert rig.fatal == []

    run_virtual(test)


def test_one_is_given_up_when_the_tree_became_another() -> None:
    async def test(rig: Rig) -> None:
        count = 0

        def place() -> SnapshotMeta:
            nonlocal count
            count += 1
            if count == 2:  # the one that ends it
                replace_state(rig.tree, later)
            return SnapshotMeta(10, 1, CONF)

        later = Tree()
        for _ in range(20):
            writes.set_(later, b"/1/other", value=b"v", now_ns=0)
        rig.driver.places = place
        assert await rig.take() == SnapshotMeta()
        assert count == 2
        assert rig.fatal == []

    run(test)


@pytest.mark.parametrize("is_replaced", [False, True])
def test_the_named_files_are_kept_only_for_a_saved_snapshot(is_replaced: bool) -> None:
    async def test(rig: Rig) -> None:
        later = Tree()
        for _ in range(20):
            writes.set_(later, b"/1/other", value=b"v", now_ns=0)
        if is_replaced:
            rig.files.on_flush = lambda: replace_state(rig.tree, later)
        assert (await rig.take()).index == (0 if is_replaced else 10)
        ending = ["release"] if is_replaced else ["sync", "keep"]
        assert rig.files.calls == ["flush 10 at level 2", *ending]

    run(test)


def test_a_disk_that_refuses_ends_the_member() -> None:
    async def test(rig: Rig) -> None:
        rig.driver.places = lambda: SnapshotMeta(99, 1, CONF)  # past what is on disk
        assert await rig.take() == SnapshotMeta()
        assert [str(error) for error in rig.fatal] == [
            "will not take a snapshot at 99: the log ends at 10"
        ]
        rig.driver.places = lambda: SnapshotMeta(10, 1, CONF)
        assert await rig.take() == SnapshotMeta()  # not after a failure

    run(test)


@pytest.mark.interpreted
def test_an_incomplete_snapshot_is_discarded_and_the_log_kept(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    pack = taking._pack_last_rows
    monkeypatch.setattr(taking, "_pack_last_rows", lambda each: pack(each)[1:])

    async def test(rig: Rig) -> None:
        assert await rig.take() == SnapshotMeta()
        assert await rig.take() == SnapshotMeta()
        assert caplog.text.count("discarded the snapshot at index 10") == 1
        assert rig.storage.snapshots.listing() == ([], [], [])
        assert rig.storage.first_index() == 1
        assert not rig.fatal

    run(test)
