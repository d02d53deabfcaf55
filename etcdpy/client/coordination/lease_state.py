"""What a client knows about a lease, and the requests of the Lease service."""

import math
import os
import time
from dataclasses import dataclass
from threading import RLock
from typing import Final

from etcdpy.base.system.real_clock import monotonic
from etcdpy.base.system.steady_clock import steady_ns
from etcdpy.client.arguments import to_seconds
from etcdpy.client.calls import Call
from etcdpy.client.core.leases import LeaseTimer
from etcdpy.client.runtime import Latch
from etcdpy.pb import tags
from etcdpy.pb.messages.lease import (
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseKeepAliveResponse,
    LeaseLeasesResponse,
    LeaseRevokeRequest,
    LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
)
from etcdpy.pb.wire import number_field

_SERVICE: Final = "/etcdserverpb.Lease/"
KEEP_ALIVE_PATH: Final = _SERVICE + "LeaseKeepAlive"
#: etcd rejects a longer TTL.
_TTL_MAX_S: Final = 9_000_000_000


@dataclass(frozen=True, slots=True)
class LeaseInfo:
    """A lease as the server sees it."""

    id: int
    #: The remaining seconds, rounded down.
    ttl: int
    #: The seconds that each renewal restores.
    granted_ttl: int
    #: The attached keys, if they were requested.
    keys: tuple[bytes, ...]


class LeaseState:
    """One lease. Once `is_lost` has been true it stays true, even if a late renewal succeeds.

    `timer` is on `lease_clock_s`. The other times are on `time.monotonic`, like all deadlines.
    """

    def __init__(self, lease_id: int, timer: LeaseTimer, closed: Latch) -> None:
        """`closed` is set when the client closes."""
        self.id = lease_id
        self.timer = timer
        #: Set when the lease is known to be gone, but not when its deadline merely passes.
        self.ended = Latch()
        #: Whether this client has asked for the revocation.
        self.is_revoked = False
        #: After the server has rejected a renewal, the earliest time for the next attempt.
        self.retry_s = 0.0
        self._closed = closed
        self._pid = os.getpid()
        self._mutex = RLock()  # reentrant, because a signal handler may read `is_lost`

    @property
    def renew_s(self) -> float:
        """When the next renewal is due."""
        return self.timer.renew_s - lease_clock_s() + monotonic()

    @property
    def expires_s(self) -> float:
        """When the lease is lost unless it is renewed."""
        return self.timer.expires_s - lease_clock_s() + monotonic()

    @property
    def is_inherited(self) -> bool:
        """Whether this process is a forked child, which learns nothing about later renewals."""
        return self._pid != os.getpid()

    @property
    def is_lost(self) -> bool:
        """Whether the lease is gone, or may be because it was not renewed in time."""
        if self.is_inherited or self.ended.is_set or self._closed.is_set:
            return True
        with self._mutex:
            return lease_clock_s() >= self.timer.expires_s

    def on_renewal(self, sent_s: float, ttl_s: int) -> None:
        """Record the response to a renewal, which has no TTL if the lease is gone.

        `sent_s` is on `lease_clock_s`.
        """
        with self._mutex:
            is_lost = self.is_lost or ttl_s <= 0
            if not is_lost and sent_s + ttl_s > self.timer.expires_s:
                self.timer = LeaseTimer(sent_s, ttl_s)
                self.retry_s = 0.0
        if is_lost:
            self.ended.set()


def lease_clock_s() -> float:
    """Return the time for TTLs. Unlike `time.monotonic`, it passes during a system suspend."""
    if not hasattr(time, "clock_gettime_ns"):  # Windows lacks it
        return monotonic()
    return steady_ns() / 1e9


def to_ttl(ttl: float) -> int:
    """Return a TTL in whole seconds, rounded up. Raises: TypeError, ValueError."""
    if not 0 < to_seconds(ttl, "ttl") <= _TTL_MAX_S:
        raise ValueError(f"ttl must be above 0 and at most {_TTL_MAX_S} seconds, got {ttl!r}")
    return math.ceil(ttl)


def grant(ttl_s: int) -> Call[LeaseGrantResponse]:
    """Grant a lease. If a retry grants a second one, the unused lease simply expires."""
    request = LeaseGrantRequest(TTL=ttl_s).encode()
    return Call(_SERVICE + "LeaseGrant", request, LeaseGrantResponse.read, is_idempotent=True)


def revoke(lease_id: int) -> Call[None]:
    """Revoke a lease. After a retry, the lease may already be gone."""
    request = LeaseRevokeRequest(ID=lease_id).encode()
    return Call(_SERVICE + "LeaseRevoke", request, lambda _: None, is_idempotent=True)


def renewal_request(lease_id: int) -> bytes:
    """Return an encoded LeaseKeepAliveRequest."""
    return number_field(tags.LEASE_KEEP_ALIVE_REQUEST_ID, lease_id)


def renew(lease_id: int) -> Call[LeaseKeepAliveResponse]:
    """Renew a lease once, on a stream of its own."""
    request = renewal_request(lease_id)
    return Call(KEEP_ALIVE_PATH, request, LeaseKeepAliveResponse.read, is_idempotent=True)


def time_to_live(lease_id: int, *, keys: bool) -> Call[LeaseInfo | None]:
    """Look a lease up. The result is None if it does not exist."""

    def decode(data: bytes) -> LeaseInfo | None:
        response = LeaseTimeToLiveResponse.read(data)
        if response.TTL < 0:
            return None
        return LeaseInfo(lease_id, response.TTL, response.grantedTTL, tuple(sorted(response.keys)))

    request = LeaseTimeToLiveRequest(ID=lease_id, keys=keys).encode()
    return Call(_SERVICE + "LeaseTimeToLive", request, decode)


def list_ids() -> Call[list[int]]:
    """List the IDs of all leases."""

    def decode(data: bytes) -> list[int]:
        return [lease.ID for lease in LeaseLeasesResponse.read(data).leases]

    return Call(_SERVICE + "LeaseLeases", b"", decode)
