"""The metrics that only etcdpy shows.

What they count and what it means to an operator stands in `docs/monitoring.md`.  Those that are
`is_extensive` are for who works on etcdpy itself.
"""

import gc
import platform

from etcdpy import __version__
from etcdpy.base import logs
from etcdpy.base.durations import NS_PER_S
from etcdpy.base.histograms import Buckets
from etcdpy.consensus.messages import Role
from etcdpy.http.limit_tracking import Limit
from etcdpy.ops.metrics.exposition import (
    Distribution,
    Metric,
    Values,
    counter,
    gauge,
    histogram,
    limit_reached,
)
from etcdpy.ops.metrics.parts import Parts, by_peer
from etcdpy.ops.pauses import PAUSE_BUCKETS

#: The bounds of how many proposals share a frame: 1 to 1,024, which is the most.
BATCH_BUCKETS = Buckets(1, 11)


def _lags(member: Parts) -> Values:
    raft = member.raft
    if raft.role is not Role.LEADER:
        return {}
    return {
        f"{member_id:x}": max(0, raft.last_index - progress.match)
        for member_id, progress in sorted(raft.progress.items())
        if member_id != member.member_id
    }


def _queues(member: Parts) -> Values:
    backlog = member.driver.backlog
    return {
        "proposals": backlog.proposals,
        "messages": backlog.messages,
        "reads": backlog.new_reads,
        "quorum_reads": backlog.open_reads,
        "requests": sum(server.serving_count for server in member.servers.values()),
        "passwords": member.authority.passwords.waiting_count,
    }


def _reached(member: Parts) -> Values:
    reached = member.traffic.reached + member.quota.rejected
    reached[Limit.PROPOSALS] += member.applier.rejected_count
    for listener, server in member.servers.items():
        is_clients = listener == "client"
        reached[Limit.CONNECTIONS if is_clients else Limit.PEER_CONNECTIONS] += server.full_count
    return {limit.value: reached[limit] for limit in Limit}


def _lookups(member: Parts) -> Values:
    remembered = member.authority.credential_cache
    return {"hit": remembered.hits_count, "miss": remembered.misses_count}


def _clock_differences(member: Parts) -> Values:
    found = member.clocks.differences_ns.items()
    return {f"{member_id:x}": difference / NS_PER_S for member_id, difference in found}


