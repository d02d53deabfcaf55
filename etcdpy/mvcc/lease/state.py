"""Leases as state: which there are, and the keys that go with each.

When one ends is the leader's judgement, by its clock; here is only what a log determines.
"""

from collections.abc import Collection, Iterator

from etcdpy.mvcc.auth.permissions import Spans
from etcdpy.pb.interval import KeyInterval


class Lease:
    """A lease as it was granted.

    `granted_index` is that of the entry that granted it: an id may be granted anew, and who judges
    a lease names the one that it means.  `remaining_s` is what the leader has said to be left of a
    long one, 0 when it has said nothing since it was granted or renewed.

    `covered_by` is a cache and no part of the replicated state: spans that are known to cover all
    of `keys`, so that a user's next permission check need not go over them again.
    """

    __slots__ = ("covered_by", "granted_index", "id", "keys", "remaining_s", "ttl_s")

    def __init__(self, id_: int, ttl_s: int, granted_index: int, remaining_s: int = 0) -> None:
        self.id = id_
        self.ttl_s = ttl_s
        self.granted_index = granted_index
        self.remaining_s = remaining_s
        self.keys: set[bytes] | None = None  # most have none or few: a set takes 200 bytes
        self.covered_by: Spans | None = None


class Leases:
    """Leases by id; every id but 0 is one like any other.

    `changed` are those that were granted or have ended and of which nobody was told yet.
    """

    __slots__ = ("_leases", "changed")

    def __init__(self) -> None:
        self.changed: list[Lease] = []
        self._leases: dict[int, Lease] = {}

    def __len__(self) -> int:
        return len(self._leases)

    def __iter__(self) -> Iterator[Lease]:
        return iter(self._leases.values())

    def find(self, id_: int) -> Lease | None:
        """Return a lease, None when there is none of this id."""
        return self._leases.get(id_)

    def add(self, lease: Lease) -> None:
        """Take a lease whose id is free."""
        self._leases[lease.id] = lease
        self.changed.append(lease)

    def remove(self, id_: int) -> None:
        """Forget a lease."""
        lease = self._leases.pop(id_)
        self.changed.append(lease)

    def attach(self, id_: int, key: bytes) -> None:
        """Have `key` go with a lease that exists."""
        lease = self._leases[id_]
        if lease.keys is None:
            lease.keys = set()
        lease.keys.add(key)
        if lease.covered_by is not None and not lease.covered_by.cover(KeyInterval(key)):
            lease.covered_by = None

    def detach(self, id_: int, key: bytes) -> None:
        """Have `key` stay when that lease ends."""
        lease = self._leases.get(id_)
        if lease is not None and lease.keys is not None:
            lease.keys.discard(key)
            if not lease.keys:
                lease.keys = None

    def keys_of(self, id_: int) -> Collection[bytes]:
        """Return the keys that go with a lease, in no order."""
        lease = self._leases.get(id_)
        return () if lease is None or lease.keys is None else lease.keys
