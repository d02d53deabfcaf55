"""The replicated state of leases: their TTLs and attached keys.

Expiry times are not part of it. The leader tracks them with its own clock
(`server/v3/lease/lessor.py`).
"""

from collections.abc import Collection, Iterator

from etcdpy.mvcc.auth.permissions import KeyRangeSet
from etcdpy.pb.interval import KeyInterval


class Lease:
    """A granted lease.

    `granted_index` is the index of the log entry that granted it, which tells apart leases that
    reuse an ID. `remaining_s` is the remaining TTL at the last checkpoint, or 0 if there has been
    no checkpoint since the grant or the last renewal.

    `covered_by` is a cache and is not replicated. It holds the writable key ranges of the last
    user who passed the permission check for all of `keys`, so that this user's next check need not
    test each key.
    """

    __slots__ = ("covered_by", "granted_index", "id", "keys", "remaining_s", "ttl_s")

    def __init__(self, id_: int, ttl_s: int, granted_index: int, remaining_s: int = 0) -> None:
        self.id = id_
        self.ttl_s = ttl_s
        self.granted_index = granted_index
        self.remaining_s = remaining_s
        # A lease without keys has None here, because an empty set takes 200 bytes.
        self.keys: set[bytes] | None = None
        self.covered_by: KeyRangeSet | None = None


class Leases:
    """All leases by ID. Any ID other than 0 is valid.

    `changed` lists the leases that were granted or revoked since the lessor was last notified.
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
        """Return the lease with this ID, or None."""
        return self._leases.get(id_)

    def add(self, lease: Lease) -> None:
        """Add a lease whose ID is not in use."""
        self._leases[lease.id] = lease
        self.changed.append(lease)

    def remove(self, id_: int) -> None:
        """Remove a lease."""
        lease = self._leases.pop(id_)
        self.changed.append(lease)

    def attach(self, id_: int, key: bytes) -> None:
        """Attach `key` to an existing lease."""
        lease = self._leases[id_]
        if lease.keys is None:
            lease.keys = set()
        lease.keys.add(key)
        if lease.covered_by is not None and not lease.covered_by.cover(KeyInterval(key)):
            lease.covered_by = None

    def detach(self, id_: int, key: bytes) -> None:
        """Detach `key` from a lease, so that the key outlives it."""
        lease = self._leases.get(id_)
        if lease is not None and lease.keys is not None:
            lease.keys.discard(key)
            if not lease.keys:
                lease.keys = None

    def keys_of(self, id_: int) -> Collection[bytes]:
        """Return the keys attached to a lease, in arbitrary order."""
        lease = self._leases.get(id_)
        return () if lease is None or lease.keys is None else lease.keys
