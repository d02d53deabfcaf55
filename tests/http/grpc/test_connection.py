"""gRPC calls over HTTP/2, however their bytes are split and their windows change."""

import random

import h2.errors
import h2.events
import h2.settings
import pytest

from etcdpy.http.grpc.admission import CONCURRENT_MESSAGES_MAX, STREAM_WINDOW, UNREAD_BYTES_MAX
from etcdpy.http.grpc.reader import CONNECTION_WINDOW
from etcdpy.http.grpc.server import DEFAULT_GRPC_LIMITS, GrpcLimits
from etcdpy.http.http2 import frames
from tests.http.grpc.client import Client, Uploads
from tests.http.grpc.services import BROKEN, CHAT, ECHO, LARGE, LATE

MESSAGE_BYTES_MAX = DEFAULT_GRPC_LIMITS.message_bytes_max
INITIAL_WINDOW = h2.settings.SettingCodes.INITIAL_WINDOW_SIZE


def pack(message: bytes) -> bytes:
    return b"\0" + len(message).to_bytes(4, "big") + message


@pytest.mark.parametrize("step_bytes", [0, 1, 7, 10])
def test_calls_are_answered_however_bytes_arrive(step_bytes: int) -> None:
    client = Client(step_bytes=step_bytes)
    for count in range(4):
        client.echo(b"%d" % count * 20)
    late = client.ask(LATE, b"x")
    assert late not in client.ended
    client.services.late.calls[0].reply(b"y" * 5000)
    client.turn()
    assert client.messages(late) == [b"y" * 5000]
    assert client.server._sender.calls == {}


def test_responses_of_one_loop_iteration_are_sent_in_one_write() -> None:
    client = Client()
    client.echo()
    streams = [client.begin(ECHO) for _ in range(20)]
    for stream in streams:
        client.send(stream, b"x")
    written_before = client.wire.written_count
    client.turn()
    assert client.wire.written_count == written_before + 1
    for _ in streams:
        client.send(client.begin(LATE), b"x")
    client.turn()
    written_before = client.wire.written_count
    for call in client.services.late.calls:
        call.reply(b"x")
    client.turn()
    assert client.wire.written_count == written_before + 1


def test_a_large_message_goes_both_ways_through_small_windows() -> None:
    client = Client()
    message = random.Random(1).randbytes(1_500_000)
    client.echo(message)
    assert client.server._sender.buffered_bytes == client.server._sender.unread_bytes == 0


def test_sending_stops_at_the_window_and_resumes_when_it_opens() -> None:
    client = Client()
    client.is_reading = False
    stream = client.ask(LARGE, b"300000")
    small = client.ask(ECHO, b"x")
    got_bytes = len(client.data[stream])
    assert client.h2.inbound_flow_control_window == 0
    assert not client.ended & {stream, small}  # the connection's window is used up too
    client.h2.increment_flow_control_window(1_000_000)
    client.turn()
    assert small in client.ended
    assert got_bytes <= len(client.data[stream]) == frames.WINDOW_DEFAULT
    client.h2.update_settings({INITIAL_WINDOW: 1_000_000})
    client.turn()
    assert client.status(stream) == (0, "")


def test_a_window_can_become_negative() -> None:
    client = Client()
    client.is_reading = False
    client.h2.increment_flow_control_window(1_000_000)
    stream = client.ask(LARGE, b"100000")
    client.h2.update_settings({INITIAL_WINDOW: 1000})
    client.turn()
    client.h2.increment_flow_control_window(60_000, stream)  # the window is still negative
    client.turn()
    assert len(client.data[stream]) == frames.WINDOW_DEFAULT
    client.h2.increment_flow_control_window(100_000, stream)
    client.turn()
    assert client.status(stream) == (0, "")


