"""Watches: the feed alone, and over real sockets with slow, vanished and half-closed clients."""

import json
import random
import re
import socket
import tracemalloc
from collections.abc import Iterator
from contextlib import ExitStack
from typing import cast

import pytest

from etcdpy.http.exchange import Exchange
from etcdpy.http.http1.connection import Connection
from etcdpy.http.messages import wire
from etcdpy.http.messages.request_head import Head, read_fields
from etcdpy.http.messages.wire import Framing
from etcdpy.server.access.checks import Access
from etcdpy.server.v2 import watch
from etcdpy.server.v2.auth.open_watches import OpenWatches
from etcdpy.server.v2.events import render_event
from etcdpy.server.v2.large_bodies import LargeBodies
from etcdpy.server.v2.watch import EventRenderer, ReplayQueue, WatchFeed
from etcdpy.tree.event import Event
from etcdpy.tree.history import History
from etcdpy.tree.tree import Tree
from etcdpy.tree.watch import Watcher
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until
from tests.harness.raw_http import connect, exchange, put, read_all, read_response, request
from tests.server.v2.member_thread import MemberThread
from tests.tree import writes


class Client:
    """A client's exchange that records what was written to it and how it ended."""

    def __init__(
        self,
        tree: Tree,
        *,
        is_stream: bool = False,
        is_http10: bool = False,
        since: int = 0,
        replays: ReplayQueue | None = None,
    ) -> None:
        self.data = b""
        self.due = []  # the callbacks for the next loop iteration
        self.ends: list[bool] = []
        self.is_writing_paused = self.is_half_closed = False
        self.server = self
        self.cors = b""
        self.on_response = None
        self.unwatched: list[Watcher] = []
        fields = read_fields(b"\r\n", is_http10=False, needs_host=False)
        self.exchange = Exchange(
            cast(Connection, self),
            Head("GET", b"/v2/keys/k?wait=true", is_http10, fields),
            Framing(is_http10=is_http10),
        )
        watcher = tree.watch(b"/1/k", is_recursive=False, is_stream=is_stream, since=since)
        self.feed = WatchFeed(
            watcher,
            self.exchange,
            render_event,
            self.unwatched.append,
            replays or ReplayQueue(tree, self.due.append),
            large_bodies=LargeBodies(tree),
            open_watches=OpenWatches(cast(Access, None)),  # not asked without credentials
        )

    def start(self) -> None:
        self.feed.start(b"X: HEAD\r\n")

    @property
    def body(self) -> bytes:
        return self.data.partition(b"\r\n\r\n")[2]

    # The connection

    def date(self) -> bytes:
        return b""

    def write(self, data: bytes) -> None:
        self.data += data

    def exchange_done(self, exchange: Exchange, is_keep_alive: bool) -> None:
        self.ends.append(is_keep_alive)

    def abort(self) -> None:
        self.exchange.is_done = True
        self.feed.on_disconnect()
        self.ends.append(False)


def set_key(tree: Tree, value: bytes = b"1", key: bytes = b"/1/k") -> Event:
    event = writes.set_(tree, key, value=value, now_ns=0)
    for watcher in tree.hub.take_ready():
        watcher.owner.wake()
    return event


@pytest.mark.interpreted
def test_a_one_shot_body_is_one_event_and_the_last_chunk() -> None:
    tree = Tree()
    client = Client(tree)
    client.start()
    assert b"X: HEAD\r\n" in client.data
    assert (client.body, client.ends) == (b"", [])
    event = set_key(tree)
    assert client.body == wire.chunk(render_event(event)) + wire.LAST_CHUNK
    assert client.ends == [True]
    set_key(tree)
    assert client.data.endswith(wire.LAST_CHUNK)


@pytest.mark.interpreted
def test_a_stream_writes_each_event_as_a_chunk() -> None:
    tree = Tree()
    client = Client(tree, is_stream=True)
    client.start()
    events = [set_key(tree), set_key(tree)]
    assert client.body == b"".join(wire.chunk(render_event(event)) for event in events)
    assert client.ends == []


@pytest.mark.interpreted
def test_a_past_event_is_sent_together_with_the_head() -> None:
    tree = Tree()
    event = set_key(tree)
    client = Client(tree, since=1)
    client.start()
    assert client.body == wire.chunk(render_event(event)) + wire.LAST_CHUNK


@pytest.mark.interpreted
def test_without_chunked_encoding_the_body_ends_with_the_connection() -> None:
    tree = Tree()
    client = Client(tree, is_http10=True)
    client.start()
    event = set_key(tree)
    assert client.body == render_event(event)
    assert client.ends == [False]


