"""How long a batch waits for a slow or a hung member, on a virtual clock."""

import socket
from math import inf

import pytest

from etcdpy.cli.common import http1
from etcdpy.cli.etcdctl.v2 import client as v2_client
from etcdpy.cli.etcdctl.v2.batches import SIZE_MAX
from etcdpy.cli.etcdctl.v2.client import Client, V2Request

REQUEST_TIMEOUT_S = 2.0
TOTAL_TIMEOUT_S = 5.0
RESPONSE = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"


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


def send_batch(monkeypatch, method, due_times_s):
    """Return which requests have got their response, and how long the batch has taken."""
    clock = Clock()
    sockets = (SlowSocket(clock, due_s) for due_s in due_times_s)
    monkeypatch.setattr(http1, "_connect", lambda *_: next(sockets))
    monkeypatch.setattr(http1, "time", clock)
    monkeypatch.setattr(v2_client, "time", clock)
    client = Client(["http://127.0.0.1:1"], None, "", REQUEST_TIMEOUT_S, is_verbose=False)
    client.begin(TOTAL_TIMEOUT_S)
    client.deadline_s = None  # as in an import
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
