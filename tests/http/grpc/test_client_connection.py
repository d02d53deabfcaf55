"""Our client's HTTP/2 connection, tested in memory against the h2 package as the server."""

import random

import h2.config
import h2.connection
import h2.events
import h2.settings
import pytest

from etcdpy.http.grpc.client_call import ClientCall, Status
from etcdpy.http.grpc.client_connection import STREAM_WINDOW, ClientConnection
from etcdpy.http.http2 import frames

HEAD = [(":status", "200"), ("content-type", "application/grpc")]
OK = [("grpc-status", "0")]


def pack(message: bytes) -> bytes:
    return b"\0" + len(message).to_bytes(4, "big") + message


class Server:
    """An h2 server. `requests` holds the data received on each stream."""

    def __init__(self, *, is_reading: bool = True, size_max: int = 2**31 - 1) -> None:
        self.is_reading = is_reading
        config = h2.config.H2Configuration(client_side=False, header_encoding="utf-8")
        self.h2 = h2.connection.H2Connection(config)
        self.client = ClientConnection("x:1", is_tls=False, size_max=size_max)
        self.heads: dict[int, dict[str, str]] = {}
        self.requests: dict[int, bytearray] = {}
        self.ended: set[int] = set()
        self.was_reset: dict[int, int] = {}
        self.h2.initiate_connection()
        self.turn()

    def turn(self) -> None:
        """Exchange data in both directions until neither side has any left."""
        while True:
            from_client = self.client.take_output()
            from_server = self.h2.data_to_send()
            if not (from_client or from_server):
                return
            self.client.receive(from_server)
            for event in self.h2.receive_data(from_client):
                self._record(event)

    def _record(self, event: h2.events.Event) -> None:
        if isinstance(event, h2.events.RequestReceived):
            self.heads[event.stream_id] = {str(name): str(text) for name, text in event.headers}
            self.requests[event.stream_id] = bytearray()
        elif isinstance(event, h2.events.DataReceived):
            self.requests[event.stream_id] += event.data
            if self.is_reading and event.flow_controlled_length:
                self.h2.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
        elif isinstance(event, h2.events.StreamEnded):
            self.ended.add(event.stream_id)
        elif isinstance(event, h2.events.StreamReset):
            self.was_reset[event.stream_id] = int(event.error_code)

    def respond(self, stream: int, message: bytes) -> None:
        """Send a successful response."""
        self.h2.send_headers(stream, HEAD)
        data = pack(message)
        while data:
            room = min(self.h2.local_flow_control_window(stream), 16_384)
            if not room:
                self.turn()
                continue
            self.h2.send_data(stream, data[:room])
            data = data[room:]
        self.h2.send_headers(stream, OK, end_stream=True)
        self.turn()


def begin(server: Server, message: bytes = b"hi", timeout_s: float | None = None) -> ClientCall:
    call = server.client.begin("/a/b", [(b"token", b"t")], timeout_s)
    server.client.send(call, message, is_last=True)
    server.turn()
    return call


def test_a_request_has_the_format_that_a_server_expects() -> None:
    server = Server()
    call = begin(server, timeout_s=1.5)
    head = server.heads[1]
    assert (head[":path"], head["te"], head["token"]) == ("/a/b", "trailers", "t")
    assert head["grpc-timeout"] == "1500000u"
    assert server.requests[1] == pack(b"hi")
    assert server.ended == {1}
    server.respond(1, b"there")
    assert (server.client.next_message(call), call.status) == (b"there", Status(0))


@pytest.mark.slow
def test_large_messages_go_both_ways_through_windows() -> None:
    server = Server()
    message = random.Random(1).randbytes(2 * STREAM_WINDOW + 7)
    call = begin(server, message)
    assert server.requests[1] == pack(message)
    server.respond(1, message)
    assert server.client.next_message(call) == message


def test_nothing_is_sent_beyond_a_window() -> None:
    server = Server(is_reading=False)
    begin(server, b"x" * 100_000)
    assert len(server.requests[1]) == frames.WINDOW_DEFAULT
    server.h2.increment_flow_control_window(1_000_000)
    server.h2.update_settings({h2.settings.SettingCodes.INITIAL_WINDOW_SIZE: 1_000_000})
    server.turn()
    assert server.ended == {1}


