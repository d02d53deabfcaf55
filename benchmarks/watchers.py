"""Many v2 watches that wait on one key."""

import selectors
import socket
import time

from tests.harness.process import Member

KEY = "/v2/keys/watched"
DEADLINE_S = 60.0
BATCH = 200  # connections opened at a time, below the usual accept backlog


class Crowd:
    """Keep-alive connections on which one watch at a time waits."""

    def __init__(self, member: Member, count: int) -> None:
        self._request = f"GET {KEY}?wait=true HTTP/1.1\r\nHost: {member.client_url[7:]}\r\n\r\n"
        self._selector = selectors.DefaultSelector()
        self._sockets: list[socket.socket] = []
        for start in range(0, count, BATCH):
            opened = [
                socket.create_connection(("127.0.0.1", member.client_port), DEADLINE_S)
                for _ in range(min(BATCH, count - start))
            ]
            for one in opened:
                self._selector.register(one, selectors.EVENT_READ)
            self._sockets += opened
            self._wait_on(opened)

    def _wait_on(self, sockets: list[socket.socket]) -> None:
        for one in sockets:
            one.sendall(self._request.encode())
        self._receive(sockets, b"\r\n\r\n")

    def receive_all(self) -> None:
        """Return when every watch has its event and its end."""
        self._receive(self._sockets, b"0\r\n\r\n")

    def _receive(self, sockets: list[socket.socket], end: bytes) -> None:
        missing = {one.fileno(): bytearray() for one in sockets}
        deadline = time.monotonic() + DEADLINE_S
        while missing:
            if time.monotonic() > deadline:
                raise TimeoutError(f"{len(missing)} of {len(sockets)} watches got nothing")
            for key, _ in self._selector.select(1.0):
                held = missing.get(key.fd)
                data = key.fileobj.recv(65536)  # type: ignore[union-attr]
                if held is None:
                    raise ConnectionError(f"a watch got more than it waited for: {data!r}")
                if not data:
                    raise ConnectionError("a watch was cut")
                held += data
                if held.endswith(end):
                    del missing[key.fd]

    def close(self) -> None:
        self._selector.close()
        for one in self._sockets:
            one.close()
