"""No request leaves work for the garbage collector, however it ends.

Servers run with the collector nearly off, so a reference cycle per request is a memory leak. Here
it is off altogether, in a real member and a real gRPC proxy.
"""

import os
import socket
import struct
import time
from base64 import b64encode
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from google.protobuf.json_format import MessageToJson
from google.protobuf.message import Message

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.client_call import CallResult, Status
from etcdpy.http.grpc.client_connection import ClientConnection
from etcdpy.pb import election_pb2 as election
from etcdpy.pb import lock_pb2 as lock
from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.blocking_client import BlockingClient
from tests.harness.census_member import Census
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member
from tests.harness.proxy import GrpcProxy
from tests.harness.secure import Files, SecureMember

#: Leases: the first holds the lock and leads the election named `taken`.
HOLDER = 1
WAITER = 2
LARGE = b"v" * 1_000_000
#: Larger than the socket buffers, so that a client that does not read blocks the server.
LARGE_KEYS = 6


class CensusProxy(Census, GrpcProxy):
    """A gRPC proxy with its collector off."""


class SecureCensus(Census, SecureMember):
    """A member that serves TLS, with its collector off."""


class Rpc(NamedTuple):
    """A kind of call. One that `waits` does not finish by itself during the test."""

    path: str
    gateway: str
    request: Message
    takes_many: bool = False
    waits: bool = False
    responds: bool = True  # before it waits
    status: int = Code.OK


def _kv(method: str, gateway: str, request: Message, **more: Any) -> Rpc:
    return Rpc(f"/etcdserverpb.KV/{method}", f"kv/{gateway}", request, **more)


def _watch(**create: Any) -> Rpc:
    request = rpc.WatchRequest(create_request=create)
    return Rpc("/etcdserverpb.Watch/Watch", "watch", request, takes_many=True, waits=True)


def _lock(name: bytes, lease: int, **more: Any) -> Rpc:
    return Rpc("/v3lockpb.Lock/Lock", "lock/lock", lock.LockRequest(name=name, lease=lease), **more)


def _election(method: str, request: Message, **more: Any) -> Rpc:
    return Rpc(f"/v3electionpb.Election/{method}", f"election/{method.lower()}", request, **more)


def _campaign(name: bytes, lease: int, **more: Any) -> Rpc:
    return _election("Campaign", election.CampaignRequest(name=name, lease=lease), **more)


def _lease(method: str, gateway: str, request: Message, **more: Any) -> Rpc:
    return Rpc(f"/etcdserverpb.Lease/Lease{method}", f"lease/{gateway}", request, **more)


def _maintenance(method: str, request: Message) -> Rpc:
    return Rpc(f"/etcdserverpb.Maintenance/{method}", f"maintenance/{method.lower()}", request)


_ALL_LARGE: dict[str, Any] = {"key": b"large/", "range_end": b"large0"}
_READ = rpc.RequestOp(request_range={"key": b"a"})
RPCS = {
    "put": _kv("Put", "put", rpc.PutRequest(key=b"a")),
    "failing put": _kv("Put", "put", rpc.PutRequest(key=b"a", lease=99), status=Code.NOT_FOUND),
    "range": _kv("Range", "range", rpc.RangeRequest(key=b"a")),
    "failing range": _kv(
        "Range", "range", rpc.RangeRequest(key=b"a", revision=10**9), status=Code.OUT_OF_RANGE
    ),
    "large range": _kv("Range", "range", rpc.RangeRequest(**_ALL_LARGE)),
    "txn": _kv("Txn", "txn", rpc.TxnRequest(success=[_READ, {"request_put": {"key": b"b"}}])),
    "status": _maintenance("Status", rpc.StatusRequest()),
    "hash": _maintenance("Hash", rpc.HashRequest()),
    "backup": _maintenance("Snapshot", rpc.SnapshotRequest()),
    "members": Rpc(
        "/etcdserverpb.Cluster/MemberList", "cluster/member/list", rpc.MemberListRequest()
    ),
    "failing login": Rpc(
        "/etcdserverpb.Auth/Authenticate",
        "auth/authenticate",
        rpc.AuthenticateRequest(name="u", password="p"),
        status=Code.FAILED_PRECONDITION,
    ),
    "time to live": _lease("TimeToLive", "timetolive", rpc.LeaseTimeToLiveRequest(ID=HOLDER)),
    "keep-alive": _lease(
        "KeepAlive", "keepalive", rpc.LeaseKeepAliveRequest(ID=HOLDER), takes_many=True
    ),
    "watch": _watch(key=b"a", progress_notify=True),
    "watch of history": _watch(start_revision=2, **_ALL_LARGE),
    "lock": _lock(b"free", HOLDER),
    "failing lock": _lock(b"free", 99, status=Code.UNKNOWN),
    "waiting lock": _lock(b"taken", WAITER, waits=True, responds=False),
    "campaign": _campaign(b"open", HOLDER),
    "waiting campaign": _campaign(b"taken", WAITER, waits=True, responds=False),
    "observe": _election("Observe", election.LeaderRequest(name=b"taken"), waits=True),
}

