"""The clock by which leases expire. It stops while the leader cannot serve renewals.

The leader confirms its leadership at each poll, as it does for a renewal. A long gap between two
confirmations means that the process was paused or had no quorum, and holders could not renew. Of
such a gap only one poll interval counts. Shorter gaps count in full, so that lasting overload does
not postpone expiry.

Discounting time never breaks mutual exclusion, because the holder's own deadline comes first.
"""

from contextlib import suppress
from typing import Final

from etcdpy.base.errors import EtcdError
from etcdpy.base.loop_protocol import Loop
from etcdpy.server.v3.backend import Backend
from etcdpy.server.v3.waiters import BackgroundWaiter

#: The interval between checks for expired leases, as in etcd.
POLL_S: Final = 0.5


class LeaseClock:
    """Loop time without the gaps. It goes back a little when a gap turns out to be long."""

    def __init__(self, backend: Backend, loop: Loop) -> None:
        self._backend = backend
        self._loop = loop
        # A gap between confirmations counts in full only up to this length.
        self._gap_s = POLL_S + backend.times.election_s
        self._confirmed_s = loop.time()
        self._behind_s = 0.0  # how far this clock is behind the loop's

    def read(self, loop_s: float) -> float:
        """Return the time on this clock, given the current loop time."""
        if loop_s - self._confirmed_s > self._gap_s:
            return self._confirmed_s + POLL_S - self._behind_s
        return loop_s - self._behind_s

    def confirm(self) -> None:
        """Keep the clock running if a quorum confirms this leader. Call this every `POLL_S`."""
        with suppress(EtcdError):
            self._backend.confirm_leader(BackgroundWaiter(self.resume, _ignore))

    def resume(self) -> None:
        """Record that renewals can be served now, which ends any gap."""
        now_s = self._loop.time()
        if now_s - self._confirmed_s > self._gap_s:
            self._behind_s += now_s - self._confirmed_s - POLL_S
        self._confirmed_s = now_s

    def advance(self, time_s: float) -> None:
        """Move the clock forward."""
        self._behind_s -= time_s


def _ignore(_error: EtcdError) -> None:
    """The next poll tries again."""
