"""The location of each version in one version file, and which of them are dead."""

import zlib
from array import array
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from etcdpy.mvcc.engine.batch import (
    BLOCK_HEADER,
    CHECKSUM_BYTES,
    BlockTable,
    EncodedBatch,
    checksum_function,
    decode_record,
    decode_records,
)
from etcdpy.mvcc.engine.damage import Record, Recover, damaged_record
from etcdpy.mvcc.engine.reader import Reader

#: No batch is appended to a file of this size. It is also the most that one rewrite copies.
FILE_BYTES: Final = 64 * 1024 * 1024
#: Compressing this many dead marks takes less than a millisecond.
_PACK_VERSIONS: Final = 32 * 1024

VERSIONS_SUFFIX: Final = ".versions"
INDEX_SUFFIX: Final = ".index"
COMPACTED_DAMAGE: Final = "a compacted record has a wrong checksum"


class FileState(NamedTuple):
    """A version file at one moment, as a snapshot's manifest lists it.

    The file may have grown since. `fingerprint` is the CRC-32 of its first block's header, which
    distinguishes it from another file with the same number. `dead` is compressed, with one byte for
    each version up to the last dead one.
    """

    number: int
    version_count: int
    fingerprint: int
    dead: bytes

    def dead_marks(self) -> bytearray:
        """Return one byte per version, 1 if it is dead. Raises: ValueError."""
        try:
            marks = zlib.decompressobj().decompress(self.dead, self.version_count)
        except zlib.error as error:
            raise ValueError(f"invalid dead marks for file {self.number}: {error}") from error
        return bytearray(marks.ljust(self.version_count, b"\0"))


class Run(NamedTuple):
    """Retained versions in order, as parallel lists. `next_serial` starts the next run."""

    serials: list[int]
    sub_revisions: list[int]
    versions: list[bytes]
    next_serial: int


class SizeRun(NamedTuple):
    """Like `Run`, but with only the sizes of the versions."""

    serials: list[int]
    sizes: list[int]
    next_serial: int


def versions_name(number: int) -> str:
    """Return the name of the part of a version file that holds the records."""
    return f"{number:016x}{VERSIONS_SUFFIX}"


def index_name(number: int) -> str:
    """Return the name of the part of a version file that holds the index blocks."""
    return f"{number:016x}{INDEX_SUFFIX}"


