"""When a snapshot is taken, how, and what may be forgotten after it.

The order is the promise: rows are gathered on the loop, in short slices between which
the machines go on changing, and written meanwhile; with what changed since, taken in one turn, they
are the states at that turn's applied index; a thread syncs the file, reads it back, verifies its
content and renames it; only then is the log compacted, to a tail for followers that lag a little,
and are old files removed.
Source: spec/v2/cluster.md section 5.
"""

import asyncio
import logging
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

from etcdpy.base.errors import ContentError, EtcdError, FatalError
from etcdpy.base.histograms import DISK_BUCKETS, Histogram
from etcdpy.base.machine import Capture, Machine, Verifier
from etcdpy.consensus.driver import Driver
from etcdpy.consensus.messages import SnapshotMeta
from etcdpy.replica.spool import Spool
from etcdpy.store.snapshot_file import PackedRows, Packer
from etcdpy.store.snapshot_reader import SnapshotReader
from etcdpy.store.storage import Storage

log = logging.getLogger("etcdpy.etcdserver")
purge_log = logging.getLogger("etcdpy.pkg.fileutil")

#: How long the loop is kept from others at a time, and how long it is left to them in between.  A
#: write goes through several turns of the loop: without a rest each of them would take a slice.
SLICE_S = 0.000_5
PAUSE_S = 0.002
#: Where others keep the loop for longer a slice grows to this share of their time, up to so many:
#: else it might never catch up with what they write.
SHARE_MIN = 0.15
SLICES_MAX = 20

#: One is due, however few entries there were, when the log has grown by so much more than the last
#: snapshot's file: a restart has to read all of it, and values of 10 kB are a gigabyte before their
#: count is reached.
LOG_BYTES_MAX = 256 << 20


class SnapshotPolicy(NamedTuple):
    """Of entries."""

    between: int  # two snapshots
    behind: int  # one, that are kept: a follower that lags no more needs no snapshot


