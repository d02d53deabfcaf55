"""Sends concurrent writes on one connection and measures their latency."""

import os
import time
from typing import Final

from etcdpy.cli.etcdctl.client.connection import Client, error_of
from etcdpy.client.core.blocking import BlockingStream
from etcdpy.pb.requests import PutRequest

_KEY_BYTES: Final = 16
_VALUE: Final = b"v" * 1024


class LoadGenerator:
    """Writes keys under a prefix. Latencies are collected in `took_s` and failures in `errors`."""

    def __init__(self, client: Client, prefix: str, clients: int) -> None:
        """`clients` is the maximum number of writes in flight."""
        self.took_s: list[float] = []
        self.errors: list[str] = []
        self._client = client
        self._prefix = os.fsencode(prefix)
        self._clients = clients
        self._open: dict[BlockingStream, float] = {}  # the writes in flight, with their send times

    def write(self, count: int, begin_s: float, seconds: float) -> None:
        """Send `count` writes, spread evenly over `seconds` starting at `begin_s`."""
        for number in range(count):
            due_s = begin_s + seconds * number / count
            while len(self._open) >= self._clients or time.monotonic() < due_s:
                if self._is_cancelled():
                    return
                is_full = len(self._open) >= self._clients
                self._wait(None if is_full else due_s - time.monotonic())
            stream = self._client.open("KV/Put")
            if self._is_cancelled():
                stream.cancel()
                return
            key = self._prefix + os.urandom(_KEY_BYTES).hex().encode()
            stream.send(PutRequest(key, _VALUE).encode(), is_last=True)
            self._open[stream] = time.monotonic()

    def finish(self) -> None:
        """Wait for all responses. After a cancellation, wait no longer than the client's
        timeout.
        """
        while self._open and not self._is_cancelled():
            self._wait(None)
        end_s = time.monotonic() + (self._client.timeout_s or 0.0)
        while self._open and time.monotonic() < end_s:
            self._wait(end_s - time.monotonic())

    def _is_cancelled(self) -> bool:
        return self._client.transport.find_interruption(None) is not None

    def _wait(self, time_limit_s: float | None) -> None:
        """Wait up to `time_limit_s` for responses and record their results."""
        self._client.transport.wait(
            timeout_s=None if time_limit_s is None else max(0.0, time_limit_s)
        )
        now_s = time.monotonic()
        for stream in [stream for stream in self._open if stream.status is not None]:
            sent_s = self._open.pop(stream)
            assert stream.status is not None
            if stream.status.is_ok:
                self.took_s.append(now_s - sent_s)
            else:
                self.errors.append(str(error_of(stream.status)))
