"""The longest pause of a member's event loop when thousands of requests become due at once.

A pause is the CPU time of the loop's thread between two runs of a timer that is due every
millisecond. Other load on the machine therefore hardly changes it. The longest wait of a renewal
during the burst is on the wall clock, because that decides whether a lock is lost.
"""

import base64
import contextlib
import http.client
import json
import resource
import signal
import socket
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import NamedTuple

from benchmarks.plan import Plan
from benchmarks.renewals import KeyRenewer, LeaseRenewer, Renewer
from benchmarks.samples import Sample
from etcdpy import Client
from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.auth_requests import FAST_HASHES, basic
from tests.harness.auth_requests import http as send_json
from tests.harness.blocking_client import BlockingClient, BlockingStream
from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.prelude import with_prelude
from tests.harness.process import Kind, Limits, wait_until
from tests.harness.raw_http import connect

PAUSE = "ms pause"
#: The pause while the requests arrive, before the event that the case is about.
ARRIVAL = "ms on arrival"
#: A listing of this many keys is still rendered in one step.
KEYS_COUNT = 450
DEADLINE_S = 120
#: Long enough that no request times out, and that no other member campaigns, during a burst.
_TIMERS = ("--heartbeat-interval=100", "--election-timeout=5000")
_ROOT = basic("root:pw")
#: The streams of one gRPC connection.
_STREAMS_COUNT = 50

# SIGUSR2 makes the member write its longest pause since the last such signal to the file `pause`.
_PRELUDE = """
    import asyncio, os, pathlib, signal, time
    from etcdpy.server.monitoring.pauses import LoopMonitor

    longest_s = 0.0

    def sample(loop, before_s):
        global longest_s
        now_s = time.thread_time()
        longest_s = max(longest_s, now_s - before_s)
        loop.call_later(0.001, sample, loop, now_s)

    def report():
        global longest_s
        pathlib.Path("pause.new").write_text(str(longest_s))
        os.rename("pause.new", "pause")
        longest_s = 0.0

    def start(self, *arguments, start=LoopMonitor.start):
        start(self, *arguments)
        loop = asyncio.get_running_loop()
        loop.add_signal_handler(signal.SIGUSR2, report)
        sample(loop, time.thread_time())

    LoopMonitor.start = start
"""


class Stage:
    """A cluster of three, and the clients of one round. All of them use `member`."""

    def __init__(self, cluster: Cluster, count: int, stack: contextlib.ExitStack) -> None:
        self.cluster = cluster
        self.count = count
        self.stack = stack
        self.member = cluster.leader()
        self.clients: list[BlockingClient] = []
        self.arrival_ms: float | None = None
        self.renewers: list[Renewer] = []

    def take_pause_ms(self) -> float:
        """Return the member's longest pause since the last call."""
        path = self.member.directory / "pause"
        path.unlink(missing_ok=True)
        self.member.send_signal(signal.SIGUSR2)
        wait_until(path.exists, DEADLINE_S, "the member reports its pause")
        return float(path.read_text()) * 1000

    def connect(self) -> list[socket.socket]:
        """Open one connection for each client."""
        port = self.member.client_port
        return [self.stack.enter_context(connect(port, DEADLINE_S)) for _ in range(self.count)]

    def open_streams(self, path: str, token: str = "") -> Iterator[BlockingStream]:
        """Yield one gRPC call for each client."""
        metadata = [(b"token", token.encode())] if token else []
        for number in range(self.count):
            if number % _STREAMS_COUNT == 0:
                client = self.stack.enter_context(BlockingClient([self.member.client_url]))
                self.clients.append(client)
            yield client.open(path, metadata=metadata, timeout_s=DEADLINE_S)

    def wait_until_idle(self) -> None:
        """Wait until the member has handled what the clients have sent."""
        statistics = Path(f"/proc/{self.member.pid}/schedstat")
        before_ns = -1e9
        while True:
            # The second field is the time for which the member has waited for a CPU.
            busy_ns = sum(map(int, statistics.read_text().split()[:2]))
            if busy_ns - before_ns < 30e6:
                return
            before_ns = busy_ns
            time.sleep(0.1)

    def end_arrival(self) -> None:
        """Wait until all requests are pending, and measure their arrival separately."""
        self.wait_until_idle()
        self.arrival_ms = self.take_pause_ms()

    def prepare_renewals(self, login: str = "") -> None:
        """Take a lock in v2 and, unless that needs a login, a lease in v3."""
        url = self.member.client_url
        self.renewers.append(KeyRenewer(url, login))
        if not login:
            self.renewers.append(LeaseRenewer(url))

    def start_renewals(self) -> None:
        """Renew them until the round ends. Call this just before the burst."""
        for renewer in self.renewers:
            self.stack.enter_context(renewer)

    @contextlib.contextmanager
    def without_quorum(self) -> Iterator[None]:
        """Freeze the other members, so that all reads wait and are then released together."""
        others = [member for member in self.cluster.members if member is not self.member]
        for member in others:
            member.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            for member in others:
                if member.is_running:
                    member.send_signal(signal.SIGCONT)


