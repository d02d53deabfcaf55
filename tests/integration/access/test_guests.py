"""Well-formed but invalid messages from a guest neither crash a member nor block its restart.

A guest is a peer that knows the cluster ID but is not in the member list. It may be a member that
was just added, so its messages are read. `etcdpy.cluster.peers.validation` decides which of them
are accepted.
"""

import contextlib
import http.client
import random
import struct
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import msgpack
import pytest

from etcdpy import PEER_VERSION
from etcdpy.base.blocks import ChecksumChain
from etcdpy.base.levels import LATEST
from etcdpy.cluster.peers.frames import HEADER_BYTES, FrameEncoder, FrameKind
from etcdpy.cluster.peers.protocol import SNAPSHOT_PATH, Identity, handshake_headers
from etcdpy.cluster.peers.snapshot_stream import BlockKind
from etcdpy.consensus.codec import encode_messages
from etcdpy.consensus.messages import (
    ConfState,
    Entry,
    EntryKind,
    Message,
    MessageKind,
    SnapshotMeta,
)
from etcdpy.store.snapshots.file_format import FORMAT_VERSION
from etcdpy.tree.machine import NUMBER as TREE_MACHINE
from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, wait_until
from tests.harness.unknown_peer import UnknownPeer
from tests.integration.peer_streams import open_stream, seed_of

pytestmark = pytest.mark.slow

GUEST_ID = 0xBAD01
SEEDS = (1,)
SOAK_SEEDS = range(2, 20)
MESSAGES = 150


@pytest.fixture
def steady(tmp_path: Path) -> Iterator[Cluster]:
    with Cluster(Kind.ETCDPY, tmp_path, 3, steady=True) as cluster:
        yield cluster.start()


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    with Cluster(Kind.ETCDPY, tmp_path, 3) as cluster:
        cluster.start()
        yield cluster


class Guest:
    """Sends messages to one member, and reconnects whenever the member closes the stream."""

    def __init__(self, member: ClusterMember) -> None:
        response = member.request("GET", "/v2/keys/?quorum=false")
        self.member = member
        self.to = int(member.id, 16)
        self.term = int(response.headers["x-raft-term"])
        self.index = int(response.headers["x-raft-index"])
        cluster_id = int(response.headers["x-etcd-cluster-id"], 16)
        port = f"http://127.0.0.1:{member.peer_port}"
        self.identity = Identity(cluster_id, GUEST_ID, PEER_VERSION, (port,), store_id=b"guest")
        self._open()

    def _open(self) -> None:
        self._socket, response = open_stream(self.member, self.identity, self.to)
        self._encoder = FrameEncoder(seed_of(response))

    def send(self, message: Message) -> bool:
        """Send a message; return whether the stream stayed open. If not, reconnect."""
        payload = encode_messages([message])
        data = self._encoder.encode(FrameKind.MESSAGES, payload) + payload
        ping = b"\x01" * 8
        self._socket.sendall(data + self._encoder.encode(FrameKind.PING, ping) + ping)
        has_pong = self._receives_pong()
        if not has_pong:
            self._socket.close()
            self._open()
        return has_pong

    def _receives_pong(self) -> bool:
        """Read until the member responds to a ping or closes the stream."""
        reader = self._socket.makefile("rb")
        with reader, contextlib.suppress(ConnectionError):
            while head := reader.read(HEADER_BYTES):
                length, kind, _ = struct.unpack("<III", head)
                reader.read(length)
                if kind == FrameKind.PONG:
                    return True
        return False

    def __enter__(self) -> Guest:
        return self

    def __exit__(self, *_: object) -> None:
        self._socket.close()


def check_all_live(cluster: Cluster) -> None:
    """Check that the cluster accepts writes and has its first key, also after a full restart."""
    check_writes(cluster)
    for member in cluster.members:
        member.kill()
    cluster.restart(cluster.members)
    check_writes(cluster)
    response = cluster.members[0].request("GET", "/v2/keys/before?quorum=true")
    assert response.json()["node"]["value"] == "kept"
    assert not any("Traceback" in member.log_text() for member in cluster.members)


def check_writes(cluster: Cluster) -> None:
    assert [member.is_running for member in cluster.members] == [True] * 3
    wait_until(lambda: is_writable(cluster.members[0]), 4 * DEADLINE_S, "a write")


def is_writable(member: ClusterMember) -> bool:
    return member.request("PUT", "/v2/keys/after", {"value": "v"}).status in (200, 201)


Case = Callable[[Guest], Message]


def case(kind: MessageKind, later: int = 0, **fields: Any) -> Case:
    """Return a builder for a message to the leader, in the leader's term or a later one."""

    def send(guest: Guest) -> Message:
        return Message(kind, guest.to, GUEST_ID, guest.term + later, **fields)

    return send


