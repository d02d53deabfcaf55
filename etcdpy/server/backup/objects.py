"""The names and contents of a backup's objects. This is a stored format; see `envelope.VERSION`.

    TIMELINE/log/FIRST-LAST-REVISION-TIME-DIGEST      a segment of the Raft log
    TIMELINE/checkpoints/INDEX-REVISION-TIME-DIGEST   the list of a checkpoint's files and chunks
    TIMELINE/chunks/INDEX-DIGEST                      a part of one of those files

Every name ends with a digest of the content, so no object is ever replaced by a different one. The
names sort by log index, and are all that `catalog` needs. Times are Unix milliseconds. Segments and
checkpoints are msgpack arrays, to which newer releases may append fields. A chunk's INDEX is that
of the first checkpoint that lists it, so the name of an expired chunk is never used again.
"""

import re
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

import msgpack

from etcdpy.base.go.gotext import go_value
from etcdpy.base.go.os_errors import describe_error
from etcdpy.consensus.messages import Entry, EntryKind, make_entries
from etcdpy.store.wal.record import DECODE_ERRORS

LOG: Final = "log"
CHECKPOINTS: Final = "checkpoints"
CHUNKS: Final = "chunks"
#: Files are cut at multiples of this size, so a file that grows keeps its full chunks.
CHUNK_BYTES: Final = 4 << 20

_TIMELINE: Final = re.compile(r"[0-9]{8}T[0-9]{6}Z-[0-9a-f]{8}")
_NUMBER: Final = r"([0-9]{1,20})-"
_SEGMENT_NAME: Final = re.compile(rf"[^/]+/{LOG}/{_NUMBER * 4}[0-9a-f]{{16}}")
_CHECKPOINT_NAME: Final = re.compile(rf"[^/]+/{CHECKPOINTS}/{_NUMBER * 3}[0-9a-f]{{16}}")
_CHUNK_ID: Final = re.compile(r"(?:([0-9]{1,20})-)?[0-9a-f]{64}")
_VERSION_FILE: Final = re.compile(r"[0-9a-f]{16}\.(?:versions|index)")
_ENTRY_KINDS: Final = frozenset(map(int, EntryKind))


def new_timeline_id(time_ms: int, random_bytes: bytes) -> str:
    """Return an ID such as `20260131T120000Z-1a2b3c4d`, given four random bytes."""
    return f"{datetime.fromtimestamp(time_ms // 1000, UTC):%Y%m%dT%H%M%SZ}-{random_bytes.hex()}"


def is_timeline_id(text: str) -> bool:
    """Return whether `text` has the form of a timeline's ID."""
    return _TIMELINE.fullmatch(text) is not None


def begin_ms_of(timeline: str) -> int:
    """Return the time in a timeline's ID, which is rounded down to a second, or 0."""
    try:
        return 1000 * int(datetime.fromisoformat(timeline.partition("-")[0]).timestamp())
    except ValueError:
        return 0


# Segments


class Segment(NamedTuple):
    """Consecutive applied entries.

    Each mark is a time and an index: all entries up to that index were applied by that time. Marks
    ascend, and the last one has the last entry's index. The v3 store has reached at least
    `revision` after the last entry.
    """

    revision: int
    marks: Sequence[tuple[int, int]]
    entries: Sequence[Entry]

    def encode(self) -> bytes:
        """Return the object's content."""
        packed: bytes = msgpack.packb(tuple(self))
        return packed

    def name(self, timeline: str, digest: str) -> str:
        """Return the object's name, given the digest of its content."""
        first = self.entries[0].index
        (time_ms, last) = self.marks[-1]
        return f"{timeline}/{LOG}/{first:020d}-{last}-{self.revision}-{time_ms}-{digest[:16]}"


class SegmentInfo(NamedTuple):
    """What a listing tells about a segment. `revision` and `time_ms` belong to its end."""

    first: int
    last: int
    revision: int
    time_ms: int
    name: str
    size_bytes: int


def read_segment_name(name: str, size_bytes: int) -> SegmentInfo | None:
    """Return what a name says, or None if it is not a segment's."""
    match = _SEGMENT_NAME.fullmatch(name)
    if match is None:
        return None
    first, last, revision, time_ms = map(int, match.groups())
    return SegmentInfo(first, last, revision, time_ms, name, size_bytes) if first <= last else None


def segments_from(timeline: str, index: int) -> str:
    """Return the `after` argument that lists the segments which begin at `index` or later."""
    return f"{timeline}/{LOG}/{index:020d}"


