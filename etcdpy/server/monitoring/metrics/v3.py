"""Metrics for the v3 store and API, and the metrics that etcd 3.5 added, under etcd's names.

Source: the `/metrics` of etcd 3.5.16.
"""

from etcdpy.http.grpc.server import GrpcServer
from etcdpy.server.monitoring.metrics.exposition import Metric, counter, gauge
from etcdpy.server.monitoring.metrics.grpc import grpc_metrics, methods_of
from etcdpy.server.monitoring.metrics.sources import MetricSources


def _get_servers(member: MetricSources) -> list[GrpcServer]:
    """Return the gRPC servers of the client port and of the gateway."""
    return [server for server in member.grpc_servers if server.has_grpc]


def _streams(member: MetricSources) -> int:
    """Return the number of open Watch streams."""
    return sum(
        stats.started - stats.finished - sum(stats.failed.values())
        for (_, service, _), stats in methods_of(member.grpc_servers, with_internal=True)
        if service == "etcdserverpb.Watch"
    )


#: In etcd 3.4 these names begin with `etcd_debugging_`. Dashboards still use both forms.
_RENAMED: tuple[Metric[MetricSources], ...] = (
    gauge(
        "etcd_mvcc_db_total_size_in_bytes",
        "Total size of the underlying database physically allocated in bytes.",
        lambda m: m.keys_size.in_use,
    ),
    counter(
        "etcd_mvcc_put_total",
        "Total number of puts seen by this member.",
        lambda m: m.kv_machine.store.put_count,
    ),
    counter(
        "etcd_mvcc_delete_total",
        "Total number of deletes seen by this member.",
        lambda m: m.kv_machine.store.delete_count,
    ),
    counter(
        "etcd_mvcc_range_total",
        "Total number of ranges seen by this member.",
        lambda m: m.kv_machine.store.range_count,
    ),
    counter(
        "etcd_mvcc_txn_total",
        "Total number of txns seen by this member.",
        lambda m: m.kv_machine.store.txn_count,
    ),
)

V3: tuple[Metric[MetricSources], ...] = (
    *grpc_metrics(_get_servers),
    *_RENAMED,
    *(row._replace(name=row.name.replace("etcd_", "etcd_debugging_")) for row in _RENAMED),
    gauge(
        "etcd_mvcc_db_total_size_in_use_in_bytes",
        "Total size of the underlying database logically in use in bytes.",
        lambda m: m.keys_size.in_use,
    ),
    gauge(
        "etcd_server_quota_backend_bytes",
        "Current backend storage quota size in bytes.",
        lambda m: m.keys_quota_bytes,
    ),
    gauge(
        "etcd_debugging_mvcc_keys_total",
        "Total number of keys.",
        lambda m: len(m.kv_machine.store.live),
    ),
    gauge(
        "etcd_debugging_mvcc_current_revision",
        "The current revision of store.",
        lambda m: m.kv_machine.store.revision,
    ),
    gauge(
        "etcd_debugging_mvcc_compact_revision",
        "The revision of the last compaction in store.",
        lambda m: m.kv_machine.store.compacted,
    ),
    gauge(
        "etcd_debugging_mvcc_watch_stream_total",
        "Total number of watch streams.",
        _streams,
    ),
    gauge(
        "etcd_debugging_auth_revision",
        "The current revision of auth store.",
        lambda m: m.kv_machine.store.users.revision,
    ),
    gauge(
        "etcd_server_healthcheck",
        "The result of each kind of healthcheck.",
        lambda m: m.probes.last,
        "name",
        "type",
    ),
    counter(
        "etcd_server_healthchecks_total",
        "The total number of each kind of healthcheck.",
        lambda m: m.probes.checks,
        "name",
        "status",
        "type",
    ),
)
