"""Forwarding a request from a client to the members, over real sockets."""

import contextlib
import socket
import struct
import threading
import time

import pytest

from etcdpy.server.proxy.v2.upstream import Timeouts
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until
from tests.harness.raw_http import Wire, ask, get_key, put_key
from tests.http.server import ServerThread
from tests.server.proxy.v2.serving import (
    ProxyThread,
    ScriptedMember,
    dead_url,
    read_head,
    url_of,
)

OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"
NO_ENDPOINTS_ERROR = b'{"message":"httpproxy: zero endpoints currently available"}'


class Recorder:
    """A handler for `ScriptedMember` that records each request head and responds to it."""

    def __init__(self, response: bytes = OK) -> None:
        self.heads: list[bytes] = []
        self._response = response

    def __call__(self, connection: socket.socket) -> None:
        while True:
            self.heads.append(read_head(connection))
            connection.sendall(self._response)


def test_hop_by_hop_request_headers_are_dropped_and_the_rest_forwarded() -> None:
    recorder = Recorder()
    request = (
        b"GET /v2/keys/a%2fb?x=1&y=a+b HTTP/1.1\r\nHost: who\r\nx-foo: 1\r\nTE: trailers\r\n"
        b"Connection: x-foo, close\r\nKeep-Alive: 1\r\nProxy-Authorization: secret\r\n"
        b"Upgrade: h2c\r\nAuthorization: Basic eDp5\r\nX-Forwarded-For: 1.2.3.4\r\n"
        b"X-Forwarded-For: 5.6.7.8\r\n\r\n"
    )
    with ScriptedMember(recorder) as member, ProxyThread([member.url]) as proxy:
        ask(proxy.port, request, is_last=False)
    assert recorder.heads == [
        b"GET /v2/keys/a%2fb?x=1&y=a+b HTTP/1.1\r\nHost: who\r\nx-foo: 1\r\n"
        b"Authorization: Basic eDp5\r\nX-Forwarded-For: 1.2.3.4, 5.6.7.8, 127.0.0.1\r\n\r\n"
    ]


def test_a_missing_host_header_is_set_to_the_members_address() -> None:
    recorder = Recorder()
    with ScriptedMember(recorder) as member, ProxyThread([member.url]) as proxy:
        ask(proxy.port, b"GET http://foo/v2/keys/u HTTP/1.0\r\n\r\n")
        host = member.url.removeprefix("http://").encode()
    assert recorder.heads[0].startswith(b"GET /v2/keys/u HTTP/1.1\r\nHost: " + host + b"\r\n")


