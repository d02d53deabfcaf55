"""Calls go to an available member. A write that may have been applied is never retried."""

import asyncio
import socket
from collections.abc import Callable, Iterator
from contextlib import closing

import pytest

from etcdpy.base.go.grpc_codes import Code
from etcdpy.client.core import aio as module
from etcdpy.client.core import balancer
from etcdpy.client.core.aio import AsyncChannel
from etcdpy.client.core.options import ChannelOptions
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.client_call import TIMED_OUT, CallResult
from etcdpy.http.grpc.methods import Method, RpcError
from etcdpy.http.grpc.server import GrpcConfig
from tests.harness.deadlines import DEADLINE_S
from tests.http.server import ServerThread
from tests.server.proxy.grpc.proxied import until

GET = "/etcdserverpb.KV/Range"
PUT = "/etcdserverpb.KV/Put"


class FlakyMethod(Method):
    """A method that counts its calls, and responds with its name or with UNAVAILABLE."""

    def __init__(self, name: bytes) -> None:
        self.name = name
        self.is_unavailable = False
        self.asked_count = 0

    def on_message(self, call: Call, message: bytes) -> None:
        self.asked_count += 1
        if self.is_unavailable:
            raise RpcError(Code.UNAVAILABLE, "etcdserver: request timed out")
        call.reply(self.name)


class FakeMember:
    """A server with one method at two paths."""

    def __init__(self, name: bytes) -> None:
        self.method = FlakyMethod(name)
        paths = (GET.encode(), PUT.encode())
        self.thread = ServerThread(grpc=GrpcConfig(dict.fromkeys(paths, self.method)))

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.thread.port}"


@pytest.fixture
def servers() -> Iterator[list[FakeMember]]:
    found = [FakeMember(b"one"), FakeMember(b"two")]
    with found[0].thread, found[1].thread:
        yield found


@pytest.fixture(autouse=True)
def in_order(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep a busy machine from letting the second endpoint overtake the first."""
    monkeypatch.setattr(balancer, "DIAL_STAGGER_S", DEADLINE_S)


@pytest.fixture
def on_silence(monkeypatch: pytest.MonkeyPatch) -> Callable[[str], None]:
    """Shorten health checks until one has timed out, so that a healthy member has enough time."""
    monkeypatch.setattr(module, "RESPONSE_TIMEOUT_S", 0.1)
    return lambda _: monkeypatch.setattr(module, "RESPONSE_TIMEOUT_S", DEADLINE_S)


def ask(endpoints: list[str], *paths: str, **options: int) -> list[CallResult]:
    """Make calls one after another, and return their results."""

    async def run() -> list[CallResult]:
        members = AsyncChannel(endpoints, None, ChannelOptions(**options))
        try:
            return [await members.call(path, b"message") for path in paths]
        finally:
            await members.close()

    return asyncio.run(run())


def test_one_member_is_kept_for_as_long_as_it_serves(servers: list[FakeMember]) -> None:
    responses = ask([server.address for server in servers], GET, PUT, GET, PUT)
    assert [response.message for response in responses] == [b"one"] * 4


def test_a_read_is_repeated_elsewhere_and_a_write_is_not(servers: list[FakeMember]) -> None:
    first, second = (server.method for server in servers)
    first.is_unavailable = True
    endpoints = [server.address for server in servers]
    responses = ask(endpoints, GET, PUT)
    assert [response.message for response in responses] == [b"two", b"two"]
    assert first.asked_count == 1
    rejected, done = ask(endpoints, PUT, PUT)
    assert (rejected.status.code, rejected.status.text) == (14, "etcdserver: request timed out")
    assert done.message == b"two"  # the next call goes to another member
    assert (first.asked_count, second.asked_count) == (2, 3)


def test_a_write_goes_elsewhere_if_its_member_could_not_be_reached(
    servers: list[FakeMember],
) -> None:
    with closing(socket.socket()) as reserved:
        reserved.bind(("127.0.0.1", 0))
        gone = f"127.0.0.1:{reserved.getsockname()[1]}"
        (response,) = ask([gone, servers[0].address], PUT)
    assert response.message == b"one"


def test_a_call_fails_if_no_member_is_reachable_within_the_retry_window(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(module, "RETRY_WINDOW_S", 0.1)
    with closing(socket.socket()) as reserved:
        reserved.bind(("127.0.0.1", 0))
        (response,) = ask([f"127.0.0.1:{reserved.getsockname()[1]}"], PUT)
    assert response.status.code == Code.UNAVAILABLE
    assert "connection refused" in response.status.text


def test_a_silent_member_is_left_after_a_call_times_out(
    servers: list[FakeMember], on_silence: Callable[[str], None]
) -> None:
    async def run(silent: str) -> None:
        members = AsyncChannel([silent, servers[0].address], on_silence=on_silence)
        waiting = asyncio.create_task(members.call(GET, b""))  # without a timeout
        assert (await members.call(PUT, b"", timeout_s=0.05)).status == TIMED_OUT
        assert (await asyncio.wait_for(waiting, DEADLINE_S)).message == b"one"
        assert (await members.call(PUT, b"")).message == b"one"
        await members.close()

    with closing(socket.create_server(("127.0.0.1", 0))) as silent:
        asyncio.run(run(f"127.0.0.1:{silent.getsockname()[1]}"))


def test_message_size_is_limited_in_both_directions(servers: list[FakeMember]) -> None:
    endpoints = [servers[0].address]
    (response,) = ask(endpoints, PUT, sent_bytes_max=6)
    expected = "trying to send message larger than max (7 vs. 6)"
    assert (response.status.code, response.status.text) == (Code.RESOURCE_EXHAUSTED, expected)
    (response,) = ask(endpoints, PUT, received_bytes_max=2)
    assert response.status.code == Code.RESOURCE_EXHAUSTED


def test_endpoints_can_be_replaced(servers: list[FakeMember]) -> None:
    async def run() -> None:
        members = AsyncChannel([servers[0].address])
        assert (await members.call(GET, b"")).message == b"one"
        await members.replace([servers[1].address])
        assert (await members.call(GET, b"")).message == b"two"
        await members.close()

    asyncio.run(run())


def test_a_member_is_left_if_dialling_it_outlasts_the_call_timeouts(
    servers: list[FakeMember], on_silence: Callable[[str], None]
) -> None:
    async def run(silent: str) -> None:
        members = AsyncChannel([silent, servers[0].address], on_silence=on_silence)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(members.call(GET, b""), 0.05)
        await until(lambda: members.endpoints[0] != silent)
        assert (await members.call(GET, b"")).message == b"one"
        await members.close()

    with closing(
        socket.create_server(("127.0.0.1", 0))
    ) as silent:  # the handshake never completes there
        asyncio.run(run(f"https://127.0.0.1:{silent.getsockname()[1]}"))
