"""Store: keys and their versions at every revision from the compacted one on.

What is told of a revision never changes: not while the next one is being made, however long that
takes, nor afterwards.  So a write is a series of `put` and `delete`, each seen only by who reads
at `next_revision`, and `settle`, which makes them the present for everybody.  Rules for changing
it: at each step of a write all that can be read at `revision` is as before, so that an error or a
pause between any two of them is seen by nobody.
"""

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from etcdpy.mvcc.alarms import Alarms
from etcdpy.mvcc.archive import Archive, NotAtHandError
from etcdpy.mvcc.auth.users import Users
from etcdpy.mvcc.growing_dict import Table
from etcdpy.mvcc.history import VERSION_BYTES, History
from etcdpy.mvcc.key_index import KeyIndex
from etcdpy.mvcc.lease.state import Leases
from etcdpy.mvcc.version import (
    is_tombstone,
    key_of,
    lease_of,
    mod_revision,
    new_tombstone,
    new_version,
    next_version,
    tombstones_of,
)

#: Of a store that nobody has written to.
FIRST_REVISION: Final = 1
#: As `compacted`: it never was.
NEVER: Final = -1
#: The changes of so many of the last revisions are always in memory, if they are kept at all: those
#: who watch are near them, and the digest covers them.
RECENT_REVISIONS: Final = 100


class Page(NamedTuple):
    """Some versions in the order of their keys; `next_key` None means that these were the last."""

    versions: list[bytes]
    next_key: bytes | None


