"""Uploads a checkpoint: the chunks that the target lacks, and then the object that lists them.

A new chunk is named after the checkpoint's index, and an old one is reused only if the newest
checkpoint has it. `retention` relies on both rules.
"""

import time
from collections.abc import Callable, Set
from contextlib import suppress
from functools import partial
from os.path import basename
from typing import NamedTuple

from etcdpy.base.errors import FatalError
from etcdpy.consensus.messages import SnapshotMeta
from etcdpy.mvcc.engine.version_file import FileState, index_name, versions_name
from etcdpy.server.backup.objects import (
    CHUNK_BYTES,
    Checkpoint,
    StoredFile,
    chunk_id,
    chunk_name,
    digest_in,
)
from etcdpy.server.backup.shipping.context import Context
from etcdpy.server.backup.shipping.local_files import (
    Sizes,
    VersionReader,
    verify_file,
    verify_snapshot,
)
from etcdpy.server.backup.shipping.marks import Mark
from etcdpy.server.backup.shipping.progress import Progress
from etcdpy.server.backup.target import BackupError
from etcdpy.store.disk.files import fatal_on_os_error, opened
from etcdpy.store.engine.directory import Hold


class _Uploaded(NamedTuple):
    """The first `version_count` versions of a file, as they are on the target."""

    version_count: int
    versions: StoredFile
    index: StoredFile  # type: ignore[assignment]  # hides tuple.index, which is never used


class Uploader:
    """Uploads the checkpoints of one leader. `upload` blocks, and any thread may call `abort`."""

    def __init__(self, context: Context, progress: Progress) -> None:
        self._archive = context.archive
        self._timeline = progress.timeline
        self._inventory = progress.inventory
        self._snapshots = context.replica.storage.snapshots
        self._directory = context.replica.engine_runner.directory
        self._counters = context.counters
        self._reader = VersionReader(self._directory)
        # Both describe the newest checkpoint and the failed attempts since.
        self._chunk_ids: dict[str, str] = {}  # by digest
        self._files: dict[int, _Uploaded] = {}  # by number
        #: The missing or damaged chunks that the newest checkpoint lists, by digest.
        self._lost_ids: dict[str, str] = {}
        self._holds: list[Hold] = []
        self._is_aborted = False
        self.active_s = 0.0  # monotonic time of the last progress

    def reuse(self, checkpoint: Checkpoint) -> None:
        """Reuse the chunks of the timeline's newest checkpoint, and no others."""
        self._chunk_ids = {digest_in(chunk_id): chunk_id for chunk_id in checkpoint.chunks}
        self._lost_ids = {}

    def keep_only(self, chunks: Set[str]) -> None:
        """Stop reusing all other chunks, because they are missing or damaged."""
        for digest, chunk in list(self._chunk_ids.items()):
            if chunk not in chunks:
                self._lost_ids[digest] = self._chunk_ids.pop(digest)
                self._files = {}

    def abort(self) -> None:
        """Release the version files at once, and make `upload` fail. This is permanent."""
        self._is_aborted = True
        self._holds.clear()

    def upload(self, meta: SnapshotMeta, mark: Mark) -> Checkpoint:
        """Upload the snapshot at `meta`. Raises: BackupError; FatalError for the member's files."""
        snapshots = self._snapshots
        index = meta.index
        files = snapshots.files
        path = snapshots.path_of(meta)
        try:
            self._note_progress()
            with snapshots.open(meta) as reader, opened(files, path) as handle:
                manifest = verify_snapshot(reader)
                self._holds.extend(self._directory.hold(state.number) for state in manifest)

                def read(offset: int, size: int) -> bytes:
                    with fatal_on_os_error("read", path):
                        return files.read(handle, offset, size)

                empty = StoredFile(basename(path), size_bytes=0, chunks=())
                snapshot = self._extend(empty, reader.size_bytes, read, index)
            for state in manifest:
                self._files[state.number] = self._upload_versions(state, index)
        finally:
            self._holds.clear()
        uploaded = {state.number: self._files[state.number] for state in manifest}
        versions = [part for file in uploaded.values() for part in (file.versions, file.index)]
        checkpoint = Checkpoint(*mark, snapshots.store_id, snapshot, versions)
        self._note_progress()
        self._counters.checkpoint_bytes += self._archive.put_checkpoint(self._timeline, checkpoint)
        self._files = uploaded
        self.reuse(checkpoint)
        return checkpoint

    def _upload_versions(self, state: FileState, index: int) -> _Uploaded:
        known = self._files.get(state.number)
        if known is None:
            known = _Uploaded(
                version_count=0,
                versions=StoredFile(versions_name(state.number), size_bytes=0, chunks=()),
                index=StoredFile(index_name(state.number), size_bytes=0, chunks=()),
            )
        count, versions, entries = known
        if count == state.version_count:
            return known
        self._note_progress()
        sizes = verify_file(self._reader, state, Sizes(_full_bytes(versions), _full_bytes(entries)))
        read = self._reader.read
        return _Uploaded(
            state.version_count,
            self._extend(versions, sizes.versions, partial(read, versions.name), index),
            self._extend(entries, sizes.index, partial(read, entries.name), index),
        )

    def _extend(
        self, known: StoredFile, size_bytes: int, read: Callable[[int, int], bytes], index: int
    ) -> StoredFile:
        """Upload a file that has grown to `size_bytes`, for the checkpoint at `index`."""
        chunks = list(known.chunks[: known.size_bytes // CHUNK_BYTES])
        for offset in range(_full_bytes(known), size_bytes, CHUNK_BYTES):
            self._note_progress()
            size = min(CHUNK_BYTES, size_bytes - offset)
            content = read(offset, size)
            if len(content) != size:
                raise FatalError(f"{known.name} is truncated at offset {offset + len(content)}")
            chunks.append(self._put(content, index))
        return StoredFile(known.name, size_bytes, chunks)

    def _put(self, content: bytes, index: int) -> str:
        digest = self._archive.digest(content)
        if digest not in self._chunk_ids:
            new_id = chunk_id(index, digest)
            self._put_chunk(new_id, content)
            self._chunk_ids[digest] = new_id
            lost_id = self._lost_ids.pop(digest, None)
            if lost_id is not None and lost_id != new_id:
                # Uploading the lost chunk again repairs the earlier checkpoints. That fails if
                # the target does not allow an object to be overwritten.
                with suppress(BackupError):
                    self._put_chunk(lost_id, content)
        return self._chunk_ids[digest]

    def _put_chunk(self, chunk: str, content: bytes) -> None:
        size_bytes = self._archive.put_chunk(self._timeline, chunk, content)
        self._inventory.note_intact(chunk_name(self._timeline, chunk), size_bytes)
        self._counters.checkpoint_bytes += size_bytes

    def _note_progress(self) -> None:
        if self._is_aborted:
            raise BackupError("the upload of a checkpoint was aborted")
        self.active_s = time.monotonic()


def _full_bytes(file: StoredFile) -> int:
    """Return the size of a file's full chunks, which stay the same when it grows."""
    return file.size_bytes // CHUNK_BYTES * CHUNK_BYTES
