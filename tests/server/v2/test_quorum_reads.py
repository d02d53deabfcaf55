"""A read waits for the quorum unless it says `quorum=false`. The fake backend holds each wait."""

from itertools import count
from time import perf_counter

import pytest

from etcdpy.base.error_texts import RAFT_INTERNAL, UNAUTHORIZED
from etcdpy.base.errors import EtcdError
from tests.harness.auth_requests import basic
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until
from tests.harness.raw_http import connect, read_all, request
from tests.http.server import ServerThread
from tests.server.proxy.v2.serving import ProxyThread, url_of
from tests.server.v2.asking import ask, begin, error_of, finish

READS = [
    ("GET", "/v2/keys/d/a"),
    ("GET", "/v2/keys/d/%61"),
    ("GET", "/v2/keys/d?recursive=true"),
    ("GET", "/v2/raw/d/a"),
    ("GET", "/v2/raw/d/"),
    ("HEAD", "/v2/keys/d/a"),
    ("HEAD", "/v2/raw/d/a"),
]
JSON = {"Content-Type": "application/json"}


@pytest.fixture
def server():
    with ServerThread() as server:
        yield server
    assert server.errors == []


@pytest.fixture
def held(server, monkeypatch):
    """The reads that wait for the quorum."""
    readers = []
    monkeypatch.setattr(server.backend, "is_current", lambda: False)
    monkeypatch.setattr(server.backend, "linearize", readers.append)
    return readers


def begin_held(port, held, method, target):
    connection = begin(port, method, target)
    wait_until(lambda: held, DEADLINE_S, "the read waits")
    return connection


def time_out(server, held):
    error = EtcdError(RAFT_INTERNAL, b"etcdserver: request timed out")
    server.call(lambda: held.pop().set_exception(error))


@pytest.mark.parametrize(("method", "target"), READS)
def test_a_read_sees_what_is_applied_during_its_wait(server, held, method, target):
    connection = begin_held(server.port, held, method, target)
    index = ask(server.port, "PUT", "/v2/keys/d/a", "value=1").index
    server.call(lambda: held.pop().set_result(0))
    response = finish(connection)
    assert (response.status, response.index) == (200, index)
    assert server.backend.monitor.traffic.received[method] == 1


@pytest.mark.parametrize(("method", "target"), READS)
def test_a_read_with_quorum_false_does_not_wait(server, held, method, target):
    ask(server.port, "PUT", "/v2/keys/d/a", "value=1")
    server.backend.refusal = "it is cut off"
    separator = "&" if "?" in target else "?"
    assert ask(server.port, method, f"{target}{separator}quorum=false").status == 200
    assert held == []


def test_a_sole_voter_reads_without_a_wait(server, monkeypatch):
    readers = []
    monkeypatch.setattr(server.backend, "linearize", readers.append)
    assert ask(server.port, "GET", "/v2/keys/").status == 200
    assert readers == []


def test_a_read_is_authorized_after_its_wait(server, held):
    """A member that lags must not apply its old permissions to the values that it then receives."""
    connection = begin_held(server.port, held, "GET", "/v2/keys/secret")
    root = '{"user": "root", "password": "pw"}'
    assert ask(server.port, "PUT", "/v2/auth/users/root", root, JSON).status == 201
    assert ask(server.port, "PUT", "/v2/auth/enable").status == 200
    login = {"Authorization": basic("root:pw")}
    write = begin(server.port, "PUT", "/v2/keys/secret?value=1", headers=login)
    wait_until(lambda: len(held) == 2, DEADLINE_S, "the write waits, as it has a password")
    server.call(lambda: held.pop().set_result(0))
    assert finish(write).status == 201
    server.call(lambda: held.pop().set_result(0))
    assert error_of(finish(connection)) == (401, UNAUTHORIZED)


@pytest.mark.parametrize(("query", "method"), [("", "GET"), ("?quorum=true", "QGET")])
def test_only_the_error_of_a_plain_read_names_quorum_false(server, held, query, method):
    connection = begin_held(server.port, held, "GET", f"/v2/keys/a{query}")
    time_out(server, held)
    response = finish(connection)
    assert error_of(response) == (500, RAFT_INTERNAL)
    assert ("quorum=false" in response.json()["cause"]) == (not query)
    traffic = server.backend.monitor.traffic
    assert (traffic.received[method], traffic.failed[500, method]) == (1, 1)


@pytest.mark.parametrize(("method", "target"), READS)
@pytest.mark.parametrize("status", [200, 500])
def test_a_burst_of_released_reads_is_answered_in_turns(server, held, method, target, status):
    ask(server.port, "PUT", "/v2/keys/d/a", "value=1")
    connections = [begin(server.port, method, target) for _ in range(10)]
    wait_until(lambda: len(held) == len(connections), DEADLINE_S, "the reads wait")
    error = EtcdError(RAFT_INTERNAL, b"etcdserver: request timed out")

    def release():
        server.server.read_budget.clock = count(perf_counter() + 1).__next__  # each takes a second
        for reader in held:
            if status == 200:
                reader.set_result(0)
            else:
                reader.set_exception(error)
        return server.server.serving_count

    assert server.call(release) == len(connections) - 1
    assert [finish(connection).status for connection in connections] == [status] * len(connections)


def test_a_head_that_is_sent_away_gets_no_body(server):
    server.backend.refusal = "it is cut off"
    with connect(server.port) as sock:
        sock.sendall(request(b"HEAD", b"/v2/keys/a"))
        head, _, body = read_all(sock).partition(b"\r\n\r\n")
    assert head.startswith(b"HTTP/1.1 500 ")
    assert body == b""


def test_the_proxy_prefers_another_member_after_a_read_has_timed_out(server, held):
    with ServerThread() as other, ProxyThread([url_of(server.port), url_of(other.port)]) as proxy:
        connection = begin_held(proxy.port, held, "GET", "/v2/keys/")
        time_out(server, held)
        assert "quorum=false" in finish(connection).json()["cause"]
        assert ask(proxy.port, "GET", "/v2/keys/").status == 200
        assert len(proxy.call(proxy.members.available)) == 2


@pytest.mark.parametrize("api", ["keys", "raw"])
def test_the_proxy_moves_a_write_that_a_full_member_has_refused(server, api):
    server.backend.refusal = server.backend.writes.refusal = "its disk is full"
    with ServerThread() as other, ProxyThread([url_of(server.port), url_of(other.port)]) as proxy:
        body = "1" if api == "raw" else "value=1"
        assert ask(proxy.port, "POST", f"/v2/{api}/queue/", body).status == 201
        assert server.backend.monitor.traffic.failed[500, "POST"] == 1
        assert ask(server.port, "GET", "/v2/keys/queue?quorum=false").status == 404
        assert len(ask(other.port, "GET", "/v2/keys/queue").json()["node"]["nodes"]) == 1


def test_the_proxy_does_not_repeat_a_write_that_was_proposed_before_the_refusal(
    server, monkeypatch
):
    proposed = []
    monkeypatch.setattr(server.backend, "submit", lambda _, write, __: proposed.append(write))
    with ServerThread() as other, ProxyThread([url_of(server.port), url_of(other.port)]) as proxy:
        connection = begin_held(proxy.port, proposed, "POST", "/v2/keys/queue?value=1")
        server.backend.refusal = server.backend.writes.refusal = "its disk is full"
        time_out(server, proposed)
        assert error_of(finish(connection)) == (500, RAFT_INTERNAL)
        assert ask(other.port, "GET", "/v2/keys/queue").status == 404
