"""Load balancing: choose the endpoint for the gateway's next connection.

Only the active endpoints with the lowest priority value are considered. They are picked at random
by weight, and those without a weight are used round-robin. This module uses no clock or socket, and
the caller supplies the randomness.
Source: spec/v2/cluster.md section 10; RFC 2782.
"""

import random
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from etcdpy.base.srv import Record

#: If only some records have a weight, one in this many connections goes to those without one.
UNWEIGHTED_SHARE = 100


@dataclass(eq=False, slots=True)
class Endpoint:
    """A member's address. It is inactive after a failed dial, until a dial succeeds again."""

    record: Record
    is_active: bool = True


class Endpoints:
    """All endpoints, in the order in which they were given."""

    def __init__(self, records: Iterable[Record], rng: random.Random) -> None:
        self.all = tuple(map(Endpoint, records))
        self._random = rng
        self._round_robin_count = 0

    def inactive(self) -> list[Endpoint]:
        """Return the endpoints that are currently inactive."""
        return [endpoint for endpoint in self.all if not endpoint.is_active]

    def pick(self) -> Endpoint | None:
        """Return the endpoint for the next connection, or None if none is active."""
        active = [endpoint for endpoint in self.all if endpoint.is_active]
        if not active:
            return None
        priority = min(endpoint.record.priority for endpoint in active)
        group = [endpoint for endpoint in active if endpoint.record.priority == priority]
        weighted = [endpoint for endpoint in group if endpoint.record.weight]
        unweighted = [endpoint for endpoint in group if not endpoint.record.weight]
        if not weighted or (unweighted and self._random.randrange(UNWEIGHTED_SHARE) == 0):
            return self._next_round_robin(unweighted)
        weights = [endpoint.record.weight for endpoint in weighted]
        return self._random.choices(weighted, weights)[0]

    def _next_round_robin(self, group: Sequence[Endpoint]) -> Endpoint:
        while True:
            endpoint = self.all[self._round_robin_count % len(self.all)]
            self._round_robin_count += 1
            if endpoint in group:
                return endpoint
