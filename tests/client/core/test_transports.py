"""Both transports fail over and retry in the same way."""

import asyncio
from contextlib import closing

import pytest

from etcdpy.base.go.grpc_codes import Code
from etcdpy.client.core import balancer
from etcdpy.client.core.aio import AsyncChannel
from etcdpy.client.core.blocking import BlockingChannel
from etcdpy.client.core.credentials import Credentials
from etcdpy.client.core.options import ChannelOptions
from etcdpy.http.grpc.keepalive import PING_FAILED, KeepaliveParams
from etcdpy.pb.requests import RangeRequest
from tests.client.core.servers import GET, PUT, Scripted, silent_address
from tests.harness.deadlines import DEADLINE_S

NO_LEADER = (Code.UNAVAILABLE, "etcdserver: no leader")
TIMED_OUT = (Code.UNAVAILABLE, "etcdserver: request timed out")
STARTING = (Code.FAILED_PRECONDITION, "etcdserver: not capable")  # the codes of etcd 3.6
LEARNER = (Code.FAILED_PRECONDITION, "etcdserver: rpc not supported for learner")


class OnLoop:
    """An AsyncChannel that is called like a blocking one."""

    def __init__(self, endpoints, options):
        self._runner = asyncio.Runner()
        self._channel = AsyncChannel(endpoints, None, options)

    def call(self, path, message, timeout_s):
        return self._runner.run(self._channel.call(path, message, timeout_s=timeout_s))

    def close(self):
        self._runner.run(self._channel.close())
        self._runner.close()


def blocking(endpoints, options):
    return BlockingChannel(endpoints, None, options, Credentials(), has_tls=False)


@pytest.fixture(params=[blocking, OnLoop])
def connect(request):
    return lambda *endpoints, **options: closing(
        request.param(endpoints, ChannelOptions(**options))
    )


@pytest.fixture
def good():
    with Scripted(response=b"good") as server:
        yield server


@pytest.fixture
def in_order(monkeypatch):
    """Keep a busy machine from letting the second endpoint overtake the first."""
    monkeypatch.setattr(balancer, "DIAL_STAGGER_S", DEADLINE_S)


def test_the_first_write_skips_an_endpoint_that_hangs(connect, good):
    with silent_address() as silent, connect(silent, good.address) as channel:
        assert channel.call(PUT, b"", timeout_s=DEADLINE_S).message == b"good"


def test_a_write_skips_an_endpoint_that_began_to_hang_while_idle(connect, good, monkeypatch):
    with Scripted(response=b"first") as first, connect(first.address, good.address) as channel:
        monkeypatch.setattr(balancer, "DIAL_STAGGER_S", DEADLINE_S)
        assert channel.call(PUT, b"", timeout_s=DEADLINE_S).message == b"first"
        monkeypatch.setattr(balancer, "DIAL_STAGGER_S", 0.05)
        monkeypatch.setattr(balancer, "HEALTH_CHECK_AFTER_S", 0.0)
        with first.hanging():
            assert channel.call(PUT, b"", timeout_s=DEADLINE_S).message == b"good"
        assert len(first.heads) == 1


@pytest.mark.usefixtures("in_order")
@pytest.mark.parametrize(
    ("path", "error", "is_retried"),
    [
        (PUT, STARTING, True),
        (PUT, NO_LEADER, True),
        (PUT, LEARNER, True),
        (PUT, TIMED_OUT, False),
        (GET, TIMED_OUT, True),
    ],
)
def test_only_what_is_safe_is_retried_elsewhere(connect, good, path, error, is_retried):
    with Scripted(error) as bad, connect(bad.address, good.address) as channel:
        response = channel.call(path, b"", timeout_s=DEADLINE_S)
        assert response.status == ((Code.OK, "") if is_retried else error)
        assert (len(bad.heads), len(good.heads)) == (1, is_retried)
        assert channel.call(PUT, b"", timeout_s=DEADLINE_S).message == b"good"


@pytest.mark.usefixtures("in_order")
def test_a_write_waits_for_an_election_once_no_endpoint_has_a_leader(connect):
    with Scripted(NO_LEADER) as one, Scripted(NO_LEADER) as two:
        with connect(one.address, two.address) as channel:
            assert channel.call(PUT, b"", timeout_s=DEADLINE_S).status.is_ok
        assert [head.requires_leader for head in one.heads + two.heads] == [True, False, True]


@pytest.mark.usefixtures("in_order")
def test_a_serializable_read_stays_with_a_member_without_a_leader(connect, good):
    request = RangeRequest(b"k")
    request.serializable = True
    with Scripted(NO_LEADER) as alone, connect(alone.address, good.address) as channel:
        assert channel.call(GET, request.encode(), timeout_s=DEADLINE_S).status.is_ok
        assert ([head.requires_leader for head in alone.heads], good.heads) == ([True, False], [])


def test_a_missing_ping_response_ends_a_large_write_without_a_retry(connect, good):
    with connect(good.address, keepalive=KeepaliveParams(0.05, 0.5)) as channel:
        assert channel.call(GET, b"", timeout_s=DEADLINE_S).status.is_ok
        with good.hanging():
            response = channel.call(PUT, bytes(1_000_000), timeout_s=DEADLINE_S)
    assert response.status == (Code.UNAVAILABLE, PING_FAILED)
