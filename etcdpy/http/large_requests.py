"""The memory for large requests, which all connections of a member share.

A request claims its whole size when that becomes known, and keeps it until its response. So every
request that was granted can complete, however its client interleaves it with others. Requests that
do not fit wait, while flow control stops their clients. Small requests need no claim.

Most of a request's cost is the copies that parsing and proposing make. A *slow* request, which is
still on its client's link, has none yet. It moves to a larger part, and leaves its place to others.

HTTP/2 windows are wide until a request has to wait, so that no round trip is needed. *Early* data,
which was on its way by then, is kept. Beyond a limit, its connection pauses and leaves the rest in
the socket. Paused connections may hold all grants, so one at a time reads on, with an extra grant.
"""

import asyncio
from collections.abc import Callable, Hashable
from typing import Final, Protocol

from etcdpy.base.turns import Turns

#: A request up to this size, one HTTP/2 frame, needs no claim.
SMALL_BYTES_MAX: Final = 16 * 1024
#: While requests wait, connections are checked at this interval. An older request is slow.
CHECK_S: Final = 0.25
#: A connection loses requests after this many checks without progress.
STALLED_CHECKS_MAX: Final = 8
#: A request takes at most a quarter of what is left of the reserve, so smaller ones always fit.
_RESERVE_FACTOR: Final = 4
#: The same for a client that holds nothing, which therefore passes any number of another's.
_NEW_CLIENT_FACTOR: Final = 2


class Request(Protocol):
    """The owner of a claim."""

    @property
    def is_incomplete(self) -> bool:
        """Whether the request waits for its client."""

    def on_turn(self) -> None:
        """Continue, because the claim was granted after waiting."""

    def on_stall(self) -> None:
        """End the request, and release its claim."""


class Account:
    """The claims of one connection."""

    def __init__(self) -> None:
        self.granted: dict[Claim, None] = {}
        self.waiting: dict[Claim, None] = {}
        self.granted_bytes = 0
        self.early_count = 0  # of its claims that are `is_early`
        self.stalled_checks = 0
        self.has_progress = False  # since the last check
        self.must_pause = False
        # Set by the connection:
        self.on_resume: Callable[[], object] | None = None  # while it is paused
        self.is_urgent = False  # a long pause would let leases expire
        self.is_delayed = False  # its input waits for the server


class Claim:
    """One request's share of the memory. Its owner must `release` it."""

    def __init__(self, account: Account, request: Request, size_bytes: int) -> None:
        self.account = account
        self.request: Request | None = request  # None once it is released
        self.size_bytes = size_bytes
        self.arrived_bytes = 0
        self.is_granted = False
        self.is_shared = False  # it counts in the shared part
        self.is_slow = False  # it counts in the part for slow requests
        self.client: Hashable = None
        self.granted_s = 0.0

    @property
    def is_waiting(self) -> bool:
        """Whether the claim may still be granted."""
        return self.request is not None and not self.is_granted

    @property
    def is_early(self) -> bool:
        """Whether more than one frame has arrived without a grant."""
        return self.is_waiting and self.arrived_bytes > SMALL_BYTES_MAX


