"""Remembers which events were logged for which peer, so that each is logged only once.

This is kept apart from the peers because an unknown peer is dropped when its last stream closes,
and may reconnect any number of times.
"""

#: Limit for remembered events, because a client can invent peer IDs. Events beyond the limit are
#: not logged, but the metrics still count them.
LOGGED_COUNT_MAX = 256


class LoggedOnce:
    """A bounded set of (peer, event) pairs that have been logged."""

    __slots__ = ("_pairs",)

    def __init__(self) -> None:
        self._pairs: set[tuple[str, str]] = set()

    def is_new(self, peer: str, event: str) -> bool:
        """Return whether this event should be logged now, and remember it if so."""
        if (peer, event) in self._pairs or len(self._pairs) >= LOGGED_COUNT_MAX:
            return False
        self._pairs.add((peer, event))
        return True

    def has(self, peer: str) -> bool:
        """Return whether any event has been logged for `peer`."""
        return any(logged_peer == peer for logged_peer, _ in self._pairs)

    def forget(self, peer: str) -> None:
        """Forget the events of a peer that has recovered, so that they can be logged again."""
        self._pairs = {(other, event) for other, event in self._pairs if other != peer}
