"""Acquires and releases a lock or the leadership of an election.

Each attempt has a lease of its own, and revoking that lease is the only way in which it ends. This
deletes the key if it exists, and also keeps a request that is still in flight from creating it
later. A failed revocation is repeated in the background until the lease has expired.
"""

import math
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import partial
from threading import RLock
from typing import Any, NamedTuple, Self

from etcdpy.api import kv, txn
from etcdpy.api.arguments import to_key, to_seconds
from etcdpy.api.calls import Call
from etcdpy.api.coordination.keeper import Keeper, check_callback
from etcdpy.api.coordination.lease_state import LeaseState, to_ttl
from etcdpy.api.coordination.observer import next_events
from etcdpy.api.runtime import Latch, left_until, wait_for_any
from etcdpy.base.real_clock import monotonic
from etcdpy.client import contention
from etcdpy.client.contention import Ticket, Turn
from etcdpy.exceptions import (
    CompactedError,
    DeadlineExceededError,
    Error,
    LeaseLostError,
    LeaseNotFoundError,
    LockTimeoutError,
    RequestError,
    UnavailableError,
)
from etcdpy.pb.messages.kv import TxnResponse
from etcdpy.pb.messages.watch import WatchCreateRequest
from etcdpy.pb.requests import EVENT_DELETE


class ContenderSpec(NamedTuple):
    """The arguments of `lock` or `election`."""

    name: bytes
    ttl_s: int
    timeout: float | None
    on_lost: Callable[[Any], object] | None

    @classmethod
    def of(
        cls,
        name: object,
        ttl: float,
        timeout: float | None,
        on_lost: Callable[[Any], object] | None,
    ) -> Self:
        """Check the arguments. Raises: TypeError, ValueError."""
        check_callback(on_lost)
        timeout_s = None if timeout is None else to_seconds(timeout, "timeout")
        return cls(to_key(name, "name"), to_ttl(ttl), timeout_s, on_lost)


@dataclass(slots=True)
class Tenure:
    """The time from a successful acquisition on. `was_lost` applies once `is_over` is true."""

    lease: LeaseState
    ticket: Ticket
    is_over: bool = False
    was_lost: bool = False

    @property
    def is_lost(self) -> bool:
        """Whether the key was lost, or may have been, before it was released."""
        is_lease_lost = self.lease.is_lost  # first, because a release also ends the lease
        return self.was_lost if self.is_over else is_lease_lost

    @property
    def guard(self) -> txn.Compare:
        """The comparison that holds as long as the key exists."""
        return txn.Key(self.ticket.key).create_revision == self.ticket.revision


class _Occupant(NamedTuple):
    """The thread or task that is using a contender, from its attempt until it releases."""

    owner: object
    left: Latch


