"""Guard: ends the streams of clients that want to hear it when their member has lost the leader.

Such a client is not served from what a member had when it was cut off: it goes to another one.
Source: spec/v3/rpc.md section 5.
"""

from collections.abc import Callable
from typing import Final

from etcdpy.http.grpc.calls import Call
from etcdpy.v3.backend import Backend
from etcdpy.v3.loop import Loop, Timer

#: So many looks in a row, an election time-out apart, have found no leader: it is no election.
LEADERLESS_CHECKS_MAX: Final = 3


class LeaderMonitor:
    """The streams of one member whose clients require a leader; it looks while there are any."""

    def __init__(self, backend: Backend, loop: Loop) -> None:
        self._backend = backend
        self._loop = loop
        self._streams: dict[Call, Callable[[], None]] = {}
        self._leaderless_count = 0  # that have found no leader
        self._timer: Timer | None = None

    def add(self, call: Call, end: Callable[[], None]) -> None:
        """Call `end` when there is no leader, if the call's client wants to hear of that."""
        if call.head.requires_leader:
            self._leaderless_count = 0  # it was let in, so there is a leader
            self._streams[call] = end
            self._check_later()

    def _check_later(self) -> None:
        if self._timer is None and self._streams:
            self._timer = self._loop.call_later(self._backend.times.election_s, self._check)

    def _check(self) -> None:
        self._timer = None
        self._streams = {call: end for call, end in self._streams.items() if not call.is_over}
        self._leaderless_count = 0 if self._backend.raft.leader_id else self._leaderless_count + 1
        if self._leaderless_count >= LEADERLESS_CHECKS_MAX:
            streams, self._streams = self._streams, {}
            for end in streams.values():
                end()
        self._check_later()
