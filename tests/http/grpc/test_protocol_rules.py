"""HTTP/2 protocol errors, flood limits, keepalive pings and graceful shutdown."""

from collections.abc import Callable

import h2.events
import pytest

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.ping_policy import STRIKES_MAX
from etcdpy.http.grpc.reader import DRAIN_PAYLOAD
from etcdpy.http.grpc.server import DEFAULT_GRPC_LIMITS, GrpcLimits
from etcdpy.http.grpc.trailers import status_block
from etcdpy.http.http2 import frames
from etcdpy.http.http2.frames import NO_STREAM, frame
from etcdpy.http.http2.header_blocks import CONTINUATIONS_MAX
from etcdpy.http.http2.rate_limit import FRAMES_MAX, FRAMES_PER_S, SETTINGS_COST
from etcdpy.http.overload.limit_tracking import Limit
from etcdpy.http.sockets.acceptor import ConnectionInfo
from tests.http.grpc.client import Client
from tests.http.grpc.flooding import CALM, flood, head_of
from tests.http.grpc.services import CHAT, ECHO, LATE

FIRST = b"\0\0\0\1"
TLS = ConnectionInfo(is_tls=True)


@pytest.mark.parametrize(
    ("data", "code"),
    [
        (b"\xff\xff\xff\0\0\0\0\0\1", frames.FRAME_SIZE_ERROR),
        (frame(frames.DATA, 0, FIRST, b"x"), frames.PROTOCOL_ERROR),
        (frame(frames.HEADERS, 4, b"\0\0\0\2", b"\x82"), frames.PROTOCOL_ERROR),
        (frame(frames.HEADERS, 4, FIRST, b"\xff" * 6), frames.COMPRESSION_ERROR),
        (frame(frames.HEADERS, 4, FIRST, b"\x82\x3f\xff\xff\x03"), frames.COMPRESSION_ERROR),
        (frame(frames.HEADERS, 4, FIRST, b"\x40\x81\x00\x81\x00"), frames.COMPRESSION_ERROR),
        (frame(frames.HEADERS, 0, FIRST, b"\x82") * 2, frames.PROTOCOL_ERROR),
        (frame(frames.HEADERS, 0xC, FIRST, b"\x09\x82"), frames.PROTOCOL_ERROR),
        (frame(frames.HEADERS, 0x24, FIRST, b"\0\0\0"), frames.FRAME_SIZE_ERROR),
        (frame(frames.CONTINUATION, 4, FIRST, b"\x82"), frames.PROTOCOL_ERROR),
        (frame(frames.WINDOW_UPDATE, 0, NO_STREAM, b"\0\0\0\0"), frames.PROTOCOL_ERROR),
        (frame(frames.WINDOW_UPDATE, 0, NO_STREAM, b"\x7f\xff\xff\xff"), frames.FLOW_CONTROL_ERROR),
        (frame(frames.WINDOW_UPDATE, 0, NO_STREAM, b"\1"), frames.FRAME_SIZE_ERROR),
        (frame(frames.WINDOW_UPDATE, 0, FIRST, b"\0\0\0\1"), frames.PROTOCOL_ERROR),
        (frame(frames.PING, 0, NO_STREAM, b"short"), frames.FRAME_SIZE_ERROR),
        (frame(frames.PING, 0, FIRST, b"12345678"), frames.PROTOCOL_ERROR),
        (frame(frames.SETTINGS, 0, NO_STREAM, b"short"), frames.FRAME_SIZE_ERROR),
        (frame(frames.SETTINGS, 1, NO_STREAM, bytes(6)), frames.FRAME_SIZE_ERROR),
        (frame(frames.SETTINGS, 0, FIRST, b""), frames.PROTOCOL_ERROR),
        (frames.settings({frames.INITIAL_WINDOW_SIZE: 2**31}), frames.FLOW_CONTROL_ERROR),
        (frame(frames.RST_STREAM, 0, FIRST, bytes(4)), frames.PROTOCOL_ERROR),
        (frame(frames.PUSH_PROMISE, 4, FIRST, bytes(4)), frames.PROTOCOL_ERROR),
    ],
)
def test_a_connection_error_closes_the_connection_with_its_code(data: bytes, code: int) -> None:
    client = Client()
    client.raw(data + frame(frames.PING, 0, NO_STREAM, b"no more!"))
    assert client.goaway[0] == code
    assert client.port.reached == {}