def test_response_headers_are_sorted_and_hop_by_hop_ones_dropped() -> None:
    response = (
        b"HTTP/1.1 404 Nothing Here\r\nzeta: 1\r\nAlpha: 2\r\nalpha: 3\r\nConnection: x-hop\r\n"
        b"Keep-Alive: 3\r\nDate: then\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n"
    )
    with (
        ScriptedMember(Recorder(response)) as member,
        ProxyThread([member.url], cors=("http://a:1",)) as proxy,
    ):
        got = ask(proxy.port, b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
    assert got == (
        b"HTTP/1.1 404 Not Found\r\nAlpha: 2\r\nAlpha: 3\r\nDate: then\r\nZeta: 1\r\n"
        b"Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n"
    )


@pytest.mark.slow
def test_requests_share_a_connection_and_are_answered_in_order() -> None:
    with ServerThread() as server, ProxyThread([url_of(server.port)]) as proxy:
        for _ in range(3):
            assert put_key(proxy.port)[0] in (200, 201)
        request = b"GET /v2/keys/a HTTP/1.1\r\nHost: x\r\n\r\n"
        responses = ask(proxy.port, request * 2000)
        assert responses.count(b"HTTP/1.1 200 OK") == 2000
        assert proxy.members.upstream.open_count == 1
        assert proxy.errors == []


def test_many_pipelined_requests_that_the_proxy_answers_itself() -> None:
    with ProxyThread([]) as proxy:
        responses = ask(proxy.port, b"OPTIONS /a HTTP/1.1\r\nHost: x\r\n\r\n" * 3000)
        assert responses.count(b"HTTP/1.1 200 OK") == 3000
        assert proxy.errors == []


def test_members_are_tried_in_order_and_a_dead_one_is_skipped() -> None:
    dead = dead_url()
    with ServerThread() as server, ProxyThread([dead, url_of(server.port)]) as proxy:
        assert put_key(proxy.port)[0] == 201  # the dead member received nothing, so a retry is safe
        assert [e.url for e in proxy.members.available()] == [url_of(server.port)]
        assert get_key(proxy.port)[0] == 200
        status, body = get_key(proxy.port, "/v2/config/local/proxy")
        assert (status, body) == (200, b'{"endpoints":["%b"]}\n' % url_of(server.port).encode())
        assert proxy.members.stats.dropped["PUT", "failed_sending_request"] == 1


def test_without_members_the_response_has_etcds_error_message() -> None:
    with ProxyThread([dead_url()]) as proxy:
        tried = b'{"message":"httpproxy: unable to get response from 1 endpoint(s)"}'
        assert get_key(proxy.port) == (502, tried)
        assert get_key(proxy.port) == (503, NO_ENDPOINTS_ERROR)
        assert put_key(proxy.port) == (503, NO_ENDPOINTS_ERROR)


def test_a_write_that_a_member_may_have_seen_is_not_sent_to_another() -> None:
    asked = []

    def die(connection: socket.socket) -> None:
        asked.append(read_head(connection))

    with (
        ServerThread() as server,
        ScriptedMember(die) as dying,
        ProxyThread([dying.url, url_of(server.port)]) as proxy,
    ):
        status, _ = put_key(proxy.port)
        assert status == 502
        assert sum(head.startswith(b"PUT") for head in asked) == 1  # a probe may come too
        assert get_key(proxy.port)[0] == 404  # the write was not repeated


def test_a_read_that_a_member_did_not_answer_is_retried_on_another() -> None:
    def die(connection: socket.socket) -> None:
        read_head(connection)

    with (
        ServerThread() as server,
        ScriptedMember(die) as dying,
        ProxyThread([dying.url, url_of(server.port)]) as proxy,
    ):
        assert get_key(proxy.port)[0] == 404
        assert [e.url for e in proxy.members.available()] == [url_of(server.port)]


def test_a_pooled_connection_that_the_member_closed_does_not_mark_it_as_failed() -> None:
    def respond_once_then_die(connection: socket.socket) -> None:
        read_head(connection)
        connection.sendall(OK)
        read_head(connection)

    with ScriptedMember(respond_once_then_die) as member, ProxyThread([member.url]) as proxy:
        for _ in range(4):
            assert get_key(proxy.port) == (200, b"ok")
        assert len(proxy.members.available()) == 1


def test_a_truncated_response_aborts_the_client_connection_too() -> None:
    def break_off(connection: socket.socket) -> None:
        read_head(connection)
        connection.sendall(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n")

    with ScriptedMember(break_off) as member, ProxyThread([member.url]) as proxy:
        response = b""
        with contextlib.suppress(ConnectionResetError):
            response = ask(proxy.port, b"GET / HTTP/1.1\r\nHost: x\r\n\r\n", is_last=False)
        assert not response.endswith(b"0\r\n\r\n")


def test_a_client_disconnect_cancels_the_forwarded_request() -> None:
    forwarded = threading.Event()
    gone = threading.Event()

    def wait_for_the_end(connection: socket.socket) -> None:
        read_head(connection)
        forwarded.set()
        with contextlib.suppress(ConnectionError):
            connection.recv(1)
        gone.set()

    with ScriptedMember(wait_for_the_end) as member, ProxyThread([member.url]) as proxy:
        with socket.create_connection(("127.0.0.1", proxy.port), DEADLINE_S) as client:
            # Close with a reset: a normal close counts as a half-close and keeps the request open.
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            client.sendall(b"GET /v2/keys/a?wait=true HTTP/1.1\r\nHost: x\r\n\r\n")
            assert forwarded.wait(DEADLINE_S)
        assert gone.wait(DEADLINE_S)


def test_a_watch_receives_each_event_at_once_and_ends_with_its_client() -> None:
    with ServerThread() as server, ProxyThread([url_of(server.port)]) as proxy:
        with Wire(proxy.port) as watch:
            path = "/v2/keys/a?wait=true&stream=true"
            watch.send("GET", path, {}, None, is_last=False)
            assert watch.read_head().status == 200
            for number in range(3):
                put_key(proxy.port, b"value=%d" % number)
                assert b'"value":"%d"' % number in watch.read_chunk()
        wait_until(
            lambda: server.call(lambda: server.backend.tree.hub.count) == 0,
            DEADLINE_S,
            "the member's watcher is gone",
        )


def test_a_large_body_is_streamed_both_ways() -> None:
    size = 3 * 1024 * 1024
    with ServerThread() as server, ProxyThread([url_of(server.port)]) as proxy:
        body = b"value=" + b"x" * size
        assert put_key(proxy.port, body)[0] == 201
        status, got = get_key(proxy.port)
        assert status == 200
        assert got.count(b"x") >= size


def test_a_truncated_large_chunked_body_is_not_forwarded_as_complete() -> None:
    with ServerThread() as server, ProxyThread([url_of(server.port)]) as proxy:
        head = (
            b"PUT /v2/keys/a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n"
            b"Content-Type: application/x-www-form-urlencoded\r\n\r\n"
        )
        body = b"value=" + b"x" * (2 << 20)
        response = ask(proxy.port, head + b"%x\r\n%b\r\n" % (len(body), body))
        assert b" 50" in response.partition(b"\r\n")[0]
        assert get_key(proxy.port)[0] == 404


@pytest.mark.parametrize(
    ("rest", "message"),
    [
        (b"Content-Length: 10\r\n\r\nabc", b"unexpected EOF"),
        (b"Transfer-Encoding: chunked\r\n\r\nzz\r\n", b"invalid byte in chunk length"),
    ],
)
def test_an_unreadable_body_gets_etcds_error_message(rest: bytes, message: bytes) -> None:
    with ProxyThread([]) as proxy:
        response = ask(proxy.port, b"PUT /v2/keys/u HTTP/1.1\r\nHost: a\r\n" + rest)
    assert response.startswith(b"HTTP/1.1 500 Internal Server Error\r\n")
    assert b'{"message":"httpproxy: failed to read request body: %b"}' % message in response


def test_a_connection_with_an_unfinished_request_body_is_not_reused() -> None:
    """A member that responds early would read the next request as the rest of the body."""

    def respond_at_once(connection: socket.socket) -> None:
        read_head(connection)
        connection.sendall(OK)
        while connection.recv(65536):
            pass

    with ScriptedMember(respond_at_once) as member, ProxyThread([member.url]) as proxy:
        head = b"PUT /v2/keys/a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n"
        chunk = b"%x\r\n%b\r\n" % (1 << 20, b"x" * (1 << 20))
        with socket.create_connection(("127.0.0.1", proxy.port), DEADLINE_S) as client:
            client.sendall(head + chunk + chunk)
            wait_until(lambda: has_responded(proxy), DEADLINE_S, "the member has answered")
            client.sendall(chunk)
            assert client.recv(65536).startswith(b"HTTP/1.1 200 OK")
        assert get_key(proxy.port) == (200, b"ok")
        assert member.connections_count == 2


def has_responded(proxy: ProxyThread) -> bool:
    return proxy.call(lambda: any(c.has_responded for c in proxy.members.upstream._open))


def test_a_silent_member_times_out() -> None:
    def stay_silent(connection: socket.socket) -> None:
        read_head(connection)
        connection.recv(1)

    timeouts = Timeouts(dial_timeout_s=5.0, read_timeout_s=0.05)
    with (
        ScriptedMember(stay_silent) as member,
        ProxyThread([member.url], timeouts=timeouts) as proxy,
    ):
        began_s = time.monotonic()
        assert get_key(proxy.port)[0] == 502
        assert time.monotonic() - began_s >= 0.05


def test_a_readonly_proxy_forwards_only_get() -> None:
    with ServerThread() as server, ProxyThread([url_of(server.port)], proxy="readonly") as proxy:
        assert get_key(proxy.port)[0] == 404
        for method in (b"PUT", b"POST", b"DELETE", b"HEAD", b"OPTIONS", b"FOO"):
            response = ask(proxy.port, method + b" /v2/keys/a HTTP/1.1\r\nHost: x\r\n\r\n")
            head, _, body = response.partition(b"\r\n\r\n")
            assert head.startswith(b"HTTP/1.1 501 Not Implemented\r\nDate: ")
            assert b"Access-Control" not in head
            assert body == b""


@pytest.mark.parametrize("query", [b"hidden=true", b"recursive=true&%68idden=1"])
@pytest.mark.parametrize("mode", ["on", "readonly"])
def test_a_readonly_proxy_lists_no_hidden_keys(mode: str, query: bytes) -> None:
    with ServerThread() as server, ProxyThread([url_of(server.port)], proxy=mode) as proxy:
        ask(server.port, b"PUT /v2/keys/_unguessable?value=1 HTTP/1.1\r\nHost: x\r\n\r\n")
        response = ask(proxy.port, b"GET /v2/keys/?%b HTTP/1.1\r\nHost: x\r\n\r\n" % query)
        assert response.startswith(b"HTTP/1.1 200 ")
        assert (b"_unguessable" in response) == (mode == "on")


def test_requests_over_the_connection_limit_are_rejected_without_marking_a_member_failed() -> None:
    def stay_silent(connection: socket.socket) -> None:
        read_head(connection)
        connection.recv(1)

    with (
        ScriptedMember(stay_silent) as member,
        ProxyThread([member.url], connections_max=2) as proxy,
        socket.create_connection(("127.0.0.1", proxy.port)) as held,
    ):
        proxy.members.upstream.connections_max = 1
        held.sendall(b"GET /v2/keys/a HTTP/1.1\r\nHost: x\r\n\r\n")
        wait_until(lambda: member.connections_count == 1, DEADLINE_S, "the member is asked")
        assert get_key(proxy.port) == (503, b'{"message":"httpproxy: too many requests at once"}')
        assert len(proxy.members.available()) == 1


def test_the_proxy_serves_its_own_metrics() -> None:
    with ServerThread() as server, ProxyThread([url_of(server.port)]) as proxy:
        get_key(proxy.port)
        status, body = get_key(proxy.port, "/metrics")
        lines = body.decode().splitlines()
        assert status == 200
        assert 'etcd_proxy_requests_total{method="GET"} 1' in lines
        assert 'etcd_proxy_handled_total{method="GET",code="404"} 1' in lines
        assert "etcdpy_proxy_endpoints 1" in lines
        assert any(line.startswith("process_resident_memory_bytes ") for line in lines)


def test_an_unknown_method_is_counted_as_other() -> None:
    with ServerThread() as server, ProxyThread([url_of(server.port)]) as proxy:
        for method in (b"FOO", b"BAR", b"x" * 100_000):
            ask(proxy.port, method + b" /v2/keys/a HTTP/1.1\r\nHost: x\r\n\r\n")
        stats = proxy.members.stats
        assert dict(stats.incoming) == {"other": 3}
        assert dict(stats.handled) == {("other", 405): 3}
        assert list(stats.durations) == ["other"]
