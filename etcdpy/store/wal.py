"""The write-ahead log: append a batch, durable on return; cut to a new segment; purge old ones.

Rules for changing this file:

- One append is one frame, one write, one fdatasync.  The next frame is not begun before.  Who does
  the fdatasync is the caller's choice: `append` waits for it; between `begin` and `end_begun`
  it goes on beside.
- A write or fsync that failed is never tried again: what the system then holds in memory and what
  is on the disk are not known to be the same, and a second fsync that succeeds says nothing of
  pages that the first one dropped.  The log refuses everything from then on; the process must end,
  and the next start reads back what there is and makes the last frame durable by writing it anew.
- Frames are written over zeros, which are there by the quarter of a megabyte: a file that neither
  grows nor needs new blocks is made durable in two thirds of the time.  Nothing but zeros may
  follow the last frame when the next one is begun.
- A new segment is complete under its name, and its name durable, before a frame goes into it.

What an append costs beside its fdatasync, with entries of 350 bytes on a 2-core machine: 6 µs for a
frame of one entry, 30 µs for one of 64, 120 µs for one of 256; about half of it is the copy into
the system's memory.

Which segments `purge` removes: the oldest, while there are more than `--max-wals`, and only such as
the newest snapshot does not need.  That snapshot has been read back, and normally the segments
that are kept reach back to the one before it too; that an older snapshot can replace a rotten one
is not promised beyond that, as in etcd, so that disk use stays what the operator asked for.
"""

from collections.abc import Sequence
from dataclasses import dataclass

import msgpack

from etcdpy.base.errors import FatalError
from etcdpy.base.os_errors import reason_of
from etcdpy.consensus.messages import EntryTuple
from etcdpy.store.files import Files, attempt, parent
from etcdpy.store.record import (
    BATCH,
    INSTALL,
    SALT_BYTES,
    HardStateTuple,
    Link,
    SegmentHead,
    encode_frame,
)
from etcdpy.store.replay import LogEnd
from etcdpy.store.segments import FrameLocation, OpenSegment, Scan, Segment, create_segment

_CLOSED = "the write-ahead log is closed"


@dataclass(frozen=True, slots=True)
class Limits:
    """How large segments get, and how much is kept."""

    segment_bytes: int = 64_000_000  # one that has reached this is followed by another, as in etcd
    ahead_bytes: int = 256 * 1024  # zeros behind a frame that does not fit before the file's end
    wals_max: int = 5  # --max-wals, 0 keeps all
    snapshots_max: int = 5  # --max-snapshots, 0 keeps all
    # Of entries that are applied as many stay in memory as fit: twice what may be on its way to a
    # member, so that one in step is never sent what has to be read.
    memory_bytes: int = 32 << 20