def test_windows_are_reopened_for_the_bytes_received() -> None:
    client = Client()
    for _ in range(CONNECTION_WINDOW // MESSAGE_BYTES_MAX + 1):
        client.ask(LATE, b"x" * MESSAGE_BYTES_MAX)
    assert client.h2.outbound_flow_control_window > CONNECTION_WINDOW // 4


def test_a_stream_can_send_more_than_its_window_while_its_responses_are_read() -> None:
    client = Client()
    stream = client.begin(CHAT)
    for _ in range(STREAM_WINDOW // 1_000_000 + 2):
        client.send(stream, b"x" * 1_000_000, is_last=False)
        client.turn()
    client.h2.end_stream(stream)
    client.turn()
    assert client.status(stream) == (0, "")


def test_a_thousand_interleaved_streams() -> None:
    client = Client()
    streams = [client.begin(ECHO) for _ in range(1000)]
    data = pack(b"v" * 40)
    for begin, end in ((0, 3), (3, 20), (20, None)):
        for stream in streams:
            client.h2.send_data(stream, data[begin:end], end_stream=end is None)
        client.turn()
    assert [client.status(stream) for stream in streams] == [(0, "")] * 1000


def test_interleaved_large_uploads_may_exceed_the_window_of_the_connection() -> None:
    client = Client()
    count = 64
    size = 300_000
    assert count * size > client.h2.outbound_flow_control_window
    uploads = Uploads(client, ECHO, count, size)
    streams = list(uploads.left)
    uploads.run()
    assert [client.status(stream) for stream in streams] == [(0, "")] * count


def test_memory_for_incomplete_messages_is_limited() -> None:
    client = Client()
    data = pack(b"v" * MESSAGE_BYTES_MAX)[:-1]
    size_max = UNREAD_BYTES_MAX + MESSAGE_BYTES_MAX  # only by ignoring flow control, as here
    streams = [client.begin(ECHO) for _ in range(size_max // len(data) + 2)]
    client.turn()
    for stream in streams:
        for at in range(0, len(data), 16384):
            number = stream.to_bytes(4, "big")
            part = data[at : at + 16384]
            client.server.data_received(frames.frame(frames.DATA, 0, number, part))
    client.turn()
    assert client.status(streams[-2])[0] == client.status(streams[-1])[0] == 8
    assert len(client.ended) == 2
    assert client.server._sender.unread_bytes <= size_max
    client.echo()


def test_many_calls_are_spread_over_loop_iterations() -> None:
    client = Client()
    count = 5 * CONCURRENT_MESSAGES_MAX
    for _ in range(count):
        client.send(client.begin(LATE), b"x")
    client.send_out()
    for turn in range(1, 6):
        assert len(client.services.late.calls) == turn * CONCURRENT_MESSAGES_MAX
        client.loop.turn()
    assert not client.wire.is_held


def test_many_messages_of_a_stream_are_spread_over_loop_iterations() -> None:
    client = Client()
    stream = client.begin(CHAT)
    count = 5 * CONCURRENT_MESSAGES_MAX
    client.h2.send_data(stream, pack(b"x") * count, end_stream=True)
    client.send_out()
    assert len(client.services.chat.calls) == CONCURRENT_MESSAGES_MAX
    client.turn()
    assert client.messages(stream) == [b"x"] * count
    assert client.status(stream) == (0, "")
    assert client.server._sender.unread_bytes == 0


def test_continuation_padding_and_priority() -> None:
    client = Client()
    long = client.begin(ECHO, ("x", "y" * 20_000))
    prior = client.begin(ECHO, priority_weight=3, priority_depends_on=0, priority_exclusive=True)
    for stream in (long, prior):
        client.h2.send_data(stream, pack(b"m"), end_stream=True, pad_length=99)
        client.h2.prioritize(stream, weight=7)
        client.turn()
        assert client.status(stream) == (0, "")


@pytest.mark.parametrize("size", [0, 64, 1000, 4096, 65536])
def test_a_client_may_change_its_hpack_table(size: int) -> None:
    client = Client()
    client.echo()
    client.h2.update_settings({h2.settings.SettingCodes.HEADER_TABLE_SIZE: size})
    client.turn()
    for _ in range(3):
        client.echo()
        assert client.status(client.ask(ECHO, b"refuse me"))[0] == 9


def test_each_new_deadline_changes_the_hpack_table() -> None:
    client = Client()
    for count in range(300):
        client.echo(b"x", ("grpc-timeout", f"{4_999_000 + count}u"))


@pytest.mark.parametrize("is_whole", [True, False])
def test_a_deadline_ends_a_call_that_waits(is_whole: bool) -> None:
    client = Client()
    stream = client.begin(LATE, ("grpc-timeout", "500m"))
    if is_whole:
        client.send(stream, b"x")
    client.turn()
    client.loop.pass_time(0.4)
    client.turn()
    assert stream not in client.ended
    client.loop.pass_time(0.3)
    client.turn()
    assert client.status(stream) == (4, "context deadline exceeded")
    # The handler must be notified that the call has ended.
    assert client.services.late.cancelled_count == is_whole


def test_a_call_without_any_time_left_fails_at_once() -> None:
    client = Client()
    assert client.status(client.ask(LATE, b"x", ("grpc-timeout", "0S")))[0] == 4


def test_a_stream_lasts_until_it_is_reset() -> None:
    client = Client()
    stream = client.begin(CHAT)
    for count in range(200):
        client.send(stream, b"%d" % count, is_last=False)
        client.turn()
    assert client.messages(stream) == [b"%d" % count for count in range(200)]
    client.h2.reset_stream(stream, h2.errors.ErrorCodes.CANCEL)
    client.turn()
    client.echo()
    assert client.services.chat.cancelled_count == 1
    assert client.server._sender.calls == {}


def test_a_disconnect_cancels_the_clients_calls() -> None:
    client = Client()
    client.ask(LATE, b"x")
    client.begin(LATE)
    client.send(client.begin(CHAT), b"x", is_last=False)
    client.turn()
    client.server.connection_lost(None)
    assert client.services.late.cancelled_count == client.services.chat.cancelled_count == 1
    client.services.late.calls[0].reply(b"nobody")
    client.loop.turn()
    assert client.port.connections == set()


def test_a_second_message_of_a_unary_call_is_ignored() -> None:
    client = Client()
    stream = client.begin(LATE)
    client.send(stream, b"a", is_last=False)
    client.send(stream, b"b")
    client.turn()
    assert client.services.late.messages == [b"a"]
    client.services.late.calls[0].reply(b"c")
    client.turn()
    assert client.messages(stream) == [b"c"]


@pytest.mark.parametrize(("data", "text"), [(b"", "EOF"), (b"\0\0\0\0\5ab", "unexpected EOF")])
def test_a_call_without_a_whole_message_fails(data: bytes, text: str) -> None:
    client = Client()
    stream = client.begin(ECHO)
    client.h2.send_data(stream, data, end_stream=True)
    client.turn()
    assert client.status(stream) == (2, text)
    stream = client.begin(ECHO, end_stream=True)
    client.turn()
    assert client.status(stream) == (2, "EOF")


def test_an_oversized_message_is_rejected_before_it_arrives() -> None:
    client = Client()
    stream = client.begin(ECHO)
    client.h2.send_data(stream, b"\0" + (MESSAGE_BYTES_MAX + 8).to_bytes(4, "big") + b"x" * 100)
    client.turn()
    text = "grpc: received message larger than max (2097160 vs. 2097152)"
    assert client.status(stream) == (8, text)
    assert client.was_reset[stream] == 0
    client.echo(b"x" * MESSAGE_BYTES_MAX)


def test_a_handler_bug_fails_only_its_call(caplog: pytest.LogCaptureFixture) -> None:
    client = Client()
    assert client.status(client.ask(BROKEN, b"")) == (13, "internal error")
    stream = client.ask(BROKEN, b"size")
    assert client.was_reset[stream] == frames.INTERNAL_ERROR
    errors = [record for record in caplog.records if "took too long" not in record.getMessage()]
    assert [record.exc_info is not None for record in errors] == [True, True]
    client.echo()


def test_calls_over_the_stream_limit_are_refused_and_can_be_retried() -> None:
    client = Client(limits=GrpcLimits(streams_max=10))
    client.h2.remote_settings[h2.settings.SettingCodes.MAX_CONCURRENT_STREAMS] = 100
    client.h2.remote_settings.acknowledge()  # otherwise h2 would not exceed the limit
    streams = [client.ask(LATE, b"x") for _ in range(11)]
    assert client.was_reset == {streams[-1]: frames.REFUSED_STREAM}
    client.services.late.calls[0].reply(b"")
    client.turn()
    client.echo()


def test_a_half_closed_client_gets_its_responses() -> None:
    client = Client()
    late = client.ask(LATE, b"x")
    chat = client.begin(CHAT)
    client.turn()
    assert client.server.eof_received()
    client.turn()
    assert not client.wire.is_closed
    client.services.late.calls[0].reply(b"y")
    client.turn()
    assert client.messages(late) == [b"y"]
    assert client.wire.is_closed  # even though the stream is still open
    assert chat not in client.ended


def test_a_half_closed_client_gets_responses_to_its_queued_calls() -> None:
    client = Client()
    streams = [client.begin(ECHO) for _ in range(3 * CONCURRENT_MESSAGES_MAX)]
    for stream in streams:
        client.send(stream, b"x")
    client.send_out()
    assert client.server.eof_received()
    client.turn()
    assert [client.status(stream) for stream in streams] == [(0, "")] * len(streams)
    assert client.wire.is_closed


def test_a_pending_response_is_flushed_when_the_client_half_closes() -> None:
    client = Client()
    client.send(client.begin(ECHO), b"last words")
    client.send_out()
    assert not client.server.eof_received()
    assert b"last words" in client.wire.read()


def test_a_half_closed_connection_without_pending_responses_is_closed() -> None:
    client = Client()
    client.echo()
    client.begin(CHAT)
    client.turn()
    assert not client.server.eof_received()


def test_pings_are_answered() -> None:
    client = Client()
    client.h2.ping(b"12345678")
    client.turn()
    assert any(isinstance(event, h2.events.PingAckReceived) for event in client.events)
