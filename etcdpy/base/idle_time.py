"""Tracks how long the event loop has busy-waited, for code that decides whether to block it."""


class IdleTime:
    """One event loop's idle time. `BusyWait` adds to it, and the Raft log writer reads it."""

    __slots__ = ("is_flushing", "may_block", "may_spin", "total_s")

    def __init__(self, *, may_spin: bool = True, may_block: bool = True) -> None:
        """`may_spin` allows busy-waiting, and `may_block` allows short log writes on the loop."""
        self.may_spin = may_spin
        self.may_block = may_block
        self.total_s = 0.0
        # True during a disk flush. The kernel does that work on this CPU, so busy-waiting would
        # delay it.
        self.is_flushing = False
