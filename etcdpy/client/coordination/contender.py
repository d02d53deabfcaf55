"""Acquires and releases a lock, a slot of a semaphore or the leadership of an election.

Each attempt has a lease of its own, and revoking that lease is the only way in which it ends. This
deletes the key if it exists, and also keeps a request that is still in flight from creating it
later. A failed revocation is repeated in the background until the lease has expired.
"""

import logging
import math
import sys
from collections.abc import Awaitable, Callable
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import partial
from threading import RLock
from types import FrameType
from typing import Any, NamedTuple, Self
from weakref import WeakSet, ref

from etcdpy.base.system.real_clock import monotonic
from etcdpy.client import txn
from etcdpy.client.arguments import to_int, to_key, to_seconds
from etcdpy.client.coordination.held_keys import confirm
from etcdpy.client.coordination.keeper import Keeper, check_callback
from etcdpy.client.coordination.lease_state import LeaseState, to_ttl
from etcdpy.client.coordination.queueing import Attempt, DroppedError
from etcdpy.client.core.contention import Ticket, describe_foreign, key_of, quoted
from etcdpy.client.per_process import PerProcess
from etcdpy.client.runtime import Latch, left_until, wait_for_any
from etcdpy.exceptions import Error, LeaseLostError, LeaseNotFoundError, LockTimeoutError

log = logging.getLogger("etcdpy.client")


class ContenderSpec(NamedTuple):
    """The arguments of `lock`, `election` or `semaphore`."""

    name: bytes
    ttl_s: int
    timeout: float | None
    on_lost: Callable[[Any], object] | None
    #: The number of holders.
    slots_count: int

    @classmethod
    def of(
        cls,
        name: object,
        ttl: float,
        timeout: float | None,
        on_lost: Callable[[Any], object] | None,
        count: int = 1,
    ) -> Self:
        """Check the arguments. Raises: TypeError, ValueError."""
        check_callback(on_lost)
        count = to_int(count, "count", minimum=1)
        timeout_s = None if timeout is None else to_seconds(timeout, "timeout")
        return cls(to_key(name, "name"), to_ttl(ttl), timeout_s, on_lost, count)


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
        # Read the lease before `is_over`, because a concurrent release also ends the lease.
        is_lease_lost = self.lease.is_lost
        return self.was_lost if self.is_over else is_lease_lost

    def end(self) -> None:
        """Record the start of the release."""
        self.was_lost = self.lease.is_lost
        self.is_over = True

    @property
    def guard(self) -> txn.Compare:
        """The comparison that holds as long as the key exists."""
        return txn.Key(self.ticket.key).create_revision == self.ticket.revision


@dataclass(slots=True, eq=False)
class _Block:
    """A `with` block of an election."""

    contender: Contender
    #: The generator that contains the block, if any, while the block is open.
    generator: FrameType | None = None
    is_open: bool = True


#: The blocks that the running code is in. A task inherits them, so a campaign belongs to its block
#: even if it runs in a task of its own, as under `asyncio.wait_for`.
_blocks: ContextVar[tuple[_Block, ...]] = ContextVar("etcdpy election blocks", default=())


@dataclass(eq=False)
class _Caller:
    """One context on one thread or task.

    A thread is not enough: a web server's pool lends it to the next request while the previous
    one still holds a lock. Each request has a context of its own.
    """

    runner: ref[object]


#: The context's last two callers: its thread and its task, since a task may use both kinds of
#: client. A thread alone is no caller, because a web server's pool lends it to several requests.
_callers: ContextVar[tuple[_Caller, ...]] = ContextVar("etcdpy callers", default=())


class _Occupant(NamedTuple):
    """The caller that is using a contender, from its attempt until it releases."""

    owner: _Caller
    block: _Block | None
    #: The other callers that have tried to acquire in the meantime.
    rivals: WeakSet[_Caller]
    left: Latch


@dataclass(slots=True)
class _Turn:
    """Who uses a contender in one process."""

    mutex: RLock = field(default_factory=RLock)
    occupant: _Occupant | None = None


