"""Ordinary HTTP requests over HTTP/2: limits, flow control, resets and shutdown, on a TLS socket.

`tests/conformance/test_http2_live.py` compares the responses with etcd's.
Source: RFC 9113 section 8.
"""

import gc
import shutil
import subprocess
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from etcdpy.http import stream
from etcdpy.http.grpc.admission import ACTIVE_BYTES_MAX, STREAM_WINDOW, THROTTLED_WINDOW
from etcdpy.http.grpc.connection import Connection
from etcdpy.http.grpc.health import health_methods
from etcdpy.http.grpc.server import GrpcConfig, GrpcLimits
from etcdpy.http.http2 import frames
from etcdpy.http.messages.body_buffer import Body
from etcdpy.http.overload.large_requests import Claim, LargeRequests
from etcdpy.http.overload.limit_tracking import Limit, Limits
from etcdpy.http.tls.contexts import ServerTls
from etcdpy.http.tls.settings import TlsSettings
from etcdpy.server.router import Router
from tests.harness.deadlines import DEADLINE_S
from tests.harness.http2 import FORM, Http2Client, Reply
from tests.harness.process import wait_until
from tests.harness.secure import Files
from tests.http.server import ServerThread

GET = [(":method", "GET"), (":scheme", "https"), (":authority", "x"), (":path", "/version")]
WATCH = "/v2/keys/k?wait=true&stream=true"


@dataclass
class Setup:
    """A server and one client of it."""

    thread: ServerThread
    client: Http2Client

    @property
    def server(self) -> Router:
        assert self.thread.server is not None
        return self.thread.server

    def sender(self) -> Any:
        (connection,) = self.server._connections
        assert isinstance(connection, Connection)
        return connection._sender

    def put(self, value: bytes) -> Reply:
        return self.client.request(
            "PUT", "/v2/keys/k?noValueOnSuccess=true", b"value=" + value, FORM
        )

    def watch(self, *, is_reading: bool = True) -> Reply:
        reply = self.client.open("GET", WATCH)
        reply.is_reading = is_reading
        self.client.wait(lambda: reply.headers)
        return reply

    def check_idle(self) -> None:
        """Check that the connection still works, and that no request has left anything behind."""
        assert self.client.request("GET", "/version").status == 200
        sender = self.sender()
        # In the server's loop, so that the callback that closes the last stream has returned.
        wait_until(lambda: self.thread.call(lambda: not sender.calls), DEADLINE_S, "no open stream")
        assert (self.server.serving_count, sender.unread_bytes, sender.buffered_bytes) == (0, 0, 0)
        assert self.thread.backend.store_stats()["watchers"] == 0


Start = Callable[..., Setup]


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> Files:
    return Files.make(tmp_path_factory.mktemp("files"))


@pytest.fixture
def start(files: Files) -> Iterator[Start]:
    def make(streams_max: int = 100, **limits: Any) -> Setup:
        tls = ServerTls(TlsSettings(str(files.server.cert), str(files.server.key)), has_http2=True)
        grpc = GrpcConfig(health_methods(), GrpcLimits(streams_max=streams_max))
        thread = stack.enter_context(ServerThread(tls=tls, grpc=grpc, limits=Limits(**limits)))
        return Setup(thread, stack.enter_context(Http2Client(thread.port, files.context())))

    with ExitStack() as stack:
        yield make


def test_malformed_requests_reset_only_their_stream(start: Start) -> None:
    setup = start()
    for fields in (
        [*GET, ("x", "a\r\nauthorization: b")],
        [*GET, ("x", "a\0")],
        [*GET, ("transfer-encoding: chunked\r\nx", "a")],
        [*GET, ("X-Upper", "a")],
        [*GET, ("transfer-encoding", "chunked")],
        [*GET, ("connection", "close")],
        [*GET, ("upgrade", "websocket")],
        [*GET, (":path", "/health")],
        [*GET, (":protocol", "websocket")],
        [*GET, ("content-length", "5")],
        [*GET[:3], ("x", "a"), GET[3]],
        [*GET[:3], (":path", "/a HTTP/1.1")],
        [*GET[:3], (":path", "http://x/version")],
        [(":method", "GET /health"), *GET[1:]],
        GET[:3],
        GET[1:],
    ):
        reply = setup.client.finish(setup.client.open_raw(fields))
        assert (reply.reset, reply.headers) == (frames.PROTOCOL_ERROR, {}), fields
    setup.check_idle()


def test_invalid_requests_get_the_errors_of_http_1(start: Start) -> None:
    setup = start(head_bytes_max=1000)
    assert setup.client.request("GET", "/v2/keys/%zz").status == 400
    assert setup.client.request("GET", "/version", headers={"content-length": "x"}).status == 400
    assert setup.client.request("GET", "/version", headers={"x": "y" * 1000}).status == 431
    assert setup.server.reached[Limit.HEAD_BYTES] == 1
    setup.check_idle()


