"""The renewal of a TTL does not wait for a burst of listings, or its lock would be lost.

The clock is virtual: a listing uses up the budget of an iteration, and other work is free.
"""

import asyncio

import pytest

from etcdpy.http.sockets.acceptor import CLEARTEXT
from tests.harness.auth_requests import basic
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until
from tests.harness.raw_http import request
from tests.http.server import ServerThread
from tests.http.socketless import Transport
from tests.server.v2.asking import ask

LISTINGS_COUNT = 100
#: A few for each iteration that the renewal needs.
EARLIER_COUNT_MAX = 10
LISTINGS = [
    b"/v2/keys/d",
    b"/v2/keys/d/",
    b"/v2/keys/d?recursive=true",
    b"/v2/keys/d?quorum=true",
    b"/v2/keys/d?quorum=false",
    b"/v2/raw/d/",
]
LOGIN = basic("root:pw")


def count_reads(server):
    received = server.backend.monitor.traffic.received
    return received["GET"] + received["QGET"]


class Burst:
    """Passes requests to a server without sockets, so that they arrive in a known order."""

    def __init__(self, server, monkeypatch):
        self._server = server
        self._monkeypatch = monkeypatch
        self._submit = server.backend.submit
        self._held = []
        self._earlier_counts = []
        self._first_count = count_reads(server)
        monkeypatch.setattr(server.backend, "submit", self._note_renewal)

    def _count_listings(self):
        return count_reads(self._server) - self._first_count

    def _note_renewal(self, *arguments):
        self._earlier_counts.append(self._count_listings())
        self._submit(*arguments)

    def _send(self, method, target):
        connection = self._server.server._make_http1(CLEARTEXT)
        connection.connection_made(Transport())
        connection.data_received(request(method, target, b"Authorization: %b\r\n" % LOGIN.encode()))

    def send_listings(self, target):
        for _ in range(LISTINGS_COUNT):
            self._send(b"GET", target)

    def send_renewal(self):
        self._send(b"PUT", b"/v2/keys/lock?ttl=600&refresh=true")

    def lose_quorum(self):
        self._monkeypatch.setattr(self._server.backend, "is_current", lambda: False)
        self._monkeypatch.setattr(self._server.backend, "linearize", self._held.append)

    def wait_until_held(self, count):
        wait_until(lambda: len(self._held) == count, DEADLINE_S, "the requests wait")

    def release(self):
        self._monkeypatch.setattr(self._server.backend, "is_current", lambda: True)
        for reader in self._held:
            reader.set_result(0)

    def count_listings_before_renewal(self):
        wait_until(lambda: self._count_listings() == LISTINGS_COUNT, DEADLINE_S, "the listings")
        wait_until(lambda: self._earlier_counts, DEADLINE_S, "the renewal")
        return self._earlier_counts[0]


@pytest.fixture(scope="module")
def server():
    with ServerThread() as server:
        server.server.read_budget.clock = lambda: float(count_reads(server))
        for target in ("/v2/keys/d/a?value=1", "/v2/keys/lock?value=1&ttl=600"):
            assert ask(server.port, "PUT", target).status == 201
        root = '{"user": "root", "password": "pw"}'
        headers = {"Content-Type": "application/json"}
        assert ask(server.port, "PUT", "/v2/auth/users/root", root, headers).status == 201
        assert ask(server.port, "PUT", "/v2/auth/enable").status == 200
        assert ask(server.port, "GET", "/v2/keys/d", None, {"Authorization": LOGIN}).status == 200
        yield server
    assert server.errors == []


@pytest.fixture
def burst(server, monkeypatch):
    return Burst(server, monkeypatch)


@pytest.mark.parametrize("target", LISTINGS)
def test_a_renewal_passes_the_listings_of_a_single_member(server, burst, target):
    def send():
        burst.send_listings(target)
        burst.send_renewal()

    server.call(send)
    assert burst.count_listings_before_renewal() <= EARLIER_COUNT_MAX


def test_a_renewal_passes_the_listings_that_the_quorum_has_released(server, burst):
    burst.lose_quorum()
    server.call(lambda: burst.send_listings(b"/v2/keys/d"))
    burst.wait_until_held(LISTINGS_COUNT)

    async def release_and_renew():
        burst.release()
        await asyncio.sleep(0)  # the listings join their queue
        burst.send_renewal()

    server.run(release_and_renew())
    assert burst.count_listings_before_renewal() <= EARLIER_COUNT_MAX


def test_a_renewal_passes_the_listings_that_are_released_with_it(server, burst):
    """With authentication, a write waits for the quorum too."""
    burst.lose_quorum()
    server.call(lambda: burst.send_listings(b"/v2/keys/d"))
    burst.wait_until_held(LISTINGS_COUNT)
    server.call(burst.send_renewal)
    burst.wait_until_held(LISTINGS_COUNT + 1)
    server.call(burst.release)
    assert burst.count_listings_before_renewal() <= EARLIER_COUNT_MAX