def test_a_stream_error_ends_only_that_call() -> None:
    client = Client()
    streams = [client.ask(LATE, b"x") for _ in range(3)]
    first, second, third = (stream.to_bytes(4, "big") for stream in streams)
    client.raw(
        frame(frames.WINDOW_UPDATE, 0, first, bytes(4))
        + frame(frames.WINDOW_UPDATE, 0, second, b"\x7f\xff\xff\xff")
        + frame(frames.DATA, 0, third, b"more")
    )
    codes = [frames.PROTOCOL_ERROR, frames.FLOW_CONTROL_ERROR, frames.STREAM_CLOSED]
    assert client.was_reset == dict(zip(streams, codes, strict=True))
    assert client.services.late.cancelled_count == 3
    client.echo()


def test_meaningless_frames_are_ignored() -> None:
    client = Client()
    client.echo()
    client.raw(
        frame(0xEE, 0xFF, FIRST, b"unknown kind")
        + frame(frames.DATA, 0, FIRST, b"of an answered stream")
        + frame(frames.RST_STREAM, 0, FIRST, b"\0\0\0\x08")
        + frame(frames.PING, 0, b"\x80\0\0\0", b"reserved")
    )
    client.echo()


def test_an_invalid_preface_closes_the_connection() -> None:
    client = Client()
    client.server._reader.has_preface = False
    client.raw(b"PRI * HTTP/2.0\r\n\r\nSN")
    assert client.goaway[0] == frames.PROTOCOL_ERROR


# Limits


def begin(client: Client, path: str = LATE) -> bytes:
    return client.ask(path, b"x").to_bytes(4, "big")


Flood = Callable[[Client], bytes]
FLOODS: dict[
    str, tuple[Flood, int]
] = {  # a frame, built once for each client, and its cost against the limit
    "pings": (lambda client: frame(frames.PING, 0, NO_STREAM, bytes(8)), 1),
    "answers to pings": (lambda client: frame(frames.PING, 1, NO_STREAM, bytes(8)), 1),
    "settings": (lambda client: frames.settings({frames.ENABLE_PUSH: 0}), SETTINGS_COST),
    "priorities": (lambda client: frame(frames.PRIORITY, 0, FIRST, bytes(5)), 1),
    "unknown kinds": (lambda client: frame(0xEE, 0, NO_STREAM, b""), 1),
    "window updates of a byte": (lambda client: frames.window_update(NO_STREAM, 1), 1),
    "the same of a stream": (lambda client: frames.window_update(begin(client), 1), 1),
    "data of an answered stream": (lambda c: frame(frames.DATA, 0, begin(c, ECHO), b""), 1),
    "empty data": (
        lambda client: frame(frames.DATA, 0, client.begin(ECHO).to_bytes(4, "big"), b""),
        1,
    ),
}