@pytest.mark.parametrize("declared", [6, 8])
def test_a_body_that_contradicts_its_length_is_not_stored(start: Start, declared: int) -> None:
    setup = start()
    headers = {**FORM, "content-length": str(declared)}
    reply = setup.client.request("PUT", "/v2/keys/k", b"value=1", headers)
    assert reply.reset == frames.PROTOCOL_ERROR
    assert setup.client.request("GET", "/v2/keys/k").status == 404
    setup.check_idle()


def test_a_cancelled_body_is_not_stored(start: Start) -> None:
    setup = start()
    for length in ({}, {"content-length": "9"}):
        reply = setup.client.open("PUT", "/v2/keys/k", FORM | length, is_last=False)
        setup.client.send(reply, b"value=1", is_last=False)
        setup.client.sync()
        setup.client.cancel(reply)
    setup.check_idle()
    assert setup.client.request("GET", "/v2/keys/k").status == 404


def test_a_body_without_a_length_ends_with_trailers(start: Start) -> None:
    setup = start()
    reply = setup.client.open("PUT", "/v2/keys/k", FORM, is_last=False)
    setup.client.send(reply, b"value=1", is_last=False)
    setup.client.h2.send_headers(reply.stream, [("x", "y")], end_stream=True)
    setup.client.flush()
    assert setup.client.finish(reply).json()["node"]["value"] == "1"


def test_a_body_that_looks_like_a_grpc_message_is_a_body(start: Start) -> None:
    client = start().client
    assert client.request("PUT", "/v2/raw/k", b"\0\0\0\0\x01v", FORM).status == 201
    assert client.request("GET", "/v2/keys/k").json()["node"]["value"] == "\0\0\0\0\x01v"


def test_bodies_larger_than_the_windows_pass_both_ways(start: Start) -> None:
    setup = start()
    value = b"v" * (STREAM_WINDOW + 1000)
    assert setup.put(value).status == 201
    assert setup.client.request("GET", "/v2/keys/k").json()["node"]["value"] == value.decode()
    setup.check_idle()


def test_a_body_over_the_limit_is_rejected_before_its_end(start: Start) -> None:
    setup = start(body_bytes_max=1000)
    reply = setup.client.open("PUT", "/v2/keys/k", FORM, is_last=False)
    setup.client.send(reply, b"value=" + b"v" * 1000, is_last=False)
    setup.client.wait(lambda: reply.reset is not None)
    assert (reply.status, reply.is_ended, reply.reset) == (400, True, frames.NO_ERROR)
    assert "too large" in reply.json()["cause"]
    assert setup.server.reached[Limit.BODY_BYTES] == 1
    setup.check_idle()


def test_a_body_that_no_handler_reads_is_stopped_by_flow_control(start: Start) -> None:
    setup = start()
    client = setup.client
    reply = client.open("GET", WATCH, is_last=False)
    sent_bytes = 0
    while size := client.h2.local_flow_control_window(reply.stream):
        client.send(reply, bytes(size), is_last=False)
        client.sync()
        sent_bytes += size
        assert sent_bytes <= 2 * STREAM_WINDOW
    client.cancel(reply)
    setup.check_idle()


def test_a_stalled_body_times_out(start: Start) -> None:
    setup = start(body_timeout_s=0.05)
    reply = setup.client.open("PUT", "/v2/keys/k", FORM, is_last=False)
    assert setup.client.finish(reply).reset == frames.CANCEL
    assert setup.server.reached[Limit.BODY_TIMEOUT] == 1
    setup.check_idle()


def test_a_slow_watcher_is_paused_and_misses_nothing(start: Start) -> None:
    setup = start()
    slow = setup.watch(is_reading=False)
    quick = setup.watch()
    values = [b"%d" % number * 30_000 for number in range(10)]
    for value in values:
        setup.put(value)
    setup.client.wait(lambda: quick.body.count(b"\n") == len(values))
    assert len(slow.body) == frames.WINDOW_DEFAULT
    assert setup.sender().buffered_bytes < stream.QUEUED_BYTES_MAX + 2 * 61_000  # of 570 kB
    slow.is_reading = True
    setup.client.h2.increment_flow_control_window(frames.WINDOW_DEFAULT, slow.stream)
    setup.client.flush()
    setup.client.wait(lambda: len(slow.body) == len(quick.body))
    assert [event["node"]["value"].encode() for event in slow.lines()] == values


