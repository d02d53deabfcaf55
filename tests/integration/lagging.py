"""Helpers that make a follower lag until it needs a snapshot."""

import threading

from tests.harness.client import Connection
from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.deadlines import DEADLINE_S
from tests.harness.link_proxy import Cut
from tests.harness.links import isolation

#: A short log tail, so that a follower soon needs a snapshot.
TAIL_COUNT = 300
SHORT_TAIL = ("--experimental-snapshot-catchup-entries", str(TAIL_COUNT))
CONNECTIONS = 16
INSTALLED = "finished applying incoming snapshot"
RECEIVING = "receiving database snapshot"


class RequestSender(threading.Thread):
    """A thread that sends its share of the requests, and checks each status."""

    def __init__(self, url: str, path: str, count: int, status: tuple[int, ...]) -> None:
        super().__init__(daemon=True)
        self.problem = ""
        self._url = url
        self._path = path
        self._count = count
        self._status = status
        self.start()

    def run(self) -> None:
        with Connection(self._url, DEADLINE_S) as connection:
            for _ in range(self._count):
                response = connection.request("PUT", self._path, {"value": "x"})
                if response.status not in self._status:
                    self.problem = repr(response)
                    return


def write_many(member: ClusterMember, path: str, count: int, *status: int) -> None:
    """Send `count` requests through the Raft log, over many connections."""
    share = -(-count // CONNECTIONS)
    writers = [RequestSender(member.client_url, path, share, status) for _ in range(CONNECTIONS)]
    for writer in writers:
        writer.join(DEADLINE_S)
        assert not writer.is_alive()
        assert not writer.problem


def put(member: ClusterMember, key: str, value: str) -> int:
    """Write and return the index."""
    response = member.request("PUT", f"/v2/keys{key}", {"value": value}, DEADLINE_S)
    assert response.status in (200, 201), response
    return response.index


def cut_off(cluster: Cluster) -> tuple[ClusterMember, ClusterMember]:
    """Reset a follower's links, so that nothing is queued in them; return (leader, follower)."""
    assert cluster.links is not None
    leader = cluster.leader()
    follower = cluster.followers()[0]
    others = [member.name for member in cluster.members if member is not follower]
    cluster.links.cut(isolation(follower.name, others), Cut.RESET)
    return leader, follower