@pytest.mark.interpreted
def test_a_paused_feed_sends_nothing_and_resumes_where_it_stopped() -> None:
    tree = Tree()
    client = Client(tree, is_stream=True)
    client.start()
    client.feed.pause_writing()
    events = [set_key(tree, b"%d" % n) for n in range(3)]
    assert client.body == b""
    client.feed.resume_writing()
    assert client.body == b"".join(wire.chunk(render_event(event)) for event in events)


@pytest.mark.interpreted
def test_a_feed_that_starts_paused_sends_its_head_but_no_past_event() -> None:
    tree = Tree()
    event = set_key(tree)
    client = Client(tree, is_stream=True, since=1)
    client.feed.pause_writing()
    client.start()
    set_key(tree, key=b"/1/other")
    assert client.data.endswith(b"\r\n\r\n")
    client.feed.resume_writing()
    assert client.body == wire.chunk(render_event(event))


@pytest.mark.interpreted
@pytest.mark.parametrize(("count", "sent_count"), [(901, 901), (1_101, 100)])
def test_a_paused_stream_gets_every_event_in_order_or_ends(count: int, sent_count: int) -> None:
    tree = Tree()
    client = Client(tree, is_stream=True)
    client.start()
    client.feed.pause_writing()
    for number in range(count):
        set_key(tree, b"%d" % number)
    assert tree.hub.count == 0
    client.feed.resume_writing()
    assert client.data.count(b'"action"') == 100  # the others must not block the event loop
    while client.due:
        client.due.pop()()
    set_key(tree, b"live")
    values = re.findall(rb'"node":{"key":"/k","value":"(\w+)"', client.data)
    is_whole = count == sent_count
    assert values == [b"%d" % number for number in range(sent_count)] + [b"live"] * is_whole
    assert client.data.endswith(wire.LAST_CHUNK) is not is_whole
    assert len(client.unwatched) == len(client.ends) == (not is_whole)


@pytest.mark.slow
@pytest.mark.interpreted
def test_streams_that_pause_at_random_share_a_limit_and_miss_nothing(monkeypatch) -> None:
    monkeypatch.setattr(watch, "BACKLOG_BYTES_MAX", 20_000)
    monkeypatch.setattr("etcdpy.tree.watch.STEP_BYTES_MAX", 3_000)
    chance = random.Random(1)
    tree = Tree()
    due = []
    events = []
    replays = ReplayQueue(tree, due.append)
    leaving, *clients = (Client(tree, is_stream=True, replays=replays) for _ in range(5))
    for client in (leaving, *clients):
        client.start()
    leaving.feed.pause_writing()
    for step in range(2_000):
        feed = chance.choice(clients).feed
        choice = chance.random()
        if choice < 0.5:
            events.append(set_key(tree, b"v" * chance.randrange(2_000)))
        elif choice < 0.6:
            chance.choice([feed.pause_writing, feed.resume_writing])()
        elif due:
            due.pop()()
        waiting = [event for client in clients for event in client.feed.watcher.peek(0)]
        assert sum({event.index: len(event.node.value) for event in waiting}.values()) <= 20_000
        if step == 20:
            assert leaving.feed.watcher.pending_count
            leaving.abort()
            tree.unwatch(*leaving.unwatched)
    for client in clients:
        client.feed.resume_writing()
    while due:
        due.pop()()
    whole = b"".join(wire.chunk(render_event(event)) for event in events)
    assert [client.body == whole for client in clients] == [True] * 4
    assert tree.hub.count >= 4
    backlog = replays.backlog
    assert (backlog._events, backlog._use_counts, backlog._size_bytes) == ({}, {}, 0)


@pytest.mark.interpreted
def test_a_stream_that_never_reads_does_not_end_one_that_pauses(monkeypatch) -> None:
    monkeypatch.setattr(watch, "BACKLOG_BYTES_MAX", 20_000)
    tree = Tree()
    due = []
    replays = ReplayQueue(tree, due.append)
    for count in (30, 5):  # the first client never resumes
        client = Client(tree, is_stream=True, replays=replays)
        client.start()
        client.feed.pause_writing()
        events = [set_key(tree, b"%01000d" % number) for number in range(count)]
    tree.history = History()
    client.feed.resume_writing()
    while due:
        due.pop()()
    assert client.body == b"".join(wire.chunk(render_event(event)) for event in events)
    assert not client.ends


@pytest.mark.interpreted
def test_a_stream_without_room_catches_up_from_the_history(monkeypatch) -> None:
    monkeypatch.setattr(watch, "BACKLOG_BYTES_MAX", 0)
    tree = Tree()
    due = []
    replays = ReplayQueue(tree, due.append)
    client = Client(tree, is_stream=True, replays=replays)
    client.start()
    client.feed.pause_writing()
    event = set_key(tree)
    assert client.feed.watcher.pending_count == 0
    client.feed.resume_writing()
    due.pop()()
    assert client.body == wire.chunk(render_event(event))
    assert (tree.hub.count, replays.backlog._events) == (1, {})


