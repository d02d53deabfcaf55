"""Many watchers on a coalescing proxy in front of a real cluster, which loses a member.

The `proxy` benchmark does the same with as many watchers as the system allows.
"""

import json
import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import psutil
import pytest

from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Limits, Member, wait_until
from tests.harness.proxy import Proxy

pytestmark = pytest.mark.slow

COUNT = 1_000
KEY = "/v2/keys/watched"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with Cluster(Kind.ETCDPY, tmp_path_factory.mktemp("cluster"), 3) as three:
        three.start()
        yield three


def watching(member: Member) -> int:
    return int(member.request("GET", "/v2/stats/store").json()["watchers"])


def receive(sockets: list[socket.socket], end: bytes) -> list[bytes]:
    """Return what each socket receives, up to `end`."""
    got = []
    for one in sockets:
        data = b""
        while not data.endswith(end):
            part = one.recv(65536)
            assert part, "a watch was aborted"
            data += part
        got.append(data)
    return got


def test_many_watchers_share_one_watch_and_survive_the_loss_of_its_member(
    cluster: Cluster, tmp_path: Path, record_property: Callable[[str, object], None]
) -> None:
    members = cluster.members
    limits = Limits(open_files=COUNT + 500)
    options = ("--proxy-coalesce", "--proxy-failure-wait", "500")
    with (
        Proxy(Kind.ETCDPY, tmp_path, members, *options, limits=limits) as proxy,
        ExitStack() as stack,
    ):
        proxy.start()
        wait_until(lambda: len(proxy.endpoints()) == 3, DEADLINE_S, "all members are known")
        before = psutil.Process(proxy.pid).memory_info().rss
        address = ("127.0.0.1", proxy.client_port)
        sockets = []
        for _ in range(COUNT):
            one = stack.enter_context(socket.create_connection(address, DEADLINE_S))
            one.sendall(f"GET {KEY}?wait=true&stream=true HTTP/1.1\r\nHost: x\r\n\r\n".encode())
            sockets.append(one)
        receive(sockets, b"\r\n\r\n")
        each = (psutil.Process(proxy.pid).memory_info().rss - before) / COUNT
        record_property("tally", f"{each / 1000:.1f} kB for each of {COUNT:,} watchers")
        # The proxy authorizes clients with short watches, and the last may still be closing.
        wait_until(lambda: sum(map(watching, members)) == 1, DEADLINE_S, "one watch remains")
        (watched,) = filter(watching, members)

        proxy.request("PUT", KEY, {"value": "1"})
        received = receive(sockets, b"}\n\r\n")
        first = json.loads(received[0].split(b"\r\n")[1])["node"]["modifiedIndex"]
        assert len(set(received)) == 1

        watched.kill()
        writer = next(member for member in members if member.is_running)
        wait_until(lambda: is_written(writer), DEADLINE_S, "the others have a leader")
        received = receive(sockets, b"}\n\r\n")
        assert len({line.split(b"\r\n")[1] for line in received}) == 1
        second = json.loads(received[0].split(b"\r\n")[1])["node"]["modifiedIndex"]
        assert second > first
        watched.start()


def is_written(member: ClusterMember) -> bool:
    """Return whether a write succeeded quickly. One lost with its leader would fail much later."""
    response = member.try_request("PUT", KEY, {"value": "2"}, deadline_s=1.0)
    return response is not None and response.status == 200
