"""Helpers for clusters whose members change from one release to another."""

import json
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from etcdpy.store.layout import FORMAT_NAME
from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.compaction import SNAPSHOT_COUNT
from tests.harness.process import Kind, wait_until
from tests.integration.campaign import FAST, Clients, Plan
from tests.integration.nemesis import INSTALLED

DEADLINE_S = 30.0
OPTIONS = (*FAST, "--snapshot-count", str(SNAPSHOT_COUNT))
#: What of its log a leader of today's program keeps for who lags; the old one always keeps 5000.
SHORT_TAIL = ("--experimental-snapshot-catchup-entries", "5")
PLAN = Plan("upgrade", 3, OPTIONS, SNAPSHOT_COUNT, sessions=2, strikes=())


def make_cluster(directory: Path, sources: Path) -> Cluster:
    """Return a cluster of that program, not started."""
    cluster = Cluster(Kind.ETCDPY, directory, PLAN.size, *OPTIONS, links=True)
    for member in cluster.members:
        member.sources = sources
    return cluster


def restart_with(sources: Path, *members: ClusterMember) -> None:
    """Have members run another program, one after the other."""
    for member in members:
        if member.is_running:
            member.stop()
        member.sources = sources
        member.launch()
        member.wait_ready()


def wait_for_logs(words: str, members: Sequence[ClusterMember]) -> None:
    """Wait until the logs of all these members have said that since they were started."""
    for member in members:
        wait_until(partial(has_logged, member, words), DEADLINE_S, f"{member.name}: {words}")


def has_logged(member: ClusterMember, words: str) -> bool:
    """Tell whether its log has these words since it was last started."""
    return words in member.log_text()


def formats(cluster: Cluster) -> set[int]:
    """Return the versions of all data directories."""
    paths = [member.data_dir / FORMAT_NAME for member in cluster.members]
    return {json.loads(path.read_text())["version"] for path in paths}


def has_enough_history(clients: Clients) -> bool:
    """Tell whether there is enough to be judged."""
    return (
        clients.record.outcomes["acknowledged"] > 100
        and clients.revisions.outcomes["v3 acknowledged"] > 10
        and sum(len(watch.seen) for watch in clients.watches) > 100
    )


def catch_up(member: ClusterMember, sources: Path) -> None:
    """Start a member that lags, with that program: it is sent a snapshot."""
    restart_with(sources, member)
    wait_for_logs(INSTALLED, [member])
