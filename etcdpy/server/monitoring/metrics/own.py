"""The metrics that only etcdpy exports.

`docs/reference/metrics.md` explains them to operators. Those with `is_extensive` are meant for
etcdpy's developers.
"""

import gc
import platform

from etcdpy.base import logs
from etcdpy.base.condition import State
from etcdpy.base.go.durations import NS_PER_S
from etcdpy.base.histograms import Buckets
from etcdpy.base.problems import Name
from etcdpy.base.versions import __version__
from etcdpy.consensus.messages import Role
from etcdpy.http.overload.limit_tracking import Limit
from etcdpy.server.monitoring import memory_use
from etcdpy.server.monitoring.metrics.exposition import (
    Distribution,
    Metric,
    Values,
    counter,
    gauge,
    histogram,
    limit_reached,
)
from etcdpy.server.monitoring.metrics.sources import MetricSources, by_peer
from etcdpy.server.monitoring.pauses import PAUSE_BUCKETS

#: Histogram buckets for the number of proposals in one WAL write: 1 to the maximum of 1,024.
BATCH_BUCKETS = Buckets(1, 11)


def _lags(member: MetricSources) -> Values:
    raft = member.raft
    if raft.role is not Role.LEADER:
        return {}
    return {
        f"{member_id:x}": max(0, raft.last_index - progress.match)
        for member_id, progress in sorted(raft.progress.items())
        if member_id != member.member_id
    }


def _queues(member: MetricSources) -> Values:
    backlog = member.driver.backlog
    return {
        "proposals": backlog.proposals,
        "messages": backlog.messages,
        "reads": backlog.new_reads,
        "quorum_reads": backlog.open_reads,
        "requests": sum(server.serving_count for server in member.servers.values()),
        "passwords": member.authorizer.passwords.waiting_count,
    }


def _limit_reached_counts(member: MetricSources) -> Values:
    reached = member.traffic.reached + member.quota.rejected
    reached[Limit.PROPOSALS] += member.applier.rejected_count
    for listener, server in member.servers.items():
        is_clients = listener == "client"
        reached[Limit.CONNECTIONS if is_clients else Limit.PEER_CONNECTIONS] += server.full_count
    return {limit.value: reached[limit] for limit in Limit}


def _lookups(member: MetricSources) -> Values:
    remembered = member.authorizer.credential_cache
    return {"hit": remembered.hits_count, "miss": remembered.misses_count}


def _clock_differences(member: MetricSources) -> Values:
    differences = member.clocks.differences_ns.items()
    return {f"{member_id:x}": difference / NS_PER_S for member_id, difference in differences}


