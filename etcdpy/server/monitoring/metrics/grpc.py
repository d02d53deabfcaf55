"""gRPC server metrics, shared by members and the gRPC proxy.

Source: the `/metrics` of etcd 3.5.16.
"""

from collections.abc import Callable, Iterator
from typing import Final, TypeVar

from etcdpy.base.go.grpc_codes import Code, name_of
from etcdpy.base.histograms import Histogram
from etcdpy.http.grpc.metrics import CALL_BUCKETS, CallMetrics
from etcdpy.http.grpc.server import GrpcServer
from etcdpy.server.monitoring.metrics.exposition import Metric, Values, counter, histogram

S = TypeVar("S")

#: The `grpc_type` label of each streaming method. All other methods are unary.
_STREAMS: Final = {
    "Watch": "bidi_stream",
    "LeaseKeepAlive": "bidi_stream",
    "RangeStream": "server_stream",
    "Snapshot": "server_stream",
    "Observe": "server_stream",
}
#: The codes that etcd's alert `etcdHighNumberOfFailedGRPCRequests` counts. They start at 0, because
#: `rate` misses the increase with which a series appears. All 16 would double the size of a scrape.
_ALERTED: Final = dict.fromkeys(
    (
        Code.UNKNOWN,
        Code.DEADLINE_EXCEEDED,
        Code.RESOURCE_EXHAUSTED,
        Code.FAILED_PRECONDITION,
        Code.INTERNAL,
        Code.UNAVAILABLE,
        Code.DATA_LOSS,
    ),
    0,
)
#: The methods that manage users and roles are too rare for a rate.
_RARE: Final = ("User", "Role")
_METHOD: Final = ("grpc_method", "grpc_service", "grpc_type")


def grpc_metrics(get_server: Callable[[S], GrpcServer | None]) -> tuple[Metric[S], ...]:
    """Define the gRPC metrics.

    `get_server` returns the gRPC server of the member or proxy being scraped, or None.
    """

    def per_method(read: Callable[[CallMetrics], int | Histogram]) -> Callable[[S], Values]:
        return lambda source: {
            labels: read(stats) for labels, stats in methods_of(get_server(source))
        }

    def handled(source: S) -> Values:
        """Return the completed calls by status code."""
        return {
            (name_of(code), *labels): count
            for labels, stats in methods_of(get_server(source))
            for zeros in [{} if labels[0].startswith(_RARE) else _ALERTED]
            for code, count in {**zeros, 0: stats.finished, **stats.failed}.items()
        }

    durations = histogram(
        "grpc_server_handling_seconds",
        "Histogram of response latency (seconds) of gRPC that had been application-level handled"
        " by the server.",
        per_method(lambda stats: stats.durations),
        CALL_BUCKETS,
        *_METHOD,
    )
    return (
        counter(
            "grpc_server_started_total",
            "Total number of RPCs started on the server.",
            per_method(lambda stats: stats.started),
            *_METHOD,
        ),
        counter(
            "grpc_server_handled_total",
            "Total number of RPCs completed on the server, regardless of success or failure.",
            handled,
            "grpc_code",
            *_METHOD,
        ),
        counter(
            "grpc_server_msg_received_total",
            "Total number of RPC stream messages received on the server.",
            per_method(lambda stats: stats.received),
            *_METHOD,
        ),
        counter(
            "grpc_server_msg_sent_total",
            "Total number of gRPC stream messages sent by the server.",
            per_method(lambda stats: stats.sent),
            *_METHOD,
        ),
        counter(
            "etcd_network_client_grpc_received_bytes_total",
            "The total number of bytes received from grpc clients.",
            lambda source: (
                server.count_grpc_received_bytes() if (server := get_server(source)) else 0
            ),
        ),
        counter(
            "etcd_network_client_grpc_sent_bytes_total",
            "The total number of bytes sent to grpc clients.",
            lambda source: server.count_grpc_sent_bytes() if (server := get_server(source)) else 0,
        ),
        durations._replace(is_extensive=True),
    )


def methods_of(server: GrpcServer | None) -> Iterator[tuple[tuple[str, ...], CallMetrics]]:
    """Yield the labels (method, service, type) and the counters of each gRPC method."""
    if server is None:
        return
    for path, stats in server.metrics.items():
        service, _, name = path.decode()[1:].partition("/")
        yield (name, service, _STREAMS.get(name, "unary")), stats
