"""Load on many keys: each call is about another one, drawn at random."""

import contextlib
import itertools
import random
import select
import time
from collections.abc import Callable, Sequence

from benchmarks.v3.bare import PORTION_BYTES, BareConnection
from benchmarks.v3.caller import path_of
from benchmarks.v3.versions import VALUE, key_of
from benchmarks.wrk import Load
from etcdpy.http.grpc.messages import pack
from etcdpy.pb.requests import PutRequest, RangeRequest
from tests.harness.process import Member

CLIENTS = 64
#: So many calls are made ready, and made again and again.
DRAWN = 100_000
LOOK_S = 0.05


def draw(method: str, keys: int) -> list[bytes]:
    """Return the messages of Puts or Ranges of keys that `versions.transactions` has written."""
    drawn = map(key_of, random.choices(range(keys), k=DRAWN))
    if method == "Put":
        return [pack(PutRequest(key, VALUE).encode()) for key in drawn]
    return [pack(RangeRequest(key).encode()) for key in drawn]


def run(
    member: Member, method: str, messages: Sequence[bytes], is_enough: Callable[[int], bool]
) -> Load:
    """Have each client call when it has its answer; `is_enough` is told now and then how many."""
    following = itertools.cycle(messages)
    times_us: list[int] = []
    errors = 0
    with contextlib.ExitStack() as stack, select.epoll() as poller:
        clients, asked_ns = {}, {}
        for _ in range(CLIENTS):
            client = BareConnection(member.client_port, path_of(method))
            poller.register(stack.enter_context(client.socket), select.EPOLLIN)
            clients[client.socket.fileno()] = client
        began_s = looked_s = time.perf_counter()
        for number, client in clients.items():
            asked_ns[number] = time.perf_counter_ns()
            client.call(next(following))
        while not is_enough(len(times_us)):
            while time.perf_counter() < looked_s + LOOK_S:
                for number, _ in poller.poll(LOOK_S):
                    client = clients[number]
                    if client.take(client.socket.recv(PORTION_BYTES)):
                        now_ns = time.perf_counter_ns()
                        times_us.append((now_ns - asked_ns[number]) // 1000)
                        errors += not client.data
                        asked_ns[number] = now_ns
                        client.call(next(following))
            looked_s = time.perf_counter()
    return Load.of(times_us, round((looked_s - began_s) * 1e6), errors)