#: What only etcdpy shows.
OWN: tuple[Metric[Parts], ...] = (
    gauge("etcdpy_raft_term", "The current term.", lambda m: m.raft.term),
    gauge(
        "etcdpy_raft_log_first_index",
        "First log entry that is not compacted.",
        lambda m: m.storage.first_index(),
    ),
    gauge(
        "etcdpy_raft_log_last_index",
        "Last log entry on this member's disk.",
        lambda m: m.storage.last_index(),
    ),
    gauge(
        "etcdpy_raft_log_last_term",
        "Term of that entry.",
        lambda m: m.storage.term(m.storage.last_index()),
    ),
    gauge(
        "etcdpy_raft_snapshot_index",
        "Last log entry in the newest snapshot.",
        lambda m: m.storage.snapshot_meta().index,
    ),
    counter(
        "etcdpy_raft_elections_started_total",
        "Campaigns of this member.",
        lambda m: m.raft.counters.elections_started,
    ),
    counter(
        "etcdpy_raft_proposals_dropped_total",
        "Proposals that were dropped, for want of a leader or of room in its log.",
        lambda m: m.raft.counters.proposals_dropped,
    ),
    counter(
        "etcdpy_raft_forwards_refused_total",
        "Forwarded proposals that were for the leader of another term, or came twice.",
        lambda m: m.raft.counters.forwards_refused,
    ),
    counter(
        "etcdpy_raft_changes_refused_total",
        "Changes of the configuration that were proposed while another one was going on.",
        lambda m: m.raft.counters.changes_refused,
    ),
    counter(
        "etcdpy_raft_reads_dropped_total",
        "Quorum reads dropped for want of room.",
        lambda m: m.raft.counters.reads_dropped,
    ),
    counter(
        "etcdpy_raft_messages_misdirected_total",
        "Messages that were for someone else.",
        lambda m: m.raft.counters.messages_misdirected,
    ),
    counter(
        "etcdpy_raft_strangers_refused_total",
        "Claims to lead of who is not known as a member, which members contradict.",
        lambda m: m.raft.counters.unknown_leaders_rejected,
    ),
    gauge(
        "etcdpy_raft_proposals_held",
        "Proposals that wait for a leader.",
        lambda m: m.raft.held_count,
    ),
    gauge(
        "etcdpy_raft_proposals_held_bytes",
        "Bytes of proposals that wait for one.",
        lambda m: m.raft.held_bytes,
    ),
    gauge(
        "etcdpy_raft_follower_lag_entries",
        "Log entries that a member lacks, as its leader knows it.",
        _lags,
        "To",
    ),
    histogram(
        "etcdpy_raft_batch_proposals",
        "Proposals that were taken together, to share a frame and an fsync.",
        lambda m: Distribution(m.driver.batch_sizes, m.driver.batched_count),
        BATCH_BUCKETS,
    ),
    gauge(
        "etcdpy_queue_length",
        "What waits, by what it is: proposals, messages, reads, quorum_reads, requests, passwords.",
        _queues,
        "part",
    ),
    gauge(
        "etcdpy_peer_queue_messages",
        "Messages that wait for a member.",
        by_peer(lambda p: p.queued_count),
        "To",
    ),
    gauge(
        "etcdpy_http_connections",
        "Open connections, by the listeners that they came to.",
        lambda m: {k: s.connection_count for k, s in sorted(m.servers.items())},
        "listener",
    ),
    gauge(
        "etcdpy_watch_paths", "Different paths that are watched.", lambda m: m.tree.hub.path_count
    ),
    gauge(
        "etcdpy_expiring_keys",
        "Keys and directories with a time to live.",
        lambda m: len(m.tree.expiry),
    ),
    gauge(
        "etcdpy_store_index", "The store's index, as X-Etcd-Index shows it.", lambda m: m.tree.index
    ),
    gauge("etcdpy_store_keys", "Keys and directories of clients.", lambda m: m.tree.usage.keys),
    gauge(
        "etcdpy_store_bytes", "Bytes of their names and values.", lambda m: m.tree.usage.size_bytes
    ),
    gauge(
        "etcdpy_limit",
        "A bound on what clients may take, in the unit of its flag; those that bound nothing"
        " are not there.",
        lambda m: {limit.value: m.limits[limit] for limit in Limit if limit in m.limits},
        "flag",
    ),
    limit_reached(_reached),
    gauge(
        "etcdpy_quota_exceeded",
        "1 while clients can only read and delete, because of --quota-keys or --quota-bytes.",
        lambda m: int(bool(m.quota.exceeded)),
    ),
    gauge(
        "etcdpy_auth_remembered",
        "Credentials that are known to be right.",
        lambda m: len(m.authority.credential_cache),
    ),
    counter(
        "etcdpy_auth_lookups_total",
        "Credentials that were given, by whether they were known: hit, miss.",
        _lookups,
        "result",
    ),
    counter(
        "etcdpy_peer_sent_messages_total",
        "Messages sent to a member.",
        by_peer(lambda p: p.counters.sent_messages),
        "To",
        is_extensive=True,
    ),
    counter(
        "etcdpy_peer_sent_frames_total",
        "Batches that they were sent in.",
        by_peer(lambda p: p.counters.sent_frames),
        "To",
        is_extensive=True,
    ),
    counter(
        "etcdpy_peer_received_messages_total",
        "Messages received from a member.",
        by_peer(lambda p: p.counters.received_messages),
        "From",
        is_extensive=True,
    ),
    counter(
        "etcdpy_peer_received_frames_total",
        "Batches that they were received in.",
        by_peer(lambda p: p.counters.received_frames),
        "From",
        is_extensive=True,
    ),
    counter(
        "etcdpy_peer_streams_opened_total",
        "Streams that this member opened to another one.",
        by_peer(lambda p: p.counters.streams_opened),
        "To",
    ),
    counter(
        "etcdpy_peer_streams_accepted_total",
        "Streams that this member accepted from another one.",
        by_peer(lambda p: p.counters.streams_accepted),
        "From",
    ),
    counter(
        "etcdpy_peer_dials_failed_total",
        "Failed attempts to open a stream.",
        by_peer(lambda p: p.counters.dials_failed),
        "To",
    ),
    gauge(
        "etcdpy_clock_difference_seconds",
        "How much the clock of a member is ahead of this one's.",
        _clock_differences,
        "To",
    ),
    counter(
        "etcdpy_peer_refusals_total",
        "Requests and streams of members, and of strangers, that were refused, by cause.",
        lambda m: dict(sorted(m.transport.counters.rejected.items())),
        "cause",
    ),
    counter(
        "etcdpy_peer_dial_failures_total",
        "Failed attempts to open a stream to any member, by cause.",
        lambda m: dict(sorted(m.transport.counters.failed.items())),
        "cause",
    ),
    gauge(
        "etcdpy_build_info",
        "1 for 'version' of etcdpy and 'python', what it runs on.",
        lambda _: {(__version__, platform.python_version()): 1},
        "version",
        "python",
    ),
    histogram(
        "etcdpy_loop_lag_seconds",
        "How late the event loop was, looked at once in each heartbeat interval.",
        lambda m: m.loop.lags,
        PAUSE_BUCKETS,
    ),
    counter(
        "etcdpy_loop_stalls_total",
        "Times that the event loop stood still for more than two heartbeat intervals.",
        lambda m: m.loop.stalls_count,
    ),
    histogram(
        "etcdpy_gc_pause_seconds",
        "How long the cyclic collector kept the process.",
        lambda m: m.collector.pauses,
        PAUSE_BUCKETS,
    ),
    counter(
        "etcdpy_gc_collections_total",
        "Runs of the cyclic collector.",
        lambda _: {str(g): n["collections"] for g, n in enumerate(gc.get_stats())},
        "generation",
        is_extensive=True,
    ),
    gauge(
        "etcdpy_gc_frozen_objects",
        "Objects that the cyclic collector does not look at.",
        lambda _: gc.get_freeze_count(),
        is_extensive=True,
    ),
    counter(
        "etcdpy_log_lines_total",
        "Lines written to the log.",
        lambda _: dict(sorted(logs.line_counts().items())),
        "level",
    ),
    counter(
        "etcdpy_log_lines_dropped_total",
        "Lines of the log that are lost, because nobody read them or their disk was full.",
        lambda _: logs.dropped_count(),
    ),
)
