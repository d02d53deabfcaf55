"""The connection limit: a client over the limit waits until another one disconnects."""

import asyncio
import errno
import socket
from typing import Any, cast

import pytest
import uvloop

from etcdpy.http.sockets.acceptor import Acceptor, Listener
from tests.harness.deadlines import DEADLINE_S


class Greeter(asyncio.Protocol):
    """Greets each accepted client, and notifies the acceptor when the client disconnects."""

    acceptor: Acceptor

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        cast(asyncio.Transport, transport).write(b"hello")

    def connection_lost(self, exc: BaseException | None) -> None:
        self.acceptor.connection_closed()


def bound_socket() -> socket.socket:
    listener = socket.socket()
    listener.bind(("127.0.0.1", 0))
    listener.listen(16)
    return listener


async def start(connections_max: int, listeners: list[socket.socket]) -> Acceptor:
    acceptor = Acceptor(
        [Listener(sock) for sock in listeners], lambda _: Greeter(), connections_max, None
    )
    Greeter.acceptor = acceptor
    acceptor.start()
    return acceptor


def test_a_connection_over_the_limit_waits_until_another_closes() -> None:
    async def test() -> None:
        listener = bound_socket()
        port = listener.getsockname()[1]
        acceptor = await start(2, [listener])
        clients = [await asyncio.open_connection("127.0.0.1", port) for _ in range(3)]
        async with asyncio.timeout(DEADLINE_S):
            assert await clients[0][0].readexactly(5) == b"hello"
            assert await clients[1][0].readexactly(5) == b"hello"
        third = asyncio.ensure_future(clients[2][0].readexactly(5))
        done, _ = await asyncio.wait([third], timeout=0.1)
        assert not done
        clients[0][1].close()
        async with asyncio.timeout(DEADLINE_S):
            assert await third == b"hello"
        for _, writer in clients:
            writer.close()
            await writer.wait_closed()
        await acceptor.close()

    asyncio.run(test())


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run])
def test_a_burst_is_accepted_within_a_few_iterations(run: Any) -> None:
    async def test() -> None:
        listener = bound_socket()
        clients = [socket.create_connection(listener.getsockname()) for _ in range(15)]
        acceptor = await start(100, [listener])
        for _ in range(4):
            await asyncio.sleep(0)
        accepted_count = acceptor._open_count
        for client in clients:
            client.close()
        async with asyncio.timeout(DEADLINE_S):
            while acceptor._open_count:  # noqa: ASYNC110
                await asyncio.sleep(0)
        await acceptor.close()
        assert accepted_count == len(clients)

    run(test())


def test_all_listeners_are_served_and_closed() -> None:
    async def test() -> None:
        listeners = [bound_socket(), bound_socket()]
        ports = [listener.getsockname()[1] for listener in listeners]
        acceptor = await start(100, listeners)
        for port in ports:
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            async with asyncio.timeout(DEADLINE_S):
                assert await reader.readexactly(5) == b"hello"
            writer.close()
            await writer.wait_closed()
        await acceptor.close()
        assert [listener.fileno() for listener in listeners] == [-1, -1]

    asyncio.run(test())


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run])
def test_closing_waits_until_a_new_connection_has_its_protocol(run: Any) -> None:
    """Otherwise the server would not know the connection when it closes the others."""

    async def test() -> None:
        transports: list[asyncio.BaseTransport] = []

        class Recorder(asyncio.Protocol):
            def connection_made(self, transport: asyncio.BaseTransport) -> None:
                transports.append(transport)

        listener = Listener(bound_socket())
        acceptor = Acceptor([listener], lambda _: Recorder(), 1, None)
        acceptor.start()
        with socket.create_connection(listener.socket.getsockname()):
            acceptor._accept(listener)
            await acceptor.close()
            assert [transport.is_closing() for transport in transports] == [False]
            transports[0].close()

    run(test())


def test_an_established_connection_stays_open_when_the_acceptor_closes() -> None:
    """uvloop does not notify a protocol when its setup is cancelled."""

    async def test() -> None:
        acceptors: list[Acceptor] = []
        closing: asyncio.Future[asyncio.Task[None]] = asyncio.get_running_loop().create_future()
        transports: list[asyncio.Transport] = []

        class Closer(asyncio.Protocol):
            def connection_made(self, transport: asyncio.BaseTransport) -> None:
                transports.append(cast(asyncio.Transport, transport))
                loop = asyncio.get_running_loop()
                closing.set_result(loop.create_task(acceptors[0].close()))

        listener = bound_socket()
        acceptors.append(Acceptor([Listener(listener)], lambda _: Closer(), 10, None))
        acceptors[0].start()
        async with asyncio.timeout(DEADLINE_S):
            reader, writer = await asyncio.open_connection(*listener.getsockname())
            await (await closing)
            transports[0].write(b"hello")
            assert await reader.readexactly(5) == b"hello"
        writer.close()
        transports[0].close()

    uvloop.run(test())


def test_an_unexpected_error_costs_one_connection_at_most() -> None:
    class Flaky(socket.socket):
        accepts = 0

        def accept(self) -> tuple[socket.socket, Any]:
            self.accepts += 1
            if self.accepts == 1:
                raise OSError(errno.EPROTO, "protocol error")
            return super().accept()

    async def test() -> None:
        reported = []
        arrivals = []
        loop = asyncio.get_running_loop()
        loop.set_exception_handler(lambda _, context: reported.append(context["message"]))

        def make_protocol(info: object) -> Greeter:
            arrivals.append(info)
            if len(arrivals) == 1:
                raise ValueError("injected")
            return Greeter()

        listener = Flaky(fileno=bound_socket().detach())
        acceptor = Greeter.acceptor = Acceptor([Listener(listener)], make_protocol, 1, None)
        acceptor.start()
        for expected in (b"", b"hello"):
            reader, writer = await asyncio.open_connection(*listener.getsockname())
            async with asyncio.timeout(DEADLINE_S):
                assert await reader.read(5) == expected
            writer.close()
            await writer.wait_closed()
        await acceptor.close()
        assert reported == [
            "failed to accept a connection; trying again",
            "failed to set up a connection; closing it",
        ]

    asyncio.run(test())
