"""Runs a member in the test's own process, on real files and sockets."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path

from etcdpy.cluster.membership.clocks import WallClock
from etcdpy.http.sockets.listeners import open_listeners
from etcdpy.server.bootstrap.tls_setup import NO_TLS, build_client_tls
from etcdpy.server.member.member import Member
from etcdpy.server.member.servers import Listeners
from etcdpy.server.settings.config import Config
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.disk.files import OsFiles
from etcdpy.tree.command import Command, CommandKind
from tests.harness.deadlines import DEADLINE_S
from tests.harness.start_up import start_up

ANY_PORT = ["http://127.0.0.1:0"]


async def until(condition: Callable[[], bool]) -> None:
    deadline_s = asyncio.get_running_loop().time() + DEADLINE_S
    while not condition():
        assert asyncio.get_running_loop().time() < deadline_s
        await asyncio.sleep(0.005)


@asynccontextmanager
async def running(
    path: Path, clock: WallClock | None = None, client_url: str = ANY_PORT[0], **settings: object
) -> AsyncIterator[Member]:
    """Start a member, and stop it on exit."""
    config = Config(data_dir=str(path), **settings)
    tls = NO_TLS
    if client_url.startswith("https:"):
        tls = NO_TLS._replace(clients=build_client_tls(config))
    data_dir = DataDir.open(OsFiles(), config.data_dir, config.wal_dir)
    try:
        member = Member(config, await start_up(config, data_dir), tls=tls, clock=clock)
        try:
            await member.start(Listeners(open_listeners([client_url]), open_listeners(ANY_PORT)))
            await until(lambda: member.v2.cluster_version is not None)
            yield member
        finally:
            await member.stop()
    finally:
        data_dir.close()


def put(member: Member, name: str, value: bytes = b"v", ttl_ns: int | None = None) -> Command:
    now_ns = member.v2.now_ns()
    expiration_ns = None if ttl_ns is None else now_ns + ttl_ns
    path = f"/1/{name}".encode()
    return Command(CommandKind.SET, now_ns, path, value, expiration_ns=expiration_ns)


def run(test: Callable[[], Awaitable[None]]) -> None:
    async def bounded() -> None:
        async with asyncio.timeout(DEADLINE_S * 2):
            await test()

    asyncio.run(bounded())