#: Only a member's gRPC port serves it.
RANGE_STREAM = _kv("RangeStream", "", rpc.RangeRequest(**_ALL_LARGE))


class Servers(NamedTuple):
    member: Census
    proxy: Census


def _call(member: Member, kind: Rpc) -> bytes:
    with BlockingClient([member.client_url]) as client:
        response = client.call(kind.path, kind.request.SerializeToString(), timeout_s=DEADLINE_S)
    assert response.status.is_ok, response.status
    return response.message


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    directory = tmp_path_factory.mktemp("garbage")
    with Census(Kind.ETCDPY, directory / "member", "--election-timeout=500") as member:
        member.start()
        for number in range(LARGE_KEYS):
            _call(member, _kv("Put", "", rpc.PutRequest(key=b"large/%d" % number, value=LARGE)))
            member.request("PUT", f"/v2/keys/large/{number}", {"value": LARGE.decode()})
        for id_ in (HOLDER, WAITER):
            _call(member, _lease("Grant", "", rpc.LeaseGrantRequest(ID=id_, TTL=3_600)))
        _call(member, _lock(b"taken", HOLDER))
        with CensusProxy(Kind.ETCDPY, directory / "proxy", [member]) as proxy:
            proxy.start()
            # Modules that load on first use leave garbage, once.
            with suppress(ImportError):
                _by_websocket(member, RPCS["range"], "completed")
            _by_gateway(member, RPCS["range"], "completed")
            # The proxy keeps one stream open to its member for the keep-alives of all clients.
            _by_grpc(proxy, RPCS["keep-alive"], "completed")
            member.count()
            proxy.count()
            yield Servers(member, proxy)


def _connect(server: Member) -> socket.socket:
    return socket.create_connection(("127.0.0.1", server.client_port), DEADLINE_S)


def _reset(sock: socket.socket) -> None:
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    sock.close()


def _wait_until_queued(server: Member) -> None:
    """Wait until a second candidate has its key, and so waits for the first."""
    request = rpc.RangeRequest(key=b"taken/%x" % WAITER)
    until_s = time.monotonic() + DEADLINE_S
    while not rpc.RangeResponse.FromString(_call(server, _kv("Range", "", request))).count:
        assert time.monotonic() < until_s
        time.sleep(0.005)


# gRPC

ENDINGS = ("completed", "error", "cancelled", "deadline", "closed", "reset", "left at once")


def _by_grpc(server: Member, kind: Rpc, ending: str) -> None:
    """Make a call and end it. Unless it completes, the client reads only the first bytes."""
    connection = ClientConnection("localhost", is_tls=False, size_max=1 << 30)
    call = connection.begin(kind.path, [], 0.05 if ending == "deadline" else None)
    message = kind.request.SerializeToString()
    if kind.takes_many or ending != "error":
        connection.send(call, message, is_last=not kind.takes_many or ending == "completed")
    if ending == "error":
        connection.send(call, b"\x0a\x05", is_last=True)  # a truncated field
    is_read_to_end = ending == "error" or (ending == "completed" and not kind.waits)
    with _connect(server) as sock:

        def exchange(is_done: Callable[[], object]) -> None:
            sock.sendall(connection.take_output())
            while not is_done():
                data = sock.recv(1 << 20)
                assert data
                connection.receive(data)
                while is_read_to_end and connection.next_message(call) is not None:
                    pass
                sock.sendall(connection.take_output())

        if ending == "left at once":
            exchange(lambda: True)
        elif is_read_to_end or ending == "deadline":
            exchange(lambda: call.status)
            assert call.status is not None
            assert ending != "completed" or call.status.code == kind.status, call.status
        elif kind.responds:
            exchange(
                lambda: call.status or connection.next_message(call) is not None or _is_large(kind)
            )
            if _is_large(kind):
                _wait_for_bytes(sock)
        else:
            exchange(lambda: True)
            _wait_until_queued(server)
        if ending == "cancelled":
            connection.cancel(call, Status(Code.CANCELED, "context canceled"))
            probe = connection.begin(RPCS["status"].path, [], None)
            connection.send(probe, b"", is_last=True)
            exchange(lambda: probe.status)
        elif ending == "reset":
            _reset(sock)


def _is_large(kind: Rpc) -> bool:
    return kind in (RANGE_STREAM, RPCS["large range"], RPCS["backup"], RPCS["watch of history"])


