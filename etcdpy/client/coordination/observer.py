"""Finds and follows the leader of an election."""

import math
from collections import deque
from collections.abc import Sequence
from itertools import groupby

from etcdpy.base.go.grpc_codes import Code
from etcdpy.base.system.real_clock import monotonic
from etcdpy.client.arguments import to_seconds
from etcdpy.client.calls import Call
from etcdpy.client.coordination.keeper import Keeper
from etcdpy.client.core import contention
from etcdpy.client.core.streams import StreamError
from etcdpy.client.errors import error_of
from etcdpy.client.kv import RANGE_PATH
from etcdpy.client.results import KeyValue
from etcdpy.client.runtime import WatchStream
from etcdpy.exceptions import CompactedError, DeadlineExceededError
from etcdpy.http.grpc.client_call import Status
from etcdpy.pb.errors import COMPACTED
from etcdpy.pb.messages import kv as messages
from etcdpy.pb.messages.watch import Event, WatchCreateRequest, WatchResponse
from etcdpy.pb.requests import EVENT_DELETE, RangeRequest


def find_leader(name: bytes) -> Call[KeyValue | None]:
    """Read the oldest key of an election."""

    def decode(data: bytes) -> KeyValue | None:
        kvs = messages.RangeResponse.read(data).kvs
        return _public(kvs[0]) if kvs else None

    return Call(RANGE_PATH, contention.owner_request(name).encode(), decode)


async def next_events(keeper: Keeper, changes: WatchStream, until_s: float) -> Sequence[Event]:
    """Return the next events, or none at the deadline. Raises: Error, such as CompactedError."""
    try:
        with keeper.closed.calling(changes.close):
            while (message := await changes.poll(until_s)) is not None:
                response = WatchResponse.read(message)
                if response.compact_revision:
                    raise error_of(Status(Code.OUT_OF_RANGE, COMPACTED.text))
                if response.canceled:
                    raise error_of(Status(Code.CANCELED, response.cancel_reason))
                if response.events:
                    return response.events
    except StreamError as error:
        keeper.check_open()
        raise error_of(error.status) from None
    return ()


class Observer:
    """Keeps a copy of an election's keys, so that it misses no leader, however short its term."""

    def __init__(self, keeper: Keeper, name: bytes, timeout: float | None) -> None:
        self._keeper = keeper
        self._range = contention.key_range(name)
        self._timeout_s = math.inf if timeout is None else to_seconds(timeout, "timeout")
        self._changes: WatchStream | None = None
        self._candidates: dict[bytes, KeyValue] = {}
        self._unread: deque[KeyValue | None] = deque()  # from at most one response
        self._has_noted_leader = False
        self._last_leader: KeyValue | None = None

    def close(self) -> None:
        """Cancel the watch."""
        if self._changes is not None:
            self._changes.close()
        self._changes = None

    async def next(self) -> KeyValue | None:
        """Return the current leader first, and then each change. Raises: DeadlineExceededError."""
        end_s = monotonic() + self._timeout_s
        while not self._unread:
            if self._changes is None:
                await self._load()
                continue
            try:
                events = await next_events(self._keeper, self._changes, end_s)
            except CompactedError:
                self.close()
                continue
            if not events:
                message = f"the leader has not changed within {self._timeout_s:g} s"
                raise DeadlineExceededError(message, code="DEADLINE_EXCEEDED")
            self._apply(events)
        return self._unread.popleft()

    async def _load(self) -> None:
        runtime = self._keeper.runtime
        (key, end) = self._range
        request = RangeRequest(key, end).encode()
        response = await runtime.run(Call(RANGE_PATH, request, messages.RangeResponse.read))
        self._candidates = {kv.key: _public(kv) for kv in response.kvs}
        self._note_leader()
        self._changes = runtime.new_watch_stream()
        options = WatchCreateRequest(key=key, range_end=end).encode()
        self._changes.add(options, response.header.revision + 1)

    def _apply(self, events: Sequence[Event]) -> None:
        for _, of_revision in groupby(events, lambda event: event.kv.mod_revision):
            for event in of_revision:
                if event.type == EVENT_DELETE:
                    self._candidates.pop(event.kv.key, None)
                else:
                    self._candidates[event.kv.key] = _public(event.kv)
            self._note_leader()

    def _note_leader(self) -> None:
        leader = min(self._candidates.values(), key=lambda kv: kv.create_revision, default=None)
        if not self._has_noted_leader or leader != self._last_leader:
            self._has_noted_leader = True
            self._last_leader = leader
            self._unread.append(leader)


def _public(kv: messages.KeyValue) -> KeyValue:
    return KeyValue(kv.key, kv.value, kv.create_revision, kv.mod_revision, kv.version, kv.lease)
