"""The limit that a nearly full disk puts on the log. The member sets it, and the core uses it up.

A leader queues a proposal that does not fit. A follower ignores an append that does not fit, as if
it had been lost. A leader always appends its first entry, and a vote is always stored.
"""

from collections.abc import Sequence

from etcdpy.consensus.messages import Entry, size_of


class LogRoom:
    """How many bytes of entries may still be appended. None means that there is no limit."""

    def __init__(self) -> None:
        self.left_bytes: int | None = None
        # The size of the last append, if it did not fit. The server reads it to choose a limit at
        # which the leader's next attempt fits.
        self.ignored_bytes = 0

    def fits(self, datas: Sequence[bytes]) -> bool:
        """Return whether entries with this data may be appended."""
        return self.left_bytes is None or sum(map(len, datas)) < self.left_bytes

    def limit(self, size_bytes: int) -> int:
        """Return `size_bytes`, or what is left if that is less."""
        return size_bytes if self.left_bytes is None else min(size_bytes, self.left_bytes)

    def use(self, size_bytes: int) -> None:
        """Count entries that have been appended."""
        if self.left_bytes is not None:
            self.left_bytes = max(0, self.left_bytes - size_bytes)

    def claim(self, entries: Sequence[Entry]) -> bool:
        """Count entries if they fit, and return whether they do."""
        if self.left_bytes is None:
            return True
        size_bytes = size_of(entries)
        if size_bytes >= self.left_bytes:
            self.ignored_bytes = size_bytes
            return False
        self.ignored_bytes = 0
        self.use(size_bytes)
        return True
