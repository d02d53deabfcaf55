"""Malformed frames and header lists are rejected, on the ports on which etcd rejects them.

Source: RFC 9113 sections 5.1, 6 and 8.
"""

import asyncio

import pytest

from etcdpy.http.grpc.server import DEFAULT_GRPC_LIMITS
from etcdpy.http.http2 import frames
from etcdpy.http.http2.frames import END_HEADERS, END_STREAM, NO_STREAM, frame
from etcdpy.http.http2.hpack import literal
from etcdpy.http.http2.rate_limit import FRAMES_MAX
from etcdpy.http.sockets.acceptor import CLEARTEXT, ConnectionInfo
from etcdpy.server.member.servers import complete_services
from tests.http.grpc.client import Client
from tests.http.grpc.flooding import CALM, flood, head_of
from tests.http.grpc.services import CHAT, ECHO, LATE

FIRST = b"\0\0\0\1"
TLS = ConnectionInfo(is_tls=True)
METHOD = (":method", "POST")
SCHEME = (":scheme", "http")
PATH = (":path", ECHO)
GRPC = ("content-type", "application/grpc")
TRAILER = ("x-sum", "1")

on_both_ports = pytest.mark.parametrize("info", [CLEARTEXT, TLS], ids=["plain", "tls"])


def headers(stream, *fields, flags=END_HEADERS | END_STREAM):
    block = b"".join(literal(name.encode(), value.encode()) for name, value in fields)
    return frame(frames.HEADERS, flags, stream, block)


def open_call(client):
    """Open the first stream, and leave its request unfinished."""
    client.begin(CHAT)
    client.turn()


@on_both_ports
@pytest.mark.parametrize(
    ("data", "code"),
    [
        (headers(NO_STREAM, TRAILER), frames.PROTOCOL_ERROR),
        (frame(frames.PRIORITY, 0, NO_STREAM, bytes(5)), frames.PROTOCOL_ERROR),
        (frame(frames.PRIORITY, 0, FIRST, bytes(4)), frames.FRAME_SIZE_ERROR),
        (frame(frames.GOAWAY, 0, FIRST, bytes(8)), frames.PROTOCOL_ERROR),
        (frame(frames.DATA, frames.PADDED, FIRST, b"\x06Test"), frames.PROTOCOL_ERROR),
        (headers(FIRST, TRAILER, flags=END_HEADERS), frames.PROTOCOL_ERROR),
        (headers(FIRST, METHOD), frames.PROTOCOL_ERROR),
    ],
    ids=[
        "HEADERS on stream 0",
        "PRIORITY on stream 0",
        "short PRIORITY",
        "GOAWAY on a stream",
        "too much padding",
        "trailers without END_STREAM",
        "pseudo-header in trailers",
    ],
)
def test_a_malformed_frame_closes_the_connection_even_after_the_response(info, data, code):
    client = Client(info=info)
    client.echo()
    client.raw(data)
    assert client.goaway[0] == code


@on_both_ports
def test_frames_that_were_in_flight_at_a_reset_are_ignored(info):
    client = Client(info=info)
    client.begin("/no/such-method")
    client.turn()
    late = frame(frames.DATA, frames.PADDED, FIRST, b"\x01x\0") + frames.window_update(FIRST, 1)
    late += frame(frames.PRIORITY, 0, FIRST, bytes(5)) + headers(FIRST, TRAILER)
    assert flood(client, late) == b""
    client.echo()


@on_both_ports
def test_a_window_increment_of_zero_is_rejected_even_after_the_response(info):
    client = Client(info=info)
    client.echo()
    reset = frames.reset(FIRST, frames.PROTOCOL_ERROR)
    assert flood(client, frames.window_update(FIRST, 0)) == reset
    client.echo()


@on_both_ports
def test_headers_after_the_end_of_a_request_reset_its_stream(info):
    client = Client(info=info)
    stream = client.ask(LATE, b"x")
    client.raw(headers(FIRST, TRAILER))
    assert client.was_reset == {stream: frames.STREAM_CLOSED}
    assert client.services.late.cancelled_count == 1
    client.echo()


@on_both_ports
@pytest.mark.parametrize(
    "trailers",
    [headers(FIRST, TRAILER, flags=END_HEADERS), headers(FIRST, SCHEME, TRAILER)],
    ids=["without END_STREAM", "with a pseudo-header"],
)
def test_malformed_trailers_reset_only_their_stream(info, trailers):
    client = Client(info=info)
    open_call(client)
    client.raw(trailers)
    assert client.was_reset == {1: frames.PROTOCOL_ERROR}
    client.echo()


@pytest.mark.parametrize(
    "provoke",
    [
        lambda stream: headers(stream, METHOD),
        lambda stream: frame(frames.DATA, END_STREAM, stream, bytes(5)) * 2,
        lambda stream: frames.window_update(stream, frames.WINDOW_MAX),
    ],
    ids=["malformed trailers", "DATA after the end", "window overflow"],
)
def test_resets_that_a_client_provokes_count_as_a_flood(provoke):
    streams = range(1, 4 * FRAMES_MAX, 2)
    data = b"".join(head_of(LATE, n) + provoke(n.to_bytes(4, "big")) for n in streams)
    client = Client()
    client.server.data_received(data)
    output = b""
    while client.loop.turn():
        output += client.wire.read()
    assert (output + client.wire.read()).endswith(CALM)


@on_both_ports
@pytest.mark.parametrize(
    "fields",
    [
        (METHOD, SCHEME, PATH, GRPC, ("Token", "abc")),
        (METHOD, SCHEME, GRPC, PATH),
        (METHOD, PATH, GRPC, SCHEME),
        (METHOD, METHOD, SCHEME, PATH, GRPC),
        (METHOD, SCHEME, SCHEME, PATH, GRPC),
        (METHOD, SCHEME, PATH, PATH, GRPC),
    ],
    ids=["upper case", "late path", "late scheme", "two methods", "two schemes", "two paths"],
)
def test_a_malformed_header_list_resets_its_stream(info, fields):
    client = Client(info=info)
    reset = frames.reset(FIRST, frames.PROTOCOL_ERROR)
    assert flood(client, headers(FIRST, *fields)) == reset


@pytest.mark.parametrize(
    ("key", "value", "is_valid"),
    [
        (frames.ENABLE_PUSH, 1, True),
        (frames.ENABLE_PUSH, 2, False),
        (frames.MAX_FRAME_SIZE, 2**14 - 1, False),
        (frames.MAX_FRAME_SIZE, 2**14, True),
        (frames.MAX_FRAME_SIZE, 2**24 - 1, True),
        (frames.MAX_FRAME_SIZE, 2**24, False),
    ],
)
@on_both_ports
def test_an_invalid_setting_is_rejected_only_with_tls_as_in_etcd(info, key, value, is_valid):
    client = Client(info=info)
    client.raw(frames.settings({key: value}))
    if is_valid or not info.is_tls:
        client.echo()
    else:
        assert client.goaway[0] == frames.PROTOCOL_ERROR


def test_the_grpc_proxy_ignores_an_invalid_setting_even_with_tls():
    async def complete():
        config, _ = complete_services({}, DEFAULT_GRPC_LIMITS, is_proxy=True)
        return config

    client = Client(info=TLS)
    client.grpc.checks_settings = asyncio.run(complete()).checks_settings
    client.raw(frames.settings({frames.ENABLE_PUSH: 2}))
    client.echo()