class VersionFile:
    """The table of one version file. A *position* counts the file's versions from 0.

    `size_bytes` and `index_bytes` are the lengths of its two parts. A sealed file must not grow.
    """

    __slots__ = (
        "_consecutive_count",
        "_dead",
        "_is_crc32c",
        "_name",
        "_offsets",
        "_packed_dead",
        "_packing",
        "_serials",
        "_sub_revisions",
        "damage",
        "dead_bytes",
        "end",
        "fingerprint",
        "first",
        "hold",
        "index_bytes",
        "is_sealed",
        "number",
        "size_bytes",
    )

    def __init__(self, number: int) -> None:
        self.number = number
        self.first = self.end = 0  # its serial numbers are in `[first, end)`
        self.size_bytes = self.index_bytes = self.dead_bytes = self.fingerprint = 0
        self.is_sealed = False
        self.damage = ""  # describes damage that a rewrite would remove
        self.hold: object = None  # for the engine's owner, to keep the file on disk
        self._name = versions_name(number)
        self._is_crc32c = False
        self._offsets = array("I", [0])
        # This many versions at the start of the file have serial numbers without gaps.
        self._consecutive_count = 0
        self._serials = array("q")  # the serial numbers of the remaining versions
        self._sub_revisions: array[int] | None = None  # None while all are 0
        self._dead = bytearray()
        self._packed_dead: bytes | None = b""  # None once `_dead` has changed
        self._packing: Iterator[bytes | None] | None = None  # the compression in progress

    def __len__(self) -> int:
        return len(self._dead)

    @property
    def is_full(self) -> bool:
        """Whether further batches must go to another file."""
        return self.is_sealed or self.size_bytes >= FILE_BYTES

    @property
    def retained_bytes(self) -> int:
        """The size of the records that are not dead."""
        return self.size_bytes - self.dead_bytes

    def add_written(self, encoded: EncodedBatch) -> None:
        """Record a batch that was written at `size_bytes` and `index_bytes`."""
        if not self._dead:
            self.fingerprint = zlib.crc32(encoded.block[: BLOCK_HEADER.size])
        self.add_table(encoded.table)
        self.index_bytes += len(encoded.block)

    def add_table(self, table: BlockTable) -> None:
        """Record the versions of the next index block."""
        serials = table.serials
        count = len(self._dead)
        if not count:
            self.first = self.end = serials[0]
            self._is_crc32c = table.is_crc32c
        has_gap = serials[-1] - self.end + 1 != len(serials)
        if self._serials or has_gap:
            self._serials.extend(serials)
        else:
            self._consecutive_count += len(serials)
        if self._sub_revisions is None and any(table.sub_revisions):
            self._sub_revisions = array("I", [0]) * count
        if self._sub_revisions is not None:
            self._sub_revisions.fromlist(table.sub_revisions)
        offset = self.size_bytes
        offsets = []
        for size in table.sizes:
            offset += CHECKSUM_BYTES + size
            offsets.append(offset)
        self._offsets.fromlist(offsets)
        self._dead += bytes(len(serials))
        self.size_bytes = offset
        self.end = serials[-1] + 1

    def position_of(self, serial: int) -> int:
        """Return the number of versions in the file that come before `serial`."""
        if serial - self.first < self._consecutive_count:
            return max(0, serial - self.first)
        return self._consecutive_count + bisect_left(self._serials, serial)

    def serial_at(self, position: int) -> int:
        """Return the serial number of the version at a position."""
        if position < self._consecutive_count:
            return self.first + position
        return self._serials[position - self._consecutive_count]

    def serials_at(self, begin: int, end: int) -> list[int]:
        """Return the serial numbers of the versions at the positions `[begin, end)`."""
        count = self._consecutive_count
        serials = list(range(self.first + begin, self.first + min(end, count)))
        serials += self._serials[max(0, begin - count) : max(0, end - count)]
        return serials

    def sub_revision_at(self, position: int) -> int:
        """Return the sub-revision of the version at a position."""
        return 0 if self._sub_revisions is None else self._sub_revisions[position]

    def dead_marks_at(self, begin: int, end: int) -> bytearray:
        """Return one byte for each of the positions `[begin, end)`, 1 if its version is dead."""
        return self._dead[begin:end]

    def find(self, serial: int) -> int:
        """Return the position of a version, or -1 if it is dead or not in the file."""
        position = serial - self.first
        if 0 <= position < self._consecutive_count:
            return -1 if self._dead[position] else position
        if not self.first <= serial < self.end:
            return -1
        position = self.position_of(serial)
        return position if self.serial_at(position) == serial and not self._dead[position] else -1

    def size_at(self, position: int) -> int:
        """Return the size of the version at a position."""
        return self._offsets[position + 1] - self._offsets[position] - CHECKSUM_BYTES

    def discard_at(self, position: int) -> int:
        """Mark a retained version as dead, and return its size."""
        record_bytes = self._offsets[position + 1] - self._offsets[position]
        self._dead[position] = 1
        self._packed_dead = self._packing = None
        self.dead_bytes += record_bytes
        return record_bytes - CHECKSUM_BYTES

    def state(self, end: int) -> FileState:
        """Return the file's current state, limited to the versions before the serial `end`."""
        while self.pack_dead_marks():
            pass
        assert self._packed_dead is not None
        return FileState(self.number, self.position_of(end), self.fingerprint, self._packed_dead)

    def pack_dead_marks(self) -> bool:
        """Compress some dead marks for `state`; return False if all were compressed already."""
        if self._packed_dead is not None:
            return False
        if self._packing is None:
            self._packing = _compress(self._dead.rstrip(b"\0"))
        self._packed_dead = next(self._packing)
        if self._packed_dead is not None:
            self._packing = None
        return True

    def restore(self, state: FileState) -> int:
        """Adopt a state once all its tables are added; return the number of retained versions.

        The file is sealed, because the disk may hold more of it. Raises: ValueError.
        """
        self.fingerprint = state.fingerprint
        self.is_sealed = True
        self._dead = state.dead_marks()
        self._packed_dead = state.dead
        # Add up the sizes of each stretch `[begin, end)` of dead versions.
        end = 0
        while (begin := self._dead.find(1, end)) >= 0:
            end = self._dead.find(0, begin)
            end = len(self._dead) if end < 0 else end
            self.dead_bytes += self._offsets[end] - self._offsets[begin]
        return self._dead.count(0)

    def check_end(self, reader: Reader) -> None:
        """Read the last record, which reveals a truncated file. Raises: the reader's errors."""
        record = self.record_at(len(self) - 1)
        data = reader.read(self._name, record.offset, record.size)
        if len(data) < record.size:
            raise reader.report_damage(self._name, damaged_record(record.offset))
        # Damage to a retained record is dealt with when it is read, as for any other record.
        stored = bytes(data[CHECKSUM_BYTES:])
        if self._dead[-1] != 0 and data != record.encode(stored):
            self.damage = COMPACTED_DAMAGE

    def record_at(self, position: int) -> Record:
        """Return the location of the version at a position."""
        offset = self._offsets[position]
        size = self._offsets[position + 1] - offset
        return Record(self.number, offset, size, self.serial_at(position), self._is_crc32c)

    def read_at(self, reader: Reader, position: int, recover: Recover | None = None) -> bytes:
        """Read and verify one version. Raises: CacheMissError, or the reader's errors."""
        offset = self._offsets[position]
        data = reader.read(self._name, offset, self._offsets[position + 1] - offset)
        return self._decode(data, offset, position, reader, recover)

    def _decode(
        self,
        data: bytes | bytearray,
        base: int,
        position: int,
        reader: Reader,
        recover: Recover | None,
    ) -> bytes:
        """Return a verified version from `data`, which was read at the offset `base`."""
        begin = self._offsets[position] - base
        end = self._offsets[position + 1] - base
        checksum = checksum_function(self._is_crc32c)
        version = decode_record(data, begin, end, self.serial_at(position), checksum)
        if version is not None:
            return version
        if recover is None:
            raise reader.report_damage(self._name, damaged_record(base + begin))
        return recover(self.record_at(position))

    def list_sizes(self, begin: int, end: int, max_count: int) -> SizeRun:
        """Return the sizes of the first retained versions with serial numbers in `[begin, end)`."""
        offsets = self._offsets
        low = self.position_of(begin)
        high = min(self.position_of(end), low + max_count)
        next_serial = self.serial_at(high - 1) + 1 if low < high else min(end, self.end)
        run = SizeRun([], [], next_serial)
        for position in range(low, high):
            if not self._dead[position]:
                run.serials.append(self.serial_at(position))
                run.sizes.append(offsets[position + 1] - offsets[position] - CHECKSUM_BYTES)
        return run

    def read_run(
        self, reader: Reader, begin: int, end: int, limits: tuple[int, int], recover: Recover | None
    ) -> Run:
        """Read the first retained versions with serial numbers in `[begin, end)`, in one read.

        `limits` is the maximum number of bytes and the maximum number of versions.
        Raises: CacheMissError, or the errors of `reader` and `recover`.
        """
        max_bytes, max_count = limits
        offsets = self._offsets
        dead = self._dead
        stop = self.position_of(end)
        low = dead.find(0, self.position_of(begin), stop)
        if low < 0:
            return Run([], [], [], min(end, self.end))
        base = offsets[low]
        high = bisect_left(offsets, base + max_bytes, low + 1, min(stop, low + max_count))
        high = dead.rfind(0, low, high) + 1  # leaves out the dead versions at the end
        data = reader.read(self._name, base, offsets[high] - base)
        sizes = [offsets[at + 1] - offsets[at] - CHECKSUM_BYTES for at in range(low, high)]
        retained: Sequence[int] = range(low, high)
        if high <= self._consecutive_count and dead.count(0, low, high) == high - low:
            serials = list(range(self.first + low, self.first + high))
        else:
            retained = [at for at in retained if not dead[at]]
            serials = [self.serial_at(at) for at in retained]
        checksum = checksum_function(self._is_crc32c)
        versions = decode_records(data, sizes, dead[low:high], serials, checksum)
        if versions is None:
            versions = [self._decode(data, base, at, reader, recover) for at in retained]
        numbers = self._sub_revisions
        sub_revisions = [0] * len(serials) if numbers is None else [numbers[at] for at in retained]
        return Run(serials, sub_revisions, versions, serials[-1] + 1)


def _compress(marks: bytearray) -> Iterator[bytes | None]:
    """Yield None after each step, and finally the compressed marks."""
    compressor = zlib.compressobj(1)
    packed = b""
    for begin in range(0, len(marks), _PACK_VERSIONS):
        if begin:
            yield None
        packed += compressor.compress(marks[begin : begin + _PACK_VERSIONS])
    yield packed + compressor.flush()