def append_of_garbage(guest: Guest) -> Message:
    entry = Entry(guest.term + 1, guest.index + 1, EntryKind.NORMAL, b"garbage")
    message = case(MessageKind.APPEND, later=1, index=guest.index, log_term=guest.term)(guest)
    return message._replace(entries=[entry], commit=guest.index + 1)


CASES: dict[str, Case] = {
    "a proposal": case(MessageKind.PROPOSE, entries=[Entry(0, 0, EntryKind.NORMAL, b"garbage")]),
    "entries that are no commands": append_of_garbage,
    "a vote in the last of all terms": case(MessageKind.VOTE, later=2**64 - 100, hint=1),
    "a vote in a term far ahead": case(MessageKind.VOTE, later=2**61, hint=1),
    "another leader": case(MessageKind.HEARTBEAT),
    "another leader's wish": case(MessageKind.TIMEOUT_NOW),
    "a commit past the end": case(MessageKind.HEARTBEAT, later=1, commit=10**6),
    "a read": case(MessageKind.READ_INDEX, context=1),
    "a transfer": case(MessageKind.TRANSFER, index=5),
    "an answer": case(MessageKind.APPEND_RESPONSE, index=5),
    "an answer of a later term": case(MessageKind.VOTE_RESPONSE, later=5),
    "a removal": case(MessageKind.REMOVED),
}


def test_an_invalid_peer_message_closes_only_its_stream(steady: Cluster) -> None:
    leader = steady.leader()
    leader.request("PUT", "/v2/keys/before", {"value": "kept"})
    terms = set()
    for name, send in CASES.items():
        with Guest(leader) as guest:
            terms.add(guest.term)
            assert not guest.send(send(guest)), name
        assert steady.leader() is leader, name
    assert len(terms) == 1
    check_all_live(steady)


@pytest.mark.parametrize(
    "seed", [*SEEDS, *(pytest.param(seed, marks=pytest.mark.soak) for seed in SOAK_SEEDS)]
)
def test_random_guest_messages_cannot_crash_a_member_or_block_its_restart(
    cluster: Cluster, seed: int
) -> None:
    """Entries and snapshots of a later term are excluded, since a leader may overwrite the log."""
    source = random.Random(seed)
    cluster.leader().request("PUT", "/v2/keys/before", {"value": "kept"})
    kinds = [k for k in MessageKind if k not in (MessageKind.SNAPSHOT, MessageKind.APPEND)]
    for member in cluster.members:
        with Guest(member) as guest:
            unknown_peer = UnknownPeer(
                source, GUEST_ID, guest.to, ConfState((guest.to,)), [b"garbage"]
            )
            for _ in range(MESSAGES):
                guest.send(
                    unknown_peer.random_message(source.choice(kinds), guest.term, guest.index)
                )
                append = unknown_peer.random_message(MessageKind.APPEND, guest.term, guest.index)
                if append.entries:
                    guest.send(append)
    check_all_live(cluster)


def snapshot_of(guest: Guest, term: int, rows: Sequence[Any]) -> bytes:
    """Return a snapshot body with valid checksums and these msgpack rows."""
    meta = SnapshotMeta(10**6, 1, ConfState((guest.to,)))
    head = encode_messages([Message(MessageKind.SNAPSHOT, guest.to, GUEST_ID, term, snapshot=meta)])
    packed = b"".join(map(msgpack.packb, rows))
    foot = msgpack.packb([LATEST, len(rows), 1, len(packed)])
    chain = ChecksumChain()
    body = chain.frame(BlockKind.HEADER, FORMAT_VERSION, head)
    body += chain.frame(BlockKind.ROWS, len(rows), packed, TREE_MACHINE)
    body += chain.frame(BlockKind.FOOTER, 0, foot)
    return body


def test_invalid_snapshots_from_a_guest_peer_are_rejected(steady: Cluster) -> None:
    follower = steady.followers()[0]
    follower.request("PUT", "/v2/keys/before", {"value": "kept"})
    snapshots = follower.data_dir / "member/snapshots"
    before = sorted(snapshots.iterdir())
    with Guest(follower) as guest:
        for later, status, error_text in (
            (0, 400, "claims to lead"),
            (-1, 409, "but the current term is"),
            (1, 400, "snapshot of the tree is damaged at row 1"),
        ):
            connection = http.client.HTTPConnection("127.0.0.1", follower.peer_port)
            body = snapshot_of(guest, guest.term + later, [[99, b"x"]])
            connection.request(
                "POST", SNAPSHOT_PATH, body, handshake_headers(guest.identity, guest.to)
            )
            response = connection.getresponse()
            assert (response.status, error_text in response.read().decode()) == (status, True)
            connection.close()
    assert sorted(snapshots.iterdir()) == before
    check_all_live(steady)