def _get(target: str, login: str = "") -> bytes:
    header = f"Authorization: {login}\r\n" if login else ""
    return f"GET {target} HTTP/1.1\r\nHost: localhost\r\n{header}\r\n".encode()


def _range_as_json(key: bytes, end: bytes = b"") -> bytes:
    fields = {"key": key, "range_end": end}
    body = json.dumps({name: base64.b64encode(value).decode() for name, value in fields.items()})
    head = f"POST /v3/kv/range HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n"
    return (head + body).encode()


def _send(sockets: list[socket.socket], request: bytes) -> None:
    for sock in sockets:
        sock.sendall(request)


def _expect(sockets: list[socket.socket], status: int) -> None:
    for sock in sockets:
        with http.client.HTTPResponse(sock) as response:
            response.begin()
            body = response.read()
        assert response.status == status, (response.status, body[:200])


def _release_http(request: bytes, stage: Stage, login: str = "") -> None:
    sockets = stage.connect()
    stage.prepare_renewals(login)
    stage.take_pause_ms()
    with stage.without_quorum():
        _send(sockets, request)
        stage.end_arrival()
        stage.start_renewals()
    _expect(sockets, 200)


def _list_own_copy(stage: Stage) -> None:
    """These listings need no quorum, like all reads of a single member."""
    sockets = stage.connect()
    stage.prepare_renewals()
    stage.take_pause_ms()
    stage.start_renewals()
    _send(sockets, _get("/v2/keys/d?quorum=false"))
    _expect(sockets, 200)


def _release_grpc(request: rpc.RangeRequest, stage: Stage) -> None:
    streams = list(stage.open_streams("/etcdserverpb.KV/Range"))
    stage.prepare_renewals()
    stage.take_pause_ms()
    with stage.without_quorum():
        for stream in streams:
            stream.send(request.SerializeToString(), is_last=True)
        for client in stage.clients:
            client.wait(timeout_s=0)  # this sends what is queued
        stage.end_arrival()
        stage.start_renewals()
    for stream in streams:
        status = stream.read_response().status
        assert status.is_ok, status


def _list_during_election(stage: Stage) -> None:
    leader = stage.member
    stage.member = stage.cluster.followers()[0]
    sockets = stage.connect()
    stage.take_pause_ms()
    with stage.without_quorum():
        leader.kill()
        _send(sockets, _get("/v2/keys/d"))
        stage.end_arrival()
    _expect(sockets, 200)
    stage.cluster.restart()


def _time_out(stage: Stage) -> None:
    sockets = stage.connect()
    stage.take_pause_ms()
    with stage.without_quorum():
        _send(sockets, _get("/v2/keys/d/0"))
        stage.end_arrival()
        _expect(sockets, 500)


def _change_v2(stage: Stage, path: str, body: object = None, method: str = "PUT") -> None:
    response = send_json(stage.member, method, f"/v2/auth/{path}", body, _ROOT)
    assert response.status in (200, 201), response


def _list_with_new_password(stage: Stage) -> None:
    """The reads share one password check, whose end releases them a second time."""
    _change_v2(stage, "users/root", {"user": "root", "password": "pw"})
    _change_v2(stage, "users/lister", {"user": "lister", "password": "pw", "roles": ["root"]})
    _change_v2(stage, "enable")
    _release_http(_get("/v2/keys/d", basic("lister:pw")), stage, _ROOT)
    _change_v2(stage, "enable", method="DELETE")
    _change_v2(stage, "users/lister", method="DELETE")


def _list_as_v3_root(stage: Stage) -> None:
    url = stage.member.client_url
    with Client(url) as client:
        client.auth.add_user("root", "pw")
        client.auth.grant_role("root", "root")
        client.auth.enable()
    _release_http(_get("/v2/keys/d", _ROOT), stage, _ROOT)
    with Client(url, user="root", password="pw") as root:
        root.auth.disable()
    with Client(url) as client:
        client.auth.delete_user("root")


def _revoke_v2(stage: Stage) -> None:
    _change_v2(stage, "users/root", {"user": "root", "password": "pw"})
    _change_v2(stage, "roles/app", {"role": "app", "permissions": {"kv": {"read": ["/*"]}}})
    _change_v2(stage, "users/app", {"user": "app", "password": "pw", "roles": ["app"]})
    _change_v2(stage, "enable")
    sockets = stage.connect()
    for number, sock in enumerate(sockets):
        sock.sendall(_get(f"/v2/keys/w/{number}?wait=true&stream=true", basic("app:pw")))
        assert sock.recv(4096).startswith(b"HTTP/1.1 200")
    stage.take_pause_ms()
    _change_v2(stage, "users/app", {"user": "app", "revoke": ["app"]})
    for sock in sockets:
        assert b'"errorCode":110' in b"".join(iter(partial(sock.recv, 4096), b""))
    _change_v2(stage, "enable", method="DELETE")
    for path in ("users/app", "roles/app"):
        _change_v2(stage, path, method="DELETE")


