"""Invalid traffic on the peer ports of a real cluster does not disturb it.

tests/http checks each rejection. These tests check that the leader and the term stay the same, that
every write is acknowledged, and that each kind of problem is logged once.
"""

import contextlib
import functools
import random
import re
import socket
import struct
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdpy import PEER_VERSION
from etcdpy.cluster.peers.frames import FrameEncoder, FrameKind
from etcdpy.cluster.peers.protocol import (
    SNAPSHOT_PATH,
    STREAM_PATH,
    Identity,
)
from tests.harness.client import Connection
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, wait_until
from tests.integration.peer_streams import open_stream, seed_of

pytestmark = pytest.mark.slow

ROUNDS = 5
HALF_OPEN = 100
WRITES_AFTER = 20
UNKNOWN_ID = 0xBAD
GUEST_ID = 0xBAD01
# The expected log lines, as a substring and a count, regardless of the number of rounds.
LINES = {
    "request cluster ID mismatch": 1,
    "request member ID mismatch": 1,
    "peer request from 127.0.0.1: unsupported peer protocol version (got none, want 2)": 1,
    "rejected a request from etcd member 127.0.0.1": 1,
    "added peer bad01, which is not a known member yet": 1,
    "lost the TCP streaming connection from peer bad01 (": 1,
}
# A guest is dialled at its advertised address, unless it disconnects first.
DIALLED = "peer bad01 at http://127.0.0.1:1: "


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    with Cluster(Kind.ETCDPY, tmp_path, 3, steady=True) as cluster:
        cluster.start()
        yield cluster