#: The `etcdpy_…` metrics of a member.
ETCDPY: tuple[Metric[MetricSources], ...] = (
    gauge(
        "etcdpy_suspended",
        "1 if this member has stopped serving clients until an operator acts. Its log says why.",
        lambda m: int(m.condition.has(State.SUSPENDED)),
    ),
    gauge(
        "etcdpy_problem",
        "1 if this member sees a problem of this name. `etcdctl cluster status --check`"
        " describes it.",
        lambda m: {
            name.value: int(any(problem.name == name for problem in m.problems.current))
            for name in Name
        },
        "name",
    ),
    gauge("etcdpy_raft_term", "Current Raft term.", lambda m: m.raft.term),
    gauge(
        "etcdpy_raft_log_first_index",
        "Index of the first Raft log entry that has not been compacted.",
        lambda m: m.storage.first_index(),
    ),
    gauge(
        "etcdpy_raft_log_last_index",
        "Index of the last Raft log entry on this member's disk.",
        lambda m: m.storage.last_index(),
    ),
    gauge(
        "etcdpy_raft_log_last_term",
        "Term of the last Raft log entry on this member's disk.",
        lambda m: m.storage.term(m.storage.last_index()),
    ),
    gauge(
        "etcdpy_raft_snapshot_index",
        "Index of the last Raft log entry included in the newest snapshot.",
        lambda m: m.storage.snapshot_meta().index,
    ),
    counter(
        "etcdpy_raft_elections_started_total",
        "Number of elections started by this member.",
        lambda m: m.raft.counters.elections_started,
    ),
    counter(
        "etcdpy_raft_proposals_dropped_total",
        "Number of proposals dropped because there was no leader or the leader's log was full.",
        lambda m: m.raft.counters.proposals_dropped,
    ),
    counter(
        "etcdpy_raft_proposals_resent_total",
        "Number of clients' writes that were proposed again because a leader change had lost them.",
        lambda m: m.raft.counters.proposals_resent,
    ),
    counter(
        "etcdpy_raft_forwards_refused_total",
        "Number of forwarded proposals rejected as duplicates or as meant for the leader of"
        " another term.",
        lambda m: m.raft.counters.forwards_refused,
    ),
    counter(
        "etcdpy_raft_changes_refused_total",
        "Number of membership changes rejected because they would leave no voting member.",
        lambda m: m.raft.counters.changes_refused,
    ),
    counter(
        "etcdpy_raft_reads_dropped_total",
        "Number of linearizable (quorum) reads dropped because too many were pending.",
        lambda m: m.raft.counters.reads_dropped,
    ),
    counter(
        "etcdpy_raft_messages_misdirected_total",
        "Number of received Raft messages that were addressed to another member.",
        lambda m: m.raft.counters.messages_misdirected,
    ),
    counter(
        "etcdpy_raft_strangers_refused_total",
        "Number of messages rejected because an unknown peer claimed to be the leader,"
        " in conflict with the known leader or with this member's log.",
        lambda m: m.raft.counters.unknown_leaders_rejected,
    ),
    gauge(
        "etcdpy_raft_proposals_held",
        "Number of proposals queued until a leader is elected.",
        lambda m: m.raft.queued_count,
    ),
    gauge(
        "etcdpy_raft_proposals_held_bytes",
        "Total size in bytes of the proposals queued until a leader is elected.",
        lambda m: m.raft.queued_bytes,
    ),
    gauge(
        "etcdpy_raft_follower_lag_entries",
        "Number of log entries by which a follower lags behind. Reported by the leader only.",
        _lags,
        "To",
    ),
    histogram(
        "etcdpy_raft_batch_proposals",
        "Number of proposals per batch. A batch shares one peer message frame and one fsync.",
        lambda m: Distribution(m.driver.batch_sizes, m.driver.batched_count),
        BATCH_BUCKETS,
    ),
    gauge(
        "etcdpy_queue_length",
        "Length of each internal queue: proposals, messages, reads, quorum_reads, requests,"
        " passwords.",
        _queues,
        "part",
    ),
    gauge(
        "etcdpy_peer_queue_messages",
        "Number of Raft messages queued for sending to a peer.",
        by_peer(lambda p: p.queued_count),
        "To",
    ),
    gauge(
        "etcdpy_http_connections",
        "Number of open connections, by listener: client, metrics or peer.",
        lambda m: {name: server.connection_count for name, server in sorted(m.servers.items())},
        "listener",
    ),
    gauge(
        "etcdpy_watch_paths",
        "Number of distinct paths watched in the v2 store.",
        lambda m: m.tree.hub.path_count,
    ),
    gauge(
        "etcdpy_expiring_keys",
        "Number of v2 keys and directories that have a TTL.",
        lambda m: len(m.tree.expiry),
    ),
    gauge(
        "etcdpy_store_index",
        "Current index of the v2 store, as in the X-Etcd-Index header.",
        lambda m: m.tree.index,
    ),
    gauge(
        "etcdpy_store_keys",
        "Number of keys and directories that clients have created in the v2 store.",
        lambda m: m.tree.usage.keys,
    ),
    gauge(
        "etcdpy_store_bytes",
        "Total size in bytes of the key names and values in the v2 store.",
        lambda m: m.tree.usage.size_bytes,
    ),
    gauge(
        "etcdpy_limit",
        "Configured value of each client limit, in the unit of its flag. Disabled limits are"
        " omitted.",
        lambda m: {limit.value: m.limits[limit] for limit in Limit if limit in m.limits},
        "flag",
    ),
    limit_reached(_limit_reached_counts),
    counter(
        "etcdpy_rate_limited_requests_total",
        "Number of requests rejected because their client was over its rate limit, by API.",
        lambda m: {"v2": 0, "v3": 0} if m.limiter is None else dict(m.limiter.rejected_count),
        "api",
    ),
    counter(
        "etcdpy_rate_limited_watch_pauses_total",
        "Number of times a watch request had to wait because its client was over its rate limit.",
        lambda m: 0 if m.limiter is None else m.limiter.postponed_count,
    ),
    gauge(
        "etcdpy_rate_limited_waiting",
        "Number of requests over a rate limit whose rejection is being delayed.",
        lambda m: 0 if m.limiter is None else m.limiter.delayed_count,
    ),
    gauge(
        "etcdpy_quota_exceeded",
        "1 while --quota-keys or --quota-bytes is exceeded and v2 clients can only read and"
        " delete.",
        lambda m: int(bool(m.quota.exceeded)),
    ),
    gauge(
        "etcdpy_auth_remembered",
        "Number of verified v2 credentials in the authentication cache.",
        lambda m: len(m.authorizer.credential_cache),
    ),
    counter(
        "etcdpy_auth_lookups_total",
        "Number of lookups in the v2 authentication cache, by result: hit or miss.",
        _lookups,
        "result",
    ),
    counter(
        "etcdpy_peer_sent_messages_total",
        "Number of Raft messages sent to a peer.",
        by_peer(lambda p: p.counters.sent_messages),
        "To",
        is_extensive=True,
    ),
    counter(
        "etcdpy_peer_sent_frames_total",
        "Number of frames (batches of Raft messages) sent to a peer.",
        by_peer(lambda p: p.counters.sent_frames),
        "To",
        is_extensive=True,
    ),
    counter(
        "etcdpy_peer_received_messages_total",
        "Number of Raft messages received from a peer.",
        by_peer(lambda p: p.counters.received_messages),
        "From",
        is_extensive=True,
    ),
    counter(
        "etcdpy_peer_received_frames_total",
        "Number of frames (batches of Raft messages) received from a peer.",
        by_peer(lambda p: p.counters.received_frames),
        "From",
        is_extensive=True,
    ),
    counter(
        "etcdpy_peer_streams_opened_total",
        "Number of streams that this member opened to a peer.",
        by_peer(lambda p: p.counters.streams_opened),
        "To",
    ),
    counter(
        "etcdpy_peer_streams_accepted_total",
        "Number of streams that this member accepted from a peer.",
        by_peer(lambda p: p.counters.streams_accepted),
        "From",
    ),
    counter(
        "etcdpy_peer_dials_failed_total",
        "Number of failed attempts to open a stream to a peer, by peer.",
        by_peer(lambda p: p.counters.dials_failed),
        "To",
    ),
    gauge(
        "etcdpy_clock_difference_seconds",
        "Seconds by which a peer's clock is ahead of this member's clock.",
        _clock_differences,
        "To",
    ),
    counter(
        "etcdpy_peer_refusals_total",
        "Number of requests and streams rejected on the peer port, by cause.",
        lambda m: dict(sorted(m.transport.counters.rejected.items())),
        "cause",
    ),
    counter(
        "etcdpy_peer_dial_failures_total",
        "Number of failed attempts to open a stream to a peer, by cause.",
        lambda m: dict(sorted(m.transport.counters.failed.items())),
        "cause",
    ),
    gauge(
        "etcdpy_build_info",
        "Always 1. The labels give the etcdpy version and the Python version.",
        lambda _: {(__version__, platform.python_version()): 1},
        "version",
        "python",
    ),
    histogram(
        "etcdpy_loop_lag_seconds",
        "Event loop delay in seconds, sampled once per heartbeat interval.",
        lambda m: m.loop.lags,
        PAUSE_BUCKETS,
    ),
    counter(
        "etcdpy_loop_stalls_total",
        "Number of times the event loop was blocked for more than two heartbeat intervals.",
        lambda m: m.loop.stalls_count,
    ),
    histogram(
        "etcdpy_gc_pause_seconds",
        "Duration in seconds of Python garbage collection pauses.",
        lambda m: m.collector.pauses,
        PAUSE_BUCKETS,
    ),
    counter(
        "etcdpy_gc_collections_total",
        "Number of Python garbage collections, by generation.",
        lambda _: {
            str(generation): stats["collections"] for generation, stats in enumerate(gc.get_stats())
        },
        "generation",
        is_extensive=True,
    ),
    gauge(
        "etcdpy_gc_frozen_objects",
        "Number of frozen objects, which Python's garbage collector skips.",
        lambda _: gc.get_freeze_count(),
        is_extensive=True,
    ),
    gauge(
        "etcdpy_memory_limit_bytes",
        "Memory in bytes that this member may use: the lowest of physical memory and its cgroup"
        " limits. An embedded member does not export it.",
        lambda _: memory_use.find_limit_bytes(),
    ),
    gauge(
        "etcdpy_certificate_expiry_timestamp_seconds",
        "Unix time at which a certificate file or trusted CA file of this member expires. Only a"
        " member with TLS exports it.",
        lambda m: None if m.certificates is None else m.certificates.expiries(),
        "file",
    ),
    counter(
        "etcdpy_log_lines_total",
        "Number of log lines written, by level.",
        lambda _: dict(sorted(logs.line_counts().items())),
        "level",
    ),
    counter(
        "etcdpy_log_lines_dropped_total",
        "Number of log lines dropped because the log output was blocked or its disk was full.",
        lambda _: logs.dropped_count(),
    ),
)
