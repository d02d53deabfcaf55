"""Reads a range at one revision, part by part, for RangeStream.

A cursor holds only the next key, one page of entries and one part. It does not pin its revision, so
a client that stops reading cannot keep a compaction from freeing history. If a compaction passes
the revision, the next read fails instead. Only a cursor that has to wait for its turn is pinned.
Source: spec/v3/newer-releases.md, "RangeStream".
"""

from typing import Final

from etcdpy.mvcc.engine.stubs import metadata_of
from etcdpy.mvcc.fetching import load_some
from etcdpy.mvcc.ranges import check_revision
from etcdpy.mvcc.store import Store
from etcdpy.mvcc.work_budget import BYTES_PER_KEY, KEYS_PER_SLICE
from etcdpy.pb.requests import RangeRequest

#: A part is complete once it reaches this size, which is far below the 4 MiB that gRPC clients
#: accept by default.
PART_BYTES: Final = 256 * 1024


class RangeCursor:
    """The position in one range, which is read in key order and without revision filters.

    Call `next_part` until `is_done`. After that, `count` and `more` describe the whole range.
    `header_revision` is the store's revision at the start.
    """

    __slots__ = (
        "_entries",
        "_is_counted",
        "_low",
        "_page_count",
        "_page_low",
        "_part",
        "_pinned_store",
        "_request",
        "_revision",
        "_store",
        "_taken_count",
        "count",
        "header_revision",
    )

    def __init__(self, store: Store, request: RangeRequest) -> None:
        """Raises: V3Error if the requested revision is compacted or in the future."""
        store.check_intact()
        self.header_revision = store.revision
        self._revision = request.revision if request.revision > 0 else store.revision
        check_revision(store, self._revision, store.revision)
        self._request = request
        self._store = store
        self._pinned_store: Store | None = None
        interval = request.interval
        self._is_counted = interval.is_empty or self._revision == store.next_revision
        self.count = 0
        if self._is_counted and not interval.is_empty:
            self.count = store.live.count(interval.low, interval.high)
        # The next key to read, or None once the end of the range is reached.
        self._low: bytes | None = None if interval.is_empty else interval.low
        self._entries: list[bytes] = []  # read from the index but not loaded yet
        # `_entries` is the tail of the page that began at this key and had this many entries.
        self._page_low = b""
        self._page_count = 0
        self._part: list[bytes] = []  # loaded but not returned yet
        self._taken_count = 0  # number of entries added to `_entries` so far

    @property
    def is_done(self) -> bool:
        """Whether the last part has been returned."""
        return self._low is None and not self._entries and not self._part

    @property
    def more(self) -> bool:
        """Whether the request's limit has left keys out."""
        return not self._request.count_only and self._taken_count < self.count

    @property
    def held_bytes(self) -> int:
        """The size of the entries and versions that have been read but not returned."""
        return sum(map(len, self._entries)) + sum(map(len, self._part))

    @property
    def pins_history(self) -> bool:
        """Whether the cursor keeps versions that could otherwise be freed."""
        store = self._pinned_store
        return store is not None and (store.is_replaced or store.compacted > self._revision)

    def pin(self) -> None:
        """Keep the revision readable until `unpin`, unless a snapshot replaces the store."""
        self._pinned_store = self._store
        self._store.pin(self._revision)

    def unpin(self) -> None:
        """Undo `pin`, if it is in effect."""
        store, self._pinned_store = self._pinned_store, None
        if store is not None:
            store.unpin(self._revision)

    def next_part(self, store: Store) -> list[bytes]:
        """Run one step and return the next part, or an empty list if no part is complete yet.

        `store` must be the current store, because a snapshot may have replaced the original one.
        Raises: V3Error if the revision has been compacted.
        """
        if (self._low is not None or self._entries) and sum(map(len, self._part)) < PART_BYTES:
            store.check_intact()
            if store is not self._pinned_store:
                self.unpin()
                check_revision(store, self._revision, store.revision)
            self._advance(store)
        part = self._part
        size = 0
        for count, encoded_kv in enumerate(part, 1):
            size += len(encoded_kv)
            if size >= PART_BYTES:
                self._part = part[count:]
                return part[:count]
        if self._low is not None or self._entries:
            return []
        self._part = []
        return part

    def _advance(self, store: Store) -> None:
        """Load some more entries, reading the next page first if none are left."""
        request = self._request
        if store is not self._store:
            self._store = store
            self._reread(store)
        if not self._entries and self._low is not None:
            self._read_page(store, self._low)
        entries = self._entries
        keys_max = PART_BYTES // BYTES_PER_KEY
        count, _, _ = load_some(store, entries, 0, keys_max, not request.keys_only)
        if request.keys_only:
            self._part += map(metadata_of, entries[:count])
        else:
            self._part += entries[:count]
        del entries[:count]

    def _reread(self, store: Store) -> None:
        """Read the remaining entries from a new store, whose serial numbers are different."""
        if not self._entries:
            return
        # One page of the old store can be several of the new one, which has more keys.
        entries: list[bytes] = []
        low: bytes | None = self._page_low
        while low is not None and len(entries) < self._page_count:
            page = store.page(low, self._request.interval.high, self._revision, KEYS_PER_SLICE)
            entries += page.kvs
            low = page.next_key
        self._entries = entries[self._page_count - len(self._entries) : self._page_count]

    def _read_page(self, store: Store, low: bytes) -> None:
        request = self._request
        page = store.page(low, request.interval.high, self._revision, KEYS_PER_SLICE)
        entries = page.kvs
        self._low = page.next_key
        if not self._is_counted:
            self.count += len(entries)
        if request.count_only:
            entries = []
        elif request.limit > 0:
            entries = entries[: request.limit - self._taken_count]
        self._taken_count += len(entries)
        self._entries = entries
        self._page_low = low
        self._page_count = len(entries)
        if self._is_counted and (request.count_only or 0 < request.limit <= self._taken_count):
            self._low = None
