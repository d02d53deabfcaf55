"""Limits the compacted history that is kept for slow readers, which the quota does not count.

A reader that makes progress is reset only as a last resort: if writes are rejected for lack of the
disk space that it holds, or before the history's index could use up the memory. One that has
stopped is also reset after `PAUSE_S_MAX`.
"""

import logging
from collections.abc import Hashable
from typing import Final, Protocol

from etcdpy.http.overload.stalls import CHECK_S, STALL_S, Resets, Stall
from etcdpy.server.v3.backend import Backend

log = logging.getLogger("etcdpy.etcdserver")

#: A backup that is piped into another program may pause for minutes.
PAUSE_S_MAX: Final = 300.0
#: Releasing less would not help a full disk.
USEFUL_BYTES_MIN: Final = 1024 * 1024
#: Readers may hold twice the quota, so that emptying a full store resets none, and at least this.
ALLOWED_BYTES_MIN: Final = 1024 * 1024 * 1024


class Reader(Protocol):
    """A response that pins a revision for as long as its client takes to read it."""

    def pins_history(self) -> bool:
        """Return whether it keeps versions that could otherwise be freed."""

    def find_stall(self) -> Hashable:
        """Return a value that changes as the client reads, or None if nothing waits for it."""

    def abort(self, reason: str) -> None:
        """End the response with an error, and unpin the revision."""


class HeldHistory:
    """Resets the `readers` that hold compacted history, if they stall or the member needs space."""

    def __init__(self, backend: Backend, resets: Resets) -> None:
        self.readers: dict[Reader, Stall] = {}
        self._backend = backend
        self._resets = resets
        self._needed_s = 0.0  # for how long the space has been needed

    def start(self) -> None:
        """Check regularly."""
        self._backend.repeat(CHECK_S, self._check)

    def _is_needed(self) -> bool:
        held_bytes = self._backend.kv_machine.sweeper.held_bytes
        size = self._backend.size
        quota = self._backend.limits.keys_bytes
        if size.is_disk_full and size.is_own_disk_full:
            return held_bytes >= USEFUL_BYTES_MIN
        return quota > 0 and held_bytes > max(2 * quota, ALLOWED_BYTES_MIN)

    def _check(self) -> None:
        if self._is_needed():
            self._needed_s += CHECK_S
        else:
            self._needed_s = 0.0
        readers = [reader for reader in self.readers if reader.pins_history()]
        # The reset waits for `STALL_S`, so that a fast backup survives a compaction.
        if self._needed_s >= STALL_S:
            self._needed_s = 0.0
            reason = "the member needs the space of the compacted history"
            if readers:
                log.warning("resetting %d slow responses because %s", len(readers), reason)
        else:
            readers = [
                reader
                for reader in readers
                if self.readers[reader].check(reader.find_stall()) >= PAUSE_S_MAX
            ]
            reason = "the client stopped reading, which delayed a compaction"
            for _ in readers:
                self._resets.add("it delays a compaction")
        for reader in readers:
            reader.abort(reason)
