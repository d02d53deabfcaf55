"""How long a batch waits for a slow or a hung member, on a virtual clock."""

import socket
from math import inf

import pytest

from etcdpy.cli.common import http1
from etcdpy.cli.etcdctl.v2 import batches as v2_batches
from etcdpy.cli.etcdctl.v2 import client as v2_client
from etcdpy.cli.etcdctl.v2.batches import SIZE_MAX, Batches
from etcdpy.cli.etcdctl.v2.client import Client, V2Request
from etcdpy.cli.etcdctl.v2.values import Write

REQUEST_TIMEOUT_S = 2.0
TOTAL_TIMEOUT_S = 5.0
RESPONSE = b'HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 11\r\n\r\n{"node":{}}'
LINK_BYTES_PER_S = 50_000


class Clock:
    def __init__(self):
        self.now_s = 0.0

    def monotonic(self):
        return self.now_s


class SlowSocket(socket.socket):
    """A connection whose response arrives at `due_s`. Waiting for it advances the clock."""

    def __init__(self, clock, due_s):
        own_end, self._far_end = socket.socketpair()
        super().__init__(fileno=own_end.detach())
        self._clock = clock
        self._due_s = due_s
        if due_s <= clock.now_s:
            self._far_end.sendall(RESPONSE)

    def recv(self, size):
        clock = self._clock
        end_s = clock.now_s + self.gettimeout()
        if self._due_s > end_s:
            clock.now_s = end_s
            raise TimeoutError
        clock.now_s = max(clock.now_s, self._due_s)
        return RESPONSE

    def close(self):
        self._far_end.close()
        super().close()


class Link:
    """A slow uplink. Its connections share it evenly, so their requests arrive together."""

    def __init__(self, clock):
        self.clock = clock
        self.idle_s = 0.0  # when it has transferred everything


class LinkSocket(SlowSocket):
    def __init__(self, link):
        super().__init__(link.clock, inf)
        self._link = link

    def sendall(self, data):
        link = self._link
        link.idle_s = max(link.idle_s, link.clock.now_s) + len(data) / LINK_BYTES_PER_S

    def recv(self, size):
        self._due_s = self._link.idle_s
        return super().recv(size)


def make_client(monkeypatch, clock, connect):
    monkeypatch.setattr(http1, "_connect", lambda *_: connect())
    for module in (http1, v2_client, v2_batches):
        monkeypatch.setattr(module, "time", clock)
    client = Client(["http://127.0.0.1:1"], None, "", REQUEST_TIMEOUT_S, is_verbose=False)
    client.begin(TOTAL_TIMEOUT_S)
    client.deadline_s = None  # as in an import
    return client


def send_batch(monkeypatch, method, due_times_s):
    """Return which requests have got their response, and how long the batch has taken."""
    clock = Clock()
    sockets = (SlowSocket(clock, due_s) for due_s in due_times_s)
    client = make_client(monkeypatch, clock, lambda: next(sockets))
    results = client.send_together([V2Request(method, "/v2/keys/a")] * len(due_times_s))
    client.close()
    return [isinstance(result, http1.Response) for result in results], clock.now_s


@pytest.mark.parametrize(
    ("method", "timeout_s"), [("GET", REQUEST_TIMEOUT_S), ("PUT", TOTAL_TIMEOUT_S)]
)
def test_a_hung_member_costs_the_timeout_of_one_request(monkeypatch, method, timeout_s):
    assert send_batch(monkeypatch, method, [inf] * SIZE_MAX) == ([False] * SIZE_MAX, timeout_s)


@pytest.mark.parametrize("method", ["GET", "PUT"])
def test_a_member_may_respond_to_one_request_after_the_other(monkeypatch, method):
    due_times_s = [0.9 * REQUEST_TIMEOUT_S * (number + 1) for number in range(SIZE_MAX)]
    has_responded, _ = send_batch(monkeypatch, method, due_times_s)
    assert all(has_responded)


def test_a_response_that_has_arrived_is_read_after_the_timeout_of_another(monkeypatch):
    has_responded, _ = send_batch(monkeypatch, "PUT", [inf, 0.0])
    assert has_responded == [False, True]


def test_no_batch_is_too_large_for_a_slow_link(monkeypatch):
    link = Link(Clock())
    batches = Batches(make_client(monkeypatch, link.clock, lambda: LinkSocket(link)))
    values = [b"x"] * SIZE_MAX**2 + [b"x" * 30_000] * SIZE_MAX  # the small ones let batches grow
    writes = [Write(f"/{number}", value, 0, {}) for number, value in enumerate(values)]
    sizes = []
    for batch in batches.split_changes(writes, lambda write: (write.key.encode(), write.value)):
        assert batches.write(batch) == [None] * len(batch)
        sizes.append(len(batch))
    batches.close()
    assert max(sizes) == SIZE_MAX
