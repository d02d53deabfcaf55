"""Endpoint selection: a client uses one endpoint until that endpoint fails.

On a single endpoint, a serializable read never returns older data than the previous read. The
kernel accepts connections even for a process that hangs, so an endpoint is chosen only after the
server itself has responded.

etcd's Go client uses all endpoints in turn. Ours has to avoid a bad endpoint before a write is
sent, because afterwards the write cannot be retried. So an idle connection is checked before it is
used, and the first attempt at each endpoint sets `hasleader`. In the Python clients, a repeatable
call that gets no response runs the same check while it waits, because a fixed timeout for each
attempt could not tell a slow read from a member that hangs.
"""

from collections.abc import Sequence
from typing import Final

#: An endpoint counts as alive for this long after a response. After that, it gets a health check
#: before the next request, because a write that was sent to a hanging server cannot be retried.
HEALTH_CHECK_AFTER_S: Final = 1.0
#: How long to wait for an endpoint to respond before also dialling the next endpoint.
DIAL_STAGGER_S: Final = 0.5
#: A near deadline shortens the waits for an endpoint, but not below this.
PATIENCE_MIN_S: Final = 0.02
#: The time a server has to complete a new connection, as in grpc-go.
CONNECT_TIMEOUT_S: Final = 20.0
#: The time a server has to respond to a health check or a lease renewal.
RESPONSE_TIMEOUT_S: Final = 3.0
#: The shortest and the longest pause between two attempts.
BACKOFF_MIN_S: Final = 0.02
BACKOFF_MAX_S: Final = 0.5

#: The health check RPC. HTTP/2 pings cannot be used, because servers reject them on an idle
#: connection.
HEALTH_PATH: Final = "/grpc.health.v1.Health/Check"

_NEVER: Final = float("-inf")


class Backoff:
    """Pauses that double from one attempt to the next."""

    def __init__(self) -> None:
        self._delay_s = BACKOFF_MIN_S

    def next_s(self) -> float:
        """Return the pause before the next attempt."""
        pause_s, self._delay_s = self._delay_s, min(2 * self._delay_s, BACKOFF_MAX_S)
        return pause_s


class Balancer:
    """The endpoints of a client; `endpoints` has the current one first and no duplicates.

    Threads may share it without a lock: each change replaces the whole list, and the last one wins.
    `listed` has the same endpoints in the order in which they were given.
    """

    def __init__(self, endpoints: Sequence[str]) -> None:
        """Raises: ValueError if there are none."""
        if not endpoints:
            raise ValueError("no endpoints")
        self.listed = tuple(dict.fromkeys(endpoints))
        self.endpoints = list(self.listed)
        self.was_reached = False  # whether any endpoint has ever responded
        self._responded_s = _NEVER  # when the current endpoint last responded

    @property
    def current(self) -> str:
        """The endpoint for the next request."""
        return self.endpoints[0]

    @property
    def can_fail_over(self) -> bool:
        """Whether there is another endpoint to fail over to."""
        return len(self.endpoints) > 1

    def needs_check(self, now_s: float) -> bool:
        """Return whether the current endpoint needs a health check before the next request."""
        return len(self.endpoints) > 1 and now_s - self._responded_s > HEALTH_CHECK_AFTER_S

    def select(self, endpoint: str, now_s: float) -> None:
        """Switch to an endpoint that has just responded."""
        self._rotate(endpoint, offset=0)
        self.was_reached = True
        self._responded_s = now_s

    def on_response(self, endpoint: str, now_s: float) -> None:
        """Record a response from an endpoint."""
        if endpoint == self.current:
            self._responded_s = now_s

    def suspect(self, endpoint: str) -> None:
        """Require a health check of an endpoint that is slow to respond."""
        self.on_response(endpoint, _NEVER)

    def fail_over(self, endpoint: str) -> None:
        """Switch away from a failed endpoint, unless another call has already done so."""
        if endpoint == self.current:
            self._rotate(endpoint, offset=1)

    def replace(self, endpoints: Sequence[str]) -> None:
        """Use these endpoints from now on, and keep the current one if it is among them."""
        self.listed = tuple(dict.fromkeys(endpoints))
        self._rotate(self.current, offset=0)

    def _rotate(self, endpoint: str, offset: int) -> None:
        """Make the endpoint that is `offset` places after `endpoint` the current one."""
        listed = None
        while listed is not self.listed:  # another thread may replace the endpoints meanwhile
            listed = self.listed
            count = listed.index(endpoint) + offset if endpoint in listed else 0
            self.endpoints = [*listed[count:], *listed[:count]]
        self._responded_s = _NEVER


class DialSchedule:
    """When to dial each endpoint until one responds.

    Attempts overlap, so an unresponsive endpoint delays the next by only `DIAL_STAGGER_S`, and a
    slow endpoint is still chosen if it responds first.
    """

    def __init__(
        self,
        endpoints: Sequence[str],
        now_s: float,
        repeat_s: float | None = None,
        *,
        left_s: float | None = None,
    ) -> None:
        """After `repeat_s`, an endpoint is dialled again even if an attempt is still pending.

        Behind a load balancer or a gateway, the new connection may reach another member. All
        endpoints are dialled in the first half of `left_s`, the time that the caller has.
        """
        self._stagger_s = DIAL_STAGGER_S
        if left_s is not None:
            share_s = left_s / 2 / len(endpoints)
            self._stagger_s = min(DIAL_STAGGER_S, max(share_s, PATIENCE_MIN_S))
        self._repeat_s = None if repeat_s is None else max(repeat_s, DIAL_STAGGER_S)
        self._untried = list(endpoints)
        self._untried_due_s = now_s
        self._count = len(endpoints)
        self._backoffs: dict[str, Backoff] = {}  # only failed endpoints have one
        self._redials_s: dict[str, float] = {}

    @property
    def have_all_failed(self) -> bool:
        """Whether each endpoint has failed at least once."""
        return len(self._backoffs) == self._count

    @property
    def due_s(self) -> float | None:
        """When the next attempt starts; None while all endpoints are being dialled."""
        untried = [self._untried_due_s] if self._untried else []
        return min([*untried, *self._redials_s.values()], default=None)

    def take_due(self, now_s: float) -> list[str]:
        """Return the endpoints to dial now."""
        due = [endpoint for endpoint, at_s in self._redials_s.items() if at_s <= now_s]
        for endpoint in due:
            del self._redials_s[endpoint]
        if self._untried and self._untried_due_s <= now_s:
            due.append(self._untried.pop(0))
            self._untried_due_s = now_s + self._stagger_s
        if self._repeat_s is not None:
            self._redials_s |= dict.fromkeys(due, now_s + self._repeat_s)
        return due

    def on_failure(self, endpoint: str, now_s: float) -> None:
        """Record a failed attempt.

        After an endpoint's first failure, the next untried endpoint is dialled immediately.
        """
        if endpoint not in self._backoffs:
            self._backoffs[endpoint] = Backoff()
            self._untried_due_s = now_s
        self._redials_s[endpoint] = now_s + self._backoffs[endpoint].next_s()


def earliest(*times_s: float | None) -> float | None:
    """Return the earliest of some deadlines, where None means never."""
    return min((at_s for at_s in times_s if at_s is not None), default=None)
