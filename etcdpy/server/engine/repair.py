"""Repairs a record that failed verification, or decides that its version is unreadable.

This is the only place that decides it. A version never changes, so a repair writes the bytes that
the record had before, in place.

A peer may need this member's copy while this member waits for that peer. `read_for_peer` therefore
never asks a peer, and never needs the lock that is held during such a wait.
"""

import logging
import time
from collections.abc import Callable
from functools import partial
from os.path import join
from threading import Lock
from typing import Final, NamedTuple

from etcdpy.base.errors import UnreadableVersionError
from etcdpy.mvcc.encoded_kv import key_of, mod_revision
from etcdpy.mvcc.engine.batch import CHECKSUM_BYTES
from etcdpy.mvcc.engine.damage import CopyVerifier, Record, Remains, Unreadable, damaged_record
from etcdpy.mvcc.engine.scanning import find_entry
from etcdpy.mvcc.engine.stubs import size_of
from etcdpy.mvcc.engine.version_file import versions_name
from etcdpy.mvcc.machine import KVStateMachine
from etcdpy.server.engine.log_search import find_values
from etcdpy.server.engine.rebuilding import report_repair
from etcdpy.store.damage import RepairKind
from etcdpy.store.disk.files import disk_error
from etcdpy.store.engine.directory import VersionDirectory
from etcdpy.store.findings import Repaired
from etcdpy.store.storage import Storage

log = logging.getLogger("etcdpy.mvcc")

#: Once one peer lacks the value, apply waits this long for the others. They may be gone
#: permanently, and a member that applies nothing cannot even learn of their removal.
PATIENCE_S: Final = 300.0


class PeerAnswer(NamedTuple):
    """The result of asking all peers for a version."""

    version: bytes | None
    detail: str  # the member that sent it, or why each one did not
    is_final: bool = False  # no peer that is absent or lagging could still have it
    is_denied: bool = False  # at least one peer is known to be unable to supply it
    is_compacted: bool = False  # at least one peer has discarded it


#: Takes a key, a revision and a function that accepts or rejects each peer's copy. Blocking.
AskPeers = Callable[[bytes, int, Callable[[bytes], bool]], PeerAnswer]
NO_PEERS: Final = PeerAnswer(None, "there is no other member", is_final=True)


class _Copy(NamedTuple):
    version: bytes
    source: str


