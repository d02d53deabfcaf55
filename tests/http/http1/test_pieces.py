"""Requests give the same responses, counters and tree whether they arrive whole or in pieces.

The streams consist of complete requests, some of them damaged, and are split at random points. Only
a client that sends `Expect: 100-continue` can notice a difference: its connection stays open if the
body has already arrived.
"""

import random
import re
import socket
from collections.abc import Iterator

import pytest

from tests.harness.raw_http import connect, put, read_all, request
from tests.http.mutations import mutate
from tests.http.server import ServerThread

pytestmark = pytest.mark.slow

STREAMS = 30
_CLOCK = re.compile(rb"Date: [^\r]*")

KEYS = (
    b"/a",
    b"/a/",
    b"/b.c",
    b"/d/e",
    b"/_h",
    b"/%41",
    b"/a%20b",
    b"//a",
    b"",
)
QUERIES = (
    b"",
    b"?",
    b"?recursive=true&sorted=true",
    b"?quorum=true",
    b"?dir=true",
    b"?prevExist=false",
    b"?prevValue=1",
    b"?prevIndex=x",
    b"?noValueOnSuccess=true",
    b"?wait=true&waitIndex=4",
    b"?%zz",
    b"?a;b",
)
FORMS = (
    b"value=1",
    b"value=%41%zz",
    b"value=a+b%20c",
    b"value=1&ttl=",  # a real TTL would make the two trees depend on the clock
    b"value=" + b"x" * 3000,
    b"dir=true",
    b"",
    b"value",
    b"value=a;b",
)
METHODS = (b"GET", b"GET", b"HEAD", b"DELETE", b"POST", b"PUT", b"OPTIONS", b"FOO")
HEADERS = (
    b"",
    b"",
    b"Origin: http://x\r\n",
    b"Authorization: Basic eDp5\r\n",
)


@pytest.fixture(scope="module")
def both() -> Iterator[list[ServerThread]]:
    with ServerThread() as whole, ServerThread() as pieces:
        yield [whole, pieces]
        assert whole.errors == pieces.errors == []


def draw_request(rng: random.Random) -> bytes:
    target = b"/v2/keys" + rng.choice(KEYS) + rng.choice(QUERIES)
    method = rng.choice(METHODS)
    headers = rng.choice(HEADERS)
    if method in (b"PUT", b"POST"):
        form = rng.choice(FORMS)
        if method == b"PUT":
            return put(target, form, headers, is_last=False)
        return request(method, target, headers, form, is_last=False)
    return request(method, target, headers, is_last=False)


def draw_stream(rng: random.Random) -> bytes:
    parts = [draw_request(rng) for _ in range(rng.randrange(1, 8))]
    if rng.random() < 0.4:
        parts[-1] = mutate(parts[-1], rng)
    return b"".join(parts)


def send_in_pieces(server: ServerThread, stream: bytes, cuts: list[int]) -> bytes:
    """Send a stream of requests in pieces, and return all that the server responds."""
    with connect(server.port) as sock:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        try:
            for begin, end in zip([0, *cuts], [*cuts, len(stream)], strict=True):
                sock.sendall(stream[begin:end])
                # The server has read the piece, or will read it with the next one.
                server.call(lambda: None)
            sock.shutdown(socket.SHUT_WR)
        except OSError:  # the server has rejected a request and closed the connection
            pass
        return _CLOCK.sub(b"(clock)", read_all(sock))


@pytest.mark.parametrize("seed", range(8))
def test_split_requests_get_the_same_responses_as_whole_ones(
    both: list[ServerThread], seed: int
) -> None:
    rng = random.Random(seed)
    for number in range(STREAMS):
        stream = draw_stream(rng)
        cuts = sorted(rng.randrange(len(stream) + 1) for _ in range(rng.randrange(4)))
        whole = send_in_pieces(both[0], stream, [])
        pieces = send_in_pieces(both[1], stream, cuts)
        assert pieces == whole, f"seed {seed}, stream {number}: {stream!r} cut at {cuts}"
    trees = [server.call(server.backend.tree.digest) for server in both]
    assert trees[0] == trees[1]
    counts = [server.backend.tree.stats.as_json(0) for server in both]
    assert counts[0] == counts[1]
    traffic = [server.backend.monitor.traffic for server in both]
    assert traffic[0].received == traffic[1].received
    assert traffic[0].failed == traffic[1].failed
