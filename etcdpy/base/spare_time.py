"""For how long the loop was awake without need: told by who looks ahead, seen by who may block."""


class SpareTime:
    """Of one loop.  `http.busy_wait` adds to it, consensus' writer goes by it."""

    __slots__ = ("is_flushing", "total_s")

    def __init__(self) -> None:
        self.total_s = 0.0
        # The system does that on this processor, and would have to wait for a loop that is awake.
        self.is_flushing = False
