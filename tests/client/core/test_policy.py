"""The client core's decisions, on virtual time."""

import random

import pytest

from etcdpy.base.go.grpc_codes import Code
from etcdpy.client.core.balancer import (
    BACKOFF_MAX_S,
    DIAL_STAGGER_S,
    HEALTH_CHECK_AFTER_S,
    Balancer,
    DialSchedule,
)
from etcdpy.client.core.credentials import LOGINS_MAX, Credentials
from etcdpy.client.core.leases import LeaseTimer
from etcdpy.client.core.retry import ATTEMPTS_MAX, NO_LEADER, NO_LEADER_TIMEOUT_S, CallRetry
from etcdpy.client.core.watches import Watches
from etcdpy.http.grpc.client_call import CallResult, Status
from etcdpy.http.grpc.client_connection import ClientConnection
from etcdpy.http.grpc.keepalive import Keepalive, KeepaliveParams
from etcdpy.http.http2 import frames
from etcdpy.pb import rpc_pb2
from tests.client.core.servers import GET, PUT

LOST = Status(Code.UNAVAILABLE, "error reading from server: EOF")
INVALID_TOKEN = Status(Code.UNAUTHENTICATED, "etcdserver: invalid auth token")


def attempts_count(retry, response):
    count = 1
    while retry.retry_delay_s("a", response, 0.0) is not None:
        count += 1
    return count


def response(revision, *event_revisions, watch_id=1, **fields):
    message = rpc_pb2.WatchResponse(watch_id=watch_id, **fields)
    message.header.revision = revision
    for one in event_revisions:
        message.events.add().kv.mod_revision = one
    return message.SerializeToString()


def start_revision(watches):
    (request,) = watches.resume()
    return rpc_pb2.WatchRequest.FromString(request).create_request.start_revision


def watching(revision, credentials=None):
    watches = Watches(credentials or Credentials())
    watches.add(b"\x0a\x01k", revision)
    return watches


def test_the_next_dial_waits_briefly_for_a_hanging_endpoint_but_not_a_refusing_one():
    schedule = DialSchedule(["hangs", "refuses", "works"], 0.0)
    assert (schedule.take_due(0.0), schedule.due_s) == (["hangs"], DIAL_STAGGER_S)
    assert schedule.take_due(DIAL_STAGGER_S) == ["refuses"]
    schedule.on_failure("refuses", DIAL_STAGGER_S)
    assert schedule.take_due(DIAL_STAGGER_S) == ["works"]
    assert not schedule.have_all_failed


def test_a_refusing_endpoint_is_redialled_with_limited_pauses():
    schedule = DialSchedule(["a"], 0.0)
    times_s = []
    for _ in range(20):
        times_s.append(schedule.due_s)
        assert schedule.take_due(times_s[-1]) == ["a"]
        schedule.on_failure("a", times_s[-1])
    assert times_s[1] < 0.1
    assert times_s[-1] - times_s[-2] == pytest.approx(BACKOFF_MAX_S)


def test_only_an_idle_endpoint_with_an_alternative_is_checked():
    assert not Balancer(["a", "a"]).needs_check(0.0)
    balancer = Balancer(["a", "b"])
    assert balancer.needs_check(0.0)
    balancer.select("b", 0.0)
    balancer.fail_over("a")  # a late failure elsewhere
    assert (balancer.current, balancer.needs_check(HEALTH_CHECK_AFTER_S)) == ("b", False)
    assert balancer.needs_check(HEALTH_CHECK_AFTER_S + 0.1)


@pytest.mark.parametrize(
    ("path", "result", "count"),
    [
        (GET, CallResult(LOST), ATTEMPTS_MAX),
        (PUT, CallResult(LOST), 1),
        (PUT, CallResult(INVALID_TOKEN), LOGINS_MAX + 1),
        (GET, CallResult(Status(Code.UNAVAILABLE, "etcdserver: rpc not supported for learner")), 1),
    ],
)
def test_the_attempts_at_a_single_endpoint_are_limited(path, result, count):
    retry = CallRetry(Balancer(["a"]), path, b"", Credentials(b"user", b"password"))
    assert attempts_count(retry, result) == count