@pytest.mark.interpreted
def test_a_half_close_ends_the_body_properly_and_an_abort_does_not() -> None:
    tree = Tree()
    first = Client(tree)
    second = Client(tree)
    for client in (first, second):
        client.start()
    first.feed.on_half_close()
    second.feed.abort()
    assert (first.body, first.ends) == (wire.LAST_CHUNK, [True])
    assert (second.body, second.ends) == (b"", [False])
    for client in (first, second):
        client.feed.on_half_close()
        client.feed.abort()
        client.feed.on_disconnect()
        client.feed.wake()
        assert len(client.ends) == len(client.unwatched) == 1


def test_an_event_is_rendered_once_for_many_watchers() -> None:
    tree = Tree()
    render = EventRenderer()
    event = set_key(tree)
    assert render(event) is render(event)
    assert render(event) == render_event(event)
    body = render(event)
    assert render(set_key(tree, b"2")) != body
    assert render(event) is body


@pytest.fixture
def server() -> Iterator[MemberThread]:
    with MemberThread() as one:
        yield one
        assert one.errors == []


def watcher_count(server: MemberThread) -> int:
    count: int = server.call(lambda: server.backend.tree.hub.count)
    return count


def wait_for_watchers(server: MemberThread, count: int) -> None:
    wait_until(lambda: watcher_count(server) == count, DEADLINE_S, f"{count} watchers")


def open_watch(server: MemberThread, query: bytes, *, is_last: bool = False) -> socket.socket:
    """Return a connection whose watch has received its response head."""
    sock = connect(server.port)
    sock.sendall(request(target=b"/v2/keys/k?wait=true" + query, is_last=is_last))
    head = b""
    while not head.endswith(b"\r\n\r\n"):
        head += sock.recv(1)
    assert head.startswith(b"HTTP/1.1 200 OK\r\n")
    assert b"Transfer-Encoding: chunked\r\n" in head
    return sock


def write_key(server: MemberThread, value: bytes = b"1") -> None:
    assert exchange(server.port, put(b"/v2/keys/k", b"value=" + value)).status in (200, 201)


def test_a_connection_is_used_again_after_a_one_shot(server: MemberThread) -> None:
    with open_watch(server, b"") as sock:
        for _ in range(3):
            write_key(server)
            data = b""
            while not data.endswith(wire.LAST_CHUNK):
                data += sock.recv(1000)
            sock.sendall(request(target=b"/v2/keys/k", is_last=False))
            assert read_response(sock).startswith(b"HTTP/1.1 200 OK\r\n")
            sock.sendall(request(target=b"/v2/keys/k?wait=true", is_last=False))
            while not sock.recv(1000).endswith(b"\r\n\r\n"):
                pass


def test_requests_pipelined_after_a_watch_are_answered_after_it(server: MemberThread) -> None:
    with open_watch(server, b"") as sock:
        sock.sendall(request(target=b"/v2/keys/k"))
        write_key(server)
        data = read_all(sock)
    assert data.index(wire.LAST_CHUNK) < data.index(b"HTTP/1.1 200 OK")


@pytest.mark.parametrize("query", [b"", b"&stream=true", b"&recursive=true"])
def test_a_client_that_half_closes_gets_the_end_of_the_body(
    server: MemberThread, query: bytes
) -> None:
    with open_watch(server, query) as sock:
        assert watcher_count(server) == 1
        sock.shutdown(socket.SHUT_WR)
        assert read_all(sock) == wire.LAST_CHUNK
    assert watcher_count(server) == 0


def test_a_watch_whose_client_has_half_closed_already_ends_at_once(server: MemberThread) -> None:
    data = request(target=b"/v2/keys/k?wait=true", is_last=False)
    assert exchange(server.port, data, half_close=True).data.endswith(b"\r\n\r\n0\r\n\r\n")
    assert watcher_count(server) == 0


@pytest.mark.parametrize("is_reset", [False, True])
def test_the_watcher_of_a_vanished_client_is_removed(server: MemberThread, is_reset: bool) -> None:
    sock = open_watch(server, b"&stream=true")
    if is_reset:
        linger = b"\x01\x00\x00\x00\x00\x00\x00\x00"
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)
    sock.close()
    wait_for_watchers(server, 0)


