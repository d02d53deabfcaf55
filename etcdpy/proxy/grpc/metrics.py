"""The metrics of a gRPC proxy, with etcd's names for what etcd's proxy counts too.

Source: the `/proxy/metrics` of the real proxy.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from etcdpy.http.grpc.server import GrpcServer
from etcdpy.ops.metrics.etcd import PROCESS
from etcdpy.ops.metrics.exposition import Metric, counter, gauge
from etcdpy.ops.metrics.grpc import grpc_metrics
from etcdpy.proxy.grpc.services import Shared

if TYPE_CHECKING:
    from etcdpy.proxy.grpc.server import GrpcProxy


@dataclass(slots=True)
class Parts:
    """What is counted, and where."""

    shared: Shared
    server: "GrpcProxy | None" = None


def _find_server(parts: Parts) -> GrpcServer | None:
    """Return what serves clients' calls."""
    return None if parts.server is None else parts.server.grpc


#: Those that no other server has.
SHARING: tuple[Metric[Parts], ...] = (
    gauge(
        "etcd_grpc_proxy_cache_keys_total",
        "Total number of keys/ranges cached",
        lambda p: len(p.shared.cache),
    ),
    gauge(
        "etcd_grpc_proxy_cache_hits_total",
        "Total number of cache hits",
        lambda p: p.shared.cache.hits_count,
    ),
    gauge(
        "etcd_grpc_proxy_cache_misses_total",
        "Total number of cache misses",
        lambda p: p.shared.cache.misses_count,
    ),
    gauge(
        "etcd_grpc_proxy_watchers_coalescing_total",
        "Total number of current watchers coalescing",
        lambda p: p.shared.watches.watchers_count,
    ),
    counter(
        "etcd_grpc_proxy_events_coalescing_total",
        "Total number of events coalescing",
        lambda p: p.shared.watches.events_count,
    ),
    gauge(
        "etcdpy_grpc_proxy_shared_watches",
        "Watches at members that clients share.",
        lambda p: p.shared.watches.count,
    ),
    counter(
        "etcdpy_grpc_proxy_shared_opened_total",
        "Watches that were begun at members.",
        lambda p: p.shared.watches.opened_count,
    ),
    counter(
        "etcdpy_grpc_proxy_renewals_total",
        "Renewals of leases that were asked of members, for any number of clients each.",
        lambda p: p.shared.keep_alives.sent_count,
    ),
)

GRPC_PROXY: tuple[Metric[Parts], ...] = (*SHARING, *grpc_metrics(_find_server), *PROCESS)
