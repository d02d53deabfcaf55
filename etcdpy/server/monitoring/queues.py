"""A member's fair queues, for the metrics and the activity report."""

from collections.abc import Callable
from typing import Final, Protocol

from etcdpy.base.fair_queue import Wait
from etcdpy.server.monitoring.metrics.sources import MetricSources


class Queue(Protocol):
    """A queue such as `FairQueue`, whose clients are `Client`s except for the member's own work."""

    def list_waits(self) -> list[Wait]:
        """Return the clients that wait."""


#: Each name is a metric label and is explained in `docs/guides/top.md`.
QUEUES: Final[dict[str, Callable[[MetricSources], list[Queue]]]] = {
    "handshakes": lambda m: [s.handshakes.waiting for s in m.servers.values() if s.handshakes],
    "input": lambda m: [
        queue for server in m.servers.values() for queue in server.read_budget.list_queues()
    ],
    "logins": lambda m: [m.authorizer.passwords.waiting, m.v3_passwords.waiting],
    "request-memory": lambda m: [
        pool
        for server in m.servers.values()
        for pool in (server.large_requests.receiving, server.large_requests.serving)
    ],
    "writes": lambda m: [m.writes.waiting],
    "reads": lambda m: [queues.context.scheduler.turns for queues in m.v3_queues],
    "response-memory": lambda m: [queues.context.response_memory for queues in m.v3_queues],
    "output": lambda m: [server.send_turns for server in m.grpc_servers],
    "events": lambda m: [queues.dispatcher.queue for queues in m.v3_queues],
}


def list_waits(member: MetricSources, name: str) -> list[Wait]:
    """Return the clients that wait at a queue, each once."""
    waits: dict[object, Wait] = {}
    for queue in QUEUES[name](member):
        for client, count, longest_s in queue.list_waits():
            _, other_count, other_s = waits.get(client, (client, 0, 0.0))
            waits[client] = Wait(client, count + other_count, max(longest_s, other_s))
    return list(waits.values())
