"""The gateway over real sockets: choosing a member, forwarding data and closing connections.

Source: spec/v2/cluster.md section 10.
"""

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Any

import pytest
import uvloop

from etcdpy.base.srv import Record
from etcdpy.http.sockets.acceptor import Listener
from etcdpy.server.proxy.tcp_gateway import tunnel
from etcdpy.server.proxy.tcp_gateway.endpoints import Endpoints
from etcdpy.server.proxy.tcp_gateway.service import Gateway
from tests.harness.deadlines import DEADLINE_S
from tests.harness.ports import free_port
from tests.http.server import listen

RETRY_S = 0.05
CONNECTIONS = 1000

Serve = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


def run(test: Callable[[], Awaitable[None]]) -> None:
    async def bounded() -> None:
        async with asyncio.timeout(DEADLINE_S):
            await test()

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(bounded())


async def until(condition: Callable[[], bool]) -> None:
    """Wait until `condition` holds. `run` enforces the deadline."""
    while not condition():  # noqa: ASYNC110 - nobody tells
        await asyncio.sleep(0.01)


class Running:
    """A running gateway and its port."""

    def __init__(self, ports: Sequence[int], connections_max: int) -> None:
        records = [Record("127.0.0.1", port) for port in ports]
        self.endpoints = Endpoints(records, random.Random(1))
        self.gateway = Gateway(self.endpoints, RETRY_S, connections_max)
        self.socket = listen()
        self.port: int = self.socket.getsockname()[1]

    async def connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        return await asyncio.open_connection("127.0.0.1", self.port)

    async def talk(self, data: bytes) -> bytes:
        """Send `data`, half-close the connection, and return the response."""
        reader, writer = await self.connect()
        writer.write(data)
        writer.write_eof()
        response = await reader.read()
        writer.close()
        return response


@asynccontextmanager
async def gateway_to(*ports: int, connections_max: int = 4000) -> Any:
    running = Running(ports, connections_max)
    task = asyncio.ensure_future(running.gateway.serve(Listener(running.socket)))
    try:
        yield running
    finally:
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task


@asynccontextmanager
async def member(serve: Serve, port: int = 0) -> Any:
    server = await asyncio.start_server(serve, "127.0.0.1", port, backlog=2048)
    try:
        yield server.sockets[0].getsockname()[1]
    finally:
        server.close()


