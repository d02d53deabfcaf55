"""The store: keys and their versions at every revision since the last compaction.

A committed revision never changes, even while a long write is paused. A write is a series of `put`
and `delete` calls followed by `commit`. Before the commit, only reads at `next_revision` see the
changes.

Memory holds the index and the history, and the engine holds the versions. Only `find` can need the
disk. The other reads return index entries (see `engine.stubs`), which `fetching` loads.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from zlib_ng.zlib_ng import crc32

from etcdpy.mvcc.alarms import Alarms
from etcdpy.mvcc.auth.users import Users
from etcdpy.mvcc.encoded_kv import (
    assemble,
    first_head,
    first_heads,
    is_tombstone,
    key_of,
    lease_field,
    lease_of,
    new_tombstone,
    next_head,
    tombstones_of,
)
from etcdpy.mvcc.engine.core import Engine
from etcdpy.mvcc.engine.stubs import (
    INLINE_BYTES_MAX,
    STUB,
    entry_of,
    new_reference,
    new_stub,
    select_maybe_leased,
    serial_of,
)
from etcdpy.mvcc.history import FOLLOWS_TOMBSTONE, IS_TOMBSTONE, STEPS_PER_KEY, History
from etcdpy.mvcc.key_index import KeyIndex
from etcdpy.mvcc.lease.state import Leases
from etcdpy.mvcc.list_counts import ListCounts
from etcdpy.mvcc.revisions import Revisions
from etcdpy.pb.errors import STOPPED, V3Error

#: The revision of an empty store.
FIRST_REVISION: Final = 1
#: The value of `Store.compacted` before the first compaction.
NOT_COMPACTED: Final = -1
#: What one version counts towards the store's size, in addition to its encoded length.
VERSION_BYTES: Final = 60


class Page(NamedTuple):
    """Index entries in key order. `next_key` starts the next page, if there is one."""

    kvs: list[bytes]
    next_key: bytes | None


class Store:
    """The keys, with their history, leases, users and alarms.

    `revision` is the last committed revision, and reads below `compacted` are rejected. During a
    write, `next_revision` is the revision being written. Otherwise it equals `revision`. `writes`
    holds the new versions that watchers have not seen yet, and `replaced` the entries that they
    replaced, or None for a new key.

    `history`, `live`, `tombstones`, `revisions` and `swept` are internal to this package.
    """

    __slots__ = (
        "_begun_bytes",
        "_ended_lease",
        "_pins",
        "alarms",
        "checksum",
        "compacted",
        "delete_count",
        "dropped_bytes",
        "engine",
        "history",
        "is_replaced",
        "is_torn",
        "leases",
        "list_counts",
        "live",
        "marker",
        "next_revision",
        "put_count",
        "range_count",
        "replaced",
        "revision",
        "revisions",
        "swept",
        "tombstones",
        "txn_count",
        "users",
        "writes",
        "written_bytes",
    )

    def __init__(self, revision: int = FIRST_REVISION, engine: Engine | None = None) -> None:
        """Create an empty store at `revision`, with no earlier history."""
        self.engine = Engine() if engine is None else engine
        self.revision = revision
        self.next_revision = revision
        self.put_count = self.delete_count = self.range_count = self.txn_count = 0  # see `counting`
        # The CRC-32 of the versions written since the owner set this to 0. None turns it off.
        self.checksum: int | None = None
        self.compacted = NOT_COMPACTED
        self.swept = revision  # the versions that were replaced up to this revision are discarded
        # This is set once a snapshot has replaced this store, which then stays unchanged.
        self.is_replaced = False
        self.marker: object = None  # for the store's owner, to notice when the store is freed
        # This is set if an unexpected error interrupted a write. The index must not be read then.
        self.is_torn = False
        self.leases = Leases()
        self.users = Users()
        self.alarms = Alarms()
        self.written_bytes = 0  # total size of all versions ever committed
        self.dropped_bytes = 0  # total size of all versions ever discarded
        self._begun_bytes = 0  # size of the uncommitted versions
        self.history = History()
        self.revisions = Revisions(revision + 1, self.engine.queue.end)
        self.live = KeyIndex()
        self.tombstones = KeyIndex()  # for keys that are currently deleted
        self.list_counts = ListCounts()
        self.writes: list[bytes] = []
        self.replaced: list[bytes | None] = []
        self._ended_lease = 0
        self._pins: dict[int, int] = {}  # revision -> number of readers

    # Reading. A revision must be between `compacted` and `next_revision`, or pinned.

    @property
    def first(self) -> int:
        """The first revision whose changes are available."""
        return self.revisions.first

    @property
    def size_bytes(self) -> int:
        """The size of all retained versions. It depends on how far this member has swept."""
        return self.written_bytes - self.dropped_bytes

    def check_intact(self) -> None:
        """Raise V3Error if a write has failed halfway, so that the member is about to stop."""
        if self.is_torn:
            raise V3Error(STOPPED)

    def find(self, key: bytes, revision: int) -> bytes | None:
        """Return the version of `key` at a revision, or None. Raises: CacheMissError, V3Error."""
        self.check_intact()
        is_newest = revision == self.next_revision
        entry = self.live.find(key) if is_newest else self.find_entry(key, revision)
        return None if entry is None else self.engine.load(entry)

    def find_entry(self, key: bytes, revision: int) -> bytes | None:
        """Return the entry of `key` at a revision. It is a reference if the key changed later."""
        entry = self.live.find(key)
        if revision == self.next_revision:
            return entry
        if entry is not None and self.live.found_serial() < self.revisions.begin(revision + 1):
            return entry
        serial = self.find_serial(key, revision)
        return new_reference(serial) if serial else None

    def find_serial(self, key: bytes, revision: int) -> int:
        """Return the serial number of the version of `key` at a committed revision, or 0."""
        limit = self.revisions.begin(revision + 1)
        if self.live.find(key) is not None:
            serial = self.live.found_serial()
            return serial if serial < limit else self.history.find(serial, limit)
        if self.tombstones.find(key) is None:
            return 0
        serial = self.tombstones.found_serial()
        return 0 if serial < limit else self.history.find(serial, limit)

    def find_replaced(self, serial: int, revision: int) -> bytes | None:
        """Return a reference to the version that a change's key had before its revision."""
        previous = self.history.find(serial, self.revisions.begin(revision))
        return new_reference(previous) if previous else None

    def page(self, low: bytes, high: bytes | None, revision: int, keys_max: int) -> Page:
        """Return the first entries in `[low, high)` at `revision`, at the cost of `keys_max` keys.

        The page ends early if its keys have had many versions since that revision.
        """
        page = self.live.page(low, high, keys_max)
        if revision == self.next_revision:
            return _page(page, page, keys_max)
        serials = self.live.serials(low, len(page))
        tombstones = self.tombstones.page(low, high, keys_max)
        if tombstones:
            page += tombstones
            serials += self.tombstones.serials(low, len(tombstones))
            keys = [key_of(entry) for entry in page]
            order = sorted(range(len(page)), key=keys.__getitem__)[:keys_max]
            page = [page[at] for at in order]
            serials = [serials[at] for at in order]
        visible: list[bytes] = []
        limit = self.revisions.begin(revision + 1)
        steps_max = self.history.step_count + keys_max * STEPS_PER_KEY
        for at, serial in enumerate(serials):
            if serial >= limit:
                if self.history.step_count >= steps_max:
                    return Page(visible, key_of(page[at]))
                previous = self.history.find(serial, limit)
                if previous:
                    visible.append(new_reference(previous))
            elif not tombstones or not is_tombstone(page[at]):
                visible.append(page[at])
        return _page(visible, page, keys_max)

    def count_page(
        self, low: bytes, high: bytes | None, revision: int, keys_max: int
    ) -> tuple[int, bytes | None]:
        """Count the first keys in `[low, high)` at `revision`, at the cost of `keys_max` keys.

        Return the count, and the key at which to continue or None.
        """
        if revision == self.next_revision or (high is not None and high <= low):
            return self.live.count(low, high), None
        limit = self.revisions.begin(revision + 1)
        end = self.live.bound(low, high, limit, keys_max)
        end = self.tombstones.bound(low, end, limit, keys_max)
        changed = self.live.changed(low, end, limit)
        count = self.live.count(low, end) - len(changed)
        steps_max = self.history.step_count + keys_max * STEPS_PER_KEY
        for serial in changed + self.tombstones.changed(low, end, limit):
            if self.history.step_count >= steps_max:
                # The count has become too costly, and cannot stop halfway. A page can.
                page = self.page(low, high, revision, keys_max)
                return len(page.kvs), page.next_key
            if self.history.find(serial, limit):
                count += 1
        return count, None if end == high else end

    def pin(self, revision: int) -> None:
        """Keep `revision` readable until `unpin`, even if it is compacted."""
        self._pins[revision] = self._pins.get(revision, 0) + 1

    def pin_changes(self) -> int:
        """Keep all retained versions; return the revision to unpin. No sweep may be in progress."""
        revision = self.first - 1
        self.pin(revision)
        return revision

    def unpin(self, revision: int) -> None:
        """Undo one call of `pin`."""
        count = self._pins[revision] - 1
        if count:
            self._pins[revision] = count
        else:
            del self._pins[revision]

    @property
    def readers_count(self) -> int:
        """The number of pins."""
        return sum(self._pins.values())

    @property
    def floor(self) -> int:
        """The oldest revision that must stay readable."""
        return min(self.compacted, *self._pins) if self._pins else self.compacted

    # Writing

    def put(self, key: bytes, value: bytes, lease: int) -> bytes | None:
        """Set a key in the next revision; return its previous entry, or None."""
        previous = self.live.find(key)
        self.put_found(key, previous, value, lease)
        return previous

    def put_found(self, key: bytes, previous: bytes | None, value: bytes, lease: int) -> None:
        """Like `put`. `previous` is what `live.find` has just returned."""
        if previous is None:
            head = first_head(key, self.revision + 1)
        else:
            head, previous_lease = next_head(previous, self.revision + 1)
            if previous_lease:
                self.leases.detach(previous_lease, key)
        tail = b""
        if lease:
            tail = lease_field(lease)
            self.leases.attach(lease, key)
        entry = version = assemble(head, value, tail)
        # This does what `entry_of` does, without parsing the version again.
        if len(version) > INLINE_BYTES_MAX and value:
            entry = new_stub(head + tail, len(version), self.engine.queue.end)
        self._insert(key, previous, version, entry)
        self.put_count += 1

    def maybe_create_all(self, keys: list[bytes], values: list[bytes]) -> bool:
        """Like `put` without a lease, in bulk. The keys must be distinct and ascending.

        Do nothing and return False if the range of the keys has a live or a deleted key.
        """
        low = keys[0]
        high = keys[-1] + b"\0"
        first_serial = self.engine.queue.end
        if self.live.page(low, high, 1) or self.tombstones.page(low, high, 1):
            return False
        heads = first_heads(keys, self.revision + 1)
        versions = [assemble(head, values[at], b"") for at, head in enumerate(heads)]
        entries = versions[:]
        for at, version in enumerate(versions):
            if len(version) > INLINE_BYTES_MAX and values[at]:
                entries[at] = new_stub(heads[at], len(version), first_serial + at)
                self.engine.cache.add(first_serial + at, version)
        self.live.add_all(entries, first_serial)
        self._append_all(versions, entries, [0] * len(keys), [None] * len(keys))
        self.put_count += len(keys)
        return True

    def add_found(self, key: bytes, previous: bytes | None, version: bytes, lease: int) -> None:
        """Add a version to the next revision. `previous` is what `live.find` has just returned."""
        if previous is not None:
            self._detach(key, previous)
        if lease:
            self.leases.attach(lease, key)
        self._insert(key, previous, version, entry_of(version, self.engine.queue.end))

    def _insert(self, key: bytes, previous: bytes | None, version: bytes, entry: bytes) -> None:
        """Make a version the newest one of the key that `live.find` has just looked for."""
        serial = self.engine.queue.end
        link = 0
        if previous is not None:
            link = self.live.replace_found(entry, serial) << 2
        else:
            self.live.add_found(key, entry, serial)
            if self.tombstones.find(key) is not None:
                link = (self.tombstones.found_serial() << 2) | FOLLOWS_TOMBSTONE
                self.tombstones.remove(key)
        self._append(version, entry, serial, link, previous)

    def delete(self, key: bytes) -> bytes | None:
        """Delete a key in the next revision and return its entry.

        For a key that does not exist this still writes a tombstone, which only a restore needs.
        """
        previous = self.live.find(key)
        serial = self.engine.queue.end
        link = IS_TOMBSTONE
        if previous is not None:
            self._detach(key, previous)
            link |= self.live.found_serial() << 2
            self.live.remove(key)
        elif self.tombstones.find(key) is not None:
            link |= (self.tombstones.found_serial() << 2) | FOLLOWS_TOMBSTONE
        tombstone = new_tombstone(key, self.revision + 1)
        self._append(tombstone, tombstone, serial, link, previous)
        self.tombstones.put(key, tombstone, serial)
        return previous

    def delete_page(self, low: bytes, high: bytes | None, keys_max: int) -> Page:
        """Delete up to `keys_max` keys of a range in the next revision; return their entries."""
        page = self.live.page(low, high, keys_max)
        if page:
            tombstones = tombstones_of(page, self.revision + 1)
            first_serial = self.engine.queue.end
            if self.leases:
                for entry in select_maybe_leased(page):
                    self._detach(key_of(entry), entry)
            links = [(serial << 2) | IS_TOMBSTONE for serial in self.live.serials(low, len(page))]
            self.history.add_all(first_serial, links)
            self._append_all(tombstones, tombstones, links, page)
            self.tombstones.add_all(tombstones, first_serial)
            self.live.remove_first(low, len(page))
        return _page(page, page, keys_max)

    def _append(
        self, version: bytes, entry: bytes, serial: int, link: int, previous: bytes | None
    ) -> None:
        """Record a version as the next change of the next revision."""
        self.next_revision = self.revision + 1
        if link:
            self.history.add(serial, link)
        if self.checksum is not None:
            self.checksum = crc32(version, self.checksum)
        self.writes.append(version)
        self.replaced.append(previous)
        self._begun_bytes += len(version) + VERSION_BYTES
        sub_revision = serial - self.revisions.end
        self.engine.append(version, sub_revision, link, entry)

    def _append_all(
        self,
        versions: list[bytes],
        entries: list[bytes],
        links: list[int],
        previous: Sequence[bytes | None],
    ) -> None:
        """Like `_append`, in bulk. The caller updates the history and the value cache."""
        self.next_revision = self.revision + 1
        queue = self.engine.queue
        if self.checksum is not None:
            self.checksum = crc32(b"".join(versions), self.checksum)
        self.writes += versions
        self.replaced += previous
        self._begun_bytes += sum(map(len, versions)) + VERSION_BYTES * len(versions)
        queue.extend(versions, entries, queue.end - self.revisions.end, links)

    def _detach(self, key: bytes, previous: bytes) -> None:
        """Detach the key from the lease of its previous version."""
        if self.leases:
            lease = lease_of(previous)
            if lease:
                self.leases.detach(lease, key)

    def clear_writes(self) -> None:
        """Forget `writes` once watchers have seen them, and uncache the versions they replaced."""
        for entry in self.replaced:
            if entry is not None and entry[0] == STUB:
                self.engine.cache.discard(serial_of(entry))
        self.writes = []
        self.replaced = []

    def end_lease(self, id_: int) -> None:
        """Remove a lease at the next `commit`. Its keys must already be deleted."""
        self._ended_lease = id_

    def commit(self) -> None:
        """Make the pending writes the current revision. This cannot fail."""
        if self._ended_lease:
            self.leases.remove(self._ended_lease)
            self._ended_lease = 0
        if self.next_revision != self.revision:
            self.clear_writes()
            self.written_bytes += self._begun_bytes
            self._begun_bytes = 0
            self.revisions.append(self.engine.queue.end - self.revisions.end)
            self.revision = self.next_revision

    def skip_to(self, revision: int) -> None:
        """Continue at a higher revision, without history. See `compaction.bump_store`."""
        assert self.revision < revision == self.swept
        self.revision = self.next_revision = revision
        self.revisions = Revisions(revision + 1, self.engine.queue.end)
        self.history = History()

    def discard(self, serial: int) -> None:
        """Discard a version that no read can return. It may have been discarded before."""
        size = self.engine.discard(serial)
        if size:
            self.dropped_bytes += size + VERSION_BYTES


def _page(kvs: list[bytes], scanned: list[bytes], keys_max: int) -> Page:
    """Build a page. There may be a next page if the scan reached `keys_max` keys."""
    next_key = key_of(scanned[-1]) + b"\0" if len(scanned) == keys_max else None
    return Page(kvs, next_key)
