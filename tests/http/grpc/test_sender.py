"""Backpressure from slow readers, and fair scheduling of concurrent responses."""

import h2.events
import pytest

from etcdpy.http.grpc.reader import BUFFERED_BYTES_MAX
from etcdpy.http.http2 import frames
from etcdpy.http.overload.limit_tracking import Limit
from tests.http.grpc.client import FULL_BYTES, Client
from tests.http.grpc.flooding import MB, open_windows
from tests.http.grpc.services import CHAT, ECHO, LARGE, LATE


@pytest.mark.slow
def test_a_large_response_is_generated_only_as_the_client_reads() -> None:
    client = Client()
    open_windows(client)
    stream = client.begin(LARGE)
    client.send(stream, b"50000000")
    client.send_out()
    client.loop.turn()
    client.loop.turn()
    assert len(client.wire.data) < FULL_BYTES + 2**20
    assert client.services.large.made_bytes < FULL_BYTES + 2**20
    assert client.wire.is_held  # nothing more is generated either
    for _ in range(100):
        client.loop.turn()
    assert client.services.large.made_bytes < FULL_BYTES + 2**20
    client.turn()
    assert client.status(stream) == (0, "")
    assert len(client.messages(stream)[0]) == 50 * MB


def test_requests_behind_a_slow_reader_wait_and_are_answered() -> None:
    client = Client()
    open_windows(client)
    client.echo()
    large = client.begin(LARGE)
    client.send(large, b"5000000")
    small = client.begin(ECHO)
    client.send(small, b"x")
    client.send_out()
    client.loop.turn()
    assert client.wire.is_held
    late = client.begin(LATE)
    client.send(late, b"x")
    client.send_out()
    client.loop.turn()
    assert client.services.late.calls == []
    client.turn()
    assert len(client.services.late.calls) == 1
    assert client.status(large) == client.status(small) == (0, "")


def test_an_event_overtakes_a_large_response() -> None:
    client = Client()
    open_windows(client)
    chat = client.begin(CHAT)
    other = client.begin(LARGE)
    large = client.begin(LARGE)
    client.send(chat, b"first", is_last=False)
    client.turn()
    for stream in (other, large):
        client.send(stream, b"20000000")
    client.send_out()
    client.loop.turn()
    assert client.wire.is_held
    call = client.services.chat.calls[0]
    read_bytes = 0
    for count in range(10):
        call.send(b"event %d" % count)
        while call.waiting_bytes:
            data = client.wire.read()
            read_bytes += len(data)
            client.h2.receive_data(data)
            client.loop.turn()
    assert read_bytes < 10 * (FULL_BYTES + 2**18)
    assert client.services.chat.resumed_count > 0


def test_large_responses_alternate_frame_by_frame() -> None:
    client = Client()
    open_windows(client)
    streams = [client.begin(LARGE) for _ in range(3)]
    for stream in streams:
        client.send(stream, b"1000000")
    client.turn()
    order = [
        event.stream_id for event in client.events if isinstance(event, h2.events.DataReceived)
    ]
    assert max(order[:30].count(stream) for stream in streams) <= 11


def test_a_paused_handler_resumes_when_its_client_catches_up() -> None:
    client = Client()
    client.is_reading = False
    chat = client.begin(CHAT)
    client.send(chat, b"x" * 60_000, is_last=False)
    client.turn()
    call = client.services.chat.calls[0]
    client.send(chat, b"y" * 60_000, is_last=False)
    client.turn()
    assert call.waiting_bytes > 0
    resumed_before = client.services.chat.resumed_count
    client.send(chat, b"z", is_last=False)  # not read while earlier responses wait
    client.turn()
    assert len(client.services.chat.messages) == 2
    client.h2.increment_flow_control_window(MB)
    client.h2.increment_flow_control_window(MB, chat)
    client.turn()
    assert client.services.chat.resumed_count == resumed_before + 1
    assert call.waiting_bytes == 0
    assert [len(message) for message in client.messages(chat)] == [60_000, 60_000, 1]


def test_a_stream_with_unread_responses_cannot_send_indefinitely() -> None:
    client = Client()
    client.is_reading = False
    chat = client.begin(CHAT)
    client.send(chat, b"x" * 100_000, is_last=False)
    client.turn()
    data = b"\0\0\0\x40\0" + bytes(16_379)
    number = chat.to_bytes(4, "big")
    while chat not in client.was_reset:
        client.raw(frames.frame(frames.DATA, 0, number, data))
    assert client.was_reset[chat] == frames.FLOW_CONTROL_ERROR
    assert len(client.services.chat.messages) == 1
    client.h2.increment_flow_control_window(MB)
    client.echo()


def test_a_client_that_leaves_many_streams_unread_can_open_no_more() -> None:
    client = Client()
    client.is_reading = False
    for _ in range(BUFFERED_BYTES_MAX // 2_000_000 + 1):
        client.send(client.begin(CHAT), b"x", is_last=False)
    client.turn()
    for call in client.services.chat.calls:
        call.send(b"x" * 2_000_000)
    client.ask(LATE, b"x")
    assert client.services.late.calls  # unary calls have their own budget
    stream = client.ask(CHAT, b"x")
    assert client.was_reset == {stream: frames.REFUSED_STREAM}
    client.server.connection_lost(None)
    assert client.server._sender.buffered_bytes == 0


def test_a_client_that_never_reads_is_disconnected() -> None:
    client = Client()
    open_windows(client)
    client.send(client.begin(LARGE), b"5000000")
    client.send_out()
    client.loop.turn()
    send_timeout_s = client.port.limits.send_timeout_s
    assert send_timeout_s is not None
    client.loop.pass_time(send_timeout_s + 1)
    assert client.wire.is_aborted
    assert client.port.reached == {Limit.SEND_TIMEOUT: 1}


def test_a_deadline_in_the_middle_of_a_response_ends_its_stream() -> None:
    client = Client()
    client.is_reading = False
    stream = client.begin(LARGE, ("grpc-timeout", "1S"))
    client.send(stream, b"5000000")
    client.turn()
    client.loop.pass_time(1.2)
    client.turn()
    assert client.was_reset == {stream: frames.CANCEL}