def echoing(name: bytes) -> Serve:
    """Return a handler that sends its name and echoes the data, once the client half-closes."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(ConnectionError):
            writer.write(name + await reader.read())
            writer.close()

    return serve


def test_members_are_used_round_robin_and_receive_all_data() -> None:
    async def test() -> None:
        big = b"-" + random.Random(1).randbytes(3_000_000)
        one = member(echoing(b"a"))
        other = member(echoing(b"b"))
        async with one as a, other as b, gateway_to(a, b) as gateway:
            responses = [await gateway.talk(big) for _ in range(4)]
        assert responses == [name + big for name in (b"a", b"b", b"a", b"b")]

    run(test)


def test_a_half_close_does_not_truncate_the_response() -> None:
    """The client half-closes at once, before the member is dialled."""

    async def test() -> None:
        async with member(echoing(b"a")) as a, gateway_to(a) as gateway:
            assert await gateway.talk(b"") == b"a"

    run(test)


def test_a_member_that_closes_its_connection_closes_the_clients() -> None:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readexactly(1)
        writer.write(b"bye")
        writer.close()

    async def test() -> None:
        async with member(serve) as a, gateway_to(a) as gateway:
            reader, writer = await gateway.connect()
            writer.write(b"x")
            assert await reader.read() == b"bye"
            writer.close()

    run(test)


def test_an_unreachable_member_is_skipped_until_it_returns(
    caplog: pytest.LogCaptureFixture,
) -> None:
    caplog.set_level(logging.INFO)
    away = free_port()

    async def test() -> None:
        async with member(echoing(b"b")) as b, gateway_to(away, b) as gateway:
            assert [await gateway.talk(b"") for _ in range(3)] == [b"b"] * 3
            assert gateway.endpoints.inactive() == [gateway.endpoints.all[0]]
            async with member(echoing(b"a"), away):
                await until(lambda: not gateway.endpoints.inactive())
                assert {await gateway.talk(b"") for _ in range(2)} == {b"a", b"b"}

    run(test)
    messages = caplog.messages
    assert messages[0] == "ready to proxy client requests"
    assert messages[1] == "deactivated endpoint"
    assert messages[-1] == "activated"
    fields = caplog.records[1].__dict__["etcdpy_fields"]
    address = f"127.0.0.1:{away}"
    assert fields == {
        "address": address,
        "interval": RETRY_S,
        "error": f"dial tcp {address}: connect: connection refused",
    }


def test_a_client_is_disconnected_if_no_member_is_available() -> None:
    async def test() -> None:
        async with gateway_to(free_port()) as gateway:
            reader, writer = await gateway.connect()
            with suppress(ConnectionResetError):
                assert await reader.read() == b""
            writer.close()

    run(test)


def test_a_thousand_concurrent_connections_are_forwarded_and_released() -> None:
    together = asyncio.Event()
    waiting = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        data = await reader.readexactly(8)
        waiting.append(data)
        if len(waiting) == CONNECTIONS:
            together.set()
        await together.wait()
        writer.write(data)
        writer.close()

    async def ask(gateway: Running, number: int) -> None:
        reader, writer = await gateway.connect()
        writer.write(b"%08d" % number)
        assert await reader.read() == b"%08d" % number
        writer.close()

    async def test() -> None:
        async with member(serve) as a, member(serve) as b, gateway_to(a, b) as gateway:
            await asyncio.gather(*(ask(gateway, number) for number in range(CONNECTIONS)))
            await until(lambda: not gateway.gateway._tunnels)

    run(test)


def test_connections_beyond_the_limit_wait() -> None:
    async def test() -> None:
        async with member(echoing(b"a")) as a, gateway_to(a, connections_max=2) as gateway:
            held = [await gateway.connect() for _ in range(2)]
            third = asyncio.ensure_future(gateway.talk(b"3"))
            for reader, writer in held:
                writer.write(b"x")
                writer.write_eof()
                assert await reader.read() == b"ax"
                writer.close()
            assert await third == b"a3"

    run(test)


# Limits, with transports that only record their calls


class RecordingTransport(asyncio.Transport):
    def __init__(self) -> None:
        super().__init__()
        self.calls: list[str] = []
        self.written = b""

    def write(self, data: bytes | bytearray | memoryview) -> None:
        self.written += data

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self.calls.append(f"limit {high}")

    def __getattribute__(self, name: str) -> Any:
        if name in ("pause_reading", "resume_reading", "write_eof", "close", "abort"):
            return lambda: self.calls.append(name)
        return super().__getattribute__(name)


@pytest.fixture
def pair() -> tunnel.Tunnel:
    ended: list[tunnel.Tunnel] = []
    return tunnel.Tunnel(lambda _: None, ended.append)


def connect(side: Any) -> RecordingTransport:
    transport = RecordingTransport()
    side.connection_made(transport)
    return transport


def test_backpressure_on_one_side_pauses_reading_on_the_other(pair: tunnel.Tunnel) -> None:
    client = connect(pair.client)
    upstream = connect(pair.member)
    assert client.calls[0] == upstream.calls[0] == f"limit {tunnel.BUFFER_BYTES_MAX}"
    pair.client.pause_writing()
    assert upstream.calls[-1] == "pause_reading"
    pair.client.resume_writing()
    assert upstream.calls[-1] == "resume_reading"
    pair.member.pause_writing()
    assert client.calls[-1] == "pause_reading"


def test_one_read_is_buffered_until_the_member_connects(pair: tunnel.Tunnel) -> None:
    client = connect(pair.client)
    pair.client.data_received(b"first")
    assert client.calls[-1] == "pause_reading"
    assert pair.client.eof_received()
    upstream = connect(pair.member)
    assert client.calls[-1] == "resume_reading"
    assert (upstream.written, upstream.calls[-1]) == (b"first", "write_eof")


def test_a_broken_connection_aborts_the_other_side(pair: tunnel.Tunnel) -> None:
    connect(pair.client)
    upstream = connect(pair.member)
    pair.client.connection_lost(ConnectionResetError())
    assert upstream.calls[-1] == "abort"


def test_a_member_connection_is_aborted_if_the_client_has_already_left(pair: tunnel.Tunnel) -> None:
    connect(pair.client)
    pair.client.connection_lost(None)
    assert connect(pair.member).calls[-1] == "abort"


def test_a_tunnel_ends_once_even_if_its_member_connects_too_late() -> None:
    ended: list[tunnel.Tunnel] = []
    pair = tunnel.Tunnel(lambda _: None, ended.append)
    connect(pair.client)
    pair.client.connection_lost(None)
    connect(pair.member)
    pair.member.connection_lost(None)
    assert ended == [pair]


def test_a_client_that_never_reads_the_remaining_data_is_disconnected(
    pair: tunnel.Tunnel, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tunnel, "LINGER_S", 0.01)

    async def test() -> None:
        client = connect(pair.client)
        connect(pair.member)
        pair.member.connection_lost(None)
        assert client.calls[-1] == "close"
        await until(lambda: client.calls[-1] == "abort")

    run(test)


def test_an_endpoint_with_an_invalid_host_name_is_deactivated() -> None:
    async def test() -> None:
        async with gateway_to(1) as running:
            (endpoint,) = running.endpoints.all
            endpoint.record = Record("a..b", 1)  # rejected before any name server is asked
            assert await running.talk(b"") == b""
            assert not endpoint.is_active

    run(test)
