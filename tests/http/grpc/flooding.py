"""Sends large numbers of frames to a gRPC connection, bypassing the h2 client."""

from etcdpy.http.http2 import frames
from etcdpy.http.http2.frames import frame
from etcdpy.http.http2.hpack import literal
from tests.http.grpc.client import Client

CALM = b"\0\0\0\x0btoo many control or empty frames"
PORTION_BYTES = 64 * 1024


def flood(client: Client, data: bytes) -> bytes:
    """Send very many frames, and return the last of what the server says; h2 would take long."""
    written = b""
    for at in range(0, len(data), PORTION_BYTES):
        client.server.data_received(data[at : at + PORTION_BYTES])
        client.loop.turn()
        written = client.wire.read()
    return written


def head_of(path: str, stream: int) -> bytes:
    """Return the frame that begins a call, without a look at anybody's table."""
    block = literal(b":method", b"POST") + literal(b":path", path.encode())
    block += literal(b"content-type", b"application/grpc")
    return frame(frames.HEADERS, frames.END_HEADERS, stream.to_bytes(4, "big"), block)


MB = 1_000_000


def open_windows(client: Client, size: int = 64 * MB) -> None:
    """Have the client take what the transport lets through."""
    client.h2.update_settings({1: 4096, 4: size})
    client.h2.increment_flow_control_window(size)
    client.turn()
