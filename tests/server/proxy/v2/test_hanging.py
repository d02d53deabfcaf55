"""The v2 proxy leaves a member that accepts connections and never responds."""

import asyncio
import random
import threading
from unittest.mock import Mock

import pytest

from etcdpy.http.tls.contexts import ClientTls
from etcdpy.server.proxy.v2 import failover, upstream
from etcdpy.server.proxy.v2.stats import ProxyStats
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until
from tests.harness.raw_http import Wire, WireError, get_key, put_key
from tests.harness.virtual_time import run_virtual
from tests.server.proxy.v2.serving import ProxyThread, ScriptedMember, read_head


def responding(body, gate=None):
    """Return a member's script; `gate` gets each request head and may hold it."""

    def script(connection):
        while True:
            head = read_head(connection)
            if gate:
                gate(head)
            connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n" + body)

    return script


def test_a_hanging_member_is_avoided_until_it_responds_again(monkeypatch):
    runs = threading.Event()
    runs.set()

    def gate(head):
        if head.startswith(b"GET /version "):  # the short timeout is for this check alone
            monkeypatch.setattr(failover, "RESPONSE_TIMEOUT_S", DEADLINE_S)
        runs.wait(DEADLINE_S)

    with (
        ScriptedMember(responding(b"one", gate)) as one,
        ScriptedMember(responding(b"two")) as two,
        ProxyThread([one.url, two.url]) as proxy,
    ):

        def first_after_a_refresh():
            proxy.call(lambda: proxy.members.director.refresh([one.url, two.url]))
            return proxy.call(proxy.members.available)[0].url

        assert get_key(proxy.port) == (200, b"one")
        monkeypatch.setattr(failover, "HEALTH_CHECK_AFTER_S", 0.02)
        monkeypatch.setattr(failover, "RESPONSE_TIMEOUT_S", 0.5)
        runs.clear()
        assert get_key(proxy.port) == (200, b"two")
        assert first_after_a_refresh() == two.url
        assert put_key(proxy.port, b"") == (200, b"two")
        runs.set()
        wait_until(lambda: first_after_a_refresh() == one.url, DEADLINE_S, "it is used again")


def test_a_slow_write_is_not_aborted_while_its_member_responds(monkeypatch):
    monkeypatch.setattr(failover, "HEALTH_CHECK_AFTER_S", 0.02)
    is_checked = threading.Event()

    def gate(head):
        if head.startswith(b"GET /version "):
            is_checked.set()
        assert is_checked.wait(DEADLINE_S)

    with (
        ScriptedMember(responding(b"one", gate)) as one,
        ScriptedMember(responding(b"two")) as two,
        ProxyThread([one.url, two.url]) as proxy,
    ):
        assert put_key(proxy.port, b"") == (200, b"one")
        assert two.connections_count == 0


@pytest.mark.parametrize("is_long", [False, True])
def test_only_a_plain_wait_outlasts_a_hang_unless_that_is_long(monkeypatch, is_long):
    monkeypatch.setattr(failover, "RESPONSE_TIMEOUT_S", 0.5)  # the probe must connect by then
    monkeypatch.setattr(failover, "UNRESUMABLE_WAIT_S_MAX", 0.1 if is_long else DEADLINE_S)
    runs = threading.Event()

    def pausing(connection):
        if b"wait=true" in read_head(connection):
            connection.sendall(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
        runs.wait(DEADLINE_S)
        connection.sendall(b"3\r\n{}\n\r\n0\r\n\r\n")

    with (
        ScriptedMember(pausing) as one,
        ScriptedMember(responding(b"two")) as two,
        ProxyThread([one.url, two.url]) as proxy,
        Wire(proxy.port) as plain,
        Wire(proxy.port) as indexed,
    ):
        check = failover.Members._check

        def check_only_one(members, endpoint):  # `two` might miss the short timeout too
            if endpoint.url == one.url:
                check(members, endpoint)

        monkeypatch.setattr(failover.Members, "_check", check_only_one)
        monkeypatch.setattr(failover, "HEALTH_CHECK_AFTER_S", DEADLINE_S)
        for wire, query in ((plain, ""), (indexed, "&waitIndex=5")):
            wire.send("GET", f"/v2/keys/a?wait=true{query}", {}, None)
            assert wire.read_head().status == 200
        monkeypatch.setattr(failover, "HEALTH_CHECK_AFTER_S", 0.02)
        assert get_key(proxy.port) == (200, b"two")
        with pytest.raises(WireError):
            indexed.read_chunk()
        if is_long:
            with pytest.raises(WireError):
                plain.read_chunk()
        runs.set()
        assert is_long or plain.read_chunk() == b"{}\n"


@pytest.mark.parametrize("timer_s", [0.0, failover.UNRESUMABLE_WAIT_S_MAX])
def test_a_probe_that_connects_just_as_a_timer_fires_keeps_its_member_last(monkeypatch, timer_s):
    urls = ["http://a:1", "http://b:1"]
    connections = []

    async def dial(make_protocol, *_, **__):
        """Return later than `connection_made`, as an event loop does, with the timer in between."""
        await asyncio.sleep(failover.RESPONSE_TIMEOUT_S + timer_s - 0.1)
        connection = make_protocol()
        transport = Mock()
        transport.is_closing.return_value = False
        transport.get_extra_info.return_value = None
        transport.abort = lambda: connection.connection_lost(None)
        connection.connection_made(transport)
        connections.append(connection)
        await asyncio.sleep(0.2)

    async def send(endpoint):
        await asyncio.sleep(2 * failover.HEALTH_CHECK_AFTER_S)

    async def test():
        director = failover.Director(5.0, 30.0, random.Random(1))
        director.refresh(urls)
        pool = upstream.Upstream(ClientTls(), upstream.Timeouts(), 10)
        members = failover.Members(director, pool, ProxyStats(), 5.0)
        first, second = members.available()
        await members.send_with_failover(send)
        await asyncio.sleep(2 * failover.UNRESUMABLE_WAIT_S_MAX)
        assert members.available() == [second, first]
        connections[0].data_received(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
        await asyncio.sleep(1.0)
        assert members.available() == [first, second]

    monkeypatch.setattr(upstream, "dial", dial)
    run_virtual(test)
