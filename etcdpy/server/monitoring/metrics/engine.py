"""Metrics for the storage engine of the v3 store. etcd has no counterparts of these."""

from etcdpy.mvcc.engine.core import Engine
from etcdpy.server.monitoring.metrics.exposition import Metric, Values, counter, gauge
from etcdpy.server.monitoring.metrics.sources import MetricSources
from etcdpy.store.damage import RepairKind


def _engine(member: MetricSources) -> Engine:
    """Return the current engine. A snapshot from the leader replaces it and resets its counters."""
    return member.kv_machine.store.engine


def _lookups(member: MetricSources) -> Values:
    cache = _engine(member).cache
    return {"hit": cache.hit_count, "miss": cache.miss_count}


ENGINE: tuple[Metric[MetricSources], ...] = (
    gauge(
        "etcdpy_value_cache_bytes",
        "Size in bytes of the v3 values in the value cache, including their overhead.",
        lambda m: _engine(m).cache.size_bytes,
    ),
    gauge(
        "etcdpy_value_cache_max_bytes",
        "Maximum size in bytes of the value cache: --value-cache-bytes, or its computed default.",
        lambda m: _engine(m).cache.max_bytes,
    ),
    counter(
        "etcdpy_value_cache_lookups_total",
        "Number of lookups in the v3 value cache, by result: hit or miss.",
        _lookups,
        "result",
    ),
    gauge(
        "etcdpy_write_queue_bytes",
        "Size in bytes of the v3 versions that wait in memory to be written to a version file.",
        lambda m: _engine(m).queue.size_bytes,
    ),
    gauge(
        "etcdpy_version_files",
        "Number of version files that the v3 store uses.",
        lambda m: len(_engine(m).files),
    ),
    gauge(
        "etcdpy_version_files_bytes",
        "Total size in bytes of the version files that the v3 store uses, including their indexes."
        " Files that only a snapshot or a transfer still needs are not counted.",
        lambda m: sum(file.size_bytes + file.index_bytes for file in _engine(m).files),
    ),
    gauge(
        "etcdpy_version_files_dead_bytes",
        "Size in bytes of the compacted v3 versions that remain in version files until those are"
        " rewritten.",
        lambda m: sum(file.dead_bytes for file in _engine(m).files),
    ),
    counter(
        "etcdpy_version_files_rewritten_bytes_total",
        "Size in bytes of the retained v3 versions that were copied to new version files to release"
        " disk space.",
        lambda m: m.rewriter.rewritten_bytes,
    ),
    counter(
        "etcdpy_storage_repairs_total",
        "Number of repairs of damaged files that lost no data, by kind. The kind wal_tail also"
        " counts writes that a crash interrupted.",
        lambda m: {kind.value: m.repairs[kind] for kind in RepairKind},
        "kind",
    ),
    gauge(
        "etcdpy_unreadable_versions",
        "Number of retained v3 versions whose values were found damaged and could not be repaired.",
        lambda m: len(m.unreadable),
    ),
    gauge(
        "etcdpy_scrub_last_completed_timestamp_seconds",
        "Unix time at which the scrubber last finished reading all files, or 0 if it never has.",
        lambda m: m.scrub.completed_s,
    ),
    counter(
        "etcdpy_scrub_read_bytes_total",
        "Size in bytes of the data that the scrubber has read.",
        lambda m: m.scrub.read_bytes,
    ),
    counter(
        "etcdpy_scrub_failures_total",
        "Number of files that the scrubber could not read or repair.",
        lambda m: m.scrub.failure_count,
    ),
)
