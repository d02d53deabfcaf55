"""Defects of the storage engine: what is durable, which files are kept, and what is verified."""

from collections.abc import Iterable, Sequence

from etcdpy.base.machine import SnapshotRow
from etcdpy.mvcc.engine import version_file
from etcdpy.mvcc.engine.batch import CHECKSUM_BYTES, Batch, EncodedBatch
from etcdpy.mvcc.engine.core import Engine
from etcdpy.mvcc.engine.damage import Remains
from etcdpy.mvcc.engine.rebuilding import IndexBuilder, Indexed
from etcdpy.mvcc.engine.serials import Clues
from etcdpy.mvcc.engine.version_file import FileState, VersionFile
from etcdpy.mvcc.snapshot import capture
from etcdpy.mvcc.snapshot.rows import manifest_rows
from etcdpy.mvcc.store import Store
from etcdpy.server.engine import loading, retention
from etcdpy.server.engine.runner import EngineRunner
from etcdpy.store.engine.directory import VersionDirectory
from etcdpy.store.engine.writing import FileWriter
from tests.simulation.mutants.harness import Patches, v3_mutant


@v3_mutant("version files not synced before the snapshot")
def files_not_synced(patches: Patches) -> None:
    patches.replace(EngineRunner, "sync", lambda self: None)


@v3_mutant("name of a version file not synced")
def name_not_synced(patches: Patches) -> None:
    before = VersionDirectory.sync

    def sync(self: VersionDirectory) -> None:
        self._has_new_names = False
        before(self)

    patches.replace(VersionDirectory, "sync", sync)


@v3_mutant("received version files not synced")
def received_not_synced(patches: Patches) -> None:
    def finish(self: FileWriter) -> list[VersionFile]:
        for file in self.files:
            file.is_sealed = True
        return self.files

    patches.replace(FileWriter, "finish", finish)


@v3_mutant("version file removed while the newest snapshot names it")
def removed_too_early(patches: Patches) -> None:
    patches.replace(retention.Retention, "add_snapshot", lambda self, held: None)


@v3_mutant("version file removed while the older snapshot names it")
def older_snapshot_not_held(patches: Patches) -> None:
    patches.replace(retention, "SNAPSHOTS_KEPT", 1)


@v3_mutant("rewritten version file is never removed")
def never_removed(patches: Patches) -> None:
    before = Engine.replace_files
    kept = list[object]()

    def replace_files(
        self: Engine, sources: Sequence[VersionFile], targets: list[VersionFile]
    ) -> None:
        kept.extend(source.hold for source in sources)
        before(self, sources, targets)

    patches.replace(Engine, "replace_files", replace_files)


@v3_mutant("dead marks left out of the manifest")
def dead_marks_lost(patches: Patches) -> None:
    def rows(states: Sequence[FileState]) -> list[SnapshotRow]:
        return manifest_rows([state._replace(dead=b"") for state in states])

    patches.replace(capture, "manifest_rows", rows)


@v3_mutant("version file stores a wrong link")
def wrong_link(patches: Patches) -> None:
    before = VersionDirectory.append

    def append(self: VersionDirectory, file: VersionFile, batch: Batch) -> EncodedBatch:
        links = [*batch.links[:-1], max(batch.links[-1] - 4, 0)]
        return before(self, file, batch._replace(links=links))

    patches.replace(VersionDirectory, "append", append)


@v3_mutant("versions are discarded during a snapshot or a rewrite")
def changes_not_pinned(patches: Patches) -> None:
    def pin_changes(self: Store) -> int:
        self.pin(1 << 60)
        return 1 << 60

    patches.replace(Store, "pin_changes", pin_changes)


@v3_mutant("checksum of a version not verified")
def checksum_ignored(patches: Patches) -> None:
    def decode_record(data: bytes, begin: int, end: int, *_: object) -> bytes:
        return data[begin + CHECKSUM_BYTES : end]

    patches.replace(version_file, "decode_record", decode_record)


@v3_mutant("damaged record is served instead of repaired")
def damage_served(patches: Patches) -> None:
    def find_intact(self: Remains, stored: bytes) -> bytes:
        return stored

    patches.replace(Remains, "find_intact", find_intact)


@v3_mutant("damaged index is not rebuilt")
def index_not_rebuilt(patches: Patches) -> None:
    patches.replace(loading, "rebuild_damaged", lambda *_: None)


@v3_mutant("rebuilt index has no links into earlier files")
def links_not_derived(patches: Patches) -> None:
    before = IndexBuilder.derive

    def derive(self: IndexBuilder, earlier: Iterable[Indexed], clues: Clues) -> None:
        before(self, list(earlier)[-1:], clues)

    patches.replace(IndexBuilder, "derive", derive)


@v3_mutant("restart keeps the versions that it writes again")
def tail_not_trimmed(patches: Patches) -> None:
    patches.replace(VersionDirectory, "trim", lambda self, file: None)
