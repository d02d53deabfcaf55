"""Copies the retained versions out of files that are mostly dead, so that those can be removed."""

import logging
import time
from collections.abc import Callable, Iterator
from itertools import groupby
from os.path import join
from typing import Final

from etcdpy.base.errors import FatalError
from etcdpy.base.loops import sleep, to_thread
from etcdpy.mvcc.engine.batch import Batch
from etcdpy.mvcc.engine.rewriting import choose_rewrite
from etcdpy.mvcc.engine.scanning import read_batches
from etcdpy.mvcc.engine.version_file import FileState, VersionFile, index_name, versions_name
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.server.engine.jobs import Job
from etcdpy.server.engine.rebuilding import report_repair
from etcdpy.store.damage import RepairKind
from etcdpy.store.disk.files import disk_error
from etcdpy.store.engine.directory import VersionDirectory
from etcdpy.store.engine.writing import FileWriter
from etcdpy.store.findings import Repaired

log = logging.getLogger("etcdpy.mvcc")

#: A rewrite that failed, usually for lack of disk space, is retried after this time.
RETRY_S: Final = 10.0
_POLL_S: Final = 0.005


class _SourceError(FatalError):
    """The file `number` cannot be read, which leaves the member's other files usable."""

    def __init__(self, number: int, cause: FatalError) -> None:
        super().__init__(str(cause))
        self.number = number


class Rewriter:
    """Runs one rewrite at a time. `rewritten_bytes` is for metrics."""

    def __init__(
        self,
        kv_machine: KVStateMachine,
        directory: VersionDirectory,
        writer: Job,
        fail: Callable[[FatalError], None],
    ) -> None:
        """`writer` is the job that appends to the newest file."""
        self.job = Job("version file rewriter", self._rewrite_all, fail)
        self.rewritten_bytes = 0
        self.freed_bytes = 0  # the size of the dead versions that rewrites have left out
        self._kv_machine = kv_machine
        self._directory = directory
        self._writer = writer
        self._retry_s = 0.0
        # The dead bytes of the files that could not be read, by number. Each is tried again after a
        # compaction has reached it, which may have discarded the damaged version.
        self._skipped: dict[int, int] = {}

    def check(self) -> None:
        """Start rewriting if that is due."""
        if not self.job.is_running and self._choose(is_short_of_room=False):
            self.job.start()

    def retry_file(self, number: int) -> None:
        """Stop skipping a file, because a version in it has become readable."""
        self._skipped.pop(number, None)

    def _choose(self, *, is_short_of_room: bool) -> list[VersionFile]:
        files = self._kv_machine.store.engine.files
        files = files[:-1] if self._writer.is_running else files
        # Entirely dead files come first. They need no disk space, and free some for other rewrites.
        for file in files:
            if file.is_full and not file.retained_bytes:
                return [file]
        if time.monotonic() < self._retry_s:
            return []
        for is_skipped, neighbours in groupby(files, self._is_skipped):
            if is_skipped:
                continue
            chosen = self._choose_among(list(neighbours), is_short_of_room)
            if chosen:
                return chosen
        return []

    def _is_skipped(self, file: VersionFile) -> bool:
        return self._skipped.get(file.number) == file.dead_bytes

    def _choose_among(self, files: list[VersionFile], is_short_of_room: bool) -> list[VersionFile]:
        for file in files:
            if file.damage:
                return [file]
        if is_short_of_room:
            due = [file for file in files if choose_rewrite([file])]
            if due:
                return [min(due, key=lambda file: file.retained_bytes)]
        return choose_rewrite(files)

    async def _rewrite_all(self) -> None:
        began_bytes = self.rewritten_bytes
        is_short_of_room = False
        while await self._wait_for_sweep():
            sources = self._choose(is_short_of_room=is_short_of_room)
            if not sources:
                return
            try:
                # The sources stay on disk for two more snapshots. Leaving as much free as has been
                # copied keeps a series of rewrites from filling the disk until then.
                await self._rewrite(sources, spare_bytes=self.rewritten_bytes - began_bytes)
            except OSError as error:
                if is_short_of_room:
                    failure = disk_error("write to", self._directory.path, error)
                    log.warning("%s; the space of compacted versions is not released yet", failure)
                    self._retry_s = time.monotonic() + RETRY_S
                is_short_of_room = True

    async def _wait_for_sweep(self) -> bool:
        """Wait for the sweep that is due, which leaves less to copy; return False to give up."""
        store = self._kv_machine.store
        sweeper = self._kv_machine.sweeper
        floor = store.floor
        # Without this pin, frequent compactions could prolong the sweep indefinitely.
        store.pin(floor)
        try:
            while not (self.job.is_stopped or store.is_replaced):
                if sweeper.is_swept:
                    return True
                await sleep(_POLL_S)
            return False
        finally:
            store.unpin(floor)

    async def _rewrite(self, sources: list[VersionFile], spare_bytes: int) -> None:
        store = self._kv_machine.store
        for source in sources:
            source.is_sealed = True
        states = [source.state(source.end) for source in sources]
        size_bytes = sum(source.retained_bytes for source in sources)
        # An estimate is enough, because each append checks the room again.
        index_bytes = sum(
            source.index_bytes * source.retained_bytes // max(1, source.size_bytes)
            for source in sources
        )
        room_bytes = (size_bytes + index_bytes + spare_bytes) if size_bytes else 0
        writer = FileWriter(self._directory)
        # The pin keeps versions from being discarded, so the dead marks in `states` stay complete.
        pinned = store.pin_changes()
        try:
            is_complete = await to_thread(self._copy, states, writer, room_bytes)
        except OSError:
            writer.discard()
            raise
        except _SourceError as error:
            writer.discard()
            self._skipped |= {
                source.number: source.dead_bytes
                for source in sources
                if source.number == error.number
            }
            log.warning("%s; the space of its compacted versions is not released yet", error)
            return
        finally:
            store.unpin(pinned)
        if is_complete:
            store.engine.replace_files(sources, writer.files)
            self.rewritten_bytes += size_bytes
            for source in sources:
                self.freed_bytes += source.dead_bytes
                # Release the file now, because an earlier traceback may keep `source` alive.
                source.hold = None
                self._skipped.pop(source.number, None)
                if source.damage:
                    self._report_repair(source)

    def _report_repair(self, source: VersionFile) -> None:
        directory = self._directory
        name = index_name(source.number)
        if name in directory.rebuilt:
            kind = RepairKind.INDEX
            detail = directory.rebuilt[name].detail
        else:
            kind = RepairKind.VERSION
            detail = source.damage
            name = versions_name(source.number)
        path = join(directory.path, name)
        report_repair(directory, Repaired(kind, path, f"{detail}; rewrote the file"))

    def _read(self, states: list[FileState]) -> Iterator[Batch]:
        """Yield the retained versions. Runs in a thread. Raises: _SourceError."""
        number = 0

        def follow() -> Iterator[FileState]:
            nonlocal number
            for state in states:
                number = state.number
                yield state

        try:
            yield from read_batches(self._directory, follow(), self._directory.recover)
        except FatalError as error:
            raise _SourceError(number, error) from error

    def _copy(self, states: list[FileState], writer: FileWriter, room_bytes: int) -> bool:
        """Copy the retained versions; return False if the member stops. Runs in a thread."""
        if room_bytes:
            self._directory.check_room(room_bytes)
        for batch in self._read(states):
            if self.job.is_stopped:
                return False
            writer.write(batch)
        writer.finish()
        return True
