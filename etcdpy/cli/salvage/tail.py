"""Takes from the version files the revisions that the log has lost, and finds where it resumes.

A version is written only after its entry was committed, so every intact version is true, even in a
file that no snapshot names. Files do not say which log entry made a revision, however.
"""

from collections.abc import Iterable
from os.path import join
from typing import NamedTuple

from etcdpy.cli.salvage.log import Gap
from etcdpy.cli.salvage.records import read_records
from etcdpy.cli.salvage.source import Source
from etcdpy.cli.salvage.versions import Found, Newest, Values, found_in_file, keep_newest
from etcdpy.mvcc.command import Command
from etcdpy.mvcc.encoded_kv import decode_kv, is_tombstone
from etcdpy.mvcc.engine.core import FIRST_SERIAL
from etcdpy.mvcc.engine.version_file import versions_name
from etcdpy.mvcc.lease.requests import LeaseRevoke
from etcdpy.pb.base import V3Request
from etcdpy.pb.requests import DeleteRangeRequest, PutRequest
from etcdpy.pb.txn import TxnRequest
from etcdpy.store.engine.directory import VersionDirectory

Write = PutRequest | DeleteRangeRequest | LeaseRevoke


class Step(NamedTuple):
    """A log entry for the v3 store."""

    index: int  # type: ignore[assignment]  # hides tuple.index, which is never used
    term: int
    command: Command


def writes_of(request: V3Request | None) -> list[Write]:
    """Return the operations of a request that can change keys, in all of its branches."""
    if isinstance(request, TxnRequest):
        return [write for part in (*request.success, *request.failure) for write in writes_of(part)]
    return [request] if isinstance(request, Write) else []


class _Run(NamedTuple):
    """Versions with consecutive serial numbers. All revisions after `after` are complete in it."""

    first_serial: int
    last_serial: int
    after: int
    last_revision: int


class Tail:
    """The versions after revision `floor`, up to `revision`.

    Those of `revision` itself are in `last`, because a file can end in the middle of a revision.
    No version is missing between revision `complete_after` and `revision`.
    """

    def __init__(self, source: Source, floor: int) -> None:
        self.revision = floor
        self.newest: Newest = {}
        self.last: Newest = {}
        self.has_tombstones = False
        self._floor = floor
        self._runs: list[_Run] = []
        numbers = sorted(VersionDirectory(source.files, source.versions_path).list_numbers())
        progress = source.report.progress("searching version files", len(numbers), "files")
        for number in numbers:
            self._read_file(source, number)
            progress.advance()
        self.complete_after = self._find_complete()

    def add(self, found: Found) -> None:
        """Add a version."""
        if found.revision > self.revision:
            self.include_last()
            self.revision = found.revision
        keep_newest(self.last if found.revision == self.revision else self.newest, found)
        self.has_tombstones = self.has_tombstones or is_tombstone(found.entry)

    def include_last(self) -> None:
        """Move the versions of the last revision to the others."""
        for version in self.last.values():
            keep_newest(self.newest, version)
        self.last = {}

    def _read_file(self, source: Source, number: int) -> None:
        path = join(source.versions_path, versions_name(number))
        run = None
        for record in read_records(source, number, None):
            if not record.entry:
                continue
            version = found_in_file(path, record)
            serial = record.serial
            if run is not None and serial == run.last_serial + 1:
                self._runs.pop()
                run = _Run(run.first_serial, serial, run.after, version.revision)
            else:
                is_first = record.sub_revision == 0 or serial == FIRST_SERIAL
                # A run that begins in the middle of a revision does not have all of it.
                after = version.revision - 1 if is_first else version.revision
                run = _Run(serial, serial, after, version.revision)
            self._runs.append(run)
            if version.revision > self._floor:
                self.add(version)

    def _find_complete(self) -> int:
        after = self.revision
        serial = None
        for run in sorted(self._runs, key=lambda run: (run.last_revision, run.last_serial))[::-1]:
            if run.last_revision < after or (serial is not None and run.last_serial < serial - 1):
                break
            after = min(after, run.after)
            serial = min(serial or run.first_serial, run.first_serial)
        return after


class Alignment(NamedTuple):
    """Where a tail's last revision was made: by the entry at `index`, or in the gap from there on.

    If not `is_certain`, that is only likely, and it may have been at any index from `earliest` on.
    """

    index: int  # type: ignore[assignment]  # hides tuple.index, which is never used
    earliest: int
    is_in_gap: bool
    is_certain: bool


def align(
    tail: Tail, values: Values, steps: Iterable[Step | Gap], revision_count: int
) -> Alignment | None:
    """Search `steps` for the source of a tail's last revision, their `revision_count`th.

    An entry makes at most one revision, which rules out the first entries.
    """
    # Prefer a put to a deletion, because its value identifies the entry.
    sample = min(tail.last.values(), key=lambda version: is_tombstone(version.entry))
    version = decode_kv(values.read(sample))
    only_deletes = is_tombstone(sample.entry)
    left: float = revision_count
    earliest = 0
    # Up to two indexes of each kind, from the most likely kind to the least.
    writers: list[int] = []
    gaps: list[int] = []
    revokes: list[int] = []
    for step in steps:
        if isinstance(step, Gap):
            if left <= step.size:
                earliest = earliest or step.first
                gaps = [*gaps[:1], step.first]
            left -= step.size
        elif writes := writes_of(step.command.request):
            left -= 1
            if left <= 0:
                earliest = earliest or step.index
                if any(_can_make(write, version.key, version.value, sample) for write in writes):
                    writers = [*writers[:1], step.index]
                elif isinstance(writes[0], LeaseRevoke) and only_deletes:
                    revokes = [*revokes[:1], step.index]
    candidates = writers + gaps + revokes
    if not candidates:
        return None
    likeliest = candidates[0]
    return Alignment(
        likeliest, earliest, is_in_gap=likeliest in gaps, is_certain=len(candidates) == 1
    )


def _can_make(write: Write, key: bytes, value: bytes, found: Found) -> bool:
    if isinstance(write, PutRequest):
        is_same = found.is_damaged or write.ignore_value or write.value == value
        return write.key == key and is_same and not is_tombstone(found.entry)
    is_deletion = isinstance(write, DeleteRangeRequest) and key in write.interval
    return is_deletion and is_tombstone(found.entry)