class Repairer:
    """Finds other copies of damaged versions. Unless noted, methods block and run in any thread."""

    def __init__(
        self,
        kv_machine: KVStateMachine,
        directory: VersionDirectory,
        storage: Storage,
    ) -> None:
        self.ask_peers: AskPeers = lambda *_: NO_PEERS  # calls never overlap
        self.on_repaired: Callable[[Repaired], None] = partial(report_repair, directory)
        self._kv_machine = kv_machine
        self._directory = directory
        self._storage = storage
        self._unreadable = directory.unreadable
        self._unwritten: dict[Record, bytes] = {}  # the versions whose repair failed
        # This lock keeps two readers of one record from both searching for it and reporting it.
        self._lock = Lock()
        # This lock keeps them from both asking the peers. Take it before `_lock`.
        self._asking_lock = Lock()
        self._is_stopped = False

    def recover(self, record: Record) -> bytes:
        """Implements `mvcc.engine.damage.Recover`, asking the peers once. Raises: FatalError."""
        # An `Unreadable` has no `reason` until the peers have been asked.
        version = self._recover_locally(record)
        if isinstance(version, Unreadable) and not version.reason:
            with self._asking_lock:
                version = self._recover_locally(record)  # another thread may have asked meanwhile
                if isinstance(version, Unreadable) and not version.reason:
                    version = self._fetch(version)
        if isinstance(version, Unreadable):
            raise new_unreadable_error(self._directory, version)
        return version

    def retry(self, record: Record) -> bool:
        """Ask the peers again for an unreadable version; return whether it is readable now.

        Raises: FatalError.
        """
        with self._asking_lock:
            unreadable = self._unreadable.get(record)
            return unreadable is None or not isinstance(self._fetch(unreadable), Unreadable)

    def read_for_peer(self, record: Record) -> bytes | None:
        """Return a verified version, or None without an intact local copy. Raises: FatalError."""
        data = self._read(record)
        version = record.decode(data) or self._recover_locally(record)
        return None if isinstance(version, Unreadable) else version

    def restore_from_cache(self, record: Record, version: bytes) -> None:
        """Write a version that is damaged on disk but intact in memory. Raises: FatalError."""
        entry = find_entry(self._directory, record.number, record.serial)
        with self._lock:
            self._write(record, entry, _Copy(version, "memory"))

    def _read(self, record: Record) -> bytes:
        return self._directory.read(versions_name(record.number), record.offset, record.size)

    def _recover_locally(self, record: Record) -> bytes | Unreadable:
        with self._lock:
            known = self._unwritten.get(record) or self._unreadable.get(record)
            if known is not None:
                return known
            data = self._read(record)
            version = record.decode(data)
            if version is not None:
                return version  # it has been repaired meanwhile, or only the read was faulty
            entry = find_entry(self._directory, record.number, record.serial)
            remains = Remains(record, entry, int.from_bytes(data[:CHECKSUM_BYTES], "little"))
            copy = self._find_copy(remains, data[CHECKSUM_BYTES:])
            if copy is not None:
                self._write(record, entry, copy)
                return copy.version
            unreadable = self._unreadable[record] = Unreadable(remains, time.monotonic())
            return unreadable

    def _find_copy(self, remains: Remains, stored: bytes) -> _Copy | None:
        version = remains.find_intact(stored)
        if version is not None:
            return _Copy(version, "its index entry" if version is remains.entry else "its value")
        # The cache may be that of a newer store, whose serial numbers mean other versions.
        version = self._kv_machine.store.engine.cache.peek(remains.record.serial)
        if version is not None and remains.describes(version):
            return _Copy(version, "memory")
        key = key_of(remains.entry)
        size_max = size_of(remains.entry)
        storage = self._storage
        for value in find_values(storage.snapshots.files, storage.segment_paths(), key, size_max):
            if self._is_stopped:
                break
            if remains.has_value(value):
                return _Copy(remains.with_value(value), "the log")
        return None

    def _fetch(self, before: Unreadable) -> bytes | Unreadable:
        """Ask the peers, and record the result. The caller holds `_asking_lock`."""
        record, entry, _ = before.remains
        data = self._read(record)
        version = record.decode(data)
        if version is not None:  # the fault has passed
            self._unreadable.pop(record, None)
            return version
        verifier = CopyVerifier(before.remains, data[CHECKSUM_BYTES:])
        answer = self.ask_peers(key_of(entry), mod_revision(entry), verifier.accepts)
        if answer.version is not None:
            with self._lock:
                self._write(record, entry, _Copy(answer.version, answer.detail))
                self._unreadable.pop(record, None)
            return answer.version
        now_s = time.monotonic()
        since_s = before.since_s if answer.is_denied else now_s
        may_recover = not answer.is_final and now_s <= since_s + PATIENCE_S
        after = Unreadable(before.remains, since_s, answer.detail, may_recover, answer.is_compacted)
        self._unreadable[record] = after
        if not before.reason or (before.may_recover and not may_recover):
            self._log_unreadable(after)
        return after

    def _log_unreadable(self, unreadable: Unreadable) -> None:
        error = new_unreadable_error(self._directory, unreadable)
        if unreadable.may_recover:
            log.warning(
                "%s; waiting for a peer's copy (%s); until then, reads of this value fail and a"
                " logged write that needs it is not applied; if no peer will return, stop this"
                " member and run 'etcdpy salvage'",
                error,
                unreadable.reason,
            )
        else:
            log.error(
                "%s; requests that need this value fail until the key is overwritten or deleted and"
                " its history is compacted, or this member is replaced; no peer has a copy (%s)",
                error,
                unreadable.reason,
            )

    def _write(self, record: Record, entry: bytes, copy: _Copy) -> None:
        name = versions_name(record.number)
        path = join(self._directory.path, name)
        detail = f"{damaged_record(record.offset, entry)}; restored it from {copy.source}"
        if self._is_stopped:  # a backup's thread can outlive the member and its lock
            return
        try:
            self._directory.overwrite(name, record.offset, record.encode(copy.version))
        except OSError as error:
            self._unwritten[record] = copy.version
            failure = disk_error("write to", path, error)
            log.warning("%s; its repair stays in memory: %s", failure, detail)
        else:
            self._unwritten.pop(record, None)
            self.on_repaired(Repaired(RepairKind.VERSION, path, detail))

    def forget_discarded(self) -> bool:
        """Forget the unreadable versions that the store no longer has; return whether any were.

        Call this on the event loop.
        """
        if not self._unreadable:
            return False
        files = {file.number: file for file in self._kv_machine.store.engine.files}
        discarded = [
            record
            for record in list(self._unreadable)
            if record.number not in files or files[record.number].find(record.serial) < 0
        ]
        for record in discarded:
            self._unreadable.pop(record, None)
        return bool(discarded)

    def stop(self) -> None:
        """End a search in progress, and write nothing from now on. This does not block."""
        self._is_stopped = True


def new_unreadable_error(
    directory: VersionDirectory, unreadable: Unreadable
) -> UnreadableVersionError:
    """Return the error for a reader of an unreadable version. This does no I/O."""
    record, entry, _ = unreadable.remains
    name = versions_name(record.number)
    problem = damaged_record(record.offset, entry)
    return UnreadableVersionError(
        str(directory.report_damage(name, problem)),
        mod_revision(entry),
        unreadable.remains.has_value,
        may_recover=unreadable.may_recover,
        is_compacted=unreadable.is_compacted,
    )
