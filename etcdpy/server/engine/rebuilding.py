"""Rebuilds damaged parts of version files while a snapshot is loaded. Everything here blocks.

The result stays in memory until `save_rebuilt`, so a start that fails changes no file.
"""

import logging
from collections.abc import Callable, Iterator, Sequence
from itertools import chain
from os.path import join

from etcdpy.mvcc.engine.rebuilding import (
    IndexBuilder,
    complete_records,
    read_index,
    read_successors,
)
from etcdpy.mvcc.engine.scanning import verify_index
from etcdpy.mvcc.engine.serials import Clues, Successor
from etcdpy.mvcc.engine.version_file import (
    INDEX_SUFFIX,
    FileState,
    VersionFile,
    index_name,
    versions_name,
)
from etcdpy.mvcc.snapshot.rows import Totals
from etcdpy.store.damage import RepairKind
from etcdpy.store.disk.files import disk_error
from etcdpy.store.engine.directory import DamagedFileError, Rebuilt, VersionDirectory
from etcdpy.store.findings import Repaired

log = logging.getLogger("etcdpy.mvcc")


def rebuild_damaged(
    directory: VersionDirectory, manifest: Sequence[FileState], totals: Totals
) -> None:
    """Verify the files' indexes and lengths, and rebuild in memory what is wrong.

    Raises: DamagedFileError if data is lost; FatalError on a disk error.
    """
    for at, state in enumerate(manifest):
        index = index_name(state.number)
        records = versions_name(state.number)
        for name in (index, records):  # they may have been rebuilt for another snapshot
            directory.rebuilt.pop(name, None)
        try:
            size_bytes = verify_index(directory, state)
        except DamagedFileError as damage:
            rebuild_index(directory, manifest[: at + 1], totals, damage, later=manifest[at + 1 :])
            size_bytes = verify_index(directory, state)
        if directory.size_of(records) < size_bytes:
            data = complete_records(directory, state, directory.read_whole(records))
            detail = "it was truncated or missing; restored its retained versions from its index"
            directory.rebuilt[records] = Rebuilt(data, detail)


def rebuild_index(
    directory: VersionDirectory,
    states: Sequence[FileState],
    totals: Totals,
    damage: DamagedFileError,
    *,
    later: Sequence[FileState] = (),
    serial_at: Callable[[int], int] | None = None,
) -> None:
    """Rebuild in memory the index of the last of `states`. The others must be intact.

    The serial numbers need one of two clues. During a load, pass the files that follow in the
    manifest as `later`. For a file that is loaded already, pass its method `serial_at`.

    Raises: DamagedFileError if its records are damaged too; FatalError on a disk error.
    """

    def successors() -> Iterator[Successor | None]:
        for later_state in later:
            try:
                yield from read_successors(directory, later_state)
            except DamagedFileError:  # it is rebuilt next
                yield None

    state = states[-1]
    clues = Clues(totals.first_serial, totals.end_serial, totals.swept, successors, serial_at)
    name = index_name(state.number)
    detail = f"{damage.problem}; rebuilt it from its records"
    builder = IndexBuilder(state, directory.read_whole(versions_name(state.number)))
    try:
        builder.restore(directory.read_whole(name))
        if not builder.is_complete:
            directory.rebuilt[name] = Rebuilt(bytes(builder.data), detail)
            known = [*states[:-1], state._replace(version_count=builder.version_count)]
            earlier = chain.from_iterable(
                read_index(directory, known_state) for known_state in known
            )
            builder.derive(earlier, clues)
    except ValueError as error:
        directory.rebuilt.pop(name, None)
        problem = f"{damage.problem}, and it cannot be rebuilt because {error}"
        raise directory.report_damage(name, problem) from error
    if builder.guessed_count:
        detail += (
            f"; {builder.guessed_count} old versions were assumed to come first in their"
            " transactions, which can only make HashKV differ from that of other members"
        )
    directory.rebuilt[name] = Rebuilt(bytes(builder.data), detail)


def save_rebuilt(directory: VersionDirectory, files: Sequence[VersionFile]) -> None:
    """Write and report what was rebuilt of `files`, and forget the rest. Raises: FatalError."""
    used_names = {index_name(file.number) for file in files}
    used_names |= {versions_name(file.number) for file in files}
    for name, (_, detail) in sorted(directory.rebuilt.items()):
        path = join(directory.path, name)
        if name not in used_names:
            del directory.rebuilt[name]
            continue
        try:
            directory.save_rebuilt(name)
        except OSError as error:
            failure = disk_error("write to", path, error)
            log.warning("%s; its repair stays in memory: %s", failure, detail)
        else:
            kind = RepairKind.INDEX if name.endswith(INDEX_SUFFIX) else RepairKind.VERSION
            report_repair(directory, Repaired(kind, path, detail))


def report_repair(directory: VersionDirectory, repair: Repaired) -> None:
    """Log and count a repair."""
    log.warning("%s", repair)
    directory.repairs[repair.kind] += 1
