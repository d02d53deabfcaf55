"""`Engine`: appends versions, finds them in memory or in a file, and discards them."""

from bisect import bisect_right
from collections.abc import Sequence
from typing import Final

from etcdpy.mvcc.engine.batch import Batch, EncodedBatch
from etcdpy.mvcc.engine.cache import ValueCache
from etcdpy.mvcc.engine.damage import Recover
from etcdpy.mvcc.engine.reader import Reader
from etcdpy.mvcc.engine.stubs import REFERENCE, STUB, entry_of, serial_of
from etcdpy.mvcc.engine.version_file import Run, SizeRun, VersionFile
from etcdpy.mvcc.engine.write_queue import WriteQueue

FIRST_SERIAL: Final = 1
#: A sequential read ends at this size or count, which takes less than a millisecond to verify.
RUN_BYTES: Final = 256 * 1024
RUN_VERSIONS: Final = 500


class Engine:
    """The retained versions of one store: those in `files`, followed by those in `queue`.

    The owner writes the queue with `next_batch` and `mark_written`, and must set `reader` before it
    does. If the queue is never written, all versions stay in memory.
    """

    __slots__ = ("_firsts", "cache", "files", "queue", "reader", "recover")

    def __init__(self, reader: Reader | None = None) -> None:
        self.reader = reader
        # Without this function, a damaged record is reported to the reader instead of repaired.
        self.recover: Recover | None = None
        self.cache = ValueCache()
        self.queue = WriteQueue(FIRST_SERIAL)
        self.files: list[VersionFile] = []  # in the order of their serial numbers
        self._firsts: list[int] = []  # the first serial number of each file

    def append(self, version: bytes, sub_revision: int, link: int, entry: bytes = b"") -> bytes:
        """Add a version under the serial number `queue.end`, and return its index entry.

        A caller that already has that entry passes it as `entry`.
        """
        serial = self.queue.end
        entry = entry or entry_of(version, serial)
        if entry[0] == STUB:
            self.cache.add(serial, version)
        self.queue.append(version, entry, sub_revision, link)
        return entry

    def discard(self, serial: int) -> int:
        """Mark a version as dead and return its size, or 0 if it is dead already."""
        self.cache.discard(serial)
        if serial >= self.queue.first:
            return self.queue.discard(serial)
        at = bisect_right(self._firsts, serial) - 1
        position = self.files[at].find(serial) if at >= 0 else -1
        return self.files[at].discard_at(position) if position >= 0 else 0

    def size_of(self, serial: int) -> int:
        """Return what `discard` would, without discarding the version."""
        if serial >= self.queue.first:
            batch = self.queue.batch_of(serial)
            return len(batch.versions[serial - batch.first])
        at = bisect_right(self._firsts, serial) - 1
        position = self.files[at].find(serial) if at >= 0 else -1
        return self.files[at].size_at(position) if position >= 0 else 0

    # Reading

    def load(self, entry: bytes, may_evict: bool = True) -> bytes:
        """Return the retained version that an entry stands for. Raises: CacheMissError.

        Without `may_evict`, the version is cached only if the cache has room for it.
        """
        kind = entry[0]
        if kind > REFERENCE:  # the entry is the whole version
            return entry
        serial = serial_of(entry)
        if kind == REFERENCE:  # old versions are rarely read twice, so they bypass the cache
            return self._read(serial)
        version = self.cache.find(serial)
        if version is None:
            version = self._read(serial)
            self.cache.miss_count += 1
            self.cache.add(serial, version, may_evict)
        return version

    def _read(self, serial: int) -> bytes:
        if serial >= self.queue.first:
            batch = self.queue.batch_of(serial)
            version = batch.versions[serial - batch.first]
            assert version, "a discarded version was read"
            return version
        file = self.files[bisect_right(self._firsts, serial) - 1]
        position = file.find(serial)
        assert position >= 0, "a discarded version was read"
        assert self.reader is not None
        return file.read_at(self.reader, position, self.recover)

    def read_run(self, begin: int, end: int) -> Run:
        """Return the first retained versions in `[begin, end)`, bypassing the cache.

        The run may be empty even if more follow. Raises: CacheMissError.
        """
        if begin >= self.queue.first:
            return self.queue.read_run(begin, end, RUN_BYTES, RUN_VERSIONS)
        at = bisect_right(self._firsts, begin) - 1
        if at < 0 or self.files[at].end <= begin:
            following = self._firsts[at + 1] if at + 1 < len(self.files) else self.queue.first
            return Run([], [], [], min(following, end))
        assert self.reader is not None
        limits = RUN_BYTES, RUN_VERSIONS
        return self.files[at].read_run(self.reader, begin, end, limits, self.recover)

    def list_sizes(self, begin: int, end: int) -> SizeRun:
        """Like `read_run`, but return only the sizes, which never needs the disk."""
        at = bisect_right(self._firsts, begin) - 1
        if begin < self.queue.first and at >= 0 and begin < self.files[at].end:
            return self.files[at].list_sizes(begin, end, RUN_VERSIONS)
        run = self.read_run(begin, end)  # from the queue, or empty
        return SizeRun(run.serials, [len(version) for version in run.versions], run.next_serial)

    def sub_revision_of(self, serial: int) -> int:
        """Return the position of a retained version within its revision."""
        if serial >= self.queue.first:
            batch = self.queue.batch_of(serial)
            return batch.sub_revisions[serial - batch.first]
        file = self.files[bisect_right(self._firsts, serial) - 1]
        return file.sub_revision_at(file.find(serial))

    def wait(self) -> None:
        """Wait briefly for the disk, after a CacheMissError."""
        if self.reader is not None:
            self.reader.wait()

    # Files

    def next_batch(self) -> Batch | None:
        """Return the oldest complete batch, which stays queued until `mark_written`, or None."""
        queue = self.queue
        while queue.has_batch and not queue.oldest.size_bytes:
            queue.pop()
        return queue.oldest.copy() if queue.has_batch else None

    def mark_written(self, file: VersionFile, encoded: EncodedBatch) -> None:
        """Record that the result of `next_batch` is in `file`, the newest file or a new one."""
        if not self.files or self.files[-1] is not file:
            assert len(file) == 0
            if self.files:
                self.files[-1].is_sealed = True
            self.files.append(file)
            self._firsts.append(encoded.table.serials[0])
        count = len(file)
        file.add_written(encoded)
        batch = self.queue.pop()
        if not all(batch.versions):  # some may have been discarded during the write
            for position, serial in enumerate(encoded.table.serials, count):
                if not batch.versions[serial - batch.first]:
                    file.discard_at(position)

    def replace_files(self, sources: Sequence[VersionFile], targets: list[VersionFile]) -> None:
        """Replace neighbouring files by a copy of their retained versions.

        None of their versions may have been discarded since the copy began.
        """
        at = self.files.index(sources[0])
        assert self.files[at : at + len(sources)] == list(sources)
        retained_bytes = sum(source.retained_bytes for source in sources)
        assert retained_bytes == sum(target.size_bytes for target in targets)
        self.files[at : at + len(sources)] = targets
        self._firsts = [file.first for file in self.files]

    def resume(self, files: list[VersionFile], next_serial: int) -> None:
        """Continue after the files of a snapshot. The engine must be empty."""
        assert self.queue.end == FIRST_SERIAL
        self.files = files
        self._firsts = [file.first for file in files]
        self.queue = WriteQueue(next_serial)
