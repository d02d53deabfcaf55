"""Many watchers of one key, all told of each write: events a second, and what a watcher takes.

One client writes as quickly as it is answered.  While the time runs what comes is only kept; it is
counted afterwards, so that the load costs little beside the server.
"""

import contextlib
import select
import sys
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from benchmarks.memory import pss_bytes
from benchmarks.samples import Sample
from benchmarks.units import cpu_us
from benchmarks.v3 import h2load
from benchmarks.v3.bare import PORTION_BYTES, BareConnection
from benchmarks.v3.caller import path_of
from etcdpy.http.grpc.messages import pack
from etcdpy.pb.requests import PutRequest
from etcdpy.pb.rpc_pb2 import WatchRequest
from tests.harness.process import Member, ServerError

KEY = b"bench/watched"
VALUE = b"v" * 100
SHARED_CONNECTIONS = 100
#: Of a round, for each second that it is to take, about.
EVENTS = 200_000
#: When nothing has come for so long it is counted; after `DEADLINE_S` something is missing.
QUIET_S = 0.3
DEADLINE_S = 120.0
_PATH = "/etcdserverpb.Watch/Watch"
_CREATE = pack(WatchRequest(create_request={"key": KEY}).SerializeToString())


class Crowd(contextlib.ExitStack):
    """Watchers at one member, as many on each connection, which has one stream."""

    def __init__(self, member: Member, watchers: int, connections: int) -> None:
        super().__init__()
        self._member = member
        self._each = watchers // connections
        self._poller = self.enter_context(select.epoll())
        self._clients: dict[int, BareConnection] = {}
        for _ in range(connections):
            client = BareConnection(member.client_port, _PATH)
            self._poller.register(self.enter_context(client.socket), select.EPOLLIN)
            self._clients[client.socket.fileno()] = client
            client.call(_CREATE * self._each, is_last=False)
            while len(client.data) < self._each:  # each is told that it was made
                client.take(client.socket.recv(PORTION_BYTES))

    def hear(self, writes: int) -> float:
        """Have so many writes made; return the seconds from the first event to the last."""
        clients = self._clients.values()
        for client in clients:
            client.data = []
        url, message = self._member.client_url + path_of("Put"), PutRequest(KEY, VALUE).encode()
        deadline_s = time.perf_counter() + DEADLINE_S
        times_s: list[float] = []
        with ThreadPoolExecutor() as pool:
            writing = pool.submit(h2load.make, url, message, 1, writes)
            while any(b"".join(one.data).count(VALUE) != writes * self._each for one in clients):
                if time.perf_counter() > deadline_s:
                    raise ServerError(f"not each watcher has heard once of {writing.result()}")
                times_s += self._receive()
        return times_s[-1] - times_s[0]

    def _receive(self) -> list[float]:
        """Take what comes until it is quiet, and return when it came."""
        times_s, received = [], []
        while ready := self._poller.poll(QUIET_S):
            times_s.append(time.perf_counter())
            for number, _ in ready:
                client = self._clients[number]
                received.append((client, client.socket.recv(PORTION_BYTES)))
                if not received[-1][1]:
                    raise ServerError("a watch was closed")
            times_s.append(time.perf_counter())
        for client, data in received:
            client.take(data)
        return times_s


def measure(
    members: Sequence[Member], watchers: int, connections: int, seconds: int, rounds: int
) -> Iterator[Sample]:
    """Give fresh members a crowd by turns, and have it told."""
    watchers -= watchers % connections
    case = f"v3 Watch, {watchers:,} on {connections:,} conn"
    print(f"  {case}", file=sys.stderr, flush=True)
    writes = max(1, seconds * EVENTS // watchers)
    events = writes * watchers
    for number in range(rounds):
        for member in members:
            sample = partial(Sample, case, server=member.kind)
            before_bytes = pss_bytes(member.pid)
            with Crowd(member, watchers, connections) as crowd:
                crowd.hear(1)
                if number == 0:  # later crowds take what this one has left free
                    grown_bytes = pss_bytes(member.pid) - before_bytes
                    yield sample("kB each", value=grown_bytes / 1000 / watchers)
                before_us = cpu_us(member)
                yield sample("events/s", value=events / crowd.hear(writes))
                yield sample("cpu us each", value=(cpu_us(member) - before_us) / events)