class Contender:
    """One lock, election or semaphore object. Threads or tasks that share it take turns."""

    def __init__(self, keeper: Keeper, spec: ContenderSpec, noun: str) -> None:
        """`noun` is "lock", "election" or "semaphore", for messages."""
        keeper.check_open()
        self.keeper = keeper
        self.spec = spec
        self.title = f"{noun} {quoted(spec.name)}"
        #: The current tenure, or else the last one.
        self.tenure: Tenure | None = None
        self._runtime = keeper.runtime
        self._turn = PerProcess(_Turn)
        self._foreign_key = b""  # the last blocking key that `_warn_of_foreign` has logged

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
        if not await self._enter(end_s, blocking=blocking):
            if not blocking:
                return False
            raise LockTimeoutError(
                f"{self.title} is not acquired after {timeout_s:g} s: another thread or task that"
                " shares this object holds it or is waiting for it"
            )
        try:
            if await self._contend(facade, value, end_s, timeout_s if blocking else None):
                return True
        except BaseException:
            self._leave()
            raise
        self._leave()
        return False

    async def release(self, timeout: float | None) -> None:
        """Give up the key. Raises: LeaseLostError if it was lost before, RuntimeError."""
        end_s = monotonic() + self._runtime.resolve_timeout_s(timeout)
        with self._turn.get().mutex:
            tenure = self.get_tenure()
            tenure.end()
        await self._give_up(tenure, end_s)

    async def resign(self, timeout: float | None, block: _Block | None = None) -> None:
        """Release if there is a tenure, unless a rival of the caller has won it.

        Any other thread or task may resign, such as one that shuts the program down.
        """
        end_s = monotonic() + self._runtime.resolve_timeout_s(timeout)
        turn = self._turn.get()
        with turn.mutex:
            tenure = self.tenure
            occupant = turn.occupant
            if tenure is None or tenure.is_over:
                return
            if occupant is not None and not self._may_resign(occupant, block):
                return
            tenure.end()
        await self._give_up(tenure, end_s)

    def _may_resign(self, occupant: _Occupant, block: _Block | None) -> bool:
        caller = self._identify()
        winner = occupant.block
        if caller is occupant.owner or (block is not None and block is winner):
            return True
        is_other_block = block is not None and winner is not None and winner.is_open
        return not is_other_block and caller not in occupant.rivals

    def enter_block(self, generator: FrameType | None = None) -> None:
        """Note that the caller has entered the `with` block of an election."""
        open_blocks = [block for block in _blocks.get() if block.is_open]
        _blocks.set((*open_blocks, _Block(self, generator)))

    async def resign_on_exit(
        self, error: BaseException | None, generator: FrameType | None = None
    ) -> None:
        """Leave the block of an election, and resign unless another block has won.

        A `generator` may be resumed in another context than the one that has its block, as a
        dependency of FastAPI is.
        """
        block = self._find_block()
        occupant = self._turn.get().occupant
        if block is None and generator is not None:
            winner = occupant.block if occupant else None
            block = winner if winner and winner.generator is generator else _Block(self)
        if block is not None:
            block.is_open = False
            block.generator = None
            _blocks.set(tuple(entered for entered in _blocks.get() if entered.is_open))
        await self._exit(self.resign(None, block), error)

    async def release_on_exit(self, error: BaseException | None) -> None:
        """Release at the end of the block of a lock or a semaphore."""
        await self._exit(self.release(None), error)

    async def _exit(self, releasing: Awaitable[None], error: BaseException | None) -> None:
        """A failure to release does not replace the block's own `error`."""
        try:
            await releasing
        except (Error, RuntimeError) as failure:
            if error is None:
                raise
            error.add_note(f"In addition, {self.title} was not released cleanly: {failure}")

    async def _give_up(self, tenure: Tenure, end_s: float) -> None:
        try:
            # A retried revocation cannot tell whether the lease had been lost, but a read can.
            check = confirm(tenure.ticket)
            if tenure.was_lost or await self._runtime.run(check, left_until(end_s)) is None:
                tenure.was_lost = True
                self.keeper.lose(tenure.lease)
                raise self._lost(tenure.lease, "while it was held")
            await self.keeper.revoke(tenure.lease, left_until(end_s))
        except BaseException:
            await self.keeper.abandon(tenure.lease, end_s)
            raise
        finally:
            if not tenure.lease.is_inherited:  # otherwise the turn was taken in the parent
                self._leave()

    async def proclaim(self, value: bytes, timeout: float | None) -> None:
        """Change the key's value. Raises: LeaseLostError, RuntimeError."""
        self.keeper.check_open()
        tenure = self.get_tenure()
        put = txn.Put(tenure.ticket.key, value, lease=tenure.lease.id)
        if not tenure.is_lost:
            with suppress(LeaseNotFoundError):
                guarded_put = txn.txn(compare=[tenure.guard], success=[put])
                outcome = await self._runtime.run(guarded_put, timeout)
                if outcome.succeeded:
                    return
        self.keeper.on_key_deleted(tenure.lease)
        raise self._lost(tenure.lease, "while it was held")

    async def wait_lost(self, timeout: float | None) -> bool:
        """Wait for a loss, a release or the timeout, and return whether it was a loss."""
        # A released tenure counts too. Without any, `get_tenure` raises.
        tenure = self.tenure or self.get_tenure()
        await self.keeper.wait_lost(tenure.lease, timeout)
        return tenure.is_lost

    async def _enter(self, end_s: float, *, blocking: bool) -> bool:
        """Wait until no other thread or task uses this object; return false at the deadline."""
        caller = self._identify()
        turn = self._turn.get()
        while True:
            self.keeper.check_open()
            with turn.mutex:
                if (occupant := turn.occupant) is None:
                    turn.occupant = _Occupant(caller, self._find_block(), WeakSet(), Latch())
                    return True
                occupant.rivals.add(caller)
            if blocking and _would_wait_for_itself(caller, occupant.owner):
                raise RuntimeError(f"{self.title} is not reentrant: release it first")
            if monotonic() >= end_s:
                return False
            await wait_for_any(self._runtime, (occupant.left, self.keeper.closed), end_s)

    def _identify(self) -> _Caller:
        callers = _callers.get()
        runner = self._runtime.current()
        for known in callers:
            if known.runner() is runner:
                return known
        caller = _Caller(ref(runner))
        _callers.set((*callers[-1:], caller))
        return caller

    def _leave(self) -> None:
        turn = self._turn.get()
        with turn.mutex:
            occupant, turn.occupant = turn.occupant, None
        assert occupant is not None
        occupant.left.set()

    def _find_block(self) -> _Block | None:
        for block in reversed(_blocks.get()):
            if block.contender is self and block.is_open:
                return block
        return None

    async def _contend(
        self, facade: object, value: bytes, end_s: float, timeout_s: float | None
    ) -> bool:
        """Queue up and wait. Unless this returns true, it leaves no key behind.

        At the deadline it raises LockTimeoutError, or returns false if `timeout_s` is None.
        """
        keeper = self.keeper
        spec = self.spec
        lease = await keeper.grant(spec.ttl_s, None)
        attempt = Attempt(keeper, lease, spec.name, spec.slots_count, self._warn_of_foreign)
        try:
            keeper.keep_alive(lease, is_for_lock=True)
            ticket, revision = await attempt.enqueue(value)
            if not revision:
                revision = await attempt.wait_for_turn(ticket, end_s)
            if revision:
                attempt.check_alive()
                self._begin(facade, Tenure(lease, ticket), revision)
                return True
            reason = None if timeout_s is None else await attempt.explain_timeout(timeout_s)
            await keeper.revoke(lease, None)
        except BaseException as error:
            await keeper.abandon(lease)
            if isinstance(error, DroppedError):
                keeper.check_open()
                raise self._lost(lease, "while waiting for it") from None
            raise
        if reason is not None:
            raise LockTimeoutError(f"{self.title} {reason}")
        return False

    def _begin(self, facade: object, tenure: Tenure, revision: int) -> None:
        self.keeper.watch_key(tenure.lease, tenure.ticket, revision)
        if (on_lost := self.spec.on_lost) is not None:
            self.keeper.call_when_lost(tenure.lease, partial(_report_loss, tenure, on_lost, facade))
        self.tenure = tenure

    def _warn_of_foreign(self, key: bytes) -> None:
        """Log the key, because a caller without a timeout gets no exception that names it."""
        if key != self._foreign_key:
            self._foreign_key = key
            log.warning("%s is blocked: %s", self.title, describe_foreign(key))

    def _lost(self, lease: LeaseState, when: str) -> LeaseLostError:
        key = quoted(key_of(self.spec.name, lease.id))
        reason = f"its lease has expired or was revoked, or its key {key} was deleted"
        if self.keeper.closed.is_set:
            reason = "the client was closed"
        elif lease.is_inherited:
            reason = "it belongs to the parent process"
        return LeaseLostError(f"{self.title} was lost {when}: {reason}")


def _would_wait_for_itself(caller: _Caller, owner: _Caller) -> bool:
    """Return whether the caller is the owner, or would block the event loop of the owner."""
    if caller is owner:
        return True
    if caller.runner() is owner.runner() and (asyncio := sys.modules.get("asyncio")):
        with suppress(RuntimeError):
            return asyncio.get_running_loop() is not None
    return False


def _report_loss(tenure: Tenure, on_lost: Callable[[Any], object], facade: object) -> object:
    # `is_lost` must agree with the callback, even if a release has begun meanwhile.
    tenure.was_lost = True
    return on_lost(facade)
