"""`heartbeat=N` keeps an idle watch alive, at a member and through both kinds of proxy."""

import json
import socket
from contextlib import ExitStack

import pytest

from tests.harness.raw_http import Wire, WireError, get_key, put_key
from tests.server.proxy.v2.serving import ProxyThread, url_of
from tests.server.v2.member_thread import MemberThread


def open_watch(stack, port, query):
    wire = stack.enter_context(Wire(port))
    wire.send("GET", f"/v2/keys/a?wait=true{query}", {}, None)
    assert wire.read_head().status == 200
    return wire


def test_only_a_watch_that_asks_gets_whitespace_and_it_never_ends_without_an_event():
    with ExitStack() as stack:
        server = stack.enter_context(MemberThread())
        proxies = [
            stack.enter_context(ProxyThread([url_of(server.port)], proxy_coalesce=is_shared))
            for is_shared in (False, True)
        ]
        silent, once, streams, leaving = (
            [open_watch(stack, one.port, query) for one in (server, *proxies)]
            for query in ("", "&heartbeat=1", "&heartbeat=1&stream=true", "&heartbeat=1")
        )
        for wire in (*once, *streams, *leaving, *streams):
            assert wire.read_chunk().strip(b" ") == b""
        for wire in leaving:
            wire.sock.shutdown(socket.SHUT_WR)
            with pytest.raises(WireError):
                b"".join(iter(wire.read_chunk, b""))
        event = put_key(server.port)[1]
        for wire in silent:
            assert wire.read_chunk() == event
        for wire in once:
            assert b"".join(iter(wire.read_chunk, b"")).lstrip(b" ") == event
        for wire in streams:  # a proxy may join the next space to the event's chunk
            assert next(filter(bytes.strip, iter(wire.read_chunk, b""))).strip(b" ") == event
        assert [one.errors for one in (server, *proxies)] == [[], [], []]


@pytest.mark.parametrize("text", ["", "0", "-1", "1.5", "5s", "true", "3601", "9" * 30])
def test_an_invalid_interval_is_rejected_only_for_a_watch(text):
    with MemberThread() as server:
        status, body = get_key(server.port, f"/v2/keys/?wait=true&heartbeat={text}")
        error = json.loads(body)
        assert (status, error["errorCode"]) == (400, 209)
        assert error["cause"] == '"heartbeat" must be a whole number of seconds from 1 to 3600'
        assert get_key(server.port, f"/v2/keys/?heartbeat={text}")[0] == 200
