"""A client of the v3 API: one call, many at once, and probes that show how long others wait."""

import contextlib
import socket
import time
from collections.abc import Iterable, Iterator

from benchmarks.probe import PAUSE_S
from etcdpy.http.grpc.client_connection import ClientConnection
from etcdpy.pb.base import V3Request
from etcdpy.pb.requests import PutRequest, RangeRequest
from tests.harness.background import Background
from tests.harness.blocking_client import BlockingClient
from tests.harness.process import Member, ServerError

DEADLINE_S = 600.0
AT_ONCE = 16
KEY = b"probe"
_PORTION_BYTES = 1 << 20


def path_of(method: str) -> str:
    """Return where a method of the KV or the Lease service is called."""
    return f"/etcdserverpb.{'Lease' if method.startswith('Lease') else 'KV'}/{method}"


def client_of(member: Member) -> BlockingClient:
    """Return a client of a member, with its `grpc_tls` context if it has one."""
    return BlockingClient([member.client_url], getattr(member, "grpc_tls", None))


def call(member: Member, method: str, request: V3Request) -> bytes:
    """Make one call and return its answer.  Raises: ServerError if it fails."""
    with client_of(member) as client:
        return _call(client, method, request)


def _call(client: BlockingClient, method: str, request: V3Request) -> bytes:
    answer = client.call(path_of(method), request.encode(), timeout_s=DEADLINE_S)
    if not answer.status.is_ok:
        raise ServerError(f"{method}: {answer.status.text}")
    return answer.message


def pour(member: Member, method: str, requests: Iterable[V3Request]) -> None:
    """Make many calls, some of them at once, on one connection.  Raises: ServerError."""
    address = ("127.0.0.1", member.client_port)
    connection = ClientConnection("127.0.0.1", is_tls=False)
    with socket.create_connection(address, DEADLINE_S) as sock:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        open_count = 0
        for request in requests:
            connection.send(connection.begin(path_of(method)), request.encode(), is_last=True)
            open_count += 1
            while open_count >= AT_ONCE:
                open_count -= _exchange(connection, sock)
        while open_count:
            open_count -= _exchange(connection, sock)


def _exchange(connection: ClientConnection, sock: socket.socket) -> int:
    """Wait for something from the server; return how many calls have ended."""
    sock.sendall(connection.take_output())
    ended = [one.status for one in connection.receive(sock.recv(_PORTION_BYTES)) if one.status]
    for status in ended:
        if not status.is_ok:
            raise ServerError(status.text)
    return len(ended)


class CallProbe(Background):
    """Makes one small call again and again while the block runs, and keeps how long each took."""

    def __init__(self, member: Member, name: str, method: str, request: V3Request) -> None:
        self.name = name
        self.times_ms: list[float] = []
        self.failures = 0
        self._client = client_of(member)
        self._call = (method, request)
        super().__init__()

    def _run(self) -> None:
        while not self._ending.wait(PAUSE_S):
            began_s = time.perf_counter()
            try:
                _call(self._client, *self._call)
            except ServerError:
                self.failures += 1
            self.times_ms.append((time.perf_counter() - began_s) * 1000)

    def _ended(self) -> None:
        self._client.close()


@contextlib.contextmanager
def probing(member: Member) -> Iterator[list[CallProbe]]:
    """Have separate clients write and read one key while the block runs: none waits for another."""
    with client_of(member) as client:
        _call(client, "Put", PutRequest(KEY, b"1"))
    stale = RangeRequest(KEY)
    stale.serializable = True
    probes = [
        CallProbe(member, "Put probe", "Put", PutRequest(KEY, b"1")),
        CallProbe(member, "Range probe", "Range", RangeRequest(KEY)),
        CallProbe(member, "serializable Range probe", "Range", stale),
    ]
    with contextlib.ExitStack() as stack:
        for probe in probes:
            stack.enter_context(probe)
        yield probes
