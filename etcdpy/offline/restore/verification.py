"""Checks a continuous backup: every object, the chain of segments, and the states they lead to.

Each range is replayed in a temporary directory, from one checkpoint to the next, which must then
hold the same state. That tests every checkpoint and every restorable moment, while a chunk that
several checkpoints share is downloaded once.
"""

import hashlib
import re
import threading
from collections.abc import Callable
from contextlib import closing
from functools import partial
from itertools import pairwise
from tempfile import TemporaryDirectory
from typing import Final, NamedTuple

from etcdpy.backup import objects
from etcdpy.backup.archive import Archive, KeyMismatchError
from etcdpy.backup.catalog import Catalog, Range
from etcdpy.backup.envelope import Key
from etcdpy.backup.objects import CheckpointInfo, Segment, SegmentInfo
from etcdpy.backup.opening import open_target
from etcdpy.backup.target import Target
from etcdpy.base.errors import ConfigError
from etcdpy.base.levels import LATEST
from etcdpy.mvcc.engine.stubs import is_loaded, metadata_of
from etcdpy.mvcc.snapshot.rows import state_rows
from etcdpy.offline.progress import Progress
from etcdpy.offline.restore.checkpoints import CheckpointLoader, State
from etcdpy.offline.restore.choosing import Axis, Point
from etcdpy.offline.restore.downloads import OBJECT_ERRORS, download_ahead
from etcdpy.offline.restore.replaying import ReplayError, replay
from etcdpy.offline.restore.timelines import describe_gap, first_of, gaps_of, last_of, read_catalogs
from etcdpy.store.engine.directory import VersionDirectory
from etcdpy.store.files import OsFiles, fatal_on_os_error

_UNREADABLE: Final = (*OBJECT_ERRORS, KeyMismatchError)
_DIGEST: Final = re.compile(r"[0-9a-f]{64}")


class BackupVerdict(NamedTuple):
    """The result of a check. The backup is sound if there are no `problems`."""

    problems: list[str]
    warnings: list[str]
    object_count: int
    size_bytes: int


def verify_backup(url: str, key: Key | None, report: Callable[[str], None]) -> BackupVerdict:
    """Check all timelines at `url`. `report` gets a line for each replayed range.

    Raises: ConfigError if there is no backup or the key does not fit the newest timeline;
        FatalError if the target or the temporary directory fails.
    """
    target = open_target(url)
    catalogs = read_catalogs(Archive(target, key))
    problems, warnings, sizes = list[str](), list[str](), list[int]()
    newest = max(catalogs, key=lambda catalog: (catalog.last_time_ms, catalog.timeline))
    for catalog in sorted(catalogs, key=lambda catalog: catalog is not newest):
        check = _TimelineCheck(_Reader(target, key), catalog, report)
        if mismatch := check.find_key_mismatch():
            if catalog is newest:
                raise ConfigError(mismatch)
            warnings.append(f"timeline {catalog.timeline} was not checked: {mismatch}")
            continue
        check.run(is_newest=catalog is newest)
        problems += check.problems
        warnings += check.warnings
        sizes += check.sizes
    return BackupVerdict(problems, warnings, len(sizes), sum(sizes))


class _Reader(Archive):
    """Remembers which objects were intact, and the range of entries that each term has."""

    def __init__(self, target: Target, key: Key | None) -> None:
        super().__init__(target, key)
        self.intact: set[str] = set()
        self.term_firsts: dict[int, tuple[int, str]] = {}  # an index, and the segment that has it
        self.term_lasts: dict[int, tuple[int, str]] = {}
        self._lock = threading.Lock()

    def get_segment(self, info: SegmentInfo) -> Segment:
        segment = super().get_segment(info)
        firsts = {entry.term: entry.index for entry in reversed(segment.entries)}
        lasts = {entry.term: entry.index for entry in segment.entries}
        with self._lock:
            self.intact.add(info.name)
            for term, index in firsts.items():
                first, last = (index, info.name), (lasts[term], info.name)
                self.term_firsts[term] = min(first, self.term_firsts.get(term, first))
                self.term_lasts[term] = max(last, self.term_lasts.get(term, last))
        return segment

    def get_chunk(self, timeline: str, digest: str) -> bytes:
        content = super().get_chunk(timeline, digest)
        self.intact.add(objects.chunk_name(timeline, digest))
        return content