class LargeRequests:
    """Grants claims in turns, and from a reserve to connections that hold little."""

    def __init__(self, loop: asyncio.AbstractEventLoop, memory_bytes: int) -> None:
        """`memory_bytes` also has to cover the copies that parsing and proposing make."""
        self._loop = loop
        self.shared_bytes_max = memory_bytes * 3 // 16
        self._spare_bytes_max = self.shared_bytes_max // 2  # for the reserve, and for early data
        self._slow_bytes_max = memory_bytes // 2
        self._shared_bytes = self._reserve_bytes = self._early_bytes = self._slow_bytes = 0
        self._client_bytes: dict[Hashable, int] = {}  # granted
        self.waiting: Turns[Claim] = Turns()  # it also has claims that no longer wait
        self._swept_count = 0  # its length without those
        self._arrived: dict[Claim, None] = {}  # the waiting claims whose requests are complete
        self._holders: dict[Account, None] = {}
        self._waiters: dict[Account, None] = {}
        self._paused: dict[Account, None] = {}
        self._unpaused: Account | None = None  # the one that reads on
        self._extra: Claim | None = None  # its grant beyond the limits
        self._is_due = self._is_check_due = False

    @property
    def held_bytes(self) -> int:
        """The granted bytes, and those that have arrived for waiting claims."""
        return self._early_bytes + sum(account.granted_bytes for account in self._holders)

    @property
    def is_busy(self) -> bool:
        """Whether a further claim has to wait, unless it fits the reserve."""
        return self._shared_bytes >= self.shared_bytes_max or bool(self._waiters)

    def count_slow_bytes(self) -> int:
        """Return the bytes granted to slow requests, which stay so until their responses."""
        return self._slow_bytes

    def request(self, claim: Claim, client: Hashable) -> bool:
        """Grant a claim and return True, or queue it."""
        if not self._is_check_due and self.is_busy:
            self._move_slow()
            self._check_later()
        account, is_busy, claim.client = claim.account, self.is_busy, client
        if not is_busy or (not account.waiting and self._fits_reserve(claim)):
            self._grant(claim, is_shared=not is_busy)
            return True
        account.waiting[claim] = self._waiters[account] = None
        self.waiting.add(client, account, claim)
        self._serve_soon()
        self._check_later()
        return False

    def hold(self, claim: Claim, arrived_bytes: int) -> None:
        """Note how much of a request has arrived. Its account then says whether it `must_pause`."""
        account, more_bytes = claim.account, arrived_bytes - claim.arrived_bytes
        if more_bytes <= 0:
            return
        was_early = claim.is_early
        claim.arrived_bytes, account.has_progress = arrived_bytes, True
        if claim.is_waiting:
            self._early_bytes += more_bytes
            if arrived_bytes >= claim.size_bytes:
                self._arrived[claim] = None
                self._serve_soon()
        if claim.is_early:
            account.early_count += 0 if was_early else 1
            if self._early_bytes > self._spare_bytes_max and account is not self._unpaused:
                account.must_pause, self._paused[account] = True, None
                self._serve_soon()

    def release(self, claim: Claim) -> None:
        """Free the memory of a claim, or withdraw one that waits."""
        account, size_bytes = claim.account, claim.size_bytes
        self._unqueue(claim)
        if claim.is_granted:
            self._count(claim, -size_bytes)
            del account.granted[claim]
            if not account.granted:
                del self._holders[account]
        claim.is_granted, claim.request = False, None
        if len(self.waiting) or self._unpaused is not None or self._paused:
            self._serve_soon()

    def _fits_reserve(self, claim: Claim) -> bool:
        factor = _RESERVE_FACTOR if claim.client in self._client_bytes else _NEW_CLIENT_FACTOR
        needed_bytes = claim.account.granted_bytes + factor * claim.size_bytes
        return self._reserve_bytes + needed_bytes <= self._spare_bytes_max

    def _grant(self, claim: Claim, *, is_shared: bool) -> None:
        claim.is_granted, claim.is_shared, claim.granted_s = True, is_shared, self._loop.time()
        claim.account.granted[claim] = self._holders[claim.account] = None
        self._count(claim, claim.size_bytes)

    def _count(self, claim: Claim, size_bytes: int) -> None:
        claim.account.granted_bytes += size_bytes
        if client_bytes := self._client_bytes.pop(claim.client, 0) + size_bytes:
            self._client_bytes[claim.client] = client_bytes
        if claim.is_shared:
            self._shared_bytes += size_bytes
        elif claim.is_slow:
            self._slow_bytes += size_bytes
        elif claim is not self._extra:
            self._reserve_bytes += size_bytes
        elif size_bytes < 0:
            self._extra = None

    def _unqueue(self, claim: Claim) -> None:
        account = claim.account
        if claim in account.waiting:
            self._early_bytes -= claim.arrived_bytes
            account.early_count -= 1 if claim.is_early else 0
            del account.waiting[claim]
            self._arrived.pop(claim, None)
            if not account.waiting:
                del self._waiters[account]

    # Waiting claims

    def _serve_soon(self) -> None:
        """Continue in the next event loop iteration: the caller may be applying the log."""
        if not self._is_due:
            self._is_due = True
            self._loop.call_soon(self._serve)

    def _serve(self) -> None:
        self._is_due = False
        waiting = self.waiting
        while len(waiting) and self._shared_bytes < self.shared_bytes_max:
            claim = waiting.pop()
            if claim.is_waiting:
                waiting.charge(claim.size_bytes)
                self._give_turn(claim, is_shared=True)
        # These depend on no client's link, so they get a margin that slow uploads cannot take.
        while self._arrived and self._shared_bytes < self.shared_bytes_max * 5 // 4:
            self._give_turn(next(iter(self._arrived)), is_shared=True)
        for account in list(self._waiters):
            while account.waiting and self._fits_reserve(next(iter(account.waiting))):
                self._give_turn(next(iter(account.waiting)), is_shared=False)
        self._resume()
        # Claims leave in their turn, but must not pile up while no shared memory is freed.
        if len(waiting) > 2 * self._swept_count or not self._waiters:
            waiting.pop_while(lambda claim: not claim.is_waiting)
            self._swept_count = len(waiting)
        self._swept_count = min(self._swept_count, len(waiting))

    def _give_turn(self, claim: Claim, *, is_shared: bool) -> None:
        assert claim.request is not None
        self._unqueue(claim)
        self._grant(claim, is_shared=is_shared)
        claim.request.on_turn()

    def _resume(self) -> None:
        """Let paused connections read again, and choose the one that reads beyond the limit."""
        if self._extra is None:
            # Its early data must be gone before the next connection adds its own.
            if self._unpaused is None or not self._unpaused.early_count:
                self._unpaused = next((one for one in self._paused if one.early_count), None)
            if self._unpaused is not None:
                claim = self._extra = next(iter(self._unpaused.waiting))
                self._give_turn(claim, is_shared=False)
        has_room = self._early_bytes <= self._spare_bytes_max
        for account in list(self._paused):
            if has_room or not account.early_count or account is self._unpaused:
                del self._paused[account]
                on_resume, account.on_resume, account.must_pause = account.on_resume, None, False
                if on_resume is not None:
                    on_resume()

    # Slow and stalled connections

    def _check_later(self) -> None:
        if self.is_busy and not self._is_check_due:
            self._is_check_due = True
            self._loop.call_later(CHECK_S, self._check)

    def _check(self) -> None:
        self._is_check_due = False
        if not self._waiters:
            return
        self._check_later()
        self._move_slow()
        self._serve_soon()
        for account in list(self._holders | self._paused):
            stalled = [] if account.has_progress else self._list_stalled(account)
            account.has_progress = False
            account.stalled_checks = account.stalled_checks + 1 if stalled else 0
            if account.stalled_checks >= STALLED_CHECKS_MAX:
                account.stalled_checks = 0
                for claim in stalled:
                    if claim.request is not None:
                        claim.request.on_stall()

    def _move_slow(self) -> None:
        due_s = self._loop.time() - CHECK_S
        for account in self._holders:
            if account.is_delayed or account.granted_bytes > self._slow_bytes_max // 2:
                continue
            for claim in account.granted:
                size_bytes, request = claim.size_bytes, claim.request
                fits = self._slow_bytes + size_bytes <= self._slow_bytes_max
                is_due = claim.granted_s <= due_s and not claim.is_slow
                if fits and is_due and request is not None and request.is_incomplete:
                    self._count(claim, -size_bytes)
                    claim.is_shared, claim.is_slow = False, True
                    self._count(claim, size_bytes)

    def _list_stalled(self, account: Account) -> list[Claim]:
        """Return the claims of a connection without progress that delay others, or its renewals."""
        if account.on_resume is not None:
            return [one for one in account.waiting if one.is_early and account.is_urgent]
        if account.is_delayed or all(one is account for one in self._waiters):
            return []
        return [one for one in account.granted if one.request and one.request.is_incomplete]