class Contender:
    """One lock or election object. Threads or tasks that share it take turns."""

    def __init__(self, keeper: Keeper, spec: ContenderSpec, noun: str) -> None:
        """`noun` is "lock" or "election", for messages."""
        keeper.check_open()
        self.keeper = keeper
        self.spec = spec
        self.title = f"{noun} {spec.name.decode(errors='backslashreplace')!r}"
        #: The current tenure, or else the last one.
        self.tenure: Tenure | None = None
        self._runtime = keeper.runtime
        self._mutex = RLock()
        self._occupant: _Occupant | None = None

    @property
    def is_acquired(self) -> bool:
        """Whether there is a tenure that has not been released yet, even if it is lost."""
        return self.tenure is not None and not self.tenure.is_over

    def get_tenure(self) -> Tenure:
        """Return the tenure that has not been released yet. Raises: RuntimeError."""
        tenure = self.tenure
        if tenure is None or tenure.is_over:
            raise RuntimeError(f"{self.title} is not held by this object")
        return tenure

    async def acquire(
        self, facade: object, value: bytes, timeout: float | None, *, blocking: bool
    ) -> bool:
        """Become the owner. `facade` is the argument of the `on_lost` callback."""
        if not blocking and timeout is not None:
            raise ValueError("a timeout cannot be combined with blocking=False")
        timeout = self.spec.timeout if timeout is None else timeout
        timeout_s = math.inf if timeout is None else to_seconds(timeout, "timeout")
        end_s = monotonic() + timeout_s if blocking else 0.0
        if await self._enter(end_s, blocking=blocking):
            try:
                is_owner = await self._contend(facade, value, end_s)
            except BaseException:
                self._leave()
                raise
            if is_owner:
                return True
            self._leave()
        if blocking:
            raise LockTimeoutError(f"{self.title} is still held by another after {timeout_s:g} s")
        return False

    async def release(self, timeout: float | None) -> None:
        """Give up the key. Raises: LeaseLostError if it was lost before, RuntimeError."""
        end_s = monotonic() + self._runtime.resolve_timeout_s(timeout)
        with self._mutex:
            tenure = self.get_tenure()
            tenure.was_lost = tenure.lease.is_lost
            tenure.is_over = True
        try:
            # A retried revocation cannot tell whether the lease had been lost, but a read can.
            if tenure.was_lost or not await self._has_key(tenure.ticket, left_until(end_s)):
                tenure.was_lost = True
                self.keeper.lose(tenure.lease)
                raise self._lost("while it was held")
            await self.keeper.revoke(tenure.lease, left_until(end_s))
        except BaseException:
            await self.keeper.abandon(tenure.lease, end_s)
            raise
        finally:
            self._leave()

    async def release_on_exit(self, error: BaseException | None) -> None:
        """Release at the end of a block. A failure does not replace the block's own `error`."""
        try:
            await self.release(None)
        except (Error, RuntimeError) as failure:
            if error is None:
                raise
            error.add_note(f"In addition, {self.title} was not released cleanly: {failure}")

    async def proclaim(self, value: bytes, timeout: float | None) -> None:
        """Change the key's value. Raises: LeaseLostError, RuntimeError."""
        self.keeper.check_open()
        tenure = self.get_tenure()
        put = txn.Put(tenure.ticket.key, value, lease=tenure.lease.id)
        if not tenure.is_lost:
            with suppress(LeaseNotFoundError):
                if (await self._runtime.run(txn.txn([tenure.guard], [put], []), timeout)).succeeded:
                    return
        self.keeper.lose(tenure.lease)
        raise self._lost("while it was held")

    async def wait_lost(self, timeout: float | None) -> bool:
        """Wait for a loss, a release or the timeout, and return whether it was a loss."""
        tenure = self.tenure or self.get_tenure()
        await self.keeper.wait_lost(tenure.lease, timeout)
        return tenure.is_lost

    async def _enter(self, end_s: float, *, blocking: bool) -> bool:
        """Wait until no other thread or task uses this object; return false at the deadline."""
        owner = self._runtime.current()
        while True:
            self.keeper.check_open()
            with self._mutex:
                if (occupant := self._occupant) is None:
                    self._occupant = _Occupant(owner, Latch())
                    return True
            if occupant.owner is owner and blocking:
                raise RuntimeError(f"{self.title} is not reentrant: release it first")
            if monotonic() >= end_s:
                return False
            await wait_for_any(self._runtime, (occupant.left, self.keeper.closed), end_s)

    def _leave(self) -> None:
        with self._mutex:
            occupant, self._occupant = self._occupant, None
        assert occupant is not None
        occupant.left.set()

    async def _contend(self, facade: object, value: bytes, end_s: float) -> bool:
        """Queue up and wait. Unless this returns true, it leaves no key behind."""
        lease = await self.keeper.grant(self.spec.ttl_s, None)
        try:
            self.keeper.keep_alive(lease, is_for_lock=True)
            ticket, is_owner = await self._enqueue(lease, value)
            if is_owner or await self._wait_for_turn(lease, ticket, end_s):
                self._check_alive(lease)
                if self.spec.on_lost is not None:
                    self.keeper.call_when_lost(lease, partial(self.spec.on_lost, facade))
                self.tenure = Tenure(lease, ticket)
                return True
            await self.keeper.revoke(lease, None)
        except BaseException:
            await self.keeper.abandon(lease)
            raise
        return False

    async def _enqueue(self, lease: LeaseState, value: bytes) -> tuple[Ticket, bool]:
        request = contention.enqueue_request(self.spec.name, lease.id, value)
        try:
            response = await self._runtime.run(_transaction(request))
        except LeaseNotFoundError:
            self.keeper.check_open()
            raise self._lost("while waiting for it") from None
        return contention.read_enqueued(self.spec.name, lease.id, response)

    async def _wait_for_turn(self, lease: LeaseState, ticket: Ticket, end_s: float) -> bool:
        """Wait until the key is the oldest; return false at the deadline. Raises: LeaseLostError.

        A watch only says when to check again, so a compaction or a missed event does no harm.
        """
        check = _transaction(contention.turn_request(self.spec.name, ticket), is_read_only=True)
        while monotonic() < end_s:
            left_s = left_until(min(end_s, lease.expires_s))
            self._check_alive(lease)
            try:
                response = await self._runtime.run(
                    check, min(left_s, self._runtime.resolve_timeout_s(None))
                )
            except (UnavailableError, DeadlineExceededError):
                continue  # the place in the queue is safe for as long as the lease is
            turn = contention.read_turn(response)
            if not turn.is_queued:
                self.keeper.check_open()
                raise self._lost("while waiting for it")
            if turn.predecessor is None:
                return True
            with suppress(CompactedError):
                await self._wait_for_deletion(lease, ticket, turn, end_s)
        return False

    async def _wait_for_deletion(
        self, lease: LeaseState, ticket: Ticket, turn: Turn, end_s: float
    ) -> None:
        """Wait until the predecessor's or the own key is deleted, and at most for one TTL."""
        until_s = min(end_s, lease.expires_s)
        with (
            closing(self._runtime.new_watch_stream()) as changes,
            lease.ended.calling(changes.close),
        ):
            for key in (turn.predecessor, ticket.key):
                changes.add(WatchCreateRequest(key=key).encode(), turn.revision)
            try:
                while events := await next_events(self.keeper, changes, until_s):
                    if any(event.type == EVENT_DELETE for event in events):
                        return
            except RequestError:
                self._check_alive(lease)  # the end of the lease interrupts the watch
                raise

    async def _has_key(self, ticket: Ticket, timeout_s: float) -> bool:
        found = await self._runtime.run(kv.get(ticket.key), timeout_s)
        return found is not None and found.create_revision == ticket.revision

    def _check_alive(self, lease: LeaseState) -> None:
        if lease.is_lost:
            self.keeper.check_open()
            raise self._lost("while waiting for it") from None

    def _lost(self, when: str) -> LeaseLostError:
        reason = "its lease has expired or was revoked, or its key was deleted"
        if self.keeper.closed.is_set:
            reason = "the client was closed"
        elif self.tenure is not None and self.tenure.lease.is_inherited:
            reason = "it belongs to the parent process"
        return LeaseLostError(f"{self.title} was lost {when}: {reason}")


def _transaction(request: bytes, *, is_read_only: bool = False) -> Call[TxnResponse]:
    return Call(
        "/etcdserverpb.KV/Txn",
        request,
        TxnResponse.read,
        is_idempotent=True,
        is_read_only=is_read_only,
    )