def test_many_slow_watchers_share_a_limit_for_the_connection(start: Start) -> None:
    setup = start(streams_max=1000)
    setup.client.h2.update_settings({frames.INITIAL_WINDOW_SIZE: 0})
    watchers_count = 200
    event_bytes = 10_200
    for _ in range(watchers_count):
        setup.watch(is_reading=False)
    for _ in range(8):  # together 16 MB, of which the limit for each stream allows 14
        put = setup.client.open("PUT", "/v2/keys/k?noValueOnSuccess=true", FORM, is_last=False)
        setup.client.h2.increment_flow_control_window(1000, put.stream)
        setup.client.send(put, b"value=" + b"v" * 5000)  # an event has two values
        setup.client.finish(put)
    buffered_bytes = setup.sender().buffered_bytes
    assert (
        0
        < buffered_bytes - stream.CONNECTION_QUEUED_BYTES_MAX
        <= watchers_count * event_bytes * 1.1
    )


def test_a_burst_of_large_responses_waits_and_is_not_rejected(start: Start) -> None:
    setup = start(streams_max=1000)
    client = setup.client
    value = b"v" * 1_000_000
    setup.put(value)
    client.h2.update_settings({frames.INITIAL_WINDOW_SIZE: 0})
    replies = [client.open("GET", "/v2/keys/k") for _ in range(80)]
    replies.insert(-1, client.open("PUT", "/v2/keys/other", FORM, is_last=False))
    client.send(replies[-2], b"value=" + value)
    client.sync()
    assert 0 < setup.sender().buffered_bytes < ACTIVE_BYTES_MAX + 3 * len(value)
    client.cancel(replies.pop())  # it has not been dispatched
    for reply in replies[:-2]:
        client.cancel(reply)
    client.h2.update_settings({frames.INITIAL_WINDOW_SIZE: frames.WINDOW_DEFAULT})
    client.flush()
    for reply in replies[-2:]:
        assert len(client.finish(reply).json()["node"]["value"]) == len(value)
    setup.check_idle()


@pytest.mark.slow
def test_a_burst_of_large_bodies_waits_and_is_not_rejected(start: Start, tmp_path: Path) -> None:
    """h2load interleaves the frames of all bodies, so none is complete until nearly all are."""
    if shutil.which("h2load") is None:
        pytest.skip("needs h2load: apt-get install nghttp2-client")
    setup = start()
    (tmp_path / "body").write_bytes(b"value=1&ttl=" + b"0" * 1_000_000 + b"60")
    command = ["h2load", "-n100", "-m100", "-d", str(tmp_path / "body"), "-H", ":method: PUT"]
    command += ["-H", f"content-type: {FORM['content-type']}"]
    command += [f"https://127.0.0.1:{setup.thread.port}/v2/keys/k"]
    assert "100 2xx" in subprocess.check_output(command, text=True, timeout=4 * DEADLINE_S)


def test_the_initial_window_is_the_default_until_a_body_needs_more(start: Start) -> None:
    setup = start()
    settings = setup.client.h2.remote_settings
    for size in (100, 20_000, 60_000, 100_000):
        assert settings.initial_window_size == frames.WINDOW_DEFAULT
        assert setup.put(b"v" * size).status in (200, 201)
        setup.client.sync()
    assert settings.initial_window_size > 100_000


@pytest.mark.parametrize("window", [THROTTLED_WINDOW, frames.WINDOW_DEFAULT])
def test_a_request_does_not_depend_on_a_larger_initial_window(start: Start, window: int) -> None:
    """Java's HttpClient does not resume a request whose window a SETTINGS frame has enlarged."""
    setup = start()
    value = b"v" * 100_000
    client = setup.client
    sender = setup.sender()
    body = b"value=" + value
    setup.thread.call(lambda: sender.admission.set_window(sender, window))
    client.sync()
    setup.put(value)
    setup.check_idle()  # the window has grown, but a distant client does not know that yet
    headers = FORM | {"content-length": str(len(body))}
    reply = client.open("PUT", "/v2/keys/k", headers, is_last=False)
    client.send(reply, body[:window], is_last=False)
    for _ in range(3):
        client.sync()
    grown_bytes = client.h2.remote_settings.initial_window_size - window
    assert grown_bytes > 0
    assert client.h2.local_flow_control_window(reply.stream) - grown_bytes >= len(body) - window


