"""A read leaves a member that has stopped responding, and stays with one that is only slow."""

import pytest

from etcdpy.base.go.grpc_codes import Code
from etcdpy.client.core import balancer
from etcdpy.client.core.balancer import Balancer, DialSchedule
from etcdpy.client.core.retry import STALLED, CallRetry
from etcdpy.http.grpc.client_call import CallResult
from tests.client.core.servers import GET, PUT, Scripted
from tests.harness.deadlines import DEADLINE_S


@pytest.fixture
def servers(monkeypatch):
    """Two servers. The client starts with the first, and does not check it between calls."""
    monkeypatch.setattr(balancer, "DIAL_STAGGER_S", DEADLINE_S)
    monkeypatch.setattr(balancer, "HEALTH_CHECK_AFTER_S", 10 * DEADLINE_S)
    with Scripted(response=b"first") as first, Scripted(response=b"second") as second:
        yield first, second


@pytest.mark.parametrize("path", [GET, PUT])
def test_only_a_read_leaves_a_member_that_hangs(connect, servers, monkeypatch, path):
    first, second = servers
    client = connect(first.address, second.address, stall_s=0.01)
    assert client.start(GET).result().message == b"first"
    monkeypatch.setattr(balancer, "DIAL_STAGGER_S", 0.01)
    with first.hanging():
        if path == GET:
            assert client.start(GET).result().message == b"second"
        else:
            assert client.start(PUT, timeout_s=0.2).result().status.code == Code.DEADLINE_EXCEEDED
            assert not second.heads


def test_a_slow_read_stays_with_a_member_that_responds(connect, servers, monkeypatch):
    first, second = servers
    monkeypatch.setattr(
        first,
        "on_message",
        lambda call, _: first._thread._loop.call_later(0.1, call.reply, b"slow"),
    )
    client = connect(first.address, second.address, stall_s=0.01)
    assert (client.start(GET).result().message, second.heads) == (b"slow", [])


def test_the_waits_fit_into_a_short_deadline():
    retry = CallRetry(Balancer(["a", "b", "c"]), GET, b"")
    check_s = retry.check_interval_s("a", 1.0, 0.6)
    schedule = DialSchedule(["a", "b", "c"], check_s, left_s=0.6 - check_s)
    assert [schedule.take_due(schedule.due_s) for _ in range(2)] == [["a"], ["b"]]
    assert schedule.due_s < 0.4


def test_a_read_that_stalls_every_member_leaves_each_only_once():
    retry = CallRetry(Balancer(["a", "b"]), GET, b"")
    assert retry.retry_delay_s("a", CallResult(STALLED), 0.0) == 0.0
    assert [retry.check_interval_s(endpoint, 1.0, None) for endpoint in "ab"] == [None, 1.0]