def decode_segment(content: bytes, info: SegmentInfo) -> Segment:
    """Decode a segment, and check it against its name. Raises: ValueError."""
    revision, marks, rows = _unpack(content, (int, tuple, tuple))
    for index, row in enumerate(rows, info.first):
        if not _has_types(row, (int, int, int, bytes)):
            raise ValueError(f"entry {index} is malformed")
        _term, stored_index, kind, _data = row
        if kind not in _ENTRY_KINDS:
            raise ValueError(f"entry {index} is malformed")
        if stored_index != index:
            raise ValueError(f"entry {stored_index} is in the place of entry {index}")
    if len(rows) != info.last - info.first + 1:
        raise ValueError(f"it ends at entry {info.first + len(rows) - 1}, not at {info.last}")
    if not all(_has_types(mark, (int, int)) for mark in marks) or list(marks) != sorted(marks):
        raise ValueError("its time marks are malformed")
    if not marks or marks[-1] != (info.time_ms, info.last) or revision != info.revision:
        raise ValueError("its time or revision differs from that in its name")
    return Segment(revision, marks, make_entries(rows))


# Checkpoints


class StoredFile(NamedTuple):
    """The first `size_bytes` of a member's file, as the IDs of their chunks."""

    name: str
    size_bytes: int
    chunks: Sequence[str]


class Checkpoint(NamedTuple):
    """A member's snapshot at a log index, and both parts of the version files that it names.

    The entry at `log_index` was applied by `time_ms`. `store_id` is needed to read the snapshot.
    """

    log_index: int
    revision: int
    time_ms: int
    store_id: bytes
    snapshot: StoredFile
    versions: Sequence[StoredFile]

    def encode(self) -> bytes:
        """Return the object's content."""
        packed: bytes = msgpack.packb(tuple(self))
        return packed

    def name(self, timeline: str, digest: str) -> str:
        """Return the object's name, given the digest of its content."""
        fields = f"{self.log_index:020d}-{self.revision}-{self.time_ms}-{digest[:16]}"
        return f"{timeline}/{CHECKPOINTS}/{fields}"

    @property
    def files(self) -> list[StoredFile]:
        """The snapshot and the version files."""
        return [self.snapshot, *self.versions]

    @property
    def chunks(self) -> set[str]:
        """The IDs of the chunks of all files."""
        return {chunk for file in self.files for chunk in file.chunks}


class CheckpointInfo(NamedTuple):
    """What a listing tells about a checkpoint."""

    log_index: int
    revision: int
    time_ms: int
    name: str


def read_checkpoint_name(name: str) -> CheckpointInfo | None:
    """Return what a name says, or None if it is not a checkpoint's."""
    match = _CHECKPOINT_NAME.fullmatch(name)
    if match is None:
        return None
    index, revision, time_ms = map(int, match.groups())
    return CheckpointInfo(index, revision, time_ms, name)


def chunk_id(log_index: int, digest: str) -> str:
    """Return the ID of a chunk that is uploaded for the checkpoint at `log_index`."""
    return f"{log_index}-{digest}"


def digest_in(chunk: str) -> str:
    """Return the digest in a chunk's ID."""
    return chunk.rpartition("-")[2]


def index_in(chunk: str) -> int:
    """Return the log index in a chunk's ID, or 0 if it has none or is not an ID."""
    match = _CHUNK_ID.fullmatch(chunk)
    return int(match[1] or 0) if match else 0


def chunk_name(timeline: str, chunk: str) -> str:
    """Return a chunk's name, given its ID."""
    return f"{timeline}/{CHUNKS}/{chunk}"


def decode_checkpoint(content: bytes, info: CheckpointInfo) -> Checkpoint:
    """Decode a checkpoint, and check it against its name. Raises: ValueError."""
    fields = _unpack(content, (int, int, int, bytes, tuple, tuple))
    index, revision, time_ms, store_id, snapshot, rows = fields
    if (index, revision, time_ms) != (info.log_index, info.revision, info.time_ms):
        raise ValueError("its index, revision or time differs from that in its name")
    versions = [_stored_file(row) for row in rows]
    for file in versions:
        if not _VERSION_FILE.fullmatch(file.name):  # a restore creates a file of this name
            raise ValueError(f"{go_value(file.name)} is not the name of a version file")
    return Checkpoint(index, revision, time_ms, store_id, _stored_file(snapshot), versions)


def _stored_file(row: Any) -> StoredFile:
    if not _has_types(row, (str, int, tuple)):
        raise ValueError("the description of a file is malformed")
    file = StoredFile(*row)
    chunk_count = (file.size_bytes + CHUNK_BYTES - 1) // CHUNK_BYTES
    has_valid_ids = all(type(chunk) is str and _CHUNK_ID.fullmatch(chunk) for chunk in file.chunks)
    if len(file.chunks) != chunk_count or not has_valid_ids:
        raise ValueError(f"the list of the chunks of {go_value(file.name)} is malformed")
    return file


def _unpack(content: bytes, types: tuple[type, ...]) -> tuple[Any, ...]:
    try:
        fields = msgpack.unpackb(content, use_list=False)
    except DECODE_ERRORS as error:
        raise ValueError(f"its content cannot be decoded: {describe_error(error)}") from error
    if type(fields) is not tuple or not _has_types(fields[: len(types)], types):
        raise ValueError("its content does not have the expected fields")
    return fields[: len(types)]


def _has_types(row: Any, types: tuple[type, ...]) -> bool:
    return type(row) is tuple and tuple(map(type, row)) == types
