"""Ends the streams of clients that require a leader when this member has lost its leader.

Such a client then switches to another member, instead of relying on a partitioned one.
Source: spec/v3/rpc.md section 5.
"""

from collections.abc import Callable
from typing import Final

from etcdpy.base.loop_protocol import Loop, Timer
from etcdpy.http.grpc.calls import Call
from etcdpy.server.v3.backend import Backend
from etcdpy.server.v3.stream_gate import StreamGate

#: Streams end after this many consecutive checks without a leader. The checks are one election
#: timeout apart, so an ordinary election ends no stream.
LEADERLESS_CHECKS_MAX: Final = 3
_KEEP_ALIVE: Final = b"/etcdserverpb.Lease/LeaseKeepAlive"


def has_leader_for(call: Call, backend: Backend) -> bool:
    """Return whether there is a leader that can serve `call`.

    Go's client requires a leader for its renewals. A leader whose disk is stalled still serves
    renewals, so it counts for them.
    """
    raft = backend.raft
    if call.head.path == _KEEP_ALIVE:
        _, newest_leader_id = raft.newest_leader
        return bool(newest_leader_id)
    return bool(raft.leader_id)


class LeaderMonitor:
    """Monitors the leader for as long as any stream requires one."""

    def __init__(self, backend: Backend, loop: Loop) -> None:
        #: The streams of each kind that the member ends if the cluster advances without it.
        self.watches = StreamGate(loop)
        self.renewals = StreamGate(loop)
        self._backend = backend
        self._loop = loop
        self._streams: dict[Call, Callable[[], None]] = {}
        self._leaderless_count = 0  # consecutive checks that found no leader
        self._timer: Timer | None = None

    def add(self, call: Call, end: Callable[[], None]) -> None:
        """Call `end` when the leader is lost, if the call requires a leader."""
        if call.head.requires_leader:
            if self._backend.raft.leader_id:
                self._leaderless_count = 0
            self._streams[call] = end
            self._check_later()

    def _check_later(self) -> None:
        if self._timer is None and self._streams:
            self._timer = self._loop.call_later(self._backend.times.election_s, self._check)

    def _check(self) -> None:
        self._timer = None
        self._streams = {call: end for call, end in self._streams.items() if not call.is_over}
        if self._backend.raft.leader_id:
            self._leaderless_count = 0
        else:
            self._leaderless_count += 1
        if self._leaderless_count >= LEADERLESS_CHECKS_MAX:
            leaderless = [call for call in self._streams if not has_leader_for(call, self._backend)]
            for call in leaderless:
                end_stream = self._streams.pop(call)
                end_stream()
        self._check_later()
