"""Helpers for clusters whose members change from one release to another."""

import json
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from etcdpy.store.directory.layout import FORMAT_NAME
from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.compaction import SNAPSHOT_COUNT
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, wait_until
from tests.integration.campaign import FAST, Clients, Plan
from tests.integration.nemesis import INSTALLED

OPTIONS = (*FAST, "--snapshot-count", str(SNAPSHOT_COUNT))
#: The log tail that a leader retains for lagging members.
SHORT_TAIL = ("--experimental-snapshot-catchup-entries", "5")
PLAN = Plan("upgrade", 3, OPTIONS, SNAPSHOT_COUNT, sessions=2, strikes=())


def make_cluster(directory: Path, sources: Path) -> Cluster:
    """Return a cluster of the release in `sources`, not started."""
    cluster = Cluster(Kind.ETCDPY, directory, PLAN.size, *OPTIONS, links=True, steady=False)
    for member in cluster.members:
        member.sources = sources
    return cluster


def restart_with(sources: Path, *members: ClusterMember) -> None:
    """Restart members one at a time with the release in `sources`."""
    for member in members:
        if member.is_running:
            member.stop()
        member.sources = sources
        member.launch()
        member.wait_ready()


def wait_for_logs(text: str, members: Sequence[ClusterMember]) -> None:
    """Wait until each of these members has logged `text` since its last start."""
    for member in members:
        wait_until(partial(has_logged, member, text), DEADLINE_S, f"{member.name}: {text}")


def has_logged(member: ClusterMember, text: str) -> bool:
    """Return whether the member has logged `text` since its last start."""
    return text in member.log_text()


def formats(cluster: Cluster) -> set[int]:
    """Return the versions of all data directories."""
    paths = [member.data_dir / FORMAT_NAME for member in cluster.members]
    return {json.loads(path.read_text())["version"] for path in paths}


def has_enough_history(clients: Clients) -> bool:
    """Return whether the clients have recorded enough for a meaningful check."""
    return (
        clients.record.outcomes["acknowledged"] > 100
        and clients.robust.acknowledged_count() > 10
        and sum(len(watch.seen) for watch in clients.watches) > 100
    )


def catch_up(member: ClusterMember, sources: Path) -> None:
    """Start a lagging member with the release in `sources`, so that it is sent a snapshot."""
    restart_with(sources, member)
    wait_for_logs(INSTALLED, [member])


def await_format(cluster: Cluster, version: int) -> None:
    wait_until(lambda: formats(cluster) == {version}, DEADLINE_S, f"format {version}")
