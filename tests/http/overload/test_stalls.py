"""A client that reads slowly makes progress, even while the socket's buffers stay full."""

import asyncio
import socket
import sys
from types import SimpleNamespace

import pytest

from etcdpy.http.grpc.call_stalls import CLIENT_STALL, find_call_stall
from etcdpy.http.overload.stalls import count_unsent
from tests.harness.deadlines import DEADLINE_S


@pytest.mark.skipif(sys.platform != "linux", reason="the buffers are tuned for Linux")
def test_reading_shows_before_the_transport_can_write_again() -> None:
    async def main(listener: socket.socket, client: socket.socket) -> None:
        accepted, _ = listener.accept()
        accepted.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 200_000)
        loop = asyncio.get_running_loop()
        transport, _ = await loop.connect_accepted_socket(asyncio.Protocol, accepted)
        transport.write(bytes(2_000_000))
        buffered = transport.get_write_buffer_size()
        before = count_unsent(transport)
        assert 0 < buffered < before
        while count_unsent(transport) == before:  # the event loop does not run meanwhile
            client.recv(4096)
        assert transport.get_write_buffer_size() == buffered
        transport.abort()
        assert count_unsent(transport) == count_unsent(None) == 0
        await asyncio.sleep(0)

    with socket.create_server(("127.0.0.1", 0)) as listener, socket.socket() as client:
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        client.settimeout(DEADLINE_S)
        client.connect(listener.getsockname())
        asyncio.run(main(listener, client))


def test_a_call_of_the_gateway_stalls_only_if_its_http_client_does() -> None:
    stalls = [None, 7, 7, 6]
    transport = asyncio.Transport({CLIENT_STALL: iter(stalls).__next__})
    sender = SimpleNamespace(transport=transport, dequeued_bytes=1)
    call = SimpleNamespace(sender=sender, waiting_bytes=1, window=0)
    found = [find_call_stall(call) for _ in stalls]
    assert found[0] is None is not found[1] == found[2] != found[3]
