"""Bursts from a well-behaved client are delayed by flow control and queuing, never rejected.

`tests/integration/limits/test_bursts.py` has the same cases at full size, with real clients.
"""

import h2.events
import pytest

from etcdpy.http.grpc import admission
from etcdpy.http.grpc.admission import ACTIVE_BYTES_MAX, CALL_BYTES, STREAM_WINDOW
from etcdpy.http.grpc.connection import READ_BYTES_MAX
from etcdpy.http.grpc.server import GrpcLimits
from etcdpy.http.http2 import frames
from etcdpy.http.http2.frames import NO_STREAM, frame
from etcdpy.http.http2.rate_limit import FRAMES_MAX, FRAMES_PER_STREAM
from etcdpy.http.overload.large_requests import CONNECTION_BYTES_MAX, SMALL_BYTES_MAX
from etcdpy.http.sockets.acceptor import ConnectionInfo
from tests.http.grpc.client import Client, Uploads
from tests.http.grpc.flooding import CALM, flood, head_of, open_windows
from tests.http.grpc.services import CHAT, ECHO, LARGE, LATE

pytestmark = pytest.mark.interpreted  # the tests patch the budgets

MB = 1_000_000
FEW = 4  # calls that `small_budget` allows; one more of each method may run


@pytest.fixture
def small_budget(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(admission, "ACTIVE_BYTES_MAX", FEW * CALL_BYTES)


def answer_all(client: Client) -> None:
    for call in client.services.late.calls:
        if not call.is_over:
            call.reply(b"")
    client.turn()


def test_100_requests_of_a_megabyte_complete_in_bounded_memory() -> None:
    client = Client()
    chat = client.begin(CHAT)
    client.send(chat, b"x" * 1000, is_last=False)  # more than a throttled window
    uploads = Uploads(client, LATE, 100, MB)
    uploads.run()
    assert len(client.services.late.calls) <= ACTIVE_BYTES_MAX // MB + 2
    assert uploads.left
    # No call has a response yet, but small requests still get through.
    client.echo()
    client.send(chat, b"y" * 1000, is_last=False)
    client.h2.ping(b"12345678")
    client.turn()
    assert len(client.messages(chat)) == 2
    assert any(isinstance(event, h2.events.PingAckReceived) for event in client.events)
    for _ in range(5):
        answer_all(client)
        uploads.run()
    assert [len(message) for message in client.services.late.messages] == [MB] * 100
    assert uploads.peak_bytes < CONNECTION_BYTES_MAX + 100 * frames.WINDOW_DEFAULT
    assert client.h2.remote_settings.initial_window_size >= frames.WINDOW_DEFAULT
    assert not client.was_reset


@pytest.fixture
def throttled(small_budget: None, monkeypatch: pytest.MonkeyPatch) -> Uploads:
    """Requests of which some are dispatched, some queued, and some wait for a window."""
    monkeypatch.setattr(admission, "CONNECTION_BYTES_MAX", 100_000)
    uploads = Uploads(Client(memory_bytes=MB), LATE, 20, 60_000)
    uploads.run()
    assert uploads.left
    return uploads


def test_a_burst_of_small_requests_waits_for_windows_too(throttled: Uploads) -> None:
    client = throttled.client
    uploads = Uploads(client, LATE, 200, SMALL_BYTES_MAX - 100)
    uploads.run()
    assert uploads.peak_bytes < throttled.peak_bytes + 200 * admission.THROTTLED_WINDOW + MB // 2
    for _ in range(60):
        answer_all(client)
        uploads.run()
        throttled.run()
    assert len(client.services.late.messages) == 220


def test_cancelled_requests_give_their_windows_to_others(throttled: Uploads) -> None:
    client = throttled.client
    last = max(throttled.left)
    for stream in range(1, last, 2):
        client.h2.reset_stream(stream)
        throttled.left.pop(stream, None)
    client.turn()
    throttled.run()
    answer_all(client)
    assert client.status(last) == (0, "")
    assert client.server._sender.unread_bytes == client.server._sender.admission.active_bytes == 0


def test_the_body_timeout_spares_requests_that_the_server_delays(throttled: Uploads) -> None:
    throttled.client.loop.pass_time(600)
    assert not throttled.client.wire.is_closed


def test_a_message_may_be_larger_than_all_budgets(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(admission, "CONNECTION_BYTES_MAX", MB)
    monkeypatch.setattr("etcdpy.http.grpc.receive_queue.UNREAD_BYTES_MAX", 2 * MB)
    size = 2 * STREAM_WINDOW
    client = Client(limits=GrpcLimits(message_bytes_max=size), memory_bytes=MB)
    Uploads(client, LATE, 1, size).run()
    assert [len(message) for message in client.services.late.messages] == [size]


@pytest.mark.usefixtures("small_budget")
def test_calls_wait_in_order_until_earlier_responses_are_read() -> None:
    client = Client()
    client.is_reading = False
    client.ask(LARGE, b"65530")  # uses up the connection's window
    streams = [client.ask(LATE, b"%d" % number) for number in range(30)]
    for _ in range(5):
        for call in client.services.late.calls:
            call.reply(b"x" * 30_000)
        client.turn()
    assert len(client.services.late.calls) == FEW + 1
    client.h2.increment_flow_control_window(MB)
    for _ in streams:
        answer_all(client)
    assert client.services.late.messages == [b"%d" % number for number in range(30)]
    assert [client.status(stream) for stream in streams] == [(0, "")] * 30


@pytest.mark.usefixtures("small_budget")
def test_calls_that_wait_for_other_clients_are_never_delayed() -> None:
    client = Client()
    client.services.late.may_block = True  # as a lock is
    for _ in range(3 * FEW):
        client.ask(LATE, b"x")
    assert len(client.services.late.calls) == 3 * FEW


@pytest.mark.usefixtures("small_budget")
@pytest.mark.parametrize("end", ["reset", "deadline", "lost"])
def test_a_queued_call_that_has_ended_is_not_dispatched(end: str) -> None:
    client = Client()
    for _ in range(FEW + 1):
        client.ask(LATE, b"x")
    stream = client.ask(LATE, b"queued", ("grpc-timeout", "1S"))
    if end == "reset":
        client.h2.reset_stream(stream)
    elif end == "deadline":
        client.loop.pass_time(2)
    else:
        client.server.connection_lost(None)
    client.turn()
    answer_all(client)
    assert b"queued" not in client.services.late.messages
    assert client.server._sender.unread_bytes == 0


def test_a_paused_stream_delivers_its_messages_after_it_resumes() -> None:
    client = Client()
    stream = client.begin(CHAT)
    client.send(stream, b"1", is_last=False)
    client.turn()
    call = client.services.chat.calls[0]
    call.pause_reading()
    client.send(stream, b"2")
    client.turn()
    assert client.messages(stream) == [b"1"]
    call.resume_reading()
    client.turn()
    assert (client.messages(stream), client.status(stream)) == ([b"1", b"2"], (0, ""))


def test_a_keep_alive_is_read_and_answered_during_a_burst_of_responses() -> None:
    client = Client()
    open_windows(client)
    chat = client.begin(CHAT)
    for _ in range(90):
        client.send(client.begin(LARGE), b"500000")
    client.send_out()
    client.loop.turn()
    client.send(chat, b"keep alive", is_last=False)
    read = b""
    while b"keep alive" not in read and len(read) < MB:
        read += client.wire.read()
        for _ in range(3):  # an event loop runs its callbacks, and then polls the socket
            client.loop.turn()
            if not client.wire.is_held:
                client.send_out()
    assert b"keep alive" in read


def heads(streams: range, path: str = LATE) -> bytes:
    block = head_of(path, 1)
    return b"".join(block[:5] + stream.to_bytes(4, "big") + block[9:] for stream in streams)


def resets(streams: range) -> bytes:
    return b"".join(frames.reset(stream.to_bytes(4, "big"), frames.CANCEL) for stream in streams)


MANY = range(1, 2 * (FRAMES_MAX + 1000), 2)


def test_all_open_streams_may_be_cancelled_at_once() -> None:
    client = Client()
    settings = frames.settings({frames.INITIAL_WINDOW_SIZE: MB, frames.MAX_FRAME_SIZE: MB})
    flood(client, heads(MANY) + settings * 10 + resets(MANY))
    assert not client.wire.is_closed
    assert not client.server._sender.calls


def test_calls_may_be_cancelled_while_their_responses_are_on_the_way() -> None:
    client = Client()
    client.raw(frames.window_update(NO_STREAM, MB))
    for stream in MANY:
        request = frame(frames.DATA, frames.END_STREAM, stream.to_bytes(4, "big"), bytes(5))
        flood(client, head_of(ECHO, stream) + request)
    flood(client, resets(MANY))
    assert not client.wire.is_closed
    assert flood(client, resets(MANY) * 2) == b""  # but only once
    assert client.wire.is_closed


@pytest.mark.parametrize("is_rapid", [True, False])
def test_batches_of_cancellations_end_the_connection_only_if_rapid(
    is_rapid: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("etcdpy.http.grpc.reader.RAPID_RESET_MS", 10**6 if is_rapid else -(10**6))
    monkeypatch.setattr("etcdpy.http.http2.rate_limit.FRAMES_MAX", 500)
    client = Client(info=ConnectionInfo(is_tls=True))
    output = b""
    for batch in range(FRAMES_PER_STREAM + 6):
        streams = range(200 * batch + 1, 200 * batch + 201, 2)
        output += flood(client, heads(streams)) + flood(client, resets(streams))
    assert output.endswith(CALM) is is_rapid


def test_a_connection_yields_after_reading_a_large_amount(monkeypatch: pytest.MonkeyPatch) -> None:
    client = Client()
    calls: list[str] = []
    monkeypatch.setattr(client.wire, "pause_reading", lambda: calls.append("pause"))
    monkeypatch.setattr(client.wire, "resume_reading", lambda: calls.append("resume"))
    Uploads(client, LATE, 1, READ_BYTES_MAX * 3 // 2).run()
    client.turn()
    assert calls == ["pause", "resume"]
    assert len(client.services.late.messages) == 1


def test_calls_that_have_waited_may_be_cancelled_at_any_rate(monkeypatch):
    client = Client()
    monkeypatch.setattr("etcdpy.http.http2.rate_limit.FRAMES_MAX", 500)
    for batch in range(30):
        streams = range(1000 * batch + 1, 1000 * batch + 1001, 2)
        flood(client, heads(streams))
        while client.loop.turn():
            pass
        for call in client.server._sender.calls.values():
            call.began_ns -= 200_000_000
        flood(client, resets(streams))
        assert not client.wire.is_closed
