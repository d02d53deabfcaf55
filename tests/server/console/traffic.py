"""v3 clients with a loopback source address each, in a process of their own.

A member tells unauthenticated clients apart by address, and Linux routes all of 127.0.0.0/8 to
the loopback interface.
"""

import itertools
import multiprocessing
import os
import select
import time
from collections.abc import Sequence
from multiprocessing.connection import Connection
from typing import NamedTuple, Self

from benchmarks.v3.caller import call, path_of
from benchmarks.wrk import Load
from etcdpy.http.grpc.messages import pack
from etcdpy.pb.requests import PutRequest, RangeRequest
from tests.harness.child import tie
from tests.harness.process import Member, ServerError, wait_until
from tests.server.console.bare_grpc import PORTION_BYTES, BareConnection

VALUE = b"v" * 256
OTHER_COUNT = 49
#: The address of the hammer sorts after the others, so a tie does not put it first.
HAMMER_ADDRESS = "127.0.9.1"
HAMMER_PREFIX = "/jobs/queue/"
HAMMER_CONNECTIONS = 64
#: A real hammer runs on another machine, so this one must not take the CPU from the others.
HAMMER_NICENESS = 10
DEADLINE_S = 60.0


class Caller(NamedTuple):
    """A connection that puts or reads its keys in turn, one call at a time."""

    address: str
    port: int
    method: str  # "Put" or "Range"
    keys: Sequence[bytes]


class Traffic:
    """Connects at the start of the block, and sends calls between `start` and `stop`."""

    def __init__(self, callers: Sequence[Caller], per_s: float = 0, niceness: int = 0) -> None:
        """Each caller makes `per_s` calls a second, or with 0 calls again after each response."""
        self._pipe, self._child_pipe = multiprocessing.Pipe()
        self._process = multiprocessing.get_context("fork").Process(
            target=_serve, args=(callers, per_s, niceness, self._child_pipe, os.getpid())
        )

    def __enter__(self) -> Self:
        self._process.start()
        self._child_pipe.close()
        self._pipe.recv()
        return self

    def start(self) -> None:
        """Begin to send calls."""
        self._pipe.send("start")

    def stop(self) -> Load:
        """Wait for the open calls and return the result.  A rejected call counts as an error."""
        self._pipe.send("stop")
        return self._pipe.recv()

    def __exit__(self, *_: object) -> None:
        self._process.kill()
        self._process.join()
        self._pipe.close()


def wait_for_v3(members: Sequence[Member]) -> None:
    """Wait until a new cluster has raised its feature level.  It rejects v3 calls until then."""

    def is_serving() -> bool:
        try:
            return all(call(member, "Range", RangeRequest(b"key")) for member in members)
        except ServerError:
            return False

    wait_until(is_serving, DEADLINE_S, "all members serve the v3 API")


def others(members: Sequence[Member], per_s: float) -> Traffic:
    """Return 49 paced clients, spread over the members.  Half of them write and half read."""
    callers = [
        Caller(
            f"127.0.1.{number + 1}",
            members[number % len(members)].client_port,
            "Put" if number % 2 else "Range",
            [b"/apps/app-%d/config" % (number // 2)],
        )
        for number in range(OTHER_COUNT)
    ]
    return Traffic(callers, per_s)


def hammer(member: Member, connections: int = HAMMER_CONNECTIONS) -> Traffic:
    """Return one client that puts keys under one prefix, and retries at once when rejected."""
    keys = [b"%sjob-%d" % (HAMMER_PREFIX.encode(), number) for number in range(100)]
    caller = Caller(HAMMER_ADDRESS, member.client_port, "Put", keys)
    return Traffic([caller] * connections, niceness=HAMMER_NICENESS)


class _Sender:
    """The connection of a caller, and the start of its open call."""

    def __init__(self, caller: Caller) -> None:
        self.connection = BareConnection(caller.port, path_of(caller.method), caller.address)
        is_put = caller.method == "Put"
        requests = [PutRequest(key, VALUE) if is_put else RangeRequest(key) for key in caller.keys]
        self._messages = itertools.cycle([pack(request.encode()) for request in requests])
        self.began_s = 0.0
        self.is_busy = False
        self.overdue_s: list[float] = []  # when the calls that wait for the open one were due

    def call(self, began_s: float) -> None:
        """Send a call, or queue it after the open one.  Its latency counts from `began_s`."""
        if self.is_busy:
            self.overdue_s.append(began_s)
        else:
            self.began_s = began_s
            self.is_busy = True
            self.connection.call(next(self._messages))

    def receive(self) -> bool:
        """Read from the socket, and return whether the open call has ended."""
        has_ended = self.connection.take(self.connection.socket.recv(PORTION_BYTES))
        self.is_busy = self.is_busy and not has_ended
        return has_ended


def _serve(
    callers: Sequence[Caller], per_s: float, niceness: int, pipe: Connection, parent: int
) -> None:
    tie(parent)
    os.nice(niceness)
    senders = {one.connection.socket.fileno(): one for one in map(_Sender, callers)}
    pipe.send("connected")
    while pipe.recv():
        pipe.send(_send_until_stopped(senders, per_s, pipe))


def _send_until_stopped(senders: dict[int, _Sender], per_s: float, pipe: Connection) -> Load:
    """A paced call that has to wait counts from when it was due, so that no pause is hidden."""
    times_us: list[int] = []
    errors = 0
    is_sending = True
    descriptors = [pipe.fileno(), *senders]
    turns = itertools.cycle(senders.values())
    began_s = due_s = time.perf_counter()
    if not per_s:
        for sender in senders.values():
            sender.call(began_s)
    while is_sending or any(sender.is_busy for sender in senders.values()):
        is_paced = is_sending and per_s > 0
        while is_paced and due_s <= time.perf_counter():
            next(turns).call(due_s)
            due_s += 1 / (per_s * len(senders))
        # Unlike epoll, select does not round the timeout up to a millisecond.
        wait_s = max(0.0, due_s - time.perf_counter()) if is_paced else DEADLINE_S
        readable = select.select(descriptors, [], [], wait_s)[0]
        if not readable and not is_paced:
            raise ServerError(f"no response within {DEADLINE_S:g} s")
        for descriptor in readable:
            if descriptor not in senders:
                is_sending = pipe.recv() != "stop"
            elif (sender := senders[descriptor]).receive():
                now_s = time.perf_counter()
                times_us.append(round((now_s - sender.began_s) * 1e6))
                errors += not sender.connection.data
                if sender.overdue_s:
                    sender.call(sender.overdue_s.pop(0))
                elif is_sending and not per_s:
                    sender.call(now_s)
    return Load.of(times_us, round((time.perf_counter() - began_s) * 1e6), errors)