class Wal:
    """The log's files, open for appending.  One call at a time; most of them block.

    Invariant: `end` describes what is durable, and nothing more.
    """

    def __init__(
        self, files: Files, older: list[Segment], current: OpenSegment, end: LogEnd, limits: Limits
    ) -> None:
        self.end = end
        self.segments = older  # ascending, the last one is `_current`
        self._files = files
        self._directory = parent(current.segment.path)
        self._limits = limits
        self._packer = msgpack.Packer()
        self._failure = ""
        self._frame_bytes = 0  # of the last one
        self._begun: tuple[HardStateTuple | None, Sequence[EntryTuple]] | None = None
        self._use(current)

    @classmethod
    def create(
        cls, files: Files, directory: str, store_id: bytes, metadata: bytes, limits: Limits
    ) -> "Wal":
        """Begin a new log in an empty directory.  Raises: FatalError if the disk refused."""
        with attempt("create a write-ahead log in", directory):
            salt = files.random_bytes(SALT_BYTES)
            head = SegmentHead(1, salt, store_id, metadata, Link(0, 0, 0), 0, 0, (0, 0, 0))
            current = create_segment(files, directory, head)
        return cls(files, [], current, LogEnd(0, 0, (0, 0, 0)), limits)

    @classmethod
    def resume(cls, files: Files, directory: str, scan: Scan, end: LogEnd, limits: Limits) -> "Wal":
        """Go on with a log that was read back: cut its torn end, and make the rest durable.

        What was read may be only in the system's memory: the process may have been killed before
        its fsync, or that fsync failed.  Hence the last frame is written again, byte for byte.

        Raises: FatalError if the disk refused.
        """
        segment, tail = scan.segments[-1], scan.tail
        with attempt("make durable", segment.path):
            for path in scan.leftovers:
                files.unlink(path)
            files.fsync_dir(directory)
            handle = files.open(segment.path)
            files.write(handle, tail.link.end - len(tail.last_frame), tail.last_frame)
            if tail.torn:
                files.truncate(handle, tail.link.end)
            files.fdatasync(handle)
        size = tail.link.end if tail.torn else tail.size
        current = OpenSegment(segment, handle, tail.link, size)
        return cls(files, scan.segments[:-1], current, end, limits)

    @property
    def last_location(self) -> FrameLocation:
        """Where the last frame is."""
        end = self._link.end
        return FrameLocation(
            self._current.path, self._current.head.salt, end - self._frame_bytes, end
        )

    def append(self, hard_state: HardStateTuple | None, entries: Sequence[EntryTuple]) -> None:
        """Write one frame and make it durable.  Entries may replace a tail that is not committed.

        Raises: FatalError if the disk refused, now or ever before, or if the batch breaks a rule
            that Raft never breaks (a gap, a committed entry replaced, a second vote, a term or
            a commit that cannot be); then nothing is written.
        """
        self._check(hard_state, entries)
        self._write(BATCH, self._packer.pack((hard_state, entries)))
        self.end.advance(hard_state, entries)

    def begin(self, hard_state: HardStateTuple | None, entries: Sequence[EntryTuple]) -> int | None:
        """Write what `append` would; return what is to be made durable before `end_begun`.

        None, and nothing written, where a new segment has to be made: that is for `append`.
        Raises: FatalError as `append`.
        """
        self._check(hard_state, entries)
        if self._link.end >= self._limits.segment_bytes:
            return None
        self._put(BATCH, self._packer.pack((hard_state, entries)))
        self._begun = hard_state, entries
        return self._handle

    def end_begun(self, error: OSError | None) -> None:
        """Take note of how making it durable ended.  Raises: FatalError if the disk refused."""
        assert self._begun is not None
        if error is not None:
            raise self._not_durable(error) from error
        self.end.advance(*self._begun)
        self._begun = None

    def install(self, hard_state: HardStateTuple, index: int, term: int) -> None:
        """Let the log begin anew after a snapshot from another member, durable on return.

        The snapshot's file must be durable already.  Raises: FatalError as `append`.
        """
        self._refuse_after_failure()
        violation = LogEnd(index, term, self.end.hard_state).find_violation(hard_state, ())
        if violation or index <= self.end.hard_state[2] or hard_state[2] != index:
            raise FatalError(
                f"will not let the log in {self._directory} begin anew after entry {index}: "
                f"{violation or f'entry {self.end.hard_state[2]} is committed'}"
            )
        self._write(INSTALL, self._packer.pack((hard_state, index, term)))
        self.end = LogEnd(index, term, hard_state)

    def purge(self, snapshot_index: int, segments_max: int) -> list[str]:
        """Remove the oldest segments beyond `segments_max` (0 keeps all) that a snapshot at
        `snapshot_index` does not need, and return their paths.

        Each removal is durable before the next, so that no crash leaves a hole.
        Raises: FatalError if the disk refused.
        """
        self._refuse_after_failure()
        removed: list[str] = []
        while 0 < segments_max < len(self.segments):
            if self.segments[1].head.last_index > snapshot_index:
                break
            path = self.segments[0].path
            try:
                self._files.unlink(path)
                self._files.fsync_dir(self._directory)
            except OSError as error:
                raise self._failed("remove", path, error) from error
            del self.segments[0]
            removed.append(path)
        return removed

    def close(self) -> None:
        """Close the file; the log refuses everything from then on."""
        if self._failure != _CLOSED:
            self._failure = _CLOSED
            self._files.close(self._handle)

    def _use(self, current: OpenSegment) -> None:
        self.segments.append(current.segment)
        self._current = current.segment
        self._handle = current.handle
        self._link = current.link
        self._size = current.size  # of the file, zeros behind the last frame

    def _check(self, hard_state: HardStateTuple | None, entries: Sequence[EntryTuple]) -> None:
        """Raises: FatalError where `append` would before it writes."""
        self._refuse_after_failure()
        assert self._begun is None
        violation = self.end.find_violation(hard_state, entries)
        if violation:
            raise FatalError(f"will not write to the log in {self._directory}: {violation}")

    def _write(self, kind: int, body: bytes) -> None:
        if self._link.end >= self._limits.segment_bytes:
            self._cut()
        self._put(kind, body)
        try:
            self._files.fdatasync(self._handle)
        except OSError as error:
            raise self._not_durable(error) from error

    def _put(self, kind: int, body: bytes) -> None:
        """Write one frame, not durable yet."""
        sequence, offset, _ = self._link
        frame, crc = encode_frame(self._current.head.salt, kind, offset, body)
        self._link = Link(sequence, offset + len(frame), crc)
        self._frame_bytes = len(frame)
        end = offset + len(frame)
        if end > self._size:
            frame += bytes(min(self._limits.ahead_bytes, max(0, self._limits.segment_bytes - end)))
            self._size = offset + len(frame)
        try:
            self._files.write(self._handle, offset, frame)
        except OSError as error:
            raise self._not_durable(error) from error

    def _cut(self) -> None:
        """Go on in a new segment."""
        head = self._current.head._replace(
            sequence=self._link.sequence + 1,
            salt=self._files.random_bytes(SALT_BYTES),
            previous=self._link,
            last_index=self.end.index,
            last_term=self.end.term,
            hard_state=self.end.hard_state,
        )
        try:
            current = create_segment(self._files, self._directory, head)
            self._files.close(self._handle)
        except OSError as error:
            raise self._failed("create a segment in", self._directory, error) from error
        self._use(current)

    def _refuse_after_failure(self) -> None:
        if self._failure:
            raise FatalError(self._failure)

    def _not_durable(self, error: OSError) -> FatalError:
        """Refuse everything from now on: the last frame did not reach the disk."""
        offset = self._link.end - self._frame_bytes
        action = f"write {self._frame_bytes} bytes at offset {offset} of"
        return self._failed(action, self._current.path, error)

    def _failed(self, action: str, path: str, error: OSError) -> FatalError:
        """Refuse everything from now on; return the error that says so."""
        self._failure = f"cannot {action} {path}: {reason_of(error)}"
        return FatalError(self._failure)
