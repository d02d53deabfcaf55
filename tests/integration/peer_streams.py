"""Opens a stream to a member's peer port, as another member does."""

import socket

from etcdpy.cluster.peers.protocol import STREAM_PATH, STREAM_SEED, Identity, handshake_headers
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Member


def open_stream(member: Member, identity: Identity, to: int) -> tuple[socket.socket, bytes]:
    """Open a peer stream to a member; return the socket and the response headers."""
    path = f"{STREAM_PATH}/{identity.member_id:x}"
    lines = [f"GET {path} HTTP/1.1", "Host: x", "Connection: Upgrade", "Upgrade: etcdpy-peer"]
    lines += [f"{name}: {value}" for name, value in handshake_headers(identity, to).items()]
    sock = socket.create_connection(("127.0.0.1", member.peer_port), timeout=DEADLINE_S)
    sock.sendall("\r\n".join([*lines, "", ""]).encode())
    response = b""
    while b"\r\n\r\n" not in response:
        data = sock.recv(4096)
        if not data:
            break
        response += data
    return sock, response


def seed_of(response: bytes) -> int:
    for line in response.decode().split("\r\n"):
        if line.lower().startswith(STREAM_SEED.lower()):
            return int(line.partition(":")[2], 16)
    raise AssertionError(response)
