"""The longest pause that one large request causes for other clients.

While the request runs, another process reads one small key every two milliseconds.  The read is
serializable, so it waits for neither the disk nor the log: in etcdpy its longest wait is the
longest time for which the event loop was held.
"""

import multiprocessing
import time
from multiprocessing.connection import Connection
from typing import Self

from benchmarks.probe import PAUSE_S
from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.blocking_client import BlockingClient

_PROBE = rpc.RangeRequest(key=b"probe", serializable=True)


class PauseProbe:
    """Reads one small key in another process, from the start of the block until `stop`."""

    def __init__(self, url: str) -> None:
        self._near, self._far = multiprocessing.Pipe()
        self._process = multiprocessing.get_context("fork").Process(
            target=_probe, args=(url, self._far), daemon=True
        )

    def __enter__(self) -> Self:
        self._process.start()
        self._far.close()
        self._near.recv()
        return self

    def stop(self) -> float:
        """Return the longest latency of a read, in seconds."""
        self._near.send("stop")
        return self._near.recv()

    def __exit__(self, *_: object) -> None:
        self._process.kill()
        self._process.join()
        self._near.close()


def _probe(url: str, pipe: Connection) -> None:
    """Report being connected, read until told to stop, and report the longest wait in seconds."""
    with BlockingClient([url]) as client:

        def read() -> float:
            began_s = time.perf_counter()
            answer = client.call("/etcdserverpb.KV/Range", _PROBE.SerializeToString())
            assert answer.status.is_ok, answer.status
            return time.perf_counter() - began_s

        pipe.send(read())
        longest_s = 0.0
        while not pipe.poll(PAUSE_S):
            longest_s = max(longest_s, read())
        pipe.send(longest_s)
