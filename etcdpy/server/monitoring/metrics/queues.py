"""Metrics for the fair queues. The activity report names the clients."""

from collections.abc import Callable

from etcdpy.base.fair_queue import Wait
from etcdpy.server.monitoring.metrics.exposition import Metric, Read, counter, gauge
from etcdpy.server.monitoring.metrics.sources import MetricSources
from etcdpy.server.monitoring.queues import QUEUES, list_waits


def _by_queue(read: Callable[[list[Wait]], float]) -> Read[MetricSources]:
    return lambda member: {name: read(list_waits(member, name)) for name in QUEUES}


def _count_resets(member: MetricSources) -> dict[str, float]:
    return {
        "request": sum(server.large_requests.resets.count for server in member.servers.values()),
        "response": sum(queues.context.response_memory.resets.count for queues in member.v3_queues),
        "watch": sum(queues.watch_memory.resets.count for queues in member.v3_queues),
    }


WAITING: tuple[Metric[MetricSources], ...] = (
    counter(
        "etcdpy_stalled_resets_total",
        "Requests, responses and watch streams that were reset because their clients made no "
        "progress while others waited for their memory.",
        _count_resets,
        "kind",
    ),
    gauge(
        "etcdpy_waiting_clients",
        "Number of clients that wait for their turn, by queue.",
        _by_queue(len),
        "queue",
    ),
    gauge(
        "etcdpy_waiting_items",
        "Number of requests or other items of work that wait for their turn, by queue.",
        _by_queue(lambda waits: sum(wait.item_count for wait in waits)),
        "queue",
    ),
    gauge(
        "etcdpy_waiting_longest_seconds",
        "Time in seconds for which the oldest item has waited for its turn so far, by queue.",
        _by_queue(lambda waits: max((wait.longest_s for wait in waits), default=0.0)),
        "queue",
    ),
)
