"""The metrics that etcd 3.6 and 3.7 added, and the count of requests by client version.

Source: spec/v3/flags-and-metrics.md.
"""

from collections import Counter
from collections.abc import Callable
from typing import Final

from etcdpy.base.histograms import Histogram
from etcdpy.http.grpc.metrics import REQUEST_BUCKETS
from etcdpy.mvcc.alarms import ALARM_NAMES
from etcdpy.mvcc.metrics import RANGE_BUCKETS, WATCH_SEND_BUCKETS
from etcdpy.server.monitoring.metrics.exposition import Metric, Values, counter, gauge, histogram
from etcdpy.server.monitoring.metrics.grpc import methods_of
from etcdpy.server.monitoring.metrics.sources import MetricSources
from etcdpy.server.settings.flags.gates import GATES

#: The `type` label of each method that reads or writes replicated state, except those of `Auth`.
_TYPES: Final = {
    "Alarm": "Alarm",
    "Compact": "Compaction",
    "DeleteRange": "DeleteRange",
    "LeaseGrant": "LeaseGrant",
    "LeaseRevoke": "LeaseRevoke",
    "Put": "Put",
    "Range": "Range",
    "RangeStream": "RangeStream",
    "Txn": "Txn",
}
_WATCH_LOOP: Final = "etcd_debugging_server_watch_send_loop"


def _client_requests(member: MetricSources) -> Values:
    counts: Counter[tuple[str, ...]] = Counter()
    for (_, _, call_type), stats in methods_of(member.grpc_servers):
        kind = "unary" if call_type == "unary" else "stream"
        for version, count in stats.by_version.items():
            counts[version.decode(errors="replace"), kind] += count
        counts["unknown", kind] += stats.started - sum(stats.by_version.values())
    return {labels: count for labels, count in counts.items() if count > 0}


def _request_durations(member: MetricSources) -> Values:
    histograms: dict[tuple[str, ...], Histogram] = {}
    for (method, service, _), stats in methods_of(member.grpc_servers, with_internal=True):
        is_auth = service.endswith(".Auth")
        kind = f"Auth{method.removeprefix('Auth')}" if is_auth else _TYPES.get(method)
        if kind is None:
            continue
        for success, pair in (("true", stats.successes), ("false", stats.failures)):
            for name, latencies in zip((kind, f"Readonly{kind}"), pair, strict=True):
                if any(latencies.counts):
                    empty = Histogram.of_durations(REQUEST_BUCKETS)
                    latencies.add_to(histograms.setdefault((success, name), empty), REQUEST_BUCKETS)
    return histograms


def _known_peers(member: MetricSources) -> Values:
    others = (f"{peer.member_id:x}" for peer in member.transport.peers if not peer.is_unknown)
    return {(member.id, remote): 1 for remote in (member.id, *others)}


def _alarms(member: MetricSources) -> Values:
    alarms = member.kv_machine.store.alarms.find()
    return {(ALARM_NAMES.get(kind, str(kind)), f"{owner:x}"): 1 for kind, owner in alarms}


def _watch_loop(
    name: str, text: str, read: Callable[[MetricSources], Histogram]
) -> Metric[MetricSources]:
    return histogram(f"{_WATCH_LOOP}_{name}_seconds", text, read, WATCH_SEND_BUCKETS)


REQUESTS: tuple[Metric[MetricSources], ...] = (
    counter(
        "etcd_server_client_requests_total",
        "The total number of client requests per client version.",
        _client_requests,
        "client_api_version",
        "type",
    ),
    histogram(
        "etcd_server_request_duration_seconds",
        "Time from the arrival of a v3 request to its response, by request type.",
        _request_durations,
        REQUEST_BUCKETS,
        "success",
        "type",
    ),
    histogram(
        "etcd_server_range_duration_seconds",
        "Time that Range requests spend reading the store, excluding the wait for the read index.",
        lambda m: {
            "true": m.kv_machine.metrics.ranges,
            "false": m.kv_machine.metrics.failed_ranges,
        },
        RANGE_BUCKETS,
        "success",
    ),
    gauge(
        "etcd_server_feature_enabled",
        "Whether a feature gate is in effect on this member: 1 or 0.",
        lambda m: {(name, gate.stage): int(name in m.features) for name, gate in GATES.items()},
        "name",
        "stage",
    ),
    gauge(
        "etcd_network_known_peers",
        "1 for each member that this member knows, including itself.",
        _known_peers,
        "Local",
        "Remote",
    ),
    gauge(
        "etcd_debugging_server_alarms",
        "1 for each active alarm, labelled with the affected member.",
        _alarms,
        "alarm_type",
        "server_id",
    ),
    _watch_loop(
        "watch_stream_duration",
        "Time to queue one response with events on a watch stream.",
        lambda m: m.kv_machine.metrics.watch_sends,
    ),
    _watch_loop(
        "watch_stream_duration_per_event",
        "Time to queue one response with events on a watch stream, divided by its event count.",
        lambda m: m.kv_machine.metrics.watch_sends_per_event,
    ),
    _watch_loop(
        "control_stream_duration",
        "Time to handle a request that creates or cancels a watch or asks for progress.",
        lambda m: m.kv_machine.metrics.watch_controls,
    ),
    _watch_loop(
        "progress_duration",
        "Time to send the periodic progress notifications of one watch stream.",
        lambda m: m.kv_machine.metrics.watch_progress,
    ),
)
