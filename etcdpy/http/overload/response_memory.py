"""One bound on the memory for responses, for all clients and APIs of a process.

A read claims its memory before it uses it, and shrinks the claim to what it holds before it waits
for its client. No read waits for a claim while it holds another. There are three pools, so that a
small read never waits for a large one.
"""

import asyncio
from collections.abc import Hashable
from typing import Final

from etcdpy.base.fair_queue import Wait
from etcdpy.base.loop_protocol import Loop
from etcdpy.base.system import request_memory
from etcdpy.http.overload.memory_pool import Claim, Holder, Pool
from etcdpy.http.overload.read_slots import ReadSlots
from etcdpy.http.overload.stalls import Resets

#: The largest claim that belongs in the pool for small responses.
SMALL_BYTES_MAX: Final = 256 * 1024
#: The largest claim in the `medium` pool, whose responses are loaded as a whole.
MEDIUM_BYTES_MAX: Final = 4 * 1024 * 1024


class ResponseMemory:
    """The pools, and the slots of the large reads.

    `medium` lets a response be loaded as a whole. No read waits for it, so it also takes what does
    not fit into `small`. `large` is for responses in parts, and for reads of many keys.
    """

    def __init__(self, loop: Loop) -> None:
        eighth = request_memory.find_shares().response_bytes // 8
        self.resets = Resets("response")
        self.small = Pool(loop, eighth, self.resets)
        self.medium = Pool(loop, 2 * eighth, self.resets)
        self.large = Pool(loop, 5 * eighth, self.resets)
        self.pools = (self.small, self.medium, self.large)
        self.slots = ReadSlots(loop)

    @property
    def used_bytes(self) -> int:
        """The size of all granted claims."""
        return sum(pool.used_bytes for pool in self.pools)

    def list_waits(self) -> list[Wait]:
        """Return an entry for each read that waits for memory or for a slot."""
        return [wait for pool in self.pools for wait in pool.list_waits()] + self.slots.list_waits()


class Grant:
    """The claim and the slot of one response. Call `release` when the response ends."""

    __slots__ = ("_claim", "_client", "_connection", "_holder", "_memory")

    def __init__(
        self, memory: ResponseMemory, holder: Holder, client: Hashable, connection: Hashable
    ) -> None:
        self._memory = memory
        self._holder: Holder | None = holder
        self._client = client
        self._connection = connection
        self._claim: Claim | None = None

    @property
    def is_waiting(self) -> bool:
        """Whether the response must wait for its holder's `on_granted`."""
        if self._claim is not None and not self._claim.is_granted:
            return True
        return self._holder in self._memory.slots.waiting

    def try_claim_whole(self, size: int) -> bool:
        """Replace the claim and the slot by memory for a whole response, if there is room now."""
        if size <= SMALL_BYTES_MAX and self.try_claim(self._memory.small, size):
            return True
        return size <= MEDIUM_BYTES_MAX and self.try_claim(self._memory.medium, size)

    def try_claim(self, pool: Pool, size: int) -> bool:
        """Replace the claim and the slot by memory from this pool, if there is room now."""
        if self._holder is None:
            return False
        claim = pool.try_claim(self._holder, self._client, self._connection, size)
        if claim is not None:
            self._give_back()
            self._claim = claim
        return claim is not None

    def claim(self, size: int, is_large: bool = False) -> None:
        """Ask for memory, or change the size of the claim if there is one already."""
        if self._claim is not None:
            self._claim.resize(size)
        elif self._holder is not None:
            is_small = size <= SMALL_BYTES_MAX and not is_large
            pool = self._memory.small if is_small else self._memory.large
            self._claim = pool.claim(self._holder, self._client, self._connection, size)

    def claim_whole(self, size: int) -> None:
        """Ask for memory for a response that cannot be held in parts."""
        if not self.try_claim_whole(size):
            self.claim(size)

    def take_turn(self) -> None:
        """Ask for a slot for the next piece of work. An older read may get the current one."""
        if self._holder is not None:
            self._memory.slots.request(self._holder, self._client)

    def begin_response(self, size: int) -> None:
        """Note that a response of this size begins."""
        if self._holder is not None:
            self._memory.slots.begin_response(self._holder, size)

    def release(self) -> None:
        """Return everything, or stop waiting. It is safe to call this more than once."""
        self._give_back()
        self._holder = None

    def _give_back(self) -> None:
        claim, self._claim = self._claim, None
        if claim is not None:
            claim.release()
        if self._holder is not None:
            self._memory.slots.leave(self._holder)


class TaskHolder:
    """The base of a `Holder` whose response is produced by a task."""

    def __init__(self, memory: ResponseMemory, client: Hashable, connection: Hashable) -> None:
        self.grant = Grant(memory, self, client, connection)
        self._granted = asyncio.Event()

    async def wait(self) -> None:
        """Wait until what was asked of `grant` is granted."""
        while self.grant.is_waiting:
            self._granted.clear()
            await self._granted.wait()

    def on_granted(self) -> None:
        """Wake the task."""
        self._granted.set()

    def find_stall(self) -> Hashable:
        """See `Reader`."""
        raise NotImplementedError

    def reset(self) -> None:
        """See `Holder`."""
        raise NotImplementedError
