"""Builds a store from whole versions in the order of their revisions, in bounded memory."""

from collections.abc import Callable

from etcdpy.base.go.gotext import go_value
from etcdpy.mvcc.encoded_kv import read_key_metadata
from etcdpy.mvcc.engine.core import Engine
from etcdpy.mvcc.revisions import Revisions
from etcdpy.mvcc.snapshot.rows import StateLoader, check_first
from etcdpy.mvcc.store import NOT_COMPACTED, VERSION_BYTES, Store

#: Writes the complete batches of an engine's queue, and blocks until it has.
WriteBatches = Callable[[Engine], None]


class StoreBuilder:
    """Takes the versions from before revision `first` (*bases*), then the changes from there on.

    Feed the LEASES, USERS and ALARMS rows to `state` at any time. The methods raise LookupError,
    TypeError or ValueError for inconsistent data.
    """

    def __init__(self, first: int, engine: Engine, write: WriteBatches | None = None) -> None:
        """Without `write`, all versions stay in memory."""
        check_first(first)
        self._store = Store(first - 1, engine)
        self.state = StateLoader(self._store)
        self.live = self._store.live  # the keys so far, which the caller must not change
        self._write = write
        self._last_base = (0, -1)  # the revision and sub-revision of the last base
        self._has_changes = False
        self._has_replaced_bases = False  # whether revision `first` has replaced a base

    def add_base(self, version: bytes, sub_revision: int) -> None:
        """Add a version from before `first`. A later one or a tombstone replaces it."""
        store = self._store
        key, modified, number, lease = read_key_metadata(version)
        place = (modified, sub_revision)
        if self._has_changes or modified > store.revision or place < self._last_base:
            raise ValueError(f"the version of {go_value(key)} is out of place")
        self._last_base = place
        previous = store.live.find(key)
        if previous is not None:
            store.discard(store.live.found_serial())
            _, _, _, previous_lease = read_key_metadata(previous)
            store.leases.detach(previous_lease, key)
            store.live.remove(key)
        if number:
            serial = store.engine.queue.end
            store.live.put(key, store.engine.append(version, sub_revision, 0), serial)
            store.written_bytes += len(version) + VERSION_BYTES
            if lease:
                self.state.expect_lease(lease)
                store.leases.attach(lease, key)
        self._write_batches()

    def add_change(self, version: bytes) -> None:
        """Add the next change. Its revision must be the last one or the one after it."""
        store = self._store
        self._begin_changes()
        key, modified, number, lease = read_key_metadata(version)
        if modified != store.revision + 1:
            store.commit()
            if modified != store.revision + 1:
                raise ValueError(f"revision {modified} follows {store.revision}")
        previous = store.live.find(key)
        if previous is not None and modified == store.first:
            self._has_replaced_bases = True
        if number:
            if lease:
                self.state.expect_lease(lease)
            store.add_found(key, previous, version, lease)
        # A key that the first revision deletes may be unknown, because its version was compacted.
        elif previous is not None or modified == store.first:
            store.delete(key)
        else:
            raise ValueError(f"{go_value(key)} is deleted twice")
        store.clear_writes()
        self._write_batches()

    def _begin_changes(self) -> None:
        if not self._has_changes:
            self._has_changes = True
            self._store.revisions = Revisions(self._store.first, self._store.engine.queue.end)

    def _write_batches(self) -> None:
        if self._write is not None and self._store.engine.queue.has_batch:
            self._write(self._store.engine)

    def finish(self, revision: int, compacted: int) -> Store:
        """Return the store, which must have reached `revision`."""
        store = self._store
        self._begin_changes()
        store.commit()
        if revision != store.revision or not NOT_COMPACTED <= compacted <= revision:
            raise ValueError(
                f"revision {revision}, compacted at {compacted}, ends {store.revision}"
            )
        store.compacted = compacted
        if compacted >= store.first and not self._has_replaced_bases:
            store.swept = store.first
        self.state.finish()
        return store
