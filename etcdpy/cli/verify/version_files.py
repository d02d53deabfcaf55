"""Verifies the version files, and finds out whether each damaged value has another copy."""

from collections.abc import Iterator, Sequence
from os.path import exists, join

from etcdpy.base.errors import FatalError
from etcdpy.base.progress import Progress
from etcdpy.cli.verify.checksums import IntactSnapshot
from etcdpy.cli.verify.report import Report
from etcdpy.mvcc.encoded_kv import key_of
from etcdpy.mvcc.engine.batch import CHECKSUM_BYTES
from etcdpy.mvcc.engine.damage import Remains, damaged_record
from etcdpy.mvcc.engine.rebuilding import read_index
from etcdpy.mvcc.engine.scanning import verify_index
from etcdpy.mvcc.engine.stubs import size_of
from etcdpy.mvcc.engine.version_file import FileState, index_name, versions_name
from etcdpy.server.engine.log_search import find_values
from etcdpy.store.engine.directory import VersionDirectory
from etcdpy.store.wal.segments import Segment


class VersionCheck:
    """The files of the snapshot in use and of its fallback. Call `check_indexes` first.

    A member removes the files of older snapshots, and ignores what was written after the newest.
    """

    def __init__(
        self, versions: VersionDirectory, snapshots: Sequence[IntactSnapshot], report: Report
    ) -> None:
        self.states: dict[int, FileState] = {}
        self._versions = versions
        self._report = report
        self._newest = {state.number for state in snapshots[0].manifest} if snapshots else set()
        for position, (info, manifest) in enumerate(snapshots[:2]):
            is_fallback = position > 0
            if is_fallback and any(self._is_removed(state) for state in manifest):
                # This is normal after a start that had to skip a snapshot.
                report.note(f"{info.path} cannot serve as a fallback: its version files are gone")
                continue
            for state in manifest:
                self.states.setdefault(state.number, state)  # files only grow

    def check_indexes(self) -> None:
        """Verify the indexes as they are on disk, and the lengths of the records."""
        for number, state in sorted(self.states.items()):
            try:
                size_bytes = verify_index(self._versions, state)
                if not self._versions.read(versions_name(number), size_bytes - 1, 1):
                    actual_size_bytes = self._versions.size_of(versions_name(number))
                    problem = f"it is truncated at offset {actual_size_bytes}"
                    raise self._versions.report_damage(versions_name(number), problem)
            except FatalError as error:
                self._report.add_problem(str(error))
            self._versions.close()  # each file that was read stays open otherwise

    def check_values(self, used: Sequence[FileState], segments: Sequence[Segment]) -> int:
        """Report each damaged value; return how many are lost that the manifest `used` retains.

        Load that snapshot first, which rebuilds the damaged indexes that name the keys.
        """
        total = sum(state.version_count for state in self.states.values())
        progress = self._report.progress("checking version files", total, "versions")
        paths = [segment.path for segment in segments]
        needed = {state.number: state for state in used}
        lost_count = 0
        for number, state in sorted((needed | self.states).items()):
            dead = needed[number].dead_marks() if number in needed else bytearray()
            try:
                for position, remains, stored in self._find_damaged(state, progress):
                    if position < len(dead) and not dead[position]:
                        is_lost = self._report_retained(remains, stored, paths)
                        if is_lost:
                            lost_count += 1
                    elif any(stored):  # a member fills in zeros for what it does not need
                        self._report.note(f"{self._describe(remains)}; harmless: it is not needed")
            except FatalError as error:
                self._report.add_problem(str(error))
                if number in needed:
                    lost_count += 1
            self._versions.close()
        return lost_count

    def _find_damaged(
        self, state: FileState, progress: Progress
    ) -> Iterator[tuple[int, Remains, bytes]]:
        """Yield the position and the remains of each damaged record, and its stored version."""
        name = versions_name(state.number)
        is_present = name in self._versions.rebuilt or self._versions.size_of(name) > 0
        for position, (record, _, entry) in enumerate(read_index(self._versions, state)):
            data = self._versions.read(name, record.offset, record.size) if is_present else b""
            checksum = data[:CHECKSUM_BYTES]
            stored = data[CHECKSUM_BYTES:]
            if len(data) < record.size or data != record.encode(stored):
                yield position, Remains(record, entry, int.from_bytes(checksum, "little")), stored
            progress.advance()

    def _report_retained(self, remains: Remains, stored: bytes, log_paths: list[str]) -> bool:
        """Report a damaged value that the member needs, and return whether it is lost."""
        key = key_of(remains.entry)
        size = size_of(remains.entry)
        # A record that is cut off has no checksum by which to recognize its value in the log.
        values = find_values(self._versions.files, log_paths if stored else [], key, size)
        has_copy = remains.find_intact(stored) or any(map(remains.has_value, values))
        fate = "harmless: the member has another copy" if has_copy else "the value is lost"
        self._report.add_problem(f"{self._describe(remains)}; {fate}")
        return not has_copy

    def _describe(self, remains: Remains) -> str:
        problem = damaged_record(remains.record.offset, remains.entry)
        return str(self._versions.report_damage(versions_name(remains.record.number), problem))

    def _is_removed(self, state: FileState) -> bool:
        """Return whether a member has removed a file, which it does with the index first."""
        path = join(self._versions.path, index_name(state.number))
        return state.number not in self._newest and not exists(path)
