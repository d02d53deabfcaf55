"""Restarts one member of a cluster into a state in which it cannot serve, while the others can.

The cluster needs `links`. The real etcd has only the state `STARTING`, so in the others its member
stays stopped, which is what clients are compared with.
"""

import json
import shutil
from contextlib import ExitStack
from enum import StrEnum

from etcdpy.store.directory.layout import QUARANTINE_NAME
from tests.harness import raw_http
from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import wait_for_reason
from tests.harness.link_proxy import UNIDENTIFIED
from tests.harness.loop_disk import open_or_skip
from tests.harness.process import Kind, wait_until


class Unready(StrEnum):
    STARTING = "starting"  # it has its data, but cannot reach its peers
    JOINING = "joining"  # the same with `--join` and an emptied data directory
    SUSPENDED = "suspended"  # it has withdrawn, because its log conflicts with the leader's
    FULL = "full"  # its disk is full, and the others have gone on without it; this needs root


def restart_unready(
    cluster: Cluster, member: ClusterMember, state: Unready, stack: ExitStack | None = None
) -> None:
    """Return once `member` is in `state`, and the others have a leader.

    `FULL` needs a `stack`, which kills the member and removes its disk.
    """
    assert cluster.links is not None
    others = [one for one in cluster.members if one is not member]
    member.kill()
    if state is Unready.FULL:
        assert stack is not None
        leader = cluster.leader()
        if cluster.kind is Kind.ETCDPY:
            _restart_full(member, leader, stack)
        return
    if state is Unready.SUSPENDED:
        marker = {"is_rolled_back": False, "evidence": "they start with different entries"}
        (member.data_dir / QUARANTINE_NAME).write_text(json.dumps(marker))
    else:
        cluster.links.split([member.name, UNIDENTIFIED], [one.name for one in others])
    if state is Unready.JOINING:
        shutil.rmtree(member.data_dir)
        seeds = ",".join(one.advertised_peer_url for one in cluster.members)
        member.peers = []
        member.options += (f"--join={seeds}", f"--cluster-size={len(cluster.members)}")
    cluster.leader()
    if cluster.kind is Kind.ETCDPY:
        member.launch()
        wait_for_reason(member, _REASONS[state])
    elif state is Unready.STARTING:
        member.launch()
        member.wait_for_log("peer/client/metrics")


def _restart_full(member: ClusterMember, leader: ClusterMember, stack: ExitStack) -> None:
    disk = stack.enter_context(open_or_skip(member.data_dir.with_name("small")))
    stack.callback(member.kill)
    member.data_dir = shutil.copytree(member.data_dir, disk.path / "data")
    member.start()
    disk.fill()

    def rejects_writes() -> bool:
        leader.request("PUT", "/v2/keys/ballast?noValueOnSuccess=true", {"value": "x" * 200_000})
        probe = raw_http.request(b"GET", b"/v2/keys/?wait=true&waitIndex=1&recursive=true")
        return b"its disk is full" in raw_http.exchange(member.client_port, probe).data

    wait_until(rejects_writes, DEADLINE_S, f"{member.name} is left behind")


_REASONS = {
    Unready.STARTING: "start or reconnect",
    Unready.JOINING: "waits to join its cluster",
    Unready.SUSPENDED: "has withdrawn",
}