def _revoke_v3(stage: Stage) -> None:
    url = stage.member.client_url
    with Client(url) as client:
        for name in ("root", "app"):
            client.auth.add_user(name, "pw")
            client.auth.add_role(name)
            client.auth.grant_role(name, name)
        client.auth.grant_permission("app", "read", "/w/", prefix=True)
        client.auth.enable()
    with BlockingClient([url]) as caller:
        login = rpc.AuthenticateRequest(name="app", password="pw").SerializeToString()
        response = caller.call("/etcdserverpb.Auth/Authenticate", login)
    token = rpc.AuthenticateResponse.FromString(response.message).token
    streams = []
    for number, stream in enumerate(stage.open_streams("/etcdserverpb.Watch/Watch", token)):
        stream.send(rpc.WatchRequest(create_request={"key": b"/w/%d" % number}).SerializeToString())
        assert not rpc.WatchResponse.FromString(stream.receive()).canceled
        streams.append(stream)
    with Client(url, user="root", password="pw") as root:
        stage.take_pause_ms()
        root.auth.revoke_role("app", "app")
        for stream in streams:
            assert stream.receive() is None
        root.auth.disable()
    with Client(url) as client:
        for name in ("root", "app"):
            client.auth.delete_user(name)
            client.auth.delete_role(name)


class Case(NamedTuple):
    """One burst. `run` sets it up, calls `take_pause_ms`, and returns once the burst is over."""

    name: str
    share: float  # the clients, as a share of `--watchers`
    run: Callable[[Stage], None]


CASES = (
    Case("v2 listings", 0.2, partial(_release_http, _get("/v2/keys/d"))),
    Case("v2 listings, password", 0.2, _list_with_new_password),
    Case("v2 listings, v3's password", 0.2, _list_as_v3_root),
    Case("v2 listings, own copy", 0.2, _list_own_copy),
    Case("v2 gets", 0.5, partial(_release_http, _get("/v2/keys/d/0"))),
    Case("v2 listings, election", 0.5, _list_during_election),
    Case("v2 gets that time out", 0.5, _time_out),
    Case("v3 listings", 0.2, partial(_release_grpc, rpc.RangeRequest(key=b"d/", range_end=b"d0"))),
    Case("v3 gets", 0.5, partial(_release_grpc, rpc.RangeRequest(key=b"d/0"))),
    Case("gateway listings", 0.2, partial(_release_http, _range_as_json(b"d/", b"d0"))),
    Case("gateway gets", 0.5, partial(_release_http, _range_as_json(b"d/0"))),
    Case("v2 watches revoked", 0.5, _revoke_v2),
    Case("v3 watches revoked", 0.5, _revoke_v3),
)


def _command() -> list[str]:
    return with_prelude(_PRELUDE)


def _prepare(member: ClusterMember, sources: Path) -> None:
    member.sources = sources
    member.limits = Limits(open_files=resource.getrlimit(resource.RLIMIT_NOFILE)[1])
    member.command = _command  # type: ignore[method-assign]


def _fill(member: ClusterMember) -> None:
    with Client(member.client_url) as client:
        for number in range(KEYS_COUNT):
            client.put(f"d/{number}", "value")
            assert member.request("PUT", f"/v2/keys/d/{number}", {"value": "value"}).status == 201


def measure(plan: Plan) -> Iterator[Sample]:
    """Run each case on etcdpy and on `--release`, one after the other."""
    for contender in plan.contenders:
        if contender.kind is not Kind.ETCDPY:
            continue
        with (
            tempfile.TemporaryDirectory(dir=plan.directory) as place,
            Cluster(Kind.ETCDPY, Path(place), 3, *_TIMERS, *FAST_HASHES, steady=False) as cluster,
        ):
            for member in cluster.members:
                _prepare(member, contender.sources)
            _fill(cluster.start().leader())
            for case in CASES:
                count = int(plan.watchers * case.share)
                name = f"{count:,} {case.name}"
                for _ in range(plan.rounds if plan.selects(name) else 0):
                    with contextlib.ExitStack() as stack:
                        stage = Stage(cluster, count, stack)
                        case.run(stage)
                        pause_ms = stage.take_pause_ms()
                    print(f"{name}, {contender.name}: {pause_ms:.0f} ms", file=sys.stderr)
                    yield Sample(name, PAUSE, contender.name, pause_ms)
                    if stage.arrival_ms is not None:
                        yield Sample(name, ARRIVAL, contender.name, stage.arrival_ms)
                    for renewer in stage.renewers:
                        yield Sample(name, renewer.unit, contender.name, renewer.get_longest_ms())
