"""A failure that repeats leaves no reference cycles, which would wait for the garbage collector."""

import asyncio
import gc
import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress

import aiohttp
import pytest

from etcdpy.base import lookups
from etcdpy.cluster.peers.client import PeerClient
from etcdpy.server.backup.shipping.worker import Worker
from tests.harness.census_member import Census
from tests.integration.lasting_failures import repeat, unknown_certificate


@contextmanager
def _leaving_no_error_in_a_cycle() -> Iterator[None]:
    def count() -> int:
        return sum(issubclass(type(one), ConnectionRefusedError) for one in gc.get_objects())

    was_enabled = gc.isenabled()
    gc.disable()
    try:
        before = count()
        yield
        assert count() <= before
    finally:
        if was_enabled:
            gc.enable()


@pytest.fixture
def refusing_port() -> Iterator[int]:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        yield unused.getsockname()[1]


def test_a_refused_dial_to_a_peer(refusing_port: int) -> None:
    async def dial() -> None:
        async with PeerClient(None) as client:
            with suppress(aiohttp.ClientConnectorError):
                await client.request("GET", f"http://127.0.0.1:{refusing_port}/")

    with _leaving_no_error_in_a_cycle():
        asyncio.run(dial())


def test_a_refused_blocking_dial(refusing_port: int) -> None:
    with _leaving_no_error_in_a_cycle(), suppress(ConnectionRefusedError):
        lookups.connect("127.0.0.1", refusing_port, 30.0)


def test_a_failed_job_of_a_backup() -> None:
    def fail() -> None:
        raise ConnectionRefusedError

    async def attempt() -> None:
        worker = Worker("test")
        with suppress(ConnectionRefusedError):
            await worker.run(fail)
        await worker.run(int)  # the thread has now let go of the first job
        worker.stop()

    with _leaving_no_error_in_a_cycle():
        asyncio.run(attempt())


@pytest.mark.slow
def test_a_client_with_an_unknown_certificate(tmp_path) -> None:
    def stop_collector(member) -> None:
        member.__class__ = type("Counted", (Census, type(member)), {})

    with unknown_certificate(tmp_path, stop_collector) as scene:
        scene.step()  # modules that load on first use leave garbage
        scene.server.count()
        repeat(scene, 30, 0)
        scene.server.check_nothing_left()
        assert 1 <= scene.server.wait_for_log("rejected connection").count("rejected conn") < 20
