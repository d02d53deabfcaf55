"""The write queue: the newest versions, which are not in a version file yet."""

from bisect import bisect_right

from etcdpy.mvcc.engine.batch import BATCH_BYTES, BATCH_VERSIONS, Batch, new_batch
from etcdpy.mvcc.engine.version_file import Run


class QueuedBatch:
    """Versions with consecutive serial numbers, starting at `first`.

    A discarded version keeps its position in `versions`, as empty bytes.
    """

    __slots__ = ("entries", "first", "links", "size_bytes", "sub_revisions", "versions")

    def __init__(self, first: int) -> None:
        self.first = first
        self.size_bytes = 0
        self.sub_revisions: list[int] = []
        self.links: list[int] = []
        self.entries: list[bytes] = []
        self.versions: list[bytes] = []

    def copy(self) -> Batch:
        """Return the retained versions in lists that the event loop will not change."""
        serials = range(self.first, self.first + len(self.versions))
        if all(self.versions):
            return Batch(
                list(serials), self.sub_revisions, self.links, self.entries[:], self.versions[:]
            )
        batch = new_batch()
        for at, version in enumerate(self.versions):
            if version:
                batch.serials.append(serials[at])
                batch.sub_revisions.append(self.sub_revisions[at])
                batch.links.append(self.links[at])
                batch.entries.append(self.entries[at])
                batch.versions.append(version)
        return batch


class WriteQueue:
    """The batches that hold the serial numbers `[first, end)`. Only the last one still grows."""

    __slots__ = ("_batches", "_firsts", "_open", "end", "first", "size_bytes")

    def __init__(self, first: int) -> None:
        self.first = self.end = first
        self.size_bytes = 0
        self._open = QueuedBatch(first)
        self._batches = [self._open]
        self._firsts = [first]

    @property
    def has_batch(self) -> bool:
        """Whether a complete batch is waiting to be written."""
        return len(self._batches) > 1

    @property
    def oldest(self) -> QueuedBatch:
        """The batch to write next."""
        return self._batches[0]

    def append(self, version: bytes, entry: bytes, sub_revision: int, link: int) -> None:
        """Add the version with the serial number `end`."""
        batch = self._open
        batch.sub_revisions.append(sub_revision)
        batch.links.append(link)
        batch.entries.append(entry)
        batch.versions.append(version)
        batch.size_bytes += len(version)
        self.size_bytes += len(version)
        self.end += 1
        if batch.size_bytes >= BATCH_BYTES or len(batch.versions) >= BATCH_VERSIONS:
            self.complete_batch()

    def extend(
        self, versions: list[bytes], entries: list[bytes], first_sub_revision: int, links: list[int]
    ) -> None:
        """Append consecutive versions of one revision."""
        begin = 0
        while begin < len(versions):
            batch = self._open
            end = min(len(versions), begin + BATCH_VERSIONS - len(batch.versions))
            part = versions[begin:end]
            size_bytes = sum(map(len, part))
            if batch.size_bytes + size_bytes >= BATCH_BYTES:
                for at in range(begin, end):
                    self.append(versions[at], entries[at], first_sub_revision + at, links[at])
            else:
                batch.sub_revisions += range(first_sub_revision + begin, first_sub_revision + end)
                batch.links += links[begin:end]
                batch.entries += entries[begin:end]
                batch.versions += part
                batch.size_bytes += size_bytes
                self.size_bytes += size_bytes
                self.end += len(part)
                if len(batch.versions) >= BATCH_VERSIONS:
                    self.complete_batch()
            begin = end

    def complete_batch(self) -> None:
        """Make all queued versions available for writing, even if their batch is not full."""
        if self._open.versions:
            self._open = QueuedBatch(self.end)
            self._batches.append(self._open)
            self._firsts.append(self.end)

    def pop(self) -> QueuedBatch:
        """Remove and return the oldest batch, which must be complete."""
        batch = self._batches.pop(0)
        del self._firsts[0]
        self.first = self._firsts[0]
        self.size_bytes -= batch.size_bytes
        return batch

    def batch_of(self, serial: int) -> QueuedBatch:
        """Return the batch of a serial number in `[first, end)`."""
        return self._batches[bisect_right(self._firsts, serial) - 1]

    def discard(self, serial: int) -> int:
        """Free a version and return its size, or 0 if it was discarded before."""
        batch = self.batch_of(serial)
        at = serial - batch.first
        size = len(batch.versions[at])
        batch.versions[at] = batch.entries[at] = b""
        batch.size_bytes -= size
        self.size_bytes -= size
        return size

    def read_run(self, begin: int, end: int, max_bytes: int, max_count: int) -> Run:
        """Return the first retained versions with serial numbers in `[begin, end)`."""
        batch = self.batch_of(begin)
        serial = begin
        stop = min(end, begin + max_count, batch.first + len(batch.versions))
        low, high = begin - batch.first, stop - batch.first
        whole = batch.versions[low:high]
        if begin < stop and all(whole) and sum(map(len, whole)) <= max_bytes:
            return Run(list(range(begin, stop)), batch.sub_revisions[low:high], whole, stop)
        serials = []
        sub_revisions = []
        versions = []
        while serial < stop and max_bytes > 0:
            version = batch.versions[serial - batch.first]
            if version:
                serials.append(serial)
                sub_revisions.append(batch.sub_revisions[serial - batch.first])
                versions.append(version)
                max_bytes -= len(version)
            serial += 1
        return Run(serials, sub_revisions, versions, serial)
