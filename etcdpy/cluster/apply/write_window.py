"""How much of a member's own proposals may be in Raft at once.

The log has one order, so a write waits for everything in the window. But a window that is too small
leaves a slow disk or a distant peer idle. It is therefore sized by its effect: it grows while the
round trip stays near that of an empty window, and shrinks when writes mostly wait for each other.
"""

from typing import Final

#: A write counts as its size plus this, which takes about as long to replicate as a small write.
WRITE_BYTES: Final = 4096
WINDOW_BYTES_MIN: Final = 64 * WRITE_BYTES
#: The window of a member with little load: one full batch.
WINDOW_BYTES: Final = 1024 * WRITE_BYTES
#: This stays below the limits of the driver's queue.
WINDOW_BYTES_MAX: Final = 12 * WINDOW_BYTES

#: Under load, a write also waits for the previous batch on the leader's and on a follower's disk.
_ROUND_TRIPS: Final = 3
#: The delay that the window may add to those round trips, so that batches stay efficient.
_DELAY_S: Final = 0.05


class WriteWindow:
    """The window's size, in bytes that include `WRITE_BYTES` for each write."""

    def __init__(self) -> None:
        self.size_bytes = WINDOW_BYTES
        self.round_trip_s = 0.0  # from a proposal to its result
        # The shortest round trip. It starts at 0 instead of at the first measurement, which could
        # include a full window or an election.
        self._shortest_s = 0.0

    def adapt(self, round_trip_s: float, *, was_full: bool) -> None:
        """Resize the window after a round trip that began with a full window or not."""
        self.round_trip_s = round_trip_s
        # A delay with the smallest window means that the disk or the network has become slower,
        # so that round trip becomes the new baseline.
        if round_trip_s < self._shortest_s or self.size_bytes <= WINDOW_BYTES_MIN:
            self._shortest_s = round_trip_s
        target_s = _ROUND_TRIPS * self._shortest_s + _DELAY_S
        factor = 2.0 if 2 * round_trip_s <= target_s else max(0.5, target_s / round_trip_s)
        # An unused window shrinks, or the next burst would enter the log all at once.
        size_max = WINDOW_BYTES_MAX if was_full else max(WINDOW_BYTES, self.size_bytes * 7 // 8)
        scaled_bytes = int(self.size_bytes * factor)
        self.size_bytes = max(WINDOW_BYTES_MIN, min(size_max, scaled_bytes))
