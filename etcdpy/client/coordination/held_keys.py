"""Notices when the key of a held lock, leadership or semaphore slot is deleted.

One worker watches all such keys of a client on one stream. It also reads each key once per third of
its TTL, because a watch stays silent if its member hangs or the cluster is restored from a backup.
"""

import logging
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from threading import RLock
from typing import Final

from etcdpy.base.system.real_clock import monotonic
from etcdpy.client.calls import Call
from etcdpy.client.coordination.lease_state import LeaseState
from etcdpy.client.core.contention import Ticket
from etcdpy.client.core.streams import StreamError
from etcdpy.client.runtime import Latch, Runtime, WatchStream, wait_for_any
from etcdpy.exceptions import Error
from etcdpy.pb.messages.kv import RangeResponse
from etcdpy.pb.messages.watch import WatchCreateRequest, WatchResponse
from etcdpy.pb.requests import EVENT_DELETE, RangeRequest

log = logging.getLogger("etcdpy.client")

#: How long a key is held before it is watched, so that a brief lock costs no connection or request.
#: The watch starts in the past and misses nothing. New keys are also picked up at this interval.
_DELAY_S: Final = 0.2
#: The limit of a read, for which `close` may have to wait, and the pause after a failure.
_ATTEMPT_S: Final = 1.0
#: The time that a new stream gets to connect and log in before it is interrupted for other work.
_CONNECT_S: Final = 3.0


@dataclass(slots=True)
class _Held:
    lease: LeaseState
    ticket: Ticket
    #: The latest revision at which the key is known to have existed.
    revision: int
    #: When to start watching, and when to read the key next.
    watch_s: float
    read_s: float


def confirm(ticket: Ticket) -> Call[int | None]:
    """Read a contender's key. The result is the current revision, or None if the key is gone."""

    def decode(data: bytes) -> int | None:
        response = RangeResponse.read(data)
        exists = any(kv.create_revision == ticket.revision for kv in response.kvs)
        return response.header.revision if exists else None

    return Call("/etcdserverpb.KV/Range", RangeRequest(ticket.key).encode(), decode)


class HeldKeys:
    """The keys that a client holds. The keeper calls `add` and `discard` under its mutex."""

    def __init__(
        self,
        runtime: Runtime,
        mutex: RLock,
        closed: Latch,
        on_deleted: Callable[[LeaseState], None],
    ) -> None:
        self._runtime = runtime
        self._mutex = mutex
        self._closed = closed
        self._on_deleted = on_deleted
        self._held: dict[LeaseState, _Held] = {}
        self._has_worker = False

    def add(self, lease: LeaseState, ticket: Ticket, revision: int) -> None:
        """Watch a key, which existed at `revision`, until its lease is lost or discarded."""
        if not self._has_worker:
            self._runtime.start(self._watch_until_idle, "etcdpy lock watch")
            self._has_worker = True
        now_s = monotonic()
        read_s = now_s + lease.timer.ttl_s / 3
        self._held[lease] = _Held(lease, ticket, revision, now_s + _DELAY_S, read_s)

    def discard(self, lease: LeaseState) -> None:
        """Stop watching the key of a lease."""
        self._held.pop(lease, None)

    def tickets(self) -> dict[LeaseState, Ticket]:
        """Return the key of each lease."""
        return {lease: held.ticket for lease, held in self._held.copy().items()}

    async def _watch_until_idle(self) -> None:
        pause_s = _DELAY_S
        while True:
            await wait_for_any(self._runtime, (self._closed,), monotonic() + pause_s)
            with self._mutex:
                if self._closed.is_set or not self._held:
                    self._has_worker = False
                    return
            pause_s = _DELAY_S
            try:
                if self._find_watchable():
                    with (
                        closing(self._runtime.new_watch_stream()) as changes,
                        self._closed.calling(changes.close),
                    ):
                        await self._follow(changes)
            except StreamError:
                pause_s = _ATTEMPT_S  # the reads continue, so a loss is still noticed
            except Exception:
                log.exception("failed to watch the keys of held locks; retrying")
                pause_s = _ATTEMPT_S

    def _find_watchable(self) -> dict[bytes, _Held]:
        """Return the keys that have been held for long enough, and forget those that are lost."""
        now_s = monotonic()
        watchable = {}
        for lease, held in self._held.copy().items():
            if lease.is_lost:
                self.discard(lease)
            elif held.watch_s <= now_s:
                watchable[held.ticket.key] = held
        return watchable

    async def _follow(self, changes: WatchStream) -> None:
        """Watch until the stream has to be replaced. Raises: StreamError."""
        watched: set[bytes] = set()
        wait_s = _CONNECT_S
        # A single watch cannot be cancelled, so the stream ends when most of its keys are released.
        while (keys := self._find_watchable()) and len(watched) <= 2 * len(keys):
            await self._read_due(keys)
            for key in keys.keys() - watched:
                changes.add(WatchCreateRequest(key=key).encode(), keys[key].revision + 1)
                watched.add(key)
            until_s = monotonic() + wait_s
            while (message := await changes.poll(until_s)) is not None:
                if not self._handle(WatchResponse.read(message), keys):
                    return
                wait_s = _DELAY_S
                until_s = min(until_s, monotonic() + wait_s)

    def _handle(self, response: WatchResponse, keys: dict[bytes, _Held]) -> bool:
        """Report the deletions in a response, and return whether the stream is still usable."""
        for event in response.events:
            if event.type == EVENT_DELETE and (held := keys.get(event.kv.key)):
                self._on_deleted(held.lease)
        if response.compact_revision:
            for held in keys.values():
                if held.revision < response.compact_revision:
                    held.read_s = 0.0  # the watch may have missed a deletion, so read the key now
        return not (response.canceled or response.compact_revision)

    async def _read_due(self, keys: dict[bytes, _Held]) -> None:
        """Read the keys that are due, and stop at the first failure."""
        now_s = monotonic()
        due_keys = [held for held in keys.values() if held.read_s <= now_s]
        for held in due_keys:
            if held.lease.is_lost:
                continue
            try:
                revision = await self._runtime.run(confirm(held.ticket), _ATTEMPT_S)
            except Error:
                held.read_s = monotonic() + _ATTEMPT_S
                return
            if revision is None:
                self._on_deleted(held.lease)
            else:
                held.revision = revision
                held.read_s = now_s + held.lease.timer.ttl_s / 3
