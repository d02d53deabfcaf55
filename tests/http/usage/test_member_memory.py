"""A real member stays within the stated memory, whatever the number of prefixes and clients."""

import socket
import struct
from collections.abc import Callable, Iterable
from ipaddress import IPv4Address
from itertools import islice
from pathlib import Path

import pytest

from benchmarks.memory import peak_bytes
from benchmarks.storage.servers import Server
from benchmarks.v3.caller import pour
from etcdpy.pb.requests import RangeRequest
from tests.harness.process import Kind

pytestmark = [pytest.mark.soak, pytest.mark.timeout(1200)]

#: Stated in the docstring of `etcdpy.http.usage`.
BOUND_BYTES = 16 << 20
PREFIX_COUNT = 1_000_000
CLIENT_COUNT = 200_000
WARM_UP_COUNT = 5_000
AT_ONCE = 32
FIRST_ADDRESS = IPv4Address("127.16.0.1")
#: Closes a socket with a reset, so that the kernel keeps no state for it.
NO_LINGER = struct.pack("ii", 1, 0)


def long_prefix(number: int) -> bytes:
    return b"/tenants/%054d/" % number


def read_prefixes(server: Server, numbers: Iterable[int]) -> None:
    """Read a missing v3 key under each numbered prefix, so that the store does not grow."""
    pour(server, "Range", (RangeRequest(long_prefix(number) + b"key") for number in numbers))


def connect_clients(server: Server, numbers: Iterable[int]) -> None:
    """Read a missing v2 key from each numbered loopback address, each under its own prefix."""
    remaining = iter(numbers)
    while batch := list(islice(remaining, AT_ONCE)):
        clients = []
        for number in batch:
            source = (str(FIRST_ADDRESS + number), 0)
            client = socket.create_connection(("127.0.0.1", server.client_port), 60, source)
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, NO_LINGER)
            client.sendall(b"GET /v2/keys%skey HTTP/1.1\r\nHost: x\r\n\r\n" % long_prefix(number))
            clients.append(client)
        for client in clients:
            with client:
                assert client.recv(4096).startswith(b"HTTP/1.1 404 ")


@pytest.mark.parametrize(
    ("send", "count"), [(read_prefixes, PREFIX_COUNT), (connect_clients, CLIENT_COUNT)]
)
def test_distinct_prefixes_and_clients_stay_within_the_bound(
    tmp_path: Path,
    send: Callable[[Server, Iterable[int]], None],
    count: int,
    record_property: Callable[[str, object], None],
) -> None:
    # A limit that is never reached makes the member keep a token bucket for each client too.
    with Server(Kind.ETCDPY, tmp_path, "--client-rate-limit=1000000") as server:
        server.start().wait_until_idle(1.0)
        send(server, [0] * WARM_UP_COUNT)
        server.reset_peak()
        before_bytes = server.resident_bytes()
        send(server, range(count))
        grown_bytes = peak_bytes(server.pid) - before_bytes
    record_property("tally", f"{count:,} distinct: {grown_bytes / 2**20:.1f} MiB more at the peak")
    assert grown_bytes <= BOUND_BYTES
