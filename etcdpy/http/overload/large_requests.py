"""The memory for large requests, which all connections of a member share.

A request claims its whole size from `receiving` when that becomes known. So every request that was
granted can complete, however its client interleaves it with others. The others wait, while flow
control stops their clients. A complete request moves to `serving` until its response. That pool is
smaller, because parsing and proposing make copies, and no slow link can hold it.

What arrives without a grant is *early*: a wide HTTP/2 window allowed it, or the request's size was
unknown. Early data that does not fit is rejected, so an HTTP/2 connection is always read. What
HTTP/2's default window allows is not early: each connection limits that by itself.
"""

from collections.abc import Hashable
from typing import Final, Protocol

from etcdpy.base.loop_protocol import Loop
from etcdpy.http.http2.frames import WINDOW_DEFAULT
from etcdpy.http.overload import memory_pool
from etcdpy.http.overload.memory_pool import Pool
from etcdpy.http.overload.stalls import Resets

#: A request up to this size, one HTTP/2 frame, needs no claim.
SMALL_BYTES_MAX: Final = 16 * 1024
#: The first claim for a request of unknown size, which fits the largest v3 request in JSON.
UNKNOWN_BYTES: Final = 2 * 1024 * 1024
#: A connection receives at most this much at a time.
CONNECTION_BYTES_MAX: Final = 16 * 1024 * 1024


class ClaimOwner(Protocol):
    """The owner of a claim."""

    @property
    def is_incomplete(self) -> bool:
        """Whether the request waits for its client."""

    def on_granted(self) -> None:
        """Continue, because the claim was granted after waiting."""

    def on_stall(self) -> None:
        """End the request, and release its claim."""


class LargeRequests:
    """The two pools, and the early data."""

    def __init__(self, loop: Loop, memory_bytes: int) -> None:
        self.resets = Resets("request")
        self.receiving = Pool(loop, memory_bytes * 3 // 4, self.resets, CONNECTION_BYTES_MAX)
        self.serving = Pool(loop, memory_bytes // 4, self.resets)
        self.early_bytes = 0
        self.early_bytes_max = memory_bytes // 2

    @property
    def is_busy(self) -> bool:
        """Whether a request waits for memory."""
        return self.receiving.waiting_count + self.serving.waiting_count > 0

    @property
    def is_crowded(self) -> bool:
        """Whether so many requests wait that even their default windows take much memory."""
        waiting_count = self.receiving.waiting_count + self.serving.waiting_count
        return waiting_count * WINDOW_DEFAULT > self.early_bytes_max // 2


class Account:
    """What the requests of one HTTP/2 connection share."""

    def __init__(self) -> None:
        self.read_count = 0  # grows while the client sends, which shows its progress
        self.claim_count = 0
        self.peak_count = 0  # the highest `claim_count`


class Claim:
    """One request's share of the memory. Call `receive` and `serve`, and finally `release`."""

    def __init__(
        self, memory: LargeRequests, request: ClaimOwner, client: Hashable, account: Account | None
    ) -> None:
        """Without an `account`, the request has its own socket, which is not read meanwhile."""
        self._memory = memory
        self._request: ClaimOwner | None = request
        self._client = client
        self._account = account
        self._receiving: memory_pool.Claim | None = None
        self._serving: memory_pool.Claim | None = None
        self.arrived_bytes = 0
        self._early_bytes = 0
        if account is not None:
            account.claim_count += 1
            account.peak_count = max(account.peak_count, account.claim_count)

    @property
    def is_waiting(self) -> bool:
        """Whether the request must wait for `on_granted`."""
        latest = self._serving or self._receiving
        return self._request is not None and latest is not None and not latest.is_granted

    def receive(self, size: int) -> None:
        """Ask for the memory to receive the request, unless so much was asked for before."""
        earlier = self._receiving
        if self._serving is None and (earlier is None or size > earlier.size):
            if earlier is not None:
                earlier.release()
            self._receiving = self._claim(self._memory.receiving, size)

    def hold(self, arrived_bytes: int) -> bool:
        """Note how much has arrived. Return False if the request has to be rejected."""
        self.arrived_bytes = arrived_bytes
        before_bytes = self._early_bytes
        self._count_early()
        memory = self._memory
        return self._early_bytes <= before_bytes or memory.early_bytes <= memory.early_bytes_max

    def serve(self) -> bool:
        """Ask for the memory to serve the complete request; return whether it may be served."""
        if self._serving is None and self._request is not None:
            self._serving = self._claim(self._memory.serving, self.arrived_bytes)
            self._count_early()
        return not self.is_waiting

    def release(self) -> None:
        """Free the memory, or stop waiting. Call it only once."""
        self._request = None
        if self._account is not None:
            self._account.claim_count -= 1
        for claim in (self._receiving, self._serving):
            if claim is not None:
                claim.release()
        self._count_early()

    def _claim(self, pool: Pool, size: int) -> memory_pool.Claim:
        # The small requests of a throttled connection do not wait for its large ones.
        # A request with its own socket is identified by `id`, which avoids a reference cycle.
        connection = (self._account or id(self), size > SMALL_BYTES_MAX)
        return pool.claim(self, self._client, connection, size)

    def _count_early(self) -> None:
        """Update the early data, and give back what a complete request no longer needs."""
        receiving = self._receiving
        serving = self._serving
        early_bytes = 0
        is_served = serving is not None and serving.is_granted
        if receiving and serving and (is_served or not receiving.is_granted):
            receiving.release()
        if self._request is not None and not is_served:
            # A request with its own socket may have arrived in a few reads before it paused.
            allowed_bytes = WINDOW_DEFAULT if self._account else UNKNOWN_BYTES // 2
            if receiving is not None and receiving.is_granted:
                allowed_bytes = receiving.size
            early_bytes = max(0, self.arrived_bytes - allowed_bytes)
        self._memory.early_bytes += early_bytes - self._early_bytes
        self._early_bytes = early_bytes

    # The pools' `Holder`

    def on_granted(self) -> None:
        """Let the request continue."""
        self._count_early()
        if self._request is not None:
            self._request.on_granted()

    def find_stall(self) -> Hashable:
        """Return a value that changes as the client sends, or None unless the request awaits it."""
        if self._request is None or not self._request.is_incomplete:
            return None
        return self.arrived_bytes if self._account is None else self._account.read_count

    def reset(self) -> None:
        """End the stalled request."""
        if self._request is not None:
            self._request.on_stall()
