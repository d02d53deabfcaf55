"""Sends large numbers of frames to a gRPC connection, bypassing the h2 client."""

from etcdpy.http.http2 import frames
from etcdpy.http.http2.frames import frame
from etcdpy.http.http2.hpack import literal
from tests.http.grpc.client import Client

CALM = b"\0\0\0\x0btoo many control or empty frames"
PORTION_BYTES = 64 * 1024


def flood(client: Client, data: bytes) -> bytes:
    """Send many frames and return the server's last output. This is much faster than h2."""
    written = b""
    for at in range(0, len(data), PORTION_BYTES):
        client.server.data_received(data[at : at + PORTION_BYTES])
        client.loop.turn()
        written = client.wire.read()
    return written


def head_of(path: str, stream: int) -> bytes:
    """Return the HEADERS frame that starts a call. It does not use the HPACK table."""
    block = literal(b":method", b"POST") + literal(b":path", path.encode())
    block += literal(b"content-type", b"application/grpc")
    return frame(frames.HEADERS, frames.END_HEADERS, stream.to_bytes(4, "big"), block)


MB = 1_000_000


def open_windows(client: Client, size: int = 64 * MB) -> None:
    """Open the flow-control windows so wide that only the transport limits the server."""
    client.h2.update_settings({1: 4096, 4: size})
    client.h2.increment_flow_control_window(size)
    client.turn()