class Writer(threading.Thread):
    """Writes keys to one member in sequence, and records those that were not acknowledged."""

    def __init__(self, url: str) -> None:
        super().__init__(daemon=True)
        self.url = url
        self.count = 0
        self.faults: list[str] = []
        self.ending = threading.Event()

    def run(self) -> None:
        with Connection(self.url) as connection:
            while not self.ending.is_set():
                response = connection.request("PUT", f"/v2/keys/w{self.count % 50}", {"value": "v"})
                self.count += 1
                if response.status not in (200, 201):
                    self.faults.append(f"{response.status} {response.body!r}")

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Write from before the first attack until some writes after the last one."""
        self.start()
        try:
            yield
            goal = self.count + WRITES_AFTER
            wait_until(lambda: self.count >= goal or bool(self.faults), DEADLINE_S, "writes")
        finally:
            self.ending.set()
            self.join(DEADLINE_S)
        assert not self.faults, self.faults[:3]


def is_closed(sock: socket.socket) -> bool:
    """Return whether the other side closes the connection, ignoring any data before that."""
    with sock, contextlib.suppress(ConnectionError):
        while sock.recv(65536):
            pass
    return True


def attack_with_noise(member: Member, source: random.Random) -> None:
    """Send bytes that are not HTTP, HTTP that is not from a peer, and invalid snapshots."""
    port = member.peer_port
    for data in (
        source.randbytes(3000),
        b"\x00" * 100_000,
        b"GET " + b"/" * 100_000 + b" HTTP/1.1\r\n\r\n",
        b"POST /raft HTTP/1.1\r\nHost: x\r\nContent-Length: 99999999999\r\n\r\n",
        f"POST {SNAPSHOT_PATH} HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\n".encode()
        + b"garbage!!",
        f"GET {STREAM_PATH}/1 HTTP/1.1\r\nHost: x\r\n\r\n".encode(),
    ):
        with socket.create_connection(("127.0.0.1", port), timeout=DEADLINE_S) as sock:
            with contextlib.suppress(OSError):
                sock.sendall(data)
                sock.shutdown(socket.SHUT_WR)
            assert is_closed(sock)


def attack_as_unknown_peer(member: Member, cluster_id: int, member_id: int) -> None:
    """Send wrong cluster and member IDs, then an oversized, a damaged and a replayed frame."""
    guest = Identity(cluster_id, GUEST_ID, PEER_VERSION, ("http://127.0.0.1:1",), store_id=b"guest")
    unknown = Identity(cluster_id + 1, UNKNOWN_ID, PEER_VERSION, store_id=b"s")
    for identity, to, status in ((unknown, member_id, b" 412 "), (guest, member_id + 1, b" 421 ")):
        sock, response = open_stream(member, identity, to)
        assert status in response
        assert is_closed(sock)
    for frames in range(3):
        sock, response = open_stream(member, guest, member_id)
        assert b" 101 " in response
        encoder = FrameEncoder(seed_of(response))
        token = b"\x07"
        ping = encoder.encode(FrameKind.PING, token) + token
        broken = struct.pack("<III", 1 << 31, FrameKind.MESSAGES, 0)
        damaged = ping[:-1] + b"\x08"
        replayed = ping + ping
        with contextlib.suppress(OSError):
            sock.sendall((broken, damaged, replayed)[frames])
        assert is_closed(sock)


def test_garbage_unknown_peers_and_half_open_connections_are_harmless(cluster: Cluster) -> None:
    source = random.Random(4)
    leader = cluster.leader()
    before = leader.request("GET", "/v2/keys/")
    term = before.headers["x-raft-term"]
    cluster_id = int(before.headers["x-etcd-cluster-id"], 16)
    with contextlib.ExitStack() as stack:
        for member in cluster.members:  # part of a head, and then nothing
            for _ in range(HALF_OPEN):
                sock = stack.enter_context(
                    socket.create_connection(("127.0.0.1", member.peer_port))
                )
                sock.sendall(b"GET /raft/stream/etcdpy/1 HTTP/1.1\r\nX-")
        with Writer(cluster.members[0].client_url).running():
            for _ in range(ROUNDS):
                for member in cluster.members:
                    attack_with_noise(member, source)
                    attack_as_unknown_peer(member, cluster_id, int(member.id, 16))
        assert cluster.leader() is leader
        after = leader.request("GET", "/v2/keys/")
        assert after.headers["x-raft-term"] == term
    for member in cluster.members:
        for text in LINES:
            member.wait_for_log(text)
        check_lines(member.log_text().splitlines())


def check_lines(lines: list[str]) -> None:
    """Check that each problem was logged once, and that nothing else names its sender."""
    # An ID can contain "bad", and a member that has not started yet refuses connections.
    marks = re.compile(r"rejected|(?<!connection )refused|\bbad(01)?\b|127\.0\.0\.1:1:")
    logged = list(filter(marks.search, lines))
    assert {text: sum(text in line for line in logged) for text in LINES} == LINES
    others = [line for line in logged if not any(text in line for text in LINES)]
    assert len(others) <= 1
    assert all(DIALLED in line for line in others)
    assert not any("Traceback" in line for line in lines)


@pytest.mark.live
def test_a_real_etcd_in_a_members_place_does_not_disturb_the_cluster(
    cluster: Cluster, tmp_path: Path
) -> None:
    absent = next(member for member in cluster.members if member is not cluster.leader())
    others = [member for member in cluster.members if member is not absent]
    intruder = Member(Kind.ETCD, tmp_path / "intruder", name=absent.name)
    intruder.peer_port = absent.peer_port
    intruder.options = ("--initial-cluster", absent.initial_cluster)
    for member in cluster.members:
        member.kill()
    with intruder:
        intruder.launch()  # while no peer can report that this member already exists
        wait_until(lambda: "starting member" in intruder.log_text(), DEADLINE_S, "etcd starts")
        cluster.restart(others)
        with Writer(others[0].client_url).running():
            for member in others:
                is_noticed = functools.partial(contains, member, "from etcd member")
                wait_until(is_noticed, DEADLINE_S, f"{member.name} has noticed")
        assert not contains(intruder, "panic")
    for member in others:
        lines = [line for line in member.log_text().splitlines() if "from etcd member" in line]
        assert len(lines) <= 4, lines
    absent.start()
    goal = others[0].request("PUT", "/v2/keys/last", {"value": "v"}).index
    wait_until(
        lambda: absent.request("GET", "/v2/keys/?quorum=false").index >= goal,
        DEADLINE_S,
        "caught up",
    )


def contains(member: Member, text: str) -> bool:
    return text in member.log_text()
