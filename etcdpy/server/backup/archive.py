"""`Archive`: reads and writes the objects of a backup on a target. Everything here blocks."""

from collections.abc import Iterator
from contextlib import contextmanager

from etcdpy.server.backup import envelope, objects
from etcdpy.server.backup.catalog import Catalog
from etcdpy.server.backup.envelope import Key, WrongKeyError
from etcdpy.server.backup.objects import Checkpoint, CheckpointInfo, Segment, SegmentInfo
from etcdpy.server.backup.target import BackupError, Listed, Target


class DamagedObjectError(BackupError):
    """An object does not hold what was written."""


class KeyMismatchError(BackupError):
    """An object is intact, but needs another key or none."""


class Archive:
    """A target and its key. Any thread may call the methods, which raise BackupError."""

    def __init__(self, target: Target, key: Key | None) -> None:
        self.target = target
        self.key = key

    # Listing

    def list_timelines(self) -> list[str]:
        """Return the IDs of the timelines, oldest first."""
        return list(filter(objects.is_timeline_id, self.target.list_folders()))

    def list_segments(self, timeline: str, first_min: int = 0) -> list[SegmentInfo]:
        """Return the segments that begin at the index `first_min` or later."""
        after = objects.segments_from(timeline, first_min)
        listed = self.target.list_objects(f"{timeline}/{objects.LOG}", after)
        segments = (objects.read_segment_name(stored.name, stored.size_bytes) for stored in listed)
        return [segment for segment in segments if segment is not None]

    def list_checkpoints(self, timeline: str) -> list[CheckpointInfo]:
        """Return the checkpoints in log order."""
        listed = self.target.list_objects(f"{timeline}/{objects.CHECKPOINTS}")
        checkpoints = (objects.read_checkpoint_name(stored.name) for stored in listed)
        return [checkpoint for checkpoint in checkpoints if checkpoint is not None]

    def list_chunks(self, timeline: str) -> dict[str, Listed]:
        """Return the chunks by digest."""
        listed = self.target.list_objects(f"{timeline}/{objects.CHUNKS}")
        return {chunk.name.rpartition("/")[2]: chunk for chunk in listed}

    def read_catalog(self, timeline: str) -> Catalog:
        """List a whole timeline."""
        return Catalog(timeline, self.list_checkpoints(timeline), self.list_segments(timeline))

    # Writing

    def digest(self, content: bytes) -> str:
        """Return the digest that names an object with this content. This does no I/O."""
        return envelope.digest(self.key, content)

    def put_segment(self, timeline: str, segment: Segment) -> SegmentInfo:
        """Store a segment."""
        content = segment.encode()
        name = segment.name(timeline, self.digest(content))
        info = objects.read_segment_name(name, self._put(name, content))
        assert info is not None
        return info

    def put_chunk(self, timeline: str, digest: str, content: bytes) -> int:
        """Store a chunk, and return its stored size."""
        return self._put(objects.chunk_name(timeline, digest), content)

    def put_checkpoint(self, timeline: str, checkpoint: Checkpoint) -> int:
        """Store a checkpoint whose chunks are all stored, and return its stored size."""
        content = checkpoint.encode()
        return self._put(checkpoint.name(timeline, self.digest(content)), content)

    def _put(self, name: str, content: bytes) -> int:
        try:
            data = envelope.seal(self.key, name, content)
        except ValueError as error:
            raise BackupError(str(error)) from error
        self.target.put(name, data)
        return len(data)

    # Reading. These raise MissingObjectError, DamagedObjectError or KeyMismatchError.

    def get_segment(self, info: SegmentInfo) -> Segment:
        """Read and verify a segment."""
        with self._reading(info.name):
            return objects.decode_segment(self._get(info.name), info)

    def get_checkpoint(self, info: CheckpointInfo) -> Checkpoint:
        """Read and verify a checkpoint, without its chunks."""
        with self._reading(info.name):
            return objects.decode_checkpoint(self._get(info.name), info)

    def get_chunk(self, timeline: str, digest: str) -> bytes:
        """Read and verify a chunk."""
        name = objects.chunk_name(timeline, digest)
        with self._reading(name):
            return self._get(name)

    def read_key_id(self, name: str) -> bytes:
        """Return the ID of the key that an object needs, or b"" if it is not encrypted."""
        with self._reading(name):
            return envelope.key_id_of(name, self.target.get(name))

    def verify(self, name: str) -> int:
        """Check that an object holds what was written, and return its stored size."""
        with self._reading(name):
            data = self.target.get(name)
            self._unseal(name, data)
        return len(data)

    def _get(self, name: str) -> bytes:
        return self._unseal(name, self.target.get(name))

    def _unseal(self, name: str, data: bytes) -> bytes:
        content = envelope.unseal(self.key, name, data)
        # The name ends with the digest or its beginning, after a hyphen or a slash.
        _, _, named_digest = name.replace("/", "-").rpartition("-")
        if not self.digest(content).startswith(named_digest):
            raise ValueError("its content does not match the digest in its name")
        return content

    @contextmanager
    def _reading(self, name: str) -> Iterator[None]:
        try:
            yield
        except WrongKeyError as error:
            raise KeyMismatchError(f"cannot read {self.target.url}/{name}: {error}") from error
        except ValueError as error:
            raise DamagedObjectError(f"{self.target.url}/{name} is damaged: {error}") from error