class Snapshotter:
    """Takes a snapshot each time more than `counts.between` entries were applied since the last.

    Earlier where they are large: see LOG_BYTES_MAX.
    At most one at a time; what is applied meanwhile counts for the next.
    """

    def __init__(
        self,
        storage: Storage,
        driver: Driver,
        machines: Sequence[Machine[Any]],
        counts: SnapshotPolicy,
        *,
        level: Callable[[], int],
        fail: Callable[[FatalError], None],
    ) -> None:
        """`level` returns the one in force, `fail` ends the member."""
        self._storage = storage
        self._driver = driver
        self._machines = machines
        self._level = level
        self._counts = counts
        self._end_member = fail
        self._last_index = 0  # of the newest one, as far as is known here
        self._last_bytes = 0  # its file
        self._retry_index = 0  # none is due up to here, after one has failed its verification
        self._is_on = False  # not before `start`, not after a failure
        self._task: asyncio.Task[None] | None = None
        self.durations = Histogram.of_durations(DISK_BUCKETS)  # of whole snapshots
        self.packing_durations = Histogram.of_durations(DISK_BUCKETS)

    def start(self) -> None:
        """Take snapshots from now on: what a restart replays is on disk as it is."""
        self._is_on = True

    def note_applied(self, applied: int) -> None:
        """Begin a snapshot if one is due; called while a batch is being applied."""
        if not self._is_on or self._task is not None or applied <= self._retry_index:
            return
        if self._is_due(applied):
            # Not at once: the batch's own bookkeeping comes first.
            self._task = asyncio.get_running_loop().create_task(self._run())

    def _is_due(self, applied: int) -> bool:
        storage = self._storage
        index = storage.snapshot_meta().index
        if index != self._last_index:
            self._last_index, self._last_bytes = index, storage.snapshot_bytes()
        failure = storage.take_read_failure()
        if failure is not None and applied > index:
            log.warning("%s: a snapshot is taken to do without it", failure)
            return True
        if applied - index > self._counts.between:
            return True
        return storage.log_bytes - self._last_bytes > LOG_BYTES_MAX

    async def stop(self) -> None:
        """Give up the snapshot going on, or wait for it once it is being written."""
        self._is_on = False
        if self._task is not None:
            await self._task

    async def _run(self) -> None:
        try:
            await self._take()
        except EtcdError:
            pass  # the member stops: the files are as they were, or whole
        except FatalError as error:
            self._fail(error)
        except Exception as error:  # an edge: a task of its own, nobody else would hear of it
            log.exception("taking a snapshot failed")
            self._fail(FatalError(f"taking a snapshot failed: {error}"))
        finally:
            self._task = None

    def _fail(self, error: FatalError) -> None:
        self._is_on = False
        self._end_member(error)

    async def _take(self) -> None:
        begun = await self._wait_for_position()
        if begun is None:
            return  # a newer one from the leader takes its place
        last = self._storage.snapshot_meta().index
        began_ns = time.perf_counter_ns()
        log.info("start to snapshot (applied: %d, lastsnap: %d)", begun.index, last)
        meta = await self._write(began_ns)
        if meta is None:
            return
        self._storage.snapshot_saved(meta)
        self.durations.observe(time.perf_counter_ns() - began_ns)
        log.info("saved snapshot at index %d", meta.index)
        self._compact(self._storage.tail(meta.index, self._counts.behind))
        removed: list[str] = []
        await self._driver.run_in_writer(lambda: removed.extend(self._storage.purge()))
        for path in removed:
            purge_log.info("purged file %s successfully", path)

    async def _write(self, began_ns: int) -> SnapshotMeta | None:
        """Return where the snapshot stands that is on the disk now, None if it was given up."""
        level = self._level()
        spool = Spool(self._storage, level)
        captures: dict[int, Capture] = {}
        try:
            for machine in self._machines:
                if machine.since <= level:
                    captures[machine.number] = machine.capture()
            if not await self._put_moving_rows(captures, spool):
                await spool.abort()
                return None  # the member stops
            # In one turn of the loop: the place of all rows is where the last ones are taken.
            meta = await self._wait_for_position()
            is_invalidated = any(capture.is_invalidated for capture in captures.values())
            if meta is None or is_invalidated or self._level() != level:
                log.info("gave up the snapshot: what it was taken of has been replaced or moved")
                await spool.abort()
                return None
            last_blocks = _pack_last_rows(captures)
            verify = _verification_of(captures)
            self.packing_durations.observe(time.perf_counter_ns() - began_ns)
        finally:
            for capture in captures.values():
                capture.close()
        try:
            await spool.finish(last_blocks, meta, verify)
        except ContentError as error:
            # The state in memory and the log are intact, so the member can keep serving.
            log.error(
                "discarded the snapshot at index %d because it is incomplete; the log is kept"
                " and grows until a snapshot succeeds: %s",
                meta.index,
                error,
            )
            self._retry_index = meta.index + self._counts.between
            await spool.abort()
            return None
        return meta

    async def _wait_for_position(self) -> SnapshotMeta | None:
        """Return where the machines stand, which holds until the caller lets others run.

        None while a received snapshot is being put in their place, or if they were stopped amid an
        entry.
        """
        while self._driver.is_entry_in_progress:  # the driver tells nobody
            if not self._is_on:
                return None
            await asyncio.sleep(PAUSE_S)
        return self._driver.applied_meta()

    async def _put_moving_rows(self, captures: Mapping[int, Capture], spool: Spool) -> bool:
        """Pack rows of machines that go on changing, a slice at a time.

        Return whether all were taken, and not given up because this is to stop.
        """
        due_s = time.perf_counter() + SLICE_S
        # Once more from each: while the last machine's were taken, the first one has changed.
        for number, capture in (*captures.items(), *captures.items()):
            packer = Packer(number)
            for row in capture.live_rows():
                block = packer.add(row)
                if block is not None:
                    await spool.put(block)
                if time.perf_counter() >= due_s:
                    await asyncio.sleep(PAUSE_S)
                    if not self._is_on:
                        return False
                    now_s = time.perf_counter()
                    share_s = (now_s - due_s) * SHARE_MIN
                    due_s = now_s + min(max(SLICE_S, share_s), SLICES_MAX * SLICE_S)
            await spool.put(packer.end())
        return True

    def _compact(self, index: int) -> None:
        """Let the log go up to `index`, but for what a member needs that is sent a snapshot."""
        first = self._storage.first_index()
        if index < first:
            return
        compacted = self._driver.compact(index)
        if compacted < first:
            log.info("skip compaction since there is an inflight snapshot")
        else:
            log.info("compacted raft log at %d", compacted)


def write_snapshot_now(
    storage: Storage, machines: Sequence[Machine[Any]], meta: SnapshotMeta, level: int
) -> None:
    """Write a snapshot of machines that nobody uses yet.  Blocking.

    Raises: FatalError if the disk refused, or if the file is incomplete.
    """
    writer = storage.begin_snapshot()
    captures = {machine.number: machine.capture() for machine in machines}
    for number, capture in captures.items():
        packer = Packer(number)
        for row in capture.live_rows():
            block = packer.add(row)
            if block is not None:
                writer.write_packed(block)
        writer.write_packed(packer.end())
    for block in _pack_last_rows(captures):
        writer.write_packed(block)
    verify = _verification_of(captures)
    for capture in captures.values():
        capture.close()
    writer.finish(meta, level, verify)


def _verification_of(captures: Mapping[int, Capture]) -> Callable[[SnapshotReader], None]:
    """Return the check of a file against the states at their last rows, for any thread."""
    return partial(_verify, {number: capture.verifier() for number, capture in captures.items()})


def _verify(verifiers: Mapping[int, Verifier], reader: SnapshotReader) -> None:
    """Read all of a file.  Raises: ContentError if rows are missing; FatalError for the disk."""
    for number, rows in reader.rows():
        verifiers[number].check(rows)
    for verifier in verifiers.values():
        verifier.finish()


def _pack_last_rows(captures: Mapping[int, Capture]) -> list[PackedRows]:
    """Return the last blocks of all machines; each one's header has a block of its own."""
    blocks: list[PackedRows] = []
    for number, capture in captures.items():
        packer = Packer(number)
        rows = capture.final_rows()
        # A large row fills a block by itself, which `add` then returns.
        blocks.append(packer.add(next(rows)) or packer.end())
        blocks += filter(None, map(packer.add, rows))
        blocks.append(packer.end())
    return blocks
