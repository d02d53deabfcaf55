"""Sends HTTP/1 requests as raw bytes to a local port."""

import socket

from tests.harness.loop_thread import DEADLINE_S


def ask(port: int, data: bytes, *, is_last: bool = True) -> bytes:
    """Send `data`, and return everything received until the connection closes."""
    with socket.create_connection(("127.0.0.1", port), DEADLINE_S) as client:
        client.sendall(data)
        if is_last:
            client.shutdown(socket.SHUT_WR)
        response = b""
        while part := client.recv(65536):
            response += part
        return response


def get(port: int, path: str = "/v2/keys/a", fields: str = "") -> tuple[int, bytes]:
    """Return status and body of one GET."""
    head = f"GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{fields}\r\n".encode()
    head, _, body = ask(port, head, is_last=False).partition(b"\r\n\r\n")
    return int(head.split(b" ")[1]), body


def put(port: int, body: bytes = b"value=1", path: str = "/v2/keys/a") -> tuple[int, bytes]:
    head = (
        f"PUT {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n"
        f"Content-Type: application/x-www-form-urlencoded\r\nContent-Length: {len(body)}\r\n\r\n"
    )
    response, _, got = ask(port, head.encode() + body, is_last=False).partition(b"\r\n\r\n")
    return int(response.split(b" ")[1]), got
