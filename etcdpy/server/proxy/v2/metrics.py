"""The metrics of the v2 proxy, which does not export a member's metrics.

Those that etcd's proxy also has use its names, labels, buckets and help texts.
Source: `/metrics` of etcd's proxy.
"""

from collections.abc import Callable

from etcdpy.base.histograms import HTTP_BUCKETS
from etcdpy.http.overload.limit_tracking import Limit
from etcdpy.server.monitoring.metrics.etcd import PROCESS
from etcdpy.server.monitoring.metrics.exposition import (
    Metric,
    Values,
    counter,
    gauge,
    histogram,
    limit_reached,
)
from etcdpy.server.proxy.v2.server import ProxyServer
from etcdpy.server.proxy.v2.stats import ProxyStats
from etcdpy.server.proxy.v2.watches import Watches

_TIMEOUTS = (Limit.HEAD_TIMEOUT, Limit.BODY_TIMEOUT, Limit.SEND_TIMEOUT)


def _limit_reached_counts(proxy: ProxyServer) -> Values:
    return {limit.value: proxy.reached[limit] for limit in _TIMEOUTS}


def _shared(read: Callable[[Watches, ProxyStats], int]) -> Callable[[ProxyServer], int | None]:
    """Return a reader for a shared-watch metric, which has no value if coalescing is disabled."""
    return lambda p: None if p.watches is None else read(p.watches, p.members.stats)


PROXY: tuple[Metric[ProxyServer], ...] = (
    counter(
        "etcd_proxy_requests_total",
        "Counter requests incoming by method.",
        lambda p: dict(sorted(p.members.stats.incoming.items())),
        "method",
    ),
    counter(
        "etcd_proxy_handled_total",
        "Counter of requests fully handled (by authoratitave servers)",
        lambda p: {
            (method, str(status)): count
            for (method, status), count in sorted(p.members.stats.handled.items())
        },
        "method",
        "code",
    ),
    counter(
        "etcd_proxy_dropped_total",
        "Counter of requests dropped on the proxy.",
        lambda p: dict(sorted(p.members.stats.dropped.items())),
        "method",
        "proxying_error",
    ),
    histogram(
        "etcd_proxy_handling_duration_seconds",
        "Bucketed histogram of handling time of successful events (non-watches), by method"
        " (GET/PUT etc.).",
        lambda p: dict(sorted(p.members.stats.durations.items())),
        HTTP_BUCKETS,
        "method",
    ),
    gauge(
        "etcdpy_proxy_connections",
        "Number of open client connections to the proxy.",
        lambda p: p.connection_count,
    ),
    gauge(
        "etcdpy_proxy_upstream_connections",
        "Number of open connections from the proxy to members.",
        lambda p: p.members.upstream.open_count,
    ),
    gauge(
        "etcdpy_proxy_endpoints",
        "Number of member client URLs that the proxy currently considers available.",
        lambda p: len(p.members.available()),
    ),
    gauge(
        "etcdpy_proxy_shared_watches",
        "Number of watches that the proxy has open on members and shares among its clients.",
        _shared(lambda watches, _: watches.count),
    ),
    gauge(
        "etcdpy_proxy_shared_watchers",
        "Number of client watches that are served from a shared watch.",
        _shared(lambda watches, _: watches.watchers_count),
    ),
    counter(
        "etcdpy_proxy_shared_joined_total",
        "Total number of client watches that have joined a shared watch.",
        _shared(lambda _, stats: stats.shared_joined_count),
    ),
    counter(
        "etcdpy_proxy_shared_opened_total",
        "Total number of requests sent to members for shared watches.",
        _shared(lambda _, stats: stats.shared_opened_count),
    ),
    counter(
        "etcdpy_proxy_shared_events_total",
        "Total number of events that shared watches have received from members.",
        _shared(lambda _, stats: stats.shared_events_count),
    ),
    counter(
        "etcdpy_proxy_shared_told_total",
        "Total number of events sent to clients as soon as a shared watch received them.",
        _shared(lambda _, stats: stats.shared_sent_count),
    ),
    counter(
        "etcdpy_proxy_shared_cut_total",
        "Total number of client watches that the proxy aborted because they could miss events.",
        _shared(lambda _, stats: stats.shared_aborted_count),
    ),
    limit_reached(_limit_reached_counts),
    *PROCESS,
)
