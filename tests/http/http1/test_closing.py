"""The timeouts of a client connection, tested with a transport that only records calls."""

import asyncio

import pytest

from etcdpy.http.http1.connection import Connection
from etcdpy.http.messages.request_head import HeadReader
from etcdpy.http.overload.large_requests import LargeRequests
from etcdpy.http.overload.limit_tracking import Limit, LimitCounts, Limits
from etcdpy.http.overload.stalls import STALL_S
from etcdpy.http.sockets.acceptor import CLEARTEXT
from etcdpy.server.member.route_tables import CLIENT_ROUTES
from etcdpy.server.router import Router
from tests.harness.virtual_time import run_virtual
from tests.http.backend import TreeBackend

OPTIONS = b"OPTIONS /a HTTP/1.1\r\nHost: x\r\n\r\n"
LAST = b"OPTIONS /a HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"
#: A request whose body is too large for the server to wait for.
LARGE = b"PUT /a HTTP/1.1\r\nHost: x\r\nContent-Length: 999999\r\n\r\n"


class RecordingTransport(asyncio.Transport):
    def __init__(self) -> None:
        super().__init__()
        self.protocol: Connection
        self.written = b""
        self.left_bytes = 0
        self.is_eof_written = False
        self.is_aborted = False

    def get_write_buffer_size(self) -> int:
        return self.left_bytes

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        if self.left_bytes:
            self.protocol.pause_writing()

    def write(self, data: bytes | bytearray | memoryview) -> None:
        self.written += data

    def can_write_eof(self) -> bool:
        return True

    def write_eof(self) -> None:
        self.is_eof_written = True

    def is_closing(self) -> bool:
        return self.is_aborted

    def close(self) -> None:
        if not self.left_bytes:
            self.abort()

    def abort(self) -> None:
        self.is_aborted = True
        self.protocol.connection_lost(None)


async def connect(reached: LimitCounts) -> RecordingTransport:
    backend = TreeBackend()
    backend.monitor.traffic.reached = reached
    server = Router(
        backend, CLIENT_ROUTES, cors=b"", limits=Limits(head_timeout_s=60.0, send_timeout_s=600.0)
    )
    server.read_budget.clock = server.loop.time
    await server.start([])
    server.set_ready()
    transport = RecordingTransport()
    transport.protocol = Connection(server, CLEARTEXT, HeadReader(is_muxed=False))
    transport.protocol.connection_made(transport)
    return transport


def test_each_head_gets_the_full_timeout() -> None:
    async def main() -> None:
        reached = LimitCounts()
        transport = await connect(reached)
        transport.protocol.data_received(OPTIONS[:9])
        for _ in range(3):
            await asyncio.sleep(59)
            transport.protocol.data_received(OPTIONS[9:] + OPTIONS[:9])
        assert transport.written.count(b"HTTP/1.1 200 OK") == 3
        await asyncio.sleep(59)
        assert not transport.is_aborted
        # Partial progress does not extend the timeout.
        transport.protocol.data_received(OPTIONS[9:10])
        await asyncio.sleep(2)
        assert transport.is_aborted
        assert reached == {Limit.HEAD_TIMEOUT: 1}

    run_virtual(main)


def test_a_stalled_upload_that_others_wait_for_is_told_why_it_is_rejected() -> None:
    head = b"PUT /v2/raw/a HTTP/1.1\r\nHost: x\r\nContent-Length: 900000\r\n\r\n"

    async def main() -> None:
        stalled = await connect(LimitCounts())
        waiting = RecordingTransport()
        server = stalled.protocol.server
        server.large_requests = LargeRequests(server.loop, 1_600_000)
        waiting.protocol = Connection(server, CLEARTEXT, HeadReader(is_muxed=False))
        waiting.protocol.connection_made(waiting)
        stalled.protocol.data_received(head + b"a" * 100)
        await asyncio.sleep(1)
        waiting.protocol.data_received(head)
        await asyncio.sleep(STALL_S + 3)
        assert stalled.written.startswith(b"HTTP/1.1 429 Too Many Requests")
        assert b"no memory for this body" in stalled.written.partition(b"\r\n\r\n")[2]
        waiting.protocol.data_received(b"a" * 900000)
        await asyncio.sleep(1)
        assert waiting.written.startswith(b"HTTP/1.1 201")

    run_virtual(main)


def test_the_head_timeout_starts_only_when_reading_resumes() -> None:
    async def main() -> None:
        reached = LimitCounts()
        transport = await connect(reached)
        transport.protocol.data_received(OPTIONS[:9])
        transport.protocol.pause_writing()
        await asyncio.sleep(50)
        transport.protocol.data_received(OPTIONS[9:] + OPTIONS[:9])
        await asyncio.sleep(500)
        assert not transport.is_aborted
        transport.protocol.resume_writing()
        assert transport.written.count(b"HTTP/1.1 200 OK") == 1
        await asyncio.sleep(59)
        assert not transport.is_aborted
        await asyncio.sleep(2)
        assert transport.is_aborted
        assert reached == {Limit.HEAD_TIMEOUT: 1}

    run_virtual(main)


def test_lingering_starts_when_the_last_byte_has_been_sent() -> None:
    async def main() -> None:
        transport = await connect(LimitCounts())
        transport.left_bytes = 9
        transport.protocol.data_received(LARGE)
        assert transport.is_eof_written
        await asyncio.sleep(100)
        assert not transport.is_aborted
        transport.left_bytes = 0
        transport.protocol.resume_writing()
        await asyncio.sleep(0.4)
        assert not transport.is_aborted
        await asyncio.sleep(0.2)
        assert transport.is_aborted

    run_virtual(main)


@pytest.mark.parametrize("last", [LAST, LARGE])
def test_a_client_that_does_not_read_its_last_response_is_disconnected(last: bytes) -> None:
    async def main() -> None:
        reached = LimitCounts()
        transport = await connect(reached)
        transport.left_bytes = 9
        transport.protocol.data_received(last)
        await asyncio.sleep(601)
        assert transport.is_aborted
        assert reached == {Limit.SEND_TIMEOUT: 1}

    run_virtual(main)
