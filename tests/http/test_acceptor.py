"""The connection limit: a client over the limit waits until another one disconnects."""

import asyncio
import errno
import socket
from typing import Any, cast

import pytest
import uvloop

from etcdpy.http.acceptor import Acceptor, Listener

DEADLINE_S = 10.0


class Greeter(asyncio.Protocol):
    """Greets each accepted client, and notifies the acceptor when the client disconnects."""

    acceptor: Acceptor

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.WriteTransport)
        transport.write(b"hello")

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


class RecordingSocket(socket.socket):
    """A listening socket that records the connections that it accepts."""

    def __init__(self) -> None:
        super().__init__()
        self.accepted_sockets: asyncio.Future[socket.socket] = (
            asyncio.get_running_loop().create_future()
        )

    def accept(self) -> tuple[socket.socket, Any]:
        accepted, address = super().accept()
        self.accepted_sockets.set_result(accepted)
        return accepted, address


@pytest.mark.parametrize("is_embedded", [False, True])
def test_a_connection_that_was_only_just_accepted_is_closed_as_well(is_embedded: bool) -> None:
    """The setup task may be cancelled before it runs, so the acceptor must close the socket."""

    async def test() -> None:
        with RecordingSocket() as listener, socket.socket() as client:
            listener.bind(("127.0.0.1", 0))
            listener.listen()
            acceptor = await start(1, [listener])
            client.connect(listener.getsockname())
            async with asyncio.timeout(DEADLINE_S):
                accepted = await listener.accepted_sockets
            if is_embedded:  # such a member cancels all its tasks when it stops
                (setup,) = asyncio.all_tasks() - {asyncio.current_task()}
                setup.cancel()
                await asyncio.wait([setup])
            await acceptor.close()
            assert accepted.fileno() == -1

    asyncio.run(test())


def test_an_established_connection_stays_open_when_the_acceptor_closes() -> None:
    """uvloop does not notify a protocol when the task that connects it is cancelled."""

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
        reported, arrivals = [], []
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