class Store:
    """The keys, `revision` (of the last write) and `compacted` (reads below it are refused).

    `next_revision` is what a write is making while there is one, and else like `revision`.
    `writes` are that write's versions, in order.
    `history`, `live`, `tombstones` and `subs` are for this package's own modules.
    """

    __slots__ = (
        "_begun_bytes",
        "_ended_lease",
        "_pins",
        "alarms",
        "archives",
        "compacted",
        "delete_count",
        "history",
        "is_replaced",
        "leases",
        "live",
        "next_revision",
        "put_count",
        "revision",
        "subs",
        "tombstones",
        "users",
        "writes",
        "written_bytes",
    )

    def __init__(self, revision: int = FIRST_REVISION) -> None:
        """Nothing lives at `revision`, and nothing is known of what was before it."""
        self.revision = revision
        self.next_revision = revision
        self.put_count = 0  # keys that were set and removed, for who watches over a member
        self.delete_count = 0
        self.compacted = NEVER
        self.is_replaced = False  # by a received one: it does not change any more
        self.leases = Leases()
        self.users = Users()
        self.alarms = Alarms()
        self.written_bytes = 0  # by all versions that there ever were
        self._begun_bytes = 0  # by `writes`: there may be too many to add up at once
        self.history = History(revision + 1)
        self.archives: list[Archive] = []  # the older part of the history: ascending, no gaps
        self.live = KeyIndex()
        self.tombstones = KeyIndex()  # deletions of the keys that do not live but did
        #: Places of living versions in their revisions, where these are gone from the history and
        #: the place is not the first.
        self.subs: Table[int] = Table()
        self.writes: list[bytes] = []
        self._ended_lease = 0
        self._pins: dict[int, int] = {}  # how many readers go on at a revision

    # Reading

    @property
    def first(self) -> int:
        """The first revision whose changes are known."""
        return self.archives[0].first if self.archives else self.history.changes.first

    @property
    def size_bytes(self) -> int:
        """What all versions take that can be read; how much was swept is each member's own."""
        in_file = sum(archive.size_bytes for archive in self.archives)
        return self.written_bytes - self.history.dropped_bytes + in_file

    def find(self, key: bytes, revision: int) -> bytes | None:
        """Return the version of `key` at a revision from `compacted` to `next_revision`.

        Raises: NotAtHandError, but never at the present or the next revision.
        """
        version = self.live.find(key)
        if revision == self.next_revision:
            return version
        if version is None:
            version = self.tombstones.find(key)
            if version is None or mod_revision(version) <= revision:
                return None
        elif mod_revision(version) <= revision:
            return version
        return self._find_previous(key, revision)

    def _find_previous(self, key: bytes, revision: int) -> bytes | None:
        """Do `find` for a key whose newest version is later."""
        version = self.history.find(key, revision)
        if version is None:
            for archive in self.archives:
                if revision < archive.end and key in archive:
                    return archive.find(key, revision)
            return None
        return None if is_tombstone(version) else version

    def changes_at(self, revision: int) -> Sequence[bytes]:
        """Return what a revision from `first` on has changed.  Raises: NotAtHandError."""
        for archive in self.archives:
            if revision < archive.end:
                return archive.at(revision)
        return self.history.changes.at(revision)

    def each_change(self, revision: int) -> Iterable[bytes]:
        """Return the same to be taken one by one: it may be a million.  Raises: NotAtHandError."""
        for archive in self.archives:
            if revision < archive.end:
                return archive.each_at(revision)
        return self.history.changes.at(revision)

    def page(self, low: bytes, high: bytes | None, revision: int, keys_max: int) -> Page:
        """Return the versions from `low` on and below `high`, looking at `keys_max` keys.

        Raises: NotAtHandError as `find`; then all that the page needs is being fetched.
        """
        page = self.live.page(low, high, keys_max)
        if revision == self.next_revision:
            return _page(page, page, keys_max)
        tombstones = self.tombstones.page(low, high, keys_max)
        if self.next_revision != self.revision:  # amid a write a key may be on both sides
            tombstones = [
                version for version in tombstones if self.live.find(key_of(version)) is None
            ]
        if tombstones:
            page = sorted(page + tombstones, key=key_of)[:keys_max]
        found, is_missing = [], False
        for newest in page:
            if mod_revision(newest) <= revision:
                if not is_tombstone(newest):
                    found.append(newest)
                continue
            try:
                version = self._find_previous(key_of(newest), revision)
            except NotAtHandError:  # not kept: with its traceback it would be a reference cycle
                is_missing = True
            else:
                if version is not None:
                    found.append(version)
        if is_missing:
            raise NotAtHandError
        return _page(found, page, keys_max)

    def find_count(self, low: bytes, high: bytes | None, revision: int) -> int | None:
        """Return how many keys live in an interval, None when that takes a walk over them."""
        if revision != self.next_revision:
            return None
        return self.live.count(low, high)

    def place_of(self, key: bytes) -> int:
        """Return the place in its revision that a version from before `first` had."""
        for archive in self.archives:
            place = archive.place_of_base(key)
            if place is not None:
                return place
        return self.subs.part(key).get(key, 0)

    def pin(self, revision: int) -> None:
        """Keep what can be read at `revision` until `unpin`, whatever is compacted."""
        self._pins[revision] = self._pins.get(revision, 0) + 1

    def pin_changes(self) -> int:
        """Keep what each revision from `first` on has changed; return what is to be unpinned.

        No sweep may be under way.
        """
        revision = self.first - 1
        self.pin(revision)
        return revision

    def unpin(self, revision: int) -> None:
        """End one `pin`."""
        count = self._pins[revision] - 1
        if count:
            self._pins[revision] = count
        else:
            del self._pins[revision]

    @property
    def readers_count(self) -> int:
        """How many keep a revision readable."""
        return sum(self._pins.values())

    @property
    def floor(self) -> int:
        """The first revision that has to stay readable."""
        return min(self.compacted, *self._pins) if self._pins else self.compacted

    def forget(self, key: bytes, change: bytes, place: int, floor: int) -> None:
        """Drop the versions of `key` that no read from `floor` on finds.

        `change` is one of them or the first that is left, and was its revision's change `place`.
        """
        if key in self.history:
            newest = self.live.find(key) or self.tombstones.find(key)
            assert newest is not None
            self.history.forget(key, newest, floor)
        if is_tombstone(change):
            self.drop_tombstone(key, floor)
        if place and self.find(key, floor) == change:
            self.subs.part(key)[key] = place
        else:
            self.subs.part(key).pop(key, None)

    def drop_tombstone(self, key: bytes, floor: int) -> None:
        """Forget that a key does not live, if nobody who reads from `floor` on can tell."""
        tombstone = self.tombstones.find(key)
        if (
            tombstone is not None
            and mod_revision(tombstone) < floor
            and not any(key in archive for archive in self.archives)
        ):
            self.tombstones.remove(key)
            self.history.dropped_bytes += len(tombstone) + VERSION_BYTES

    # Writing

    def put(self, key: bytes, value: bytes, lease: int) -> bytes | None:
        """Set a key in the next revision; return its version before."""
        previous = self.live.find(key)
        revision = self.next_revision = self.revision + 1
        if previous is None:
            version = new_version(
                key, value, created=revision, modified=revision, number=1, lease=lease
            )
        else:
            version = next_version(previous, value, revision, lease)
            self._detach(key, previous)
        if lease:
            self.leases.attach(lease, key)
        self.replace(key, previous, version)
        self.writes.append(version)
        self._begun_bytes += len(version) + VERSION_BYTES
        self.put_count += 1
        return previous

    def replace(self, key: bytes, previous: bytes | None, version: bytes) -> None:
        """Put a living version in the place of `previous`, which `live.find` has just found."""
        if previous is not None:
            self.history.add(key, previous)
            self.live.replace_found(version)
            return
        tombstone = self.tombstones.find(key)
        if tombstone is not None:
            self.history.add(key, tombstone)
        self.live.add_found(key, version)
        if tombstone is not None:
            self.tombstones.remove(key)

    def delete(self, key: bytes) -> None:
        """Remove a living key in the next revision."""
        previous = self.live.find(key)
        assert previous is not None
        revision = self.next_revision = self.revision + 1
        self._detach(key, previous)
        version = new_tombstone(key, revision)
        self.history.add(key, previous)
        self._write([version])
        self.delete_count += 1
        self.tombstones.put(key, version)
        self.live.remove(key)

    def delete_page(self, low: bytes, high: bytes | None, keys_max: int) -> Page:
        """Remove what a page has in the next revision, and return that page."""
        page = self.live.page(low, high, keys_max)
        if page:
            revision = self.next_revision = self.revision + 1
            add, has_leases = self.history.add, len(self.leases) > 0
            for previous in page:
                key = key_of(previous)
                if has_leases:
                    self._detach(key, previous)
                add(key, previous)
            tombstones = tombstones_of(page, revision)
            self._write(tombstones)
            self.delete_count += len(tombstones)
            self.tombstones.add_all(tombstones)
            self.live.take(low, high, keys_max)
        return _page(page, page, keys_max)

    def _write(self, versions: list[bytes]) -> None:
        """Note what the next revision has changed."""
        self.writes += versions
        self._begun_bytes += sum(map(len, versions)) + VERSION_BYTES * len(versions)

    def _detach(self, key: bytes, previous: bytes) -> None:
        """Have the key leave the lease that it had."""
        if self.leases:
            lease = lease_of(previous)
            if lease:
                self.leases.detach(lease, key)

    def end_lease(self, id_: int) -> None:
        """Have a lease go when the present is settled; its keys are gone already."""
        self._ended_lease = id_

    def commit(self) -> None:
        """Make what was written the present.  Nothing here can fail."""
        if self._ended_lease:
            self.leases.remove(self._ended_lease)
            self._ended_lease = 0
        if self.writes:
            self.written_bytes += self._begun_bytes
            self._begun_bytes = 0
            self.history.changes.append(self.writes)
            self.writes = []
            self.revision = self.next_revision


def _page(versions: list[bytes], looked_at: list[bytes], keys_max: int) -> Page:
    """Return what was found among the newest versions of so many keys, at most."""
    return Page(versions, key_of(looked_at[-1]) + b"\0" if len(looked_at) == keys_max else None)