def _wait_for_bytes(sock: socket.socket) -> None:
    """Wait until a large response is under way, without reading it."""
    while len(sock.recv(8_192, socket.MSG_PEEK)) < 8_192:
        time.sleep(0.005)


def _cases(endings: Sequence[str]) -> list[object]:
    """Return each kind of call with each ending. Near duplicates are marked `soak`."""
    return [
        pytest.param(name, ending, marks=[] if _is_usual(name, ending) else [pytest.mark.soak])
        for name in RPCS
        for ending in endings
    ]


def _is_usual(name: str, ending: str) -> bool:
    is_long = RPCS[name].waits or name in ("backup", "keep-alive")
    if is_long and name not in ("watch of history", "waiting campaign"):
        return ending in ("completed", "error", "cancelled", "deadline", "reset")
    return ending == ("reset" if _is_large(RPCS[name]) else "completed")


@pytest.mark.slow
@pytest.mark.parametrize(("name", "ending"), _cases(ENDINGS))
@pytest.mark.parametrize("via", Servers._fields)
def test_grpc(servers: Servers, via: str, name: str, ending: str) -> None:
    _by_grpc(getattr(servers, via), RPCS[name], ending)
    servers.proxy.check_nothing_left()
    servers.member.check_nothing_left()


@pytest.mark.parametrize("ending", ["completed", "cancelled", "reset"])
def test_range_stream(servers: Servers, ending: str) -> None:
    _by_grpc(servers.member, RANGE_STREAM, ending)
    servers.member.check_nothing_left()


# HTTP/1: the JSON gateway, WebSockets and v2

HTTP_ENDINGS = ("completed", "error", "deadline", "closed", "reset", "left at once", "body cut")


def _request(method: str, path: str, body: bytes = b"", *headers: str) -> bytes:
    lines = [f"{method} {path} HTTP/1.1", "Host: localhost", f"Content-Length: {len(body)}"]
    return "\r\n".join([*lines, *headers, "", ""]).encode() + body


def _end_http(sock: socket.socket, ending: str, *, waits: bool) -> bytes:
    """End a request that was sent; return the start of its response, if that was read."""
    if ending in ("left at once", "body cut"):
        return b""
    first = sock.recv(100)
    if ending == "reset":
        _reset(sock)
    elif ending != "closed":
        if waits:
            sock.shutdown(socket.SHUT_WR)
        with suppress(ConnectionResetError):
            while sock.recv(1 << 20):
                pass
    return first


def _json_of(kind: Rpc, ending: str) -> bytes:
    return b'{"key": ?}' if ending == "error" else MessageToJson(kind.request).encode()


def _by_gateway(member: Member, kind: Rpc, ending: str) -> None:
    headers = ["Connection: close", *(["Grpc-Timeout: 50m"] if ending == "deadline" else [])]
    data = _request("POST", f"/v3/{kind.gateway}", _json_of(kind, ending), *headers)
    with _connect(member) as sock:
        sock.sendall(data[:-1] if ending == "body cut" else data)
        if not kind.responds and ending in ("completed", "closed", "reset"):
            _wait_until_queued(member)
            if ending == "reset":
                _reset(sock)
            return
        first = _end_http(sock, ending, waits=kind.waits and ending == "completed")
    if ending == "completed":
        assert first.startswith(b"HTTP/1.1 200") == (kind.status == Code.OK), first


@pytest.mark.parametrize(("name", "ending"), _cases(HTTP_ENDINGS))
def test_json_gateway(servers: Servers, name: str, ending: str) -> None:
    _by_gateway(servers.member, RPCS[name], ending)
    servers.member.check_nothing_left()


def _frame(opcode: int, data: bytes) -> bytes:
    """Return a client's frame, with a mask of zeros."""
    assert len(data) < 126
    return bytes([0x80 | opcode, 0x80 | len(data)]) + bytes(4) + data


def _by_websocket(member: Member, kind: Rpc, ending: str) -> None:
    headers = ["Upgrade: websocket", "Connection: Upgrade", "Sec-WebSocket-Version: 13"]
    if ending != "refused":
        headers.append(f"Sec-WebSocket-Key: {b64encode(os.urandom(16)).decode()}")
    if ending == "deadline":
        headers.append("Grpc-Timeout: 50m")
    head = _request("GET", f"/v3/{kind.gateway}", b"", *headers)
    with _connect(member) as sock:
        sock.sendall(head.replace(b"Content-Length: 0\r\n", b""))
        assert sock.recv(4_096).startswith(b"HTTP/1.1 101") == (ending != "refused")
        if ending == "refused":
            return
        text = b"".join(_json_of(kind, ending).split())
        sock.sendall(_frame(0xB if ending == "bad frame" else 1, text))
        if ending == "completed":
            sock.recv(1, socket.MSG_PEEK)
            with suppress(ConnectionError):  # the server may have closed first
                sock.sendall(_frame(8, b"\x03\xe8"))
        _end_http(sock, ending, waits=False)