def test_http_1_0_watch_has_no_chunks_and_closes(server: MemberThread) -> None:
    with connect(server.port) as sock:
        sock.sendall(b"GET /v2/keys/k?wait=true HTTP/1.0\r\nConnection: keep-alive\r\n\r\n")
        wait_for_watchers(server, 1)
        write_key(server)
        head, _, body = read_all(sock).partition(b"\r\n\r\n")
    assert head.startswith(b"HTTP/1.0 200 OK\r\n")
    assert b"Transfer-Encoding" not in head
    assert json.loads(body)["action"] == "set"


@pytest.mark.slow
def test_an_unread_stream_holds_up_no_write_and_then_catches_up(
    server: MemberThread,
) -> None:
    with connect(server.port) as sock:
        sock.sendall(request(target=b"/v2/keys/k?wait=true&stream=true", is_last=False))
        wait_for_watchers(server, 1)
        value = b"v" * 50_000
        with connect(server.port) as writer:
            for _ in range(400):
                writer.sendall(put(b"/v2/keys/k", b"value=" + value, is_last=False))
                read_chunked(writer)
            writer.sendall(put(b"/v2/keys/k", b"value=last", is_last=False))
            read_chunked(writer)
        assert watcher_count(server) == 0
        received = bytearray()
        while not (b'"value":"last"' in received[-200_000:] and received.endswith(b"}\n\r\n")):
            part = sock.recv(1 << 20)
            assert part, "the connection stays open"
            received += part
    events = [json.loads(line) for line in received.splitlines() if line.startswith(b"{")]
    indexes = [event["node"]["modifiedIndex"] for event in events]
    assert indexes == list(range(indexes[0], indexes[0] + 401))


@pytest.mark.heavy
def test_streams_that_resume_after_large_values_need_little_memory(server: MemberThread) -> None:
    with ExitStack() as stack:
        streams = [stack.enter_context(open_watch(server, b"&stream=true")) for _ in range(8)]
        for _ in range(130):
            write_key(server, b"v" * 400_000)
        tracemalloc.start()
        stack.callback(tracemalloc.stop)
        counts = [0] * 8
        for goal in (15, 130):  # all resume before any has caught up
            for at, sock in enumerate(streams):
                while counts[at] < goal:
                    part = sock.recv(1 << 20)
                    assert part, "the connection stays open"
                    counts[at] += part.count(b"\n") - part.count(b"\r")
        assert tracemalloc.get_traced_memory()[1] < 40_000_000


def read_chunked(sock: socket.socket) -> None:
    """Read one response with a chunked body."""
    data = b""
    while not data.endswith(b"\r\n0\r\n\r\n"):
        data = data[-10:] + sock.recv(1 << 20)


def drain(sock: socket.socket) -> bytes:
    """Return all data that arrives until the socket is idle."""
    parts = []
    try:
        while part := sock.recv(1 << 20):
            parts.append(part)
    except TimeoutError:
        pass
    return b"".join(parts)


def test_stopping_aborts_a_watch_without_its_last_chunk(server: MemberThread) -> None:
    with (
        open_watch(server, b"") as one_shot,
        open_watch(server, b"&stream=true") as stream,
        connect(server.port) as idle,
    ):
        server.stop()
        for sock in (one_shot, stream, idle):
            assert read_all(sock) == b""


def test_an_outdated_index_is_an_ordinary_error(server: MemberThread) -> None:
    tree = server.backend.tree
    server.call(lambda: [writes.set_(tree, b"/1/k", value=b"", now_ns=0) for _ in range(1001)])
    reply = exchange(server.port, request(target=b"/v2/keys/k?wait=true&waitIndex=1"))
    assert reply.status == 400
    assert json.loads(reply.body)["errorCode"] == 401
    assert watcher_count(server) == 0


@pytest.mark.interpreted
@pytest.mark.parametrize("may_skip_events", [False, True])
def test_only_a_watch_that_can_resume_elsewhere_is_sent_away(may_skip_events: bool) -> None:
    client = Client(Tree())
    client.feed.start(b"", may_skip_events=may_skip_events)
    client.feed.abort_if_resumable()
    assert client.ends == ([] if may_skip_events else [False])


@pytest.mark.interpreted
def test_a_feed_that_starts_half_closed_ends_at_once() -> None:
    client = Client(Tree())
    client.is_half_closed = True
    client.start()
    assert (client.body, len(client.ends)) == (wire.LAST_CHUNK, 1)


@pytest.mark.interpreted
def test_a_paused_stream_holds_a_megabyte_until_its_client_leaves() -> None:
    tree = Tree()
    replays = ReplayQueue(tree, lambda _: None)
    client = Client(tree, is_stream=True, replays=replays)
    client.start()
    client.feed.pause_writing()
    for number in range(50):
        set_key(tree, b"%020000d" % number)
    assert client.feed.watcher.pending_count == 50
    client.abort()
    assert replays.backlog._size_bytes == 0