class _TimelineCheck:
    """The check of one timeline. `sizes` has the size of each of its objects."""

    def __init__(self, reader: _Reader, catalog: Catalog, report: Callable[[str], None]) -> None:
        self.problems: list[str] = []
        self.warnings: list[str] = []
        self.sizes: list[int] = []
        self._reader = reader
        self._catalog = catalog
        self._report = report
        self._url = reader.target.url
        #: The problems that a replay met, each with the log index of the checkpoint that it needed.
        self._found: list[tuple[int, str]] = []

    def find_key_mismatch(self) -> str:
        """Return why the key does not fit the newest intact checkpoint, or "" if it does."""
        for info in reversed(self._catalog.checkpoints):
            try:
                self._reader.get_checkpoint(info)
            except KeyMismatchError as error:
                return str(error)
            except OBJECT_ERRORS:
                continue
            break
        return ""

    def run(self, *, is_newest: bool) -> None:
        """Fill `problems` and `warnings`."""
        catalog = self._catalog
        with fatal_on_os_error("create", "a temporary directory"):
            temporary = TemporaryDirectory(prefix="etcdpy-verify-")
        with temporary as path, closing(VersionDirectory(OsFiles(), path)) as versions:
            loader = CheckpointLoader(self._reader, catalog.timeline, versions)
            for span in catalog.ranges():
                count = len(self._found)
                self._check_range(loader, span)
                result = "replayed" if len(self._found) == count else "FAILED"
                self._report(f"{catalog.timeline}: {first_of(span)} to {last_of(span)}: {result}")
        unreadable = self._read_other_objects()
        self._keep_unexpired(unreadable)
        self._check_terms()
        # Nothing can repair the end of an older timeline, so it must not fail every later check.
        incomplete = self.problems if is_newest else self.warnings
        if not catalog.checkpoints:
            incomplete.append(f"{self._url}/{catalog.timeline} has no checkpoint")
        for gap in gaps_of(catalog):
            text = describe_gap(self._url, catalog.timeline, gap)
            (incomplete if gap.is_open else self.warnings).append(text)

    def _check_range(self, loader: CheckpointLoader, span: Range) -> None:
        ends = [info.log_index for info in span.checkpoints[1:]] + [span.last_index]
        expected = None
        for info, end in zip(span.checkpoints, ends, strict=True):
            expected = self._check_leg(loader, span, info, end, expected)

    def _check_leg(
        self,
        loader: CheckpointLoader,
        span: Range,
        info: CheckpointInfo,
        end: int,
        expected: dict[str, object] | None,
    ) -> dict[str, object] | None:
        """Compare a checkpoint with `expected`, replay up to `end`, and return the next summary."""

        def note(problem: str) -> None:
            self._found.append((info.log_index, problem))

        try:
            state = loader.load(info, checks_records=True)
            if expected is not None:
                found = _summary_of(state)
                if parts := [part for part in found if found[part] != expected[part]]:
                    note(
                        f"{self._url}/{info.name} and the log before it lead to different"
                        f" {', '.join(parts)}"
                    )
            if replay(self._reader, state, span.segments, Point(Axis.INDEX, end), note):
                return _summary_of(state)
        except (*_UNREADABLE, ReplayError) as error:
            note(str(error))
        return None

    def _read_other_objects(self) -> dict[str, str]:
        """Read the objects that no replay has read; return the errors by object name."""
        reader, timeline = self._reader, self._catalog.timeline
        reads: list[tuple[str, int, Callable[[], object]]] = [
            (info.name, info.size_bytes, partial(reader.get_segment, info))
            for info in self._catalog.segments
        ]
        for digest, listed in reader.list_chunks(timeline).items():
            if _DIGEST.fullmatch(digest):  # other programs may leave files here
                get = partial(reader.get_chunk, timeline, digest)
                reads.append((listed.name, listed.size_bytes, get))
        self.sizes = [size_bytes for _, size_bytes, _ in reads]
        checkpoints = reader.target.list_objects(f"{timeline}/{objects.CHECKPOINTS}")
        self.sizes += [listed.size_bytes for listed in checkpoints]
        reads = [read for read in reads if read[0] not in reader.intact]
        errors, progress = {}, Progress("reading the other objects", len(reads), "objects")
        with closing(download_ahead(reads, lambda read: read[2](), lambda read: read[1])) as done:
            for (name, _, _), download in done:
                try:
                    download.result()
                except _UNREADABLE as error:
                    errors[name] = str(error)
                progress.advance()
        return errors

    def _keep_unexpired(self, unreadable: dict[str, str]) -> None:
        """Record the problems, except those that retention has caused during the check."""
        if not self._found and not unreadable:
            return
        now = self._reader.read_catalog(self._catalog.timeline)
        oldest = now.checkpoints[0].log_index if now.checkpoints else 0
        problems = [problem for index, problem in self._found if index >= oldest]
        if len(problems) < len(self._found):
            self.warnings.append(f"the oldest part of {now.timeline} expired during the check")
        listed = {info.name for info in now.segments}
        listed.update(one.name for one in self._reader.list_chunks(now.timeline).values())
        known = "\n".join(problems)
        problems += [
            text for name, text in unreadable.items() if name in listed and name not in known
        ]
        self.problems += dict.fromkeys(problems)

    def _check_terms(self) -> None:
        """Check that terms never decrease, so that overlapping segments have the same entries."""
        firsts, lasts = self._reader.term_firsts, self._reader.term_lasts
        for older, newer in pairwise(sorted(firsts)):
            (last, older_name), (first, newer_name) = lasts[older], firsts[newer]
            if last >= first:
                self.problems.append(
                    f"{self._url}/{older_name} has entry {last} of term {older}, which contradicts"
                    f" entry {first} of term {newer} in {self._url}/{newer_name}"
                )


def _summary_of(state: State) -> dict[str, object]:
    """Return what two members have in common at the same log index, without reading the disk."""
    store, keys = state.store, hashlib.sha256()
    for part in store.live.parts():
        # A stub's serial number may differ between members.
        keys.update(b"".join(one if is_loaded(one) else metadata_of(one) for one in part))
    rows = sorted(repr(item) for _, items in state_rows(store, LATEST) for item in items)
    return {
        "revisions": (store.revision, store.compacted),
        "v3 keys": keys.digest(),
        "leases, users or alarms": hashlib.sha256("\n".join(rows).encode()).digest(),
        "v2 keys": state.tree.digest(),
    }