@pytest.mark.parametrize("ending", [*HTTP_ENDINGS[:-1], "refused", "bad frame"])
@pytest.mark.parametrize(
    "name", ["watch", "observe", pytest.param("backup", marks=pytest.mark.soak)]
)
def test_websocket(servers: Servers, name: str, ending: str) -> None:
    _by_websocket(servers.member, RPCS[name], ending)
    servers.member.check_nothing_left()


_FORM = "Content-Type: application/x-www-form-urlencoded"
#: Method, path, body and status.
V2 = {
    "put": ("PUT", "/v2/keys/a", b"value=1", 20),
    "large put": ("PUT", "/v2/keys/b", b"value=" + LARGE[:100_000], 20),
    "failing put": ("PUT", "/v2/keys/none", b"value=1&prevExist=true", 404),
    "malformed put": ("PUT", "/v2/keys/a", b"ttl=x", 400),
    "get": ("GET", "/v2/keys/", b"", 200),
    "failing get": ("GET", "/v2/keys/none", b"", 404),
    "quorum get": ("GET", "/v2/keys/?quorum=true", b"", 200),
    "failing quorum get": ("GET", "/v2/keys/none?quorum=true", b"", 404),
    "large listing": ("GET", "/v2/keys/large?recursive=true", b"", 200),
    "watch": ("GET", "/v2/keys/watched?wait=true", b"", 200),
    "watch stream": ("GET", "/v2/keys/watched?wait=true&stream=true", b"", 200),
    "members": ("GET", "/v2/members", b"", 200),
    "failing member change": ("DELETE", "/v2/members/1234", b"", 404),
    "users": ("GET", "/v2/auth/users", b"", 200),
    "stats": ("GET", "/v2/stats/self", b"", 200),
    "health": ("GET", "/health", b"", 200),
    "metrics": ("GET", "/metrics", b"", 200),
    "unknown path": ("GET", "/unknown", b"", 404),
}


@pytest.mark.parametrize("ending", ["completed", "closed", "reset", "left at once", "body cut"])
@pytest.mark.parametrize("name", V2)
def test_v2(servers: Servers, name: str, ending: str) -> None:
    method, path, body, status = V2[name]
    data = _request(method, path, body, _FORM, "Connection: close")
    with _connect(servers.member) as sock:
        sock.sendall(data[:-1] if ending == "body cut" else data)
        if "wait" in path and ending == "completed":
            sock.recv(1, socket.MSG_PEEK)
            servers.member.request("PUT", "/v2/keys/watched", {"value": "1"})
        first = _end_http(sock, ending, waits="stream" in path)
    assert not first or first.startswith(b"HTTP/1.1 %d" % status)
    servers.member.check_nothing_left()


@pytest.mark.slow
def test_tls_and_authentication(tmp_path: Path) -> None:
    files = Files.make(tmp_path / "tls")
    flags = [*files.server.flags(), "--bcrypt-cost=4"]
    with SecureCensus(Kind.ETCDPY, tmp_path, *flags, tls=files.context()) as member:
        member.start()

        def connect() -> BlockingClient:
            return BlockingClient([member.client_url], files.context())

        def auth(method: str, request: Message) -> CallResult:
            with connect() as client:
                return client.call(f"/etcdserverpb.Auth/{method}", request.SerializeToString())

        auth("UserAdd", rpc.AuthUserAddRequest(name="root", password="p"))
        auth("UserGrantRole", rpc.AuthUserGrantRoleRequest(user="root", role="root"))
        assert auth("AuthEnable", rpc.AuthEnableRequest()).status.is_ok
        member.count()
        assert not auth("Authenticate", rpc.AuthenticateRequest(name="root")).status.is_ok
        login = auth("Authenticate", rpc.AuthenticateRequest(name="root", password="p"))
        token = rpc.AuthenticateResponse.FromString(login.message).token.encode()
        member.check_nothing_left()
        for metadata in ([], [(b"token", b"wrong.1")], [(b"token", token)]):
            for name in ("put", "range", "txn", "watch", "keep-alive", "backup", "failing lock"):
                with connect() as client:
                    kind = RPCS[name]
                    stream = client.open(kind.path, metadata=metadata, timeout_s=DEADLINE_S)
                    stream.send(kind.request.SerializeToString(), is_last=not kind.takes_many)
                    stream.receive()
            member.check_nothing_left()
        assert member.request("GET", "/v2/keys/").status == 401
        for data in (b"", b"no TLS\r\n\r\n"):  # handshakes that fail
            with _connect(member) as sock, suppress(OSError):
                sock.sendall(data)
                sock.shutdown(socket.SHUT_WR)
                _end_http(sock, "completed", waits=False)
        member.check_nothing_left()
