"""A three-member cluster with small limits, for the tests of stalled disks and paused apply."""

from etcdpy.consensus.inbox import Batch
from etcdpy.consensus.state import RaftConfig
from tests.consensus.harness import Cluster

CONFIG = RaftConfig(
    1,
    append_bytes_max=100,
    inflight_bytes_max=200,
    uncommitted_bytes_max=500,
    unapplied_bytes_max=1_000,
    queued_bytes_max=2_000,
)
SLOW = b"slow"


def elected() -> Cluster:
    cluster = Cluster.of(3, CONFIG)
    cluster.elect(1)
    return cluster


def leaders(cluster: Cluster) -> set[int]:
    return {member.state.leader_id for member in cluster.members.values()}


def write_for(cluster: Cluster, ticks: int, datas: list[bytes]) -> None:
    """Have member 1 propose `datas` on each tick, without waiting until entries are applied."""
    for _ in range(ticks):
        for member_id, member in cluster.members.items():
            member.once(Batch(tick_count=1, proposals=datas if member_id == 1 else ()))
        for _ in range(8):
            cluster.collect()
            wire, cluster.wire = cluster.wire, []
            for member_id, member in cluster.members.items():
                member.once(Batch(messages=[sent for sent in wire if sent.to == member_id]))