def test_a_given_token_is_never_replaced():
    credentials = Credentials(b"user", b"password", b"jwt")
    retry = CallRetry(Balancer(["a"]), GET, b"", credentials)
    assert attempts_count(retry, CallResult(INVALID_TOKEN)) == 1
    assert (credentials.metadata, credentials.needs_login) == (((b"token", b"jwt"),), False)


@pytest.mark.parametrize("seed", range(20))
def test_a_watch_has_no_gap_or_duplicate_across_members_that_lag(seed):
    rng = random.Random(seed)
    changes = sorted(rng.sample(range(11, 200), 60))
    watches = watching(0)
    seen = []
    watches.on_response(response(10, created=True))
    while len(seen) < len(changes):
        start = start_revision(watches)
        revision = rng.randrange(1, 220)
        watches.on_response(response(revision, created=True))
        pending = [one for one in changes if start <= one <= revision]
        while rng.random() < 0.7:  # then the stream is lost
            batch = pending[:3]
            pending = pending[3:]
            watches.on_response(response(revision, *batch))  # without events: progress
            seen += batch
    assert seen == changes


@pytest.mark.parametrize("error", ["invalid auth token", "permission denied"])
def test_a_resumed_watch_logs_in_again_a_limited_number_of_times(error):
    watches = watching(5, credentials := Credentials(b"user", b"password"))
    credentials.on_login(CallResult(Status(Code.OK), b"\x12\x01t"))
    watches.on_response(response(9, created=True))
    rejection = response(9, watch_id=-1, canceled=True, cancel_reason=f"desc = etcdserver: {error}")
    delivered = [watches.on_response(rejection) for _ in range(LOGINS_MAX + 1)]
    assert delivered == [False] * LOGINS_MAX + [True]
    assert (credentials.needs_login, start_revision(watches)) == (True, 5)


def test_a_watch_ends_without_a_leader_but_outlasts_an_election():
    def continues(watches, endpoint, now_s, needs_leader=True):
        return watches.retry_delay_s(endpoint, NO_LEADER, now_s, needs_leader=needs_leader)

    new = watching(0)
    assert [bool(continues(new, endpoint, 0.0)) for endpoint in "aba"] == [True, True, False]
    running = watching(0)
    running.on_response(response(1, created=True))
    assert all(continues(running, "a", now_s) for now_s in (0.0, NO_LEADER_TIMEOUT_S - 0.1))
    assert continues(running, "a", 1000.0, needs_leader=False)
    assert not continues(running, "a", NO_LEADER_TIMEOUT_S)


@pytest.mark.parametrize("ttl_s", [2, 10, 60])
def test_a_lease_leaves_time_for_a_second_endpoint(ttl_s):
    timer = LeaseTimer(100.0, ttl_s)
    assert timer.renew_s + timer.response_timeout_s < timer.expires_s == 100.0 + ttl_s


def test_pings_are_sent_only_during_calls_and_need_a_response():
    connection = ClientConnection("a", is_tls=False)
    keepalive = Keepalive(KeepaliveParams.from_flags(2.0, 6.0), 0.0)
    connection.take_output()
    assert (keepalive.poll(connection, 10.0), connection.take_output()) == (True, b"")
    connection.begin(GET)
    connection.take_output()
    assert (keepalive.poll(connection, 19.9), connection.take_output()) == (True, b"")
    assert (keepalive.poll(connection, 20.0), connection.take_output()[3]) == (True, frames.PING)
    keepalive.on_data(21.0)
    assert [keepalive.poll(connection, at_s) for at_s in (31.0, 36.9, 37.0)] == [True, True, False]


def test_pings_slow_down_when_the_server_objects():
    connection = ClientConnection("a", is_tls=False)
    pings = KeepaliveParams(10.0, 6.0)
    assert pings.after(connection) == pings
    connection.receive(frames.goaway(frames.NO_STREAM, frames.ENHANCE_YOUR_CALM, "too_many_pings"))
    assert pings.after(connection) == KeepaliveParams(20.0, 6.0)