@pytest.mark.parametrize("kind", FLOODS)
def test_a_frame_flood_closes_the_connection(kind: str) -> None:
    client = Client(info=TLS)
    make, cost = FLOODS[kind]
    data = make(client)
    client.turn()
    flood(client, data * (FRAMES_MAX // cost - 200))
    client.loop.pass_time(1)
    flood(client, data * (FRAMES_PER_S // cost))
    assert not client.wire.is_closed
    assert flood(client, data * 400).endswith(CALM)


def test_rapid_resets_close_the_connection() -> None:
    client = Client()
    last = b""
    stream = -1
    while not client.wire.is_closed:
        stream += 2
        cancelled = frames.reset(stream.to_bytes(4, "big"), frames.CANCEL)
        last = flood(client, head_of(LATE, stream) + cancelled)
    assert last.endswith(CALM)
    assert FRAMES_MAX - 200 < stream // 2 < FRAMES_MAX


def test_a_client_that_reads_responses_may_keep_sending_control_frames() -> None:
    client = Client()
    update = frames.window_update(NO_STREAM, 80)
    ping = frame(frames.PING, 0, NO_STREAM, bytes(8))
    for count in range(FRAMES_MAX // 5):  # as Go's client does before each call
        stream = 2 * count + 1
        message = frame(frames.DATA, frames.END_STREAM, stream.to_bytes(4, "big"), bytes(5))
        flood(client, update * 7 + ping + head_of(ECHO, stream) + message)
    assert not client.wire.is_closed


def test_an_endless_header_block_closes_the_connection() -> None:
    for part in (b"", b"\x82" * 16_000):
        client = Client()
        client.raw(frame(frames.HEADERS, 0, FIRST, part))
        for _ in range(CONTINUATIONS_MAX + 1):
            client.raw(frame(frames.CONTINUATION, 0, FIRST, part))
        assert client.goaway == (frames.ENHANCE_YOUR_CALM, "header block too large")


def test_an_oversized_header_list_is_rejected_and_hpack_stays_in_sync() -> None:
    client = Client()
    stream = client.begin(ECHO, ("small", "s"), *[("big", "x" * 4000)] * 20)
    client.turn()
    assert client.was_reset == {stream: frames.FRAME_SIZE_ERROR}
    client.echo(b"x", ("small", "s"))
    # Each one-byte reference expands to a field of several dozen bytes.
    number = b"\0\0\1\1"
    output = flood(client, frame(frames.HEADERS, frames.END_HEADERS, number, b"\xbe" * 10_000))
    assert output == frames.reset(number, frames.FRAME_SIZE_ERROR)


def test_too_many_pings_close_a_plain_connection_with_the_standard_error() -> None:
    client = Client()
    begin(client)
    ping = frame(frames.PING, 0, NO_STREAM, bytes(8))
    for _ in range(10):
        client.loop.pass_time(DEFAULT_GRPC_LIMITS.ping_min_s + 0.1)
        client.raw(ping)
    for _ in range(STRIKES_MAX):
        client.raw(ping)
    client.echo()  # sending to the client resets the count
    for _ in range(STRIKES_MAX + 1):
        client.raw(ping)
    assert not client.wire.is_closed
    client.raw(ping)
    assert client.goaway == (frames.ENHANCE_YOUR_CALM, "too_many_pings")


def test_pings_without_an_open_call_count_as_too_many() -> None:
    client = Client()
    for _ in range(STRIKES_MAX + 2):
        client.loop.pass_time(60)
        client.raw(frame(frames.PING, 0, NO_STREAM, bytes(8)))
    assert client.goaway[1] == "too_many_pings"


# Keepalive and timeouts


def pings(client: Client) -> int:
    return sum(isinstance(event, h2.events.PingReceived) for event in client.events)


def test_a_silent_client_is_pinged() -> None:
    client = Client(limits=GrpcLimits(ping_interval_s=100, ping_timeout_s=10))
    for _ in range(3):
        client.loop.pass_time(90)
        client.echo()
    assert not pings(client)
    client.loop.pass_time(107)
    client.turn()
    assert pings(client) == 1  # h2 has acknowledged the ping
    client.loop.pass_time(90)
    assert not client.wire.is_closed


def test_a_client_that_ignores_the_ping_is_disconnected() -> None:
    client = Client(limits=GrpcLimits(ping_interval_s=100, ping_timeout_s=10))
    client.loop.pass_time(130)
    client.loop.turn()
    client.loop.pass_time(11)
    assert client.wire.is_aborted


def test_a_stalled_message_times_out() -> None:
    client = Client()
    body_timeout_s = client.port.limits.body_timeout_s
    assert body_timeout_s is not None
    stream = client.begin(ECHO)
    for part in (b"\0\0", b"\0\0", b"\5ab"):
        client.h2.send_data(stream, part)
        client.turn()
        client.loop.pass_time(body_timeout_s - 1)
        assert not client.wire.is_closed
    client.loop.pass_time(body_timeout_s + 2)
    assert client.wire.is_closed
    assert client.port.reached == {Limit.BODY_TIMEOUT: 1}


# Shutdown


def test_graceful_shutdown_waits_for_calls_but_not_for_streams() -> None:
    client = Client()
    begin(client)
    client.begin(CHAT)
    client.turn()
    client.server.close_gracefully()
    client.loop.turn()
    # The first GOAWAY has the highest stream ID, so that a call in flight is still served.
    question = frame(frames.PING, 0, NO_STREAM, DRAIN_PAYLOAD)
    assert client.wire.read() == frames.goaway(frames.LAST_STREAM, 0, "") + question
    flood(client, head_of(LATE, 5) + frame(frames.DATA, frames.END_STREAM, b"\0\0\0\5", bytes(5)))
    output = flood(
        client, frame(frames.PING, frames.ACK, NO_STREAM, DRAIN_PAYLOAD) + head_of(ECHO, 7)
    )
    late = b"\0\0\0\7"
    assert output.startswith(frames.goaway(b"\0\0\0\5", 0, ""))
    assert output.count(status_block(Code.UNAVAILABLE, "etcdserver: server stopped")) == 1
    assert output.endswith(frames.reset(late, frames.REFUSED_STREAM))
    for call in client.services.late.calls:
        assert client.server.has_pending_request
        assert not client.wire.is_closed
        call.reply(b"y")
        client.loop.turn()
    assert client.wire.is_closed


def test_an_abort_fails_the_calls_and_names_the_last_stream_that_was_started() -> None:
    client = Client()
    client.ask(LATE, b"x")
    client.server.abort()
    status = status_block(Code.UNAVAILABLE, "etcdserver: server stopped")
    assert client.wire.read().endswith(status + frames.goaway(FIRST, frames.NO_ERROR, ""))
    assert client.wire.is_closed
    client.services.late.calls[0].reply(b"nobody")
    client.loop.turn()
