"""Tracks linearizable reads and groups them into ReadIndex requests.

All reads that arrive before the next request is issued share that request. Each read is resolved
exactly once, with an index or an error.
"""

from collections.abc import Sequence
from typing import Protocol

from etcdpy.base.errors import EtcdError

# More than the number of clients that a member can serve at once. Further reads get an error.
READS_COUNT_MAX = 65_536
# Limit for outstanding ReadIndex requests. Reads that arrive at the limit share the next request.
OPEN_READS_MAX = 256
# At the limit, the search for cancelled readers examines this many per new read, on average.
_CHECKS_PER_READ = 16


class Reader(Protocol):
    """Receives the result of a linearizable read. An asyncio future satisfies this protocol."""

    def done(self) -> bool:
        """Return whether the read has already been resolved or cancelled."""

    def set_result(self, index: int, /) -> None:
        """Resolve the read with the applied index, which is now recent enough. Must not raise."""

    def set_exception(self, error: EtcdError, /) -> None:
        """Fail the read with `error`."""


class PendingReads:
    """The linearizable reads that a member has not served yet.

    Invariant: `count` is the number of readers in `_requested` and `_new`.
    """

    __slots__ = ("_last_token", "_new", "_rejections_left", "_requested", "count")

    def __init__(self) -> None:
        self.count = 0
        self._requested: dict[int, list[Reader]] = {}  # token -> its readers
        self._new: list[Reader] = []  # not part of a request yet
        self._last_token = 0
        self._rejections_left = 0  # until the next search for cancelled readers

    @property
    def new_count(self) -> int:
        """The number of readers that are not part of a request yet."""
        return len(self._new)

    def make_room(self) -> bool:
        """Return whether there is room for a new read, dropping cancelled readers at the limit.

        Call this once per read. Finding cancelled readers examines all readers, so a search that
        frees few is not repeated until many reads have been rejected.
        """
        if self.count < READS_COUNT_MAX:
            return True
        if self._rejections_left > 0:
            self._rejections_left -= 1
            return False
        self.drop_cancelled()
        room = READS_COUNT_MAX - self.count
        self._rejections_left = READS_COUNT_MAX // _CHECKS_PER_READ - room
        return room > 0

    @property
    def can_request(self) -> bool:
        """Whether `take_tokens` would start a new request."""
        return bool(self._new) and len(self._requested) < OPEN_READS_MAX

    def add(self, reader: Reader) -> None:
        """Add a reader to the next request."""
        self._new.append(reader)
        self.count += 1

    def take_tokens(self) -> tuple[int, ...]:
        """Group the new readers into a request, and return its token, if there are any."""
        if not self.can_request:
            return ()
        self._last_token += 1
        self._requested[self._last_token] = self._new
        self._new = []
        return (self._last_token,)

    def release(self, tokens: Sequence[int], index: int) -> None:
        """Resolve the readers of these requests with the applied index `index`."""
        for token in tokens:
            readers = self._requested.pop(token)
            self.count -= len(readers)
            for reader in readers:
                if not reader.done():
                    reader.set_result(index)

    def list_waiting(self) -> list[Reader]:
        """Return the readers that are neither resolved nor cancelled, oldest first."""
        self.drop_cancelled()
        groups = (*self._requested.values(), self._new)
        return [reader for readers in groups for reader in readers]

    def fail(self, error: EtcdError) -> None:
        """Fail all readers with `error`."""
        waiting = self.list_waiting()
        self._requested = {}
        self._new = []
        self.count = 0
        for reader in waiting:
            if not reader.done():
                reader.set_exception(EtcdError(error.code, error.cause))

    def drop_cancelled(self) -> None:
        """Forget the readers that have timed out or been cancelled, and so free their requests."""
        for readers in (self._new, *self._requested.values()):
            readers[:] = [reader for reader in readers if not reader.done()]
        self.count = self.new_count + sum(map(len, self._requested.values()))
