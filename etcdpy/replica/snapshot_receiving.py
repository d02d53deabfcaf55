"""Snapshots that the leader sends: from the peer port to the disk, and into log and machines.

Only here do the machines' states not come from the log.  The order is the promise: the file is
durable and has been read whole before it has a name and Raft hears of it; only then does the log
begin anew after it, and are they the states.  Rows are read where the file was written, before Raft
hears of it: while Raft installs a snapshot it answers nobody.  Rows that no machine can read are
the sender's fault and are removed; what the disk does is this member's.
Source: docs/architecture.md.
"""

import logging
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, NamedTuple

from etcdpy.base.errors import ContentError, NoSpaceError, PeerError
from etcdpy.consensus.messages import HardState, SnapshotMeta
from etcdpy.replica.snapshot_restore import Restorers, restore
from etcdpy.store.snapshot_file import FIRST_VERSION, FORMAT_VERSIONS, PackedRows
from etcdpy.store.snapshot_reader import SnapshotReader
from etcdpy.store.snapshot_writer import SnapshotWriter
from etcdpy.store.storage import Storage

log = logging.getLogger("etcdpy.etcdserver")

#: What a snapshot that arrives leaves of the disk: room for the log to go on while it does.
ROOM_BYTES_MIN = 32 << 20


class Installed(NamedTuple):
    """What a snapshot makes of a member: where it stands, at which level, and all states."""

    meta: SnapshotMeta
    level: int
    states: dict[int, Any]  # by machine


@dataclass(frozen=True, slots=True)
class ReceivedFile:
    """The file of one snapshot, as the peer port fills it."""

    writer: SnapshotWriter
    meta: SnapshotMeta
    read: Callable[[SnapshotReader], None]

    def write_packed(self, machine: int, row_count: int, data: bytes) -> None:
        """Add rows.

        Raises: ValueError if these are not that many; NoRoomError if there is no room for them;
            FatalError.
        """
        free_bytes = self.writer.free_bytes()
        if free_bytes - len(data) < ROOM_BYTES_MIN:
            received_bytes = self.writer.written_bytes
            raise NoSpaceError(
                f"no room for a snapshot: {free_bytes} bytes are left, {received_bytes} have come"
            )
        self.writer.write_packed(PackedRows(machine, row_count, data))

    def finish(self, level: int) -> None:
        """Make it durable and read it.

        Raises: PeerError if no state is made of its rows; FatalError if the disk refused.
        """
        try:
            self.writer.finish(self.meta, level, self.read)
        except ContentError as error:
            raise PeerError(str(error)) from error

    def abort(self) -> None:
        """Give it up.  Raises: FatalError if the disk refused."""
        self.writer.abort()


class ReceivedSnapshots:
    """Sink of the peer port and installer of the driver, over one storage."""

    def __init__(
        self,
        storage: Storage,
        prepare: Callable[[int], None],
        restorers: Restorers,
        on_installed: Callable[[Installed], None],
    ) -> None:
        """`prepare` makes the data directory ready for a level; `on_installed` is for the loop."""
        self._storage = storage
        self._prepare_data = prepare
        self._restorers = restorers
        self._on_installed = on_installed
        # Of the newest file that is whole, until it is installed or the next one begins.
        self._prepared: Installed | None = None
        self._written: Installed | None = None  # between `write` and `stabilise`

    def begin(self, meta: SnapshotMeta, version: int) -> ReceivedFile:
        """Begin to store one as a file of that version.  Blocking.

        Raises: PeerError if there is no such version; FatalError if the disk refused.
        """
        if version not in FORMAT_VERSIONS:
            raise PeerError(f"a snapshot of the unknown format version {version}")
        self._prepared = None

        def prepare(reader: SnapshotReader) -> None:
            self._prepared = self._read(meta, reader)
            self._prepare_data(reader.level)

        writer = self._storage.snapshots.begin_received(meta if version == FIRST_VERSION else None)
        return ReceivedFile(writer, meta, prepare)

    def note_applied(self, applied: int) -> None:
        """Let go of states that the log has reached by itself: Raft does not take them any more."""
        prepared = self._prepared
        if prepared is not None and prepared.meta.index <= applied:
            self._prepared = None

    def write(self, hard_state: HardState, meta: SnapshotMeta) -> None:
        """Put the snapshot in the log's place.  Blocking, in the files' thread.

        Raises: FatalError if the disk refused, or if no state is made of the rows.
        """
        prepared, self._prepared = self._prepared, None
        if prepared is not None and prepared.meta == meta:
            self._written = prepared
        else:  # another one has begun to arrive meanwhile
            with self._storage.snapshots.open(meta, is_received=True) as reader:
                self._written = self._read(meta, reader)
        self._storage.install(meta, hard_state)

    def stabilise(self, hard_state: HardState, meta: SnapshotMeta) -> None:
        """Make log and states what the snapshot says."""
        written, self._written = self._written, None
        assert written is not None
        self._storage.installed(meta, hard_state)
        log.info("applying snapshot at index %d...", meta.index)
        self._on_installed(written)
        log.info("finished applying incoming snapshot at index %d", meta.index)

    def _read(self, meta: SnapshotMeta, reader: SnapshotReader) -> Installed:
        """Raises: ContentError if the rows are no states; FatalError if the disk refused."""
        return Installed(meta, reader.level, restore(reader.rows(), self._restorers))
