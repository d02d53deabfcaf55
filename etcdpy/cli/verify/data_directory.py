"""Checks the data directory of a stopped member: first its files, and then their content."""

from collections.abc import Sequence
from contextlib import ExitStack, closing, suppress
from functools import partial
from os.path import join, normpath
from typing import Any

from etcdpy.base.errors import ConfigError, ContentError, FatalError
from etcdpy.base.system.paths import exists, is_dir
from etcdpy.cli.verify import checksums
from etcdpy.cli.verify.checksums import IntactSnapshot
from etcdpy.cli.verify.files import ScratchVersions, SourceFiles, accessing
from etcdpy.cli.verify.report import CannotCheckError, Report
from etcdpy.cli.verify.summary import show_summary
from etcdpy.cli.verify.version_files import VersionCheck
from etcdpy.cluster.snapshots.restoring import Restorers
from etcdpy.mvcc.machine import NUMBER as KEYS
from etcdpy.mvcc.snapshot.restorer import Restorer
from etcdpy.mvcc.store import FIRST_REVISION, Store
from etcdpy.server.bootstrap.bootstrap import RESTORERS, Identity
from etcdpy.server.bootstrap.loading import accept_snapshot
from etcdpy.server.engine.rebuilding import rebuild_damaged
from etcdpy.server.engine.replay import Replayer
from etcdpy.store.damage import describe_remedy
from etcdpy.store.directory.datadir import DataDir, DataDirInUseError
from etcdpy.store.directory.format_file import CREATING, MOVING, READY
from etcdpy.store.directory.layout import FORMAT_NAME, STORE_NAME, Layout
from etcdpy.store.engine.directory import DamagedFileError, VersionDirectory
from etcdpy.store.reader import StoreReader, read_format_files
from etcdpy.store.repair.intact_log import find_intact_log
from etcdpy.store.repair.recovery import RecoveryPoint
from etcdpy.store.snapshots.file_format import CorruptSnapshotError
from etcdpy.store.wal.segments import Segment, list_segments
from etcdpy.tree.machine import NUMBER as TREE
from etcdpy.tree.stored_membership import bumped_revision
from etcdpy.tree.tree import Tree


def check_data_directory(path: str, wal_dir: str, report: Report) -> None:
    """Check a directory that a member has used. Raises: CannotCheckError."""
    with accessing(wal_dir):
        if wal_dir and not is_dir(wal_dir):
            raise CannotCheckError(f"--wal-dir {wal_dir} is not a directory")
    files = SourceFiles()
    layout = Layout(normpath(path), normpath(wal_dir) if wal_dir else "")
    with ExitStack() as stack:
        data_dir = _open(files, layout, report)
        if data_dir is not None:
            stack.callback(data_dir.close)
            _check_files(StoreReader.of(data_dir), data_dir, report)
        elif (store := _find_store(files, layout)) is not None:
            _check_files(store, None, report)
    if started := [lock for lock in files.missing_locks if exists(lock)]:
        raise CannotCheckError(f"a member started during the check, and created {started[0]}")


def _check_files(store: StoreReader, data_dir: DataDir | None, report: Report) -> None:
    """`data_dir` is None if a member would reject the directory before it reads these files."""
    layout = store.layout
    segments = checksums.check_log(store, report)
    if not segments and not report.problem_count:
        report.add_problem(f"no write-ahead log segment in {store.wal_path}")
    intact = checksums.check_snapshots(store, report)
    segments = segments or _find_repairable_log(store, intact)
    usable = _find_usable(store, intact, segments)
    with closing(VersionDirectory(store.files, store.versions_path)) as versions:
        check = VersionCheck(versions, usable, report)
        point = None
        check.check_indexes()
        if data_dir is not None and segments:
            report.show(
                f"checked: format {store.description.version}, {len(segments)} log segments,"
                f" {len(intact)} snapshots, {len(check.states)} version files"
            )
            point = _check_content(data_dir, versions, segments, intact, report)
        if point is None:
            used = usable[:1]
        else:
            used = [snapshot for snapshot in intact if snapshot.info == point.snapshot]
        lost_count = check.check_values(used[0].manifest if used else [], segments)
    if point is None:
        report.show(f"remedy: the member cannot start; {describe_remedy(*layout)}")
    elif lost_count:
        report.show(
            "remedy: the member has lost values; if it starts, overwrite or delete their keys and"
            f" compact. Otherwise: {describe_remedy(*layout)}"
        )
    elif report.problem_count:
        report.show(
            "remedy: the damage is harmless; start the member, and run `etcdctl endpoint hashkv` on"
            " it, which repairs what it needs"
        )


def _find_repairable_log(store: StoreReader, intact: list[IntactSnapshot]) -> list[Segment]:
    """Return the part of a damaged log that a start keeps, if a snapshot covers the rest."""
    terms = {
        snapshot.info.index: snapshot.info.term
        for snapshot in intact
        if not snapshot.info.is_received
    }
    with suppress(FatalError):
        paths = list_segments(store.files, store.wal_path)[0]
        log = find_intact_log(store.files, store.wal_path, paths, store.store_id, {0: 0} | terms)
        return log.segments
    return []


