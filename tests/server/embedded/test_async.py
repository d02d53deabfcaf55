"""A server on the caller's event loop, which it must leave as it found it."""

import asyncio
import json
import os
import socket
import ssl
import threading
from collections.abc import Callable, Coroutine, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import psutil
import pytest
import uvloop

from etcdpy import Cluster, Server, ServerError
from etcdpy.base.loops import running_loop
from etcdpy.base.tasks import spawn
from etcdpy.server.monitoring.disk import MeasuredFiles
from tests.harness.deadlines import DEADLINE_S
from tests.server.embedded.helpers import on_loop

Run = Callable[[Coroutine[Any, Any, None]], None]


class RecordingLoop(asyncio.SelectorEventLoop):
    """A plain loop that knows its pending timers, and rejects use of its default executor."""

    def __init__(self) -> None:
        super().__init__()
        self.timers: list[asyncio.TimerHandle] = []

    def call_at(self, *arguments: Any, **options: Any) -> asyncio.TimerHandle:  # type: ignore[override]
        self.timers.append(super().call_at(*arguments, **options))
        return self.timers[-1]

    def run_in_executor(self, executor: Any, *arguments: Any) -> Any:  # type: ignore[override]
        assert executor is not None
        return super().run_in_executor(executor, *arguments)


@pytest.fixture(params=[RecordingLoop, uvloop.new_event_loop], ids=["asyncio", "uvloop"])
def run(request: pytest.FixtureRequest) -> Iterator[Run]:
    """Run a coroutine, and check that it leaves no task or timer and reports no error."""
    errors: list[dict[str, Any]] = []

    async def check(main: Coroutine[Any, Any, None]) -> None:
        loop = asyncio.get_running_loop()
        loop.set_exception_handler(lambda _, context: errors.append(context))
        await main
        assert asyncio.all_tasks() == {asyncio.current_task()}
        if isinstance(loop, RecordingLoop):
            assert not [t for t in loop.timers if t.when() > loop.time() and not t.cancelled()]

    with asyncio.Runner(loop_factory=request.param) as runner:
        yield lambda main: runner.run(check(main))
    assert not errors


async def send(server: Server, line: str, body: str = "") -> tuple[Any, Any]:
    url = urlsplit(server.client_url)
    reader, writer = await asyncio.open_connection(url.hostname, url.port)
    writer.write(f"{line} HTTP/1.0\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
    return reader, writer


async def fetch(server: Server, line: str, body: str = "") -> Any:
    reader, writer = await send(server, line, body)
    response = await reader.read()
    writer.close()
    return json.loads(response.partition(b"\r\n\r\n")[2])


def test_it_serves_on_the_callers_loop_and_closes_open_watches(run: Run) -> None:
    async def main() -> None:
        async with Server(bcrypt_cost=4, snapshot_count=2) as server:
            threads: list[threading.Thread] = []
            on_loop(server, lambda: threads.append(threading.current_thread()))
            reader, writer = await send(server, "GET /v2/keys/a?wait=true")
            assert "header" in await fetch(server, "POST /v3/kv/put", '{"key": "YQ=="}')
            user = '{"name": "a", "password": "b"}'
            assert "header" in await fetch(server, "POST /v3/auth/user/add", user)
            assert threads == [threading.current_thread()]
            assert not await server.ajoin(0)
            with pytest.raises(RuntimeError, match="astop"):
                server.stop()
        await reader.read()
        writer.close()

    run(main())


def test_a_cluster_runs_on_one_loop(run: Run) -> None:
    async def main() -> None:
        async with Cluster(unsafe_no_fsync=True) as cluster:
            first, second, third = cluster.servers
            await first.astop()
            await fetch(second, "PUT /v2/keys/a?value=1")
            assert (await fetch(third, "GET /v2/keys/a?quorum=true"))["node"]["value"] == "1"

    run(main())


@pytest.mark.interpreted
def test_it_does_not_sync_on_the_callers_loop(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    syncing = set()
    monkeypatch.setattr(MeasuredFiles, "fdatasync", lambda *_: syncing.add(threading.get_ident()))

    async def main() -> None:
        for _ in range(2):
            async with Server(data_dir=tmp_path) as server:
                for _ in range(15):
                    await fetch(server, "PUT /v2/keys/a")

    asyncio.run(main())
    assert syncing
    assert threading.get_ident() not in syncing


def test_responses_are_not_delayed_by_nagles_algorithm(run: Run) -> None:
    async def main() -> None:
        async with Server(unsafe_no_fsync=True) as server:
            reader, writer = await send(server, "GET /v2/keys/a?wait=true")
            await reader.readline()
            address = writer.get_extra_info("sockname")
            (fd,) = (c.fd for c in psutil.Process().net_connections() if c.raddr == address)
            with socket.socket(fileno=os.dup(fd)) as accepted:
                assert accepted.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
            writer.close()

    run(main())


@pytest.mark.slow
def test_cancellation_at_any_moment_cleans_up(run: Run) -> None:
    async def live() -> None:
        async with Server(unsafe_no_fsync=True):
            pass

    async def main() -> None:
        iterations = 1
        while True:
            task = asyncio.create_task(live())
            for _ in range(iterations):
                await asyncio.sleep(0)
            if task.done():
                return task.result()
            while task.cancel():  # repeatedly, as anyio does
                await asyncio.wait([task], timeout=0.001)
            assert task.cancelled()
            iterations *= 2

    run(main())


@pytest.mark.parametrize("kind", ["timer", "task"])
def test_failed_background_work_stops_the_member(run: Run, kind: str) -> None:
    async def divide() -> None:
        _ = 1 / 0

    def begin() -> object:
        if kind == "task":
            return spawn(divide(), "division")
        return running_loop().call_later(0.001, lambda: 1 / 0)

    async def main() -> None:
        async with Server(unsafe_no_fsync=True) as server:
            on_loop(server, begin)
            with suppress(ServerError):
                await server.ajoin(DEADLINE_S)

    with pytest.raises(ServerError, match="ZeroDivisionError"):
        run(main())


def test_the_end_of_the_loop_stops_a_forgotten_server() -> None:
    server = Server(unsafe_no_fsync=True)
    asyncio.run(server.astart())
    with pytest.raises(ServerError, match="cancelled"):
        server.stop()


@pytest.mark.slow
def test_it_stops_cleanly_with_tls_connections(run: Run) -> None:
    """asyncio's TLS transports are stricter than uvloop's about calls after `close`."""

    async def main() -> None:
        async with Cluster(2, auto_tls=True, peer_auto_tls=True, unsafe_no_fsync=True) as cluster:
            server = cluster.servers[0]
            writers = []
            url = urlsplit(server.client_url)
            ca_file = server.data_dir / "fixtures/client/cert.pem"
            for protocol, data in (
                ("http/1.1", b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n"),
                ("h2", b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0"),
            ):
                context = ssl.create_default_context(cafile=ca_file)
                context.set_alpn_protocols([protocol])
                for is_silent in (True, False):
                    reader, writer = await asyncio.open_connection(
                        url.hostname, url.port, ssl=context
                    )
                    writers.append(writer)
                    writer.write(b"" if is_silent else data)
                    assert is_silent or await reader.read(1)
                    writer.transport.pause_reading()  # type: ignore[attr-defined]
        for writer in writers:
            writer.transport.abort()
        await asyncio.sleep(0)

    run(main())