def test_a_stream_that_is_not_read_gets_no_more_than_its_window() -> None:
    server = Server()
    call = server.client.begin("/a/b")
    server.turn()
    server.h2.send_headers(1, HEAD)
    sent_bytes = 0
    while room := min(server.h2.local_flow_control_window(1), 10_000):
        server.h2.send_data(1, pack(bytes(room - 5)) if room > 5 else bytes(room))
        sent_bytes += room
        server.turn()
    assert sent_bytes < 3 * STREAM_WINDOW
    while server.client.next_message(call) is not None:
        pass
    server.turn()
    assert server.h2.local_flow_control_window(1) > 0


@pytest.mark.parametrize(
    ("head", "status"),
    [
        ([(":status", "200"), ("grpc-status", "5"), ("grpc-message", "a%20%C3%A4")], (5, "a ä")),
        ([(":status", "503")], (14, "unexpected HTTP status code received from server: 503")),
        ([(":status", "404")], (12, "unexpected HTTP status code received from server: 404")),
    ],
)
def test_a_response_with_only_headers(head: list[tuple[str, str]], status: tuple[int, str]) -> None:
    server = Server()
    call = begin(server)
    server.h2.send_headers(1, head, end_stream=True)
    server.turn()
    assert call.status == Status(*status)


def test_resets_and_goaways_determine_whether_a_call_can_be_retried() -> None:
    server = Server()
    calls = [begin(server) for _ in range(4)]
    server.h2.reset_stream(1, frames.REFUSED_STREAM)
    server.h2.reset_stream(3, frames.INTERNAL_ERROR)
    server.h2.close_connection(last_stream_id=5)
    server.client.receive(server.h2.data_to_send())
    assert [call.is_unprocessed for call in calls] == [True, False, False, True]
    assert [call.status and call.status.code for call in calls] == [14, 13, None, 14]
    assert not server.client.can_begin
    server.client.fail_calls("gone")
    assert calls[2].status == Status(14, "gone")


def test_an_oversized_response_is_rejected_and_its_stream_closed() -> None:
    server = Server(size_max=1000)
    call = begin(server)
    server.h2.send_headers(1, HEAD)
    server.h2.send_data(1, pack(bytes(1001)))
    server.turn()
    assert call.status == Status(8, "grpc: received message larger than max (1001 vs. 1000)")
    assert server.was_reset == {1: frames.CANCEL}


def test_an_early_response_closes_the_stream_on_both_sides() -> None:
    server = Server()
    call = server.client.begin("/a/b")
    server.turn()
    server.h2.send_headers(1, [*HEAD, ("grpc-status", "3")], end_stream=True)
    server.turn()
    assert call.status == Status(3)
    assert server.was_reset == {1: frames.NO_ERROR}


def test_random_bytes_from_a_server_end_calls_with_a_status() -> None:
    rng = random.Random(7)
    for _ in range(500):
        client = ClientConnection("x", is_tls=False)
        call = client.begin("/a/b")
        for _ in range(20):
            kind = rng.randrange(11)
            flags = rng.choice([0, 1, 4, 5, 255])
            stream = rng.choice([NO_STREAM, FIRST])
            client.receive(frames.frame(kind, flags, stream, rng.randbytes(rng.randrange(9))))
        client.fail_calls("gone")
        assert call.status is not None


def test_calls_ended_by_a_goaway_are_reported() -> None:
    server = Server()
    _ = begin(server)
    second = begin(server)
    server.h2.close_connection(last_stream_id=1)
    assert server.client.receive(server.h2.data_to_send()) == [second]


def test_a_call_that_ends_just_before_a_protocol_error_is_reported() -> None:
    server = Server()
    calls = [begin(server), begin(server)]
    server.h2.send_headers(1, HEAD + OK, end_stream=True)
    assert server.client.receive(server.h2.data_to_send() + b"no frame at all") == calls


def test_a_load_balancers_error_page_is_not_parsed_as_a_message() -> None:
    server = Server()
    call = begin(server)
    server.h2.send_headers(1, [(":status", "502"), ("content-type", "text/html")])
    server.h2.send_data(1, b"<html>Bad Gateway</html>", end_stream=True)
    server.turn()
    assert call.status == Status(14, "unexpected HTTP status code received from server: 502")


NO_STREAM = frames.NO_STREAM
FIRST = b"\0\0\0\1"
