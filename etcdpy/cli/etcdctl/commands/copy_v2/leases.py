"""The leases of copied keys: one for each second in which keys expire.

A lease's ID consists of a hash of the destination and of that second. A repeated copy therefore
finds the leases of an interrupted one, and sees from a key's lease whether its expiry has changed.
"""

import math
import zlib
from typing import Final

from etcdpy.cli.etcdctl.client.connection import Client
from etcdpy.cli.etcdctl.commands.copy_v2.source import ServerClock
from etcdpy.cli.etcdctl.errors import CallError
from etcdpy.pb.errors import LEASE_EXISTS
from etcdpy.pb.messages.lease import LeaseGrantRequest, LeaseGrantResponse

#: The longest TTL that a server grants, about 285 years.
TTL_S_MAX: Final = 9_000_000_000
#: Enough for any time within that TTL. The other 27 bits of a positive ID hold the hash.
_TIME_BITS: Final = 36


class Leases:
    """Names and grants the leases of one destination. Times are whole seconds on `clock`."""

    def __init__(self, client: Client, clock: ServerClock, destination: bytes) -> None:
        self._client = client
        self._clock = clock
        # The tag is the top 27 bits of the hash. It is never 0, so that small IDs are not ours.
        self._tag = (zlib.crc32(destination) >> 5) | 1
        self._granted: set[int] = set()

    def id_for(self, end_s: int | None) -> int:
        """Return the ID of the lease that ends at this time, or 0 for None."""
        return 0 if end_s is None else (self._tag << _TIME_BITS) | end_s

    def is_ours(self, lease_id: int) -> bool:
        """Return whether a copy to this destination has granted the lease."""
        return (lease_id >> _TIME_BITS) == self._tag

    def remaining_s(self, end_s: int) -> int:
        """Return the TTL that lasts until this time. It is 0 or less if the time has passed."""
        return math.ceil(end_s - self._clock.now_s())

    def grant(self, end_s: int) -> None:
        """Create the lease that ends at this time, unless it exists. Raises: CallError."""
        if end_s in self._granted:
            return
        request = LeaseGrantRequest(TTL=max(1, self.remaining_s(end_s)), ID=self.id_for(end_s))
        try:
            self._client.call("Lease/LeaseGrant", request, LeaseGrantResponse, is_idempotent=True)
        except CallError as error:
            if str(error) != LEASE_EXISTS.text:
                raise
        self._granted.add(end_s)

    def forget(self) -> None:
        """Stop assuming that the granted leases exist."""
        self._granted.clear()
