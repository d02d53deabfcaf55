"""`Telemetry`: the metrics, debug variables and health checks of one member.

Components keep plain counters, which are read on each scrape. Code here must not modify any state
other than counters, and the time of a scrape must not grow with the number of keys.

Source: spec/v2/observability.md sections 4, 5 and 6.
"""

import logging
import sys
from collections.abc import Mapping
from typing import Any

from etcdpy.base import logs
from etcdpy.base.error_texts import RAFT_INTERNAL
from etcdpy.base.errors import EtcdError
from etcdpy.base.go.durations import NS_PER_S, format_duration
from etcdpy.base.loops import is_embedded
from etcdpy.cluster.peers.proofs import NONCE
from etcdpy.cluster.peers.queries import check_query
from etcdpy.consensus.messages import Role
from etcdpy.consensus.progress import ProgressState
from etcdpy.http.exchange import Exchange
from etcdpy.http.grpc.server import GrpcServer
from etcdpy.http.messages.wire import Response
from etcdpy.http.server import Server
from etcdpy.server.monitoring import process_stats
from etcdpy.server.monitoring.health import Health
from etcdpy.server.monitoring.metrics.exposition import render
from etcdpy.server.monitoring.metrics.sources import MetricSources
from etcdpy.server.settings.redaction import public_command_line
from etcdpy.server.v3.maintenance.corruption import compute_checksum

log = logging.getLogger("etcdpy.etcdserver.api.etcdhttp")
server_log = logging.getLogger("etcdpy.etcdserver")


class Telemetry:
    """The implementation of the `Monitor` interface that the HTTP handlers use.

    Create and use it on one event loop, and call `start` and `stop` once each.
    """

    def __init__(self, sources: MetricSources, *, heartbeat_s: float, is_extensive: bool) -> None:
        self.health = Health(sources)
        self.traffic = sources.traffic
        self.sources = sources
        self._heartbeat_s = heartbeat_s
        self._is_extensive = is_extensive
        self._late_beats_logged = 0

    def start(self, local: GrpcServer | None = None, **servers: Server) -> None:
        """Start monitoring the event loop, the garbage collector and the named `servers`.

        `local` serves the calls that the process makes to itself.
        """
        all_grpc = (local, *(server.grpc for server in servers.values()))
        self.sources.grpc_servers.extend(filter(None, all_grpc))
        self.sources.servers.update(servers)
        self.sources.loop.start(self._heartbeat_s, self._warn_of_late_heartbeats)
        if not is_embedded():
            self.sources.collector.start()

    def stop(self) -> None:
        """Stop monitoring. Does nothing if `start` was never called."""
        self.sources.loop.stop()
        self.sources.collector.stop()

    def render_metrics(self) -> bytes:
        from etcdpy.server.monitoring.metrics.member import METRICS  # noqa: PLC0415 - not needed to start

        return render(METRICS, self.sources, is_extensive=self._is_extensive)

    def variables(self) -> Mapping[str, Any]:
        sources = self.sources
        return {
            "cmdline": ["etcdpy"] if is_embedded() else public_command_line(sys.orig_argv),
            "file_descriptor_limit": process_stats.descriptors_max(),
            "memstats": _memstats(sources),
            "raft.status": _raft_status(sources),
        }

    def check_peer(self, exchange: Exchange) -> Response | None:
        """Return the rejection of a request that lacks a proof which either side requires."""
        transport = self.sources.transport
        if transport.proofs.is_required() or exchange.header(NONCE):
            return check_query(transport, exchange)
        return None

    async def hash_kv(self, revision: int) -> Mapping[str, int]:
        # A withdrawn member's history is known to differ. Its checksum would only raise an alarm,
        # which stops the writes of the other members.
        if self.sources.raft.quarantine is not None:
            raise EtcdError(RAFT_INTERNAL, b"etcdserver: this member has withdrawn")
        checksum = await compute_checksum(self.sources.kv_machine, revision)
        return {"hash": checksum.value, "compact_revision": checksum.compacted}

    def set_log_level(self, level: str) -> bool:
        """Set the level of all loggers to a capnslog level; return False if `level` is unknown."""
        name = logs.find_level(level)
        if name is None:
            return False
        if is_embedded():
            log.warning("ignored a request to set the log level: the host program controls it")
            return True
        log.log(logs.NOTICE, 'globalLogLevel set to "%s"', name)
        logs.set_level(name)
        return True

    def _warn_of_late_heartbeats(self) -> None:
        """Warn if this leader has sent heartbeats late. Called once per heartbeat interval."""
        driver = self.sources.driver
        late = driver.late_heartbeats_count
        logged = self._late_beats_logged
        self._late_beats_logged = late
        if late == logged or driver.status.role is not Role.LEADER:
            return
        beat_ns = int(self._heartbeat_s * NS_PER_S)
        peers = [peer for peer in self.sources.transport.peers if not peer.is_unknown]
        for peer in peers:
            server_log.warning(
                "failed to send out heartbeat on time (exceeded the %s timeout for %s, to %x)",
                format_duration(beat_ns),
                format_duration((late - logged) * beat_ns),
                peer.member_id,
            )
        if peers:
            server_log.warning("server is likely overloaded")


def _memstats(sources: MetricSources) -> dict[str, int]:
    """Return the fields of Go's `memstats` that have an equivalent in Python."""
    resident = process_stats.find_resident_bytes()
    virtual = process_stats.find_virtual_bytes()
    stats = {
        "NumGC": sum(sources.collector.pauses.counts),
        "PauseTotalNs": sources.collector.pauses.total,
    }
    if resident is not None and virtual is not None:
        stats = {"Alloc": resident, "Sys": virtual, **stats}
    return stats


def _raft_status(sources: MetricSources) -> dict[str, Any]:
    status = sources.raft
    progress = status.progress if status.role is Role.LEADER else {}
    return {
        "id": sources.id,
        "term": status.term,
        "vote": f"{status.vote:x}",
        "commit": status.commit,
        "lead": f"{status.leader_id:x}",
        "raftState": _state_name(status.role),
        "applied": status.applied,
        "progress": {
            f"{member_id:x}": {
                "match": known.match,
                "next": known.next,
                "state": _state_name(known.state),
            }
            for member_id, known in sorted(progress.items())
        },
        "leadtransferee": f"{status.transfer_to:x}",
    }


def _state_name(state: Role | ProgressState) -> str:
    """Return etcd's name for a Raft state, such as `StatePreCandidate`."""
    return "State" + state.name.title().replace("_", "")