def _open(files: SourceFiles, layout: Layout, report: Report) -> DataDir | None:
    """Lock the directory. Return None if a member would reject it or start empty."""
    try:
        data_dir = DataDir.open(files, *layout, is_read_only=True)
    except DataDirInUseError as error:
        raise CannotCheckError(
            f"{error}: stop the member, or verify a snapshot from `etcdctl snapshot save`"
        ) from error
    except (ConfigError, FatalError) as error:
        formats = read_format_files(files, layout.path).intact
        is_newer = "etcdpy.format: unknown format" in str(error) and not formats
        if is_newer or any(store.state == MOVING for store in formats):
            raise CannotCheckError(str(error)) from error
        report.add_problem(str(error))
        return None
    formats = read_format_files(files, layout.path).intact
    if data_dir.is_fresh:
        data_dir.close()
        if all(store.state == CREATING for store in formats):
            raise CannotCheckError(f"{layout.path} has no data: its first start did not finish")
        report.add_problem(
            f"{join(layout.path, STORE_NAME)} is missing: a member would start empty"
        )
        return None
    for patch in data_dir.patches:
        report.add_problem(f"{patch.finding.path} is damaged; the next start repairs it")
    both_files_match = formats == [data_dir.description, data_dir.description]
    is_copied = not data_dir.patches and not both_files_match
    if StoreReader.of(data_dir).has_member_folder and is_copied:
        report.note(
            f"{join(layout.path, FORMAT_NAME)} does not match {STORE_NAME}, as when only that"
            " folder was copied; the next start rewrites it"
        )
    return data_dir


def _find_store(files: SourceFiles, layout: Layout) -> StoreReader | None:
    """Return the store of a rejected directory, if its files can still be checked."""
    formats = read_format_files(files, layout.path).intact
    is_known = len(set(formats)) == 1 and formats[0].state == READY
    return StoreReader(files, layout, formats[0]) if is_known else None


def _find_usable(
    store: StoreReader, intact: list[IntactSnapshot], segments: list[Segment]
) -> list[IntactSnapshot]:
    """Omit the snapshots from a leader that were never installed, whose files may be gone."""
    installed = None
    if segments and any(snapshot.info.is_received for snapshot in intact):
        with suppress(FatalError):  # the check of the content reports it
            candidates = [snapshot.info for snapshot in intact]
            installed = store.choose(candidates, segments).snapshot
    return [
        snapshot
        for snapshot in intact
        if not snapshot.info.is_received or snapshot.info == installed
    ]


def _check_content(
    data_dir: DataDir,
    versions: VersionDirectory,
    segments: list[Segment],
    intact: Sequence[IntactSnapshot],
    report: Report,
) -> RecoveryPoint | None:
    """Load the snapshot that a start would use, replay the log after it, and print the totals.

    Return None if a member cannot start.
    """
    is_damaged = report.problem_count > 0
    states: dict[int, Any] = {}
    store = StoreReader.of(data_dir)
    with closing(ScratchVersions(versions)) as scratch:
        prepare = partial(rebuild_damaged, versions)
        restorers: Restorers = {
            **RESTORERS,
            KEYS: partial(Restorer, scratch.new_engine, scratch.write_versions, prepare),
        }

        def accept(point: RecoveryPoint) -> None:
            try:
                accept_snapshot(store, restorers, states, point)
            except DamagedFileError as error:
                if not is_damaged:
                    report.add_problem(str(error))
                raise CorruptSnapshotError(str(error)) from error
            except CorruptSnapshotError as error:
                if point.snapshot is not None:
                    report.add_problem(f"{point.snapshot.path}: {error}")
                raise

        try:
            identity = Identity.decode(segments[-1].header.metadata, data_dir)
            report.show(f"member: {identity.member_id:x} of cluster {identity.cluster_id:x}")
            point = store.choose([snapshot.info for snapshot in intact], segments, accept)
            try:
                _replay(store, point, states, scratch, report)
            except DamagedFileError as error:  # the check of the values finds out what that means
                report.add_problem(f"cannot compute the totals: {error}")
        except FatalError as error:
            if is_damaged:
                report.note(f"a member cannot start on this directory: {error}")
            else:
                report.add_problem(str(error))
            return None
    return point


def _replay(
    store: StoreReader,
    point: RecoveryPoint,
    states: dict[int, Any],
    scratch: ScratchVersions,
    report: Report,
) -> None:
    """Apply the log after the snapshot, and print the totals. Raises: FatalError."""
    keys = states.get(KEYS)
    tree = states.get(TREE)
    if tree is None and point.snapshot is not None:
        raise FatalError(f"{point.snapshot.path}: it lacks the v2 store and the members")
    replayer = Replayer(
        Store(FIRST_REVISION, scratch.new_engine()) if keys is None else keys,
        Tree() if tree is None else tree,
        scratch.write_versions,
        point.level,
    )
    last_index = point.log.end.index
    progress = report.progress("replaying the log", last_index - point.meta.index, "entries")
    for entry in store.read_log_after(point):
        try:
            replayer.apply_entry(entry)
        except ContentError as error:
            raise FatalError(f"the log in {store.wal_path}: {error}") from error
        progress.advance()
    replayer.sweep()
    report.show(f"log index: {last_index}")
    show_summary(report, replayer.store, replayer.tree, bumped_revision(replayer.tree))