@pytest.mark.interpreted
def test_complete_bodies_that_wait_for_memory_are_throttled_and_not_rejected(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("etcdpy.http.grpc.admission.CONNECTION_BYTES_MAX", 500_000)
    setup = start()
    body = b"value=" + b"v" * 60_000
    client = setup.client
    server = setup.server
    memory = server.large_requests = LargeRequests(server.loop, 400_000)
    other = Claim(memory, Body(0, lambda: None), "other", None)
    setup.thread.call(lambda: (other.hold(memory.serving.bytes_max), other.serve()))
    replies: list[Reply] = []
    while client.h2.remote_settings.initial_window_size > len(body):
        assert len(replies) * len(body) < 1_200_000
        replies.append(client.open("PUT", "/v2/keys/k", FORM, is_last=False))
        client.send(replies[-1], body)
        client.sync()
    assert len(replies) > 10
    setup.thread.call(other.release)
    assert {client.finish(reply).status for reply in replies} == {200, 201}
    setup.check_idle()
    assert client.h2.remote_settings.initial_window_size == frames.WINDOW_DEFAULT


def test_a_response_that_is_not_read_times_out(start: Start) -> None:
    setup = start(send_timeout_s=0.05)
    setup.put(b"v" * 100_000)
    reply = setup.client.open("GET", "/v2/keys/k")
    reply.is_reading = False
    assert setup.client.finish(reply).reset == frames.CANCEL
    assert not reply.is_ended
    assert setup.server.reached[Limit.SEND_TIMEOUT] == 1
    setup.check_idle()


def test_a_reset_ends_only_its_watch(start: Start) -> None:
    setup = start()
    cancelled = setup.watch()
    kept = setup.watch()
    setup.client.cancel(cancelled)
    setup.client.sync()
    assert setup.thread.backend.store_stats()["watchers"] == 1
    setup.put(b"1")
    setup.client.wait(kept.lines)
    assert not cancelled.body


def test_a_closed_connection_ends_its_watches(start: Start) -> None:
    setup = start()
    setup.watch()
    setup.client.socket.close()
    wait_until(lambda: not setup.server.serving_count, DEADLINE_S, "the watch has ended")
    wait_until(lambda: not setup.thread.backend.store_stats()["watchers"], DEADLINE_S, "unwatched")


def test_the_stream_limit_counts_http_requests(start: Start) -> None:
    setup = start(streams_max=2)
    setup.watch()
    setup.watch()
    block = setup.client.h2.encoder.encode(GET)  # h2 itself would not exceed the limit
    number = (101).to_bytes(4, "big")
    setup.client.socket.sendall(frames.headers(frames.END_STREAM, number, block))
    assert setup.client.socket.recv(100) == frames.reset(number, frames.REFUSED_STREAM)


def test_shutdown_waits_for_a_request_that_has_begun(start: Start, files: Files) -> None:
    """The client is curl, because h2 sends nothing after a GOAWAY."""
    setup = start()
    setup.client.socket.close()
    command = ["curl", "-sS", "--http2", "--cacert", str(files.authority.path), "-T-"]
    command += ["-H", f"content-type: {FORM['content-type']}", "-w", "%{http_version} %{http_code}"]
    command += [f"https://127.0.0.1:{setup.thread.port}/v2/keys/k"]
    with (
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as curl,
        ThreadPoolExecutor(1) as pool,
    ):
        wait_until(lambda: setup.server.serving_count == 1, DEADLINE_S, "the request has begun")
        stopping = pool.submit(setup.thread.stop, DEADLINE_S)
        wait_until(lambda: setup.server._is_stopping, DEADLINE_S, "the shutdown has begun")
        output, _ = curl.communicate(b"value=1", DEADLINE_S)
        stopping.result()
    assert b'"value":"1"' in output
    assert output.endswith(b"2 201")


def test_a_failing_handler_affects_only_its_request(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    setup = start()
    monkeypatch.setattr(setup.thread.backend.monitor, "render_metrics", lambda: 1 / 0)
    assert setup.client.request("GET", "/metrics").status == 500
    setup.check_idle()


def test_http_responses_do_not_count_as_grpc_traffic(start: Start) -> None:
    setup = start()
    setup.put(b"v" * 100_000)
    setup.client.request("GET", "/v2/keys/k")
    grpc = setup.server.grpc
    assert grpc is not None
    assert 0 < grpc.count_grpc_received_bytes() < 1000
    assert 0 <= grpc.count_grpc_sent_bytes() < 1000


def test_requests_leave_no_reference_cycles(start: Start) -> None:
    setup = start()

    def count_objects() -> int:
        names = ("HttpStream", "HttpCall", "_StreamBody")
        return sum(type(one).__name__ in names for one in gc.get_objects())

    gc.collect()
    before = count_objects()
    gc.disable()
    try:
        setup.put(b"1")
        setup.put(b"v" * 300_000)
        setup.client.request("GET", "/v2/keys/k")
        setup.client.request("GET", "/v2/keys/%zz")
        setup.client.request("GET", "/version", headers={"connection": "close"})
        setup.client.cancel(setup.watch())
        setup.client.cancel(setup.client.open("PUT", "/v2/keys/k", FORM, is_last=False))
        setup.check_idle()
        wait_until(lambda: count_objects() <= before, DEADLINE_S, "all requests are freed")
    finally:
        gc.enable()
