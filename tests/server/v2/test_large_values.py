"""A value of megabytes neither blocks the event loop nor is copied for each of its readers."""

import asyncio
import socket
import tracemalloc
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from random import Random
from types import SimpleNamespace

import pytest

from etcdpy.base.go.gojson import writer
from etcdpy.server.v2 import large_bodies
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until
from tests.harness.raw_http import (
    connect,
    exchange,
    put,
    read_all,
    request,
    small_buffer,
    unchunked,
)
from tests.http.server import ServerThread
from tests.server.v2 import oracle
from tests.tree import writes

MIB = 2**20
BINARY = Random(1).randbytes(MIB + 1)


@pytest.fixture
def server() -> Iterator[ServerThread]:
    with ServerThread() as thread:
        yield thread
        assert thread.errors == []


def store(server: ServerThread, key: bytes, value: bytes) -> None:
    server.call(partial(writes.set_, server.backend.tree, b"/1" + key, value=value, now_ns=0))


def last_event(server: ServerThread) -> bytes:
    return oracle.render_event(server.call(lambda: list(server.backend.tree.history)[-1]))


@pytest.fixture
def escaped(server: ServerThread, monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """The number of bytes that each iteration of the server's event loop has escaped.

    The clock of the steps stands still, so that a busy machine does not change their sizes.
    """
    monkeypatch.setattr(large_bodies, "time", SimpleNamespace(perf_counter=lambda: 1))
    sizes: list[int] = []
    is_counting = False
    escape = writer._escape

    def end_iteration() -> None:
        nonlocal is_counting
        is_counting = False

    def count(text: bytes) -> bytes:
        nonlocal is_counting
        if not is_counting:
            is_counting = True
            sizes.append(0)
            asyncio.get_running_loop().call_soon(end_iteration)
        sizes[-1] += len(text)
        return escape(text)

    monkeypatch.setattr(writer, "_escape", count)
    return sizes


@pytest.mark.slow
@pytest.mark.interpreted
def test_a_listing_escapes_its_values_in_slices(server: ServerThread, escaped: list[int]) -> None:
    for name in (b"/bin/a", b"/bin/b"):
        store(server, name, BINARY)
    body = unchunked(exchange(server.port, request(target=b"/v2/keys/bin")).data)[1]
    assert body == oracle.render_listing(server.backend.tree, b"/1/bin", False, False, 0)
    assert max(escaped) < MIB // 4


@pytest.mark.slow
@pytest.mark.parametrize("query", [b"", b"?quorum=true", b"?after=0"])
@pytest.mark.interpreted
def test_a_read_escapes_its_value_in_slices(
    server: ServerThread, escaped: list[int], query: bytes
) -> None:
    store(server, b"/f", BINARY)
    first = request(target=b"/v2/keys/f" + query, is_last=False)
    _, body, rest = unchunked(exchange(server.port, first + request(target=b"/version")).data)
    assert body == oracle.render_listing(server.backend.tree, b"/1/f", False, False, 0)
    assert rest.startswith(b"HTTP/1.1 200 OK\r\n")
    assert max(escaped) < MIB // 4


@pytest.mark.interpreted
def test_a_write_and_its_watchers_escape_the_event_in_slices(
    server: ServerThread, escaped: list[int]
) -> None:
    store(server, b"/f", BINARY)
    with connect(server.port) as watch, connect(server.port) as stream:
        watch.sendall(request(target=b"/v2/keys/f?wait=true"))
        stream.sendall(request(target=b"/v2/keys/f?wait=true&stream=true"))
        wait_until(lambda: server.backend.tree.hub.count == 2, DEADLINE_S, "both are watching")
        response = exchange(server.port, put(b"/v2/keys/f", b"value=small"))
        large = last_event(server)
        assert unchunked(response.data)[1] == large
        assert unchunked(read_all(watch))[1] == large
        exchange(server.port, put(b"/v2/keys/f", b"value=last"))
        assert read_events(stream, last_event(server)) == large + last_event(server)
    assert max(escaped) < MIB // 4


@pytest.mark.interpreted
def test_a_failed_comparison_escapes_the_value_in_slices(
    server: ServerThread, escaped: list[int]
) -> None:
    store(server, b"/f", BINARY)
    reply = exchange(server.port, put(b"/v2/keys/f?prevValue=x", b"value=v"))
    assert reply.status == 412
    fields = oracle.quote(b"[x != %b]" % BINARY), server.backend.tree.index
    body = b'{"errorCode":101,"message":"Compare failed","cause":%b,"index":%d}\n' % fields
    assert unchunked(reply.data)[1] == body
    assert max(escaped) < MIB // 4


@pytest.mark.parametrize(("step_s", "is_sliced"), [(1, False), (0, True)])
@pytest.mark.interpreted
def test_a_read_gets_as_much_time_as_other_work_took_up_to_the_limit(
    server: ServerThread,
    escaped: list[int],
    monkeypatch: pytest.MonkeyPatch,
    step_s: float,
    is_sliced: bool,
) -> None:
    """With one slice in each iteration, another client's slow requests would starve it."""
    readings = iter([0])  # the step is scheduled, and then other work takes a second
    monkeypatch.setattr(large_bodies.time, "perf_counter", lambda: next(readings, 1))
    monkeypatch.setattr(large_bodies, "_STEP_S_MAX", step_s)
    store(server, b"/f", BINARY)
    assert exchange(server.port, request(target=b"/v2/keys/f")).status == 200
    assert (max(escaped) < MIB // 4) == is_sliced


def test_a_raw_listing_has_the_whole_of_a_large_value(server: ServerThread) -> None:
    store(server, b"/d/f", b"a\n" * MIB)
    reply = exchange(server.port, request(target=b"/v2/raw/d/"))
    assert unchunked(reply.data)[1] == b"f=%b\n" % (b"a\\n" * MIB)


def read_events(stream: socket.socket, last: bytes) -> bytes:
    data = b""
    while not data.endswith(last + b"\r\n"):
        part = stream.recv(MIB)
        assert part
        data += part
    return unchunked(data + b"0\r\n\r\n")[1]


@pytest.mark.parametrize("start", ["before", "after"])
def test_a_stream_keeps_the_order_of_large_and_small_events(
    server: ServerThread, start: str
) -> None:
    tree = server.backend.tree
    since = tree.index + 1

    def write_all() -> None:
        for number, size in enumerate((1, 2 * MIB, 2 * MIB, 1, 1, 2 * MIB, 1)):
            writes.set_(tree, b"/1/d/%d" % number, value=b"v" * size, now_ns=0)

    with connect(server.port) as stream:
        if start == "after":
            server.call(write_all)
        target = b"/v2/keys/d?wait=true&stream=true&recursive=true&waitIndex=%d" % since
        stream.sendall(request(target=target))
        if start == "before":
            wait_until(lambda: tree.hub.count == 1, DEADLINE_S, "it is watching")
            server.call(write_all)
        exchange(server.port, put(b"/v2/keys/d/last", b"value=v"))
        found = read_events(stream, last_event(server))
    assert found == b"".join(map(oracle.render_event, list(tree.history)[-8:]))


@pytest.mark.parametrize("query", [b"", b"&stream=true"])
def test_a_watch_that_has_half_closed_gets_a_large_past_event(
    server: ServerThread, query: bytes
) -> None:
    store(server, b"/f", b"v" * 2 * MIB)
    target = b"/v2/keys/f?wait=true&waitIndex=%d%b" % (server.backend.tree.index, query)
    reply = exchange(server.port, request(target=target), half_close=True)
    assert unchunked(reply.data)[1] == last_event(server)


@pytest.mark.heavy
@pytest.mark.interpreted
def test_a_stream_that_is_behind_gets_more_than_a_slice_in_each_iteration(
    server: ServerThread, escaped: list[int]
) -> None:
    """Otherwise a few writers of large values would outrun it, and it would lose events."""
    since = server.backend.tree.index + 1
    for number in range(3):
        store(server, b"/d/%d" % number, b"<" * (4 * MIB + 1))  # too large for one long step
    store(server, b"/d/last", b"v")
    with connect(server.port) as stream:
        target = b"/v2/keys/d?wait=true&stream=true&recursive=true&waitIndex=%d" % since
        stream.sendall(request(target=target))
        read_events(stream, last_event(server))
    assert max(escaped) >= MIB


@pytest.mark.interpreted
def test_a_stream_with_a_backlog_gets_a_value_of_a_few_megabytes_in_one_step(
    server: ServerThread, escaped: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Binary values take longer than a step, so their writers would still outrun it."""
    monkeypatch.setattr(large_bodies, "_STEP_S_MAX", 0)
    with connect(server.port) as stream:
        stream.sendall(request(target=b"/v2/keys/d?wait=true&stream=true&recursive=true"))
        wait_until(lambda: server.backend.tree.hub.count == 1, DEADLINE_S, "it is watching")
        for number in range(2):
            store(server, b"/d/%d" % number, BINARY)  # which wakes no watcher
        exchange(server.port, put(b"/v2/keys/d/last", b"value=v"))
        read_events(stream, last_event(server))
    assert max(escaped) >= MIB


@pytest.mark.interpreted
def test_a_stream_that_starts_in_the_past_gets_long_steps_too(
    server: ServerThread, escaped: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise writers would push its next event out of the history."""
    monkeypatch.setattr(large_bodies, "_STEP_S_MAX", 0)
    since = server.backend.tree.index + 1
    for number in range(2):
        store(server, b"/d/%d" % number, BINARY)
    store(server, b"/d/last", b"v")
    with connect(server.port) as stream:
        target = b"/v2/keys/d?wait=true&stream=true&recursive=true&waitIndex=%d" % since
        stream.sendall(request(target=target))
        read_events(stream, last_event(server))
    assert max(escaped) >= MIB


@pytest.mark.parametrize("keys", [b"aaa", b"abc"])
@pytest.mark.interpreted
def test_several_streams_with_a_backlog_all_get_their_long_steps(
    server: ServerThread, escaped: list[int], monkeypatch: pytest.MonkeyPatch, keys: bytes
) -> None:
    """One that had to take slices would fall behind the others, and then lose events."""
    monkeypatch.setattr(large_bodies, "_STEP_S_MAX", 0)
    with ExitStack() as stack:
        streams = [stack.enter_context(connect(server.port)) for _ in keys]
        for key, stream in zip(keys, streams, strict=True):
            stream.sendall(
                request(target=b"/v2/keys/%c?wait=true&stream=true&recursive=true" % key)
            )
        wait_until(lambda: server.backend.tree.hub.count == 3, DEADLINE_S, "they are watching")
        last_events = {}
        for key in set(keys):
            store(server, b"/%c/large" % key, b"%c" % key + BINARY)
            store(server, b"/%c/last" % key, b"v")
            last_events[key] = last_event(server)
        exchange(server.port, put(b"/v2/keys/other", b"value=v"))  # which wakes them together
        for key, stream in zip(keys, streams, strict=True):
            read_events(stream, last_events[key])
    assert escaped == [len(last_events) * (1 + len(BINARY))]


@pytest.mark.interpreted
def test_a_step_ends_at_its_time_limit_even_for_a_watch_that_is_behind(
    server: ServerThread, escaped: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(large_bodies, "_STEP_S_MAX", 0)
    store(server, b"/f", b"<" * (4 * MIB + 1))
    target = b"/v2/keys/f?wait=true&waitIndex=%d" % server.backend.tree.index
    store(server, b"/f", b"next")
    assert len(exchange(server.port, request(target=target)).data) > 4 * MIB
    assert max(escaped) < MIB // 4


def test_writes_do_not_outrun_the_history_while_an_event_is_rendered(server: ServerThread) -> None:
    """A watch that resumes after the event would get error 401."""
    tree = server.backend.tree
    store(server, b"/f", b"v" * 4 * MIB)
    since = tree.index

    def write_while_watched(has_begun: bool) -> None:
        is_watched = server.server.serving_count > 0
        for _ in range(50 if is_watched else 0):
            writes.set_(tree, b"/1/other", value=b"v", now_ns=0)
        if is_watched or not has_begun:
            asyncio.get_running_loop().call_soon(write_while_watched, is_watched)

    server.call(partial(write_while_watched, False))
    reply = exchange(server.port, request(target=b"/v2/keys/f?wait=true&waitIndex=%d" % since))
    assert len(reply.data) > 4 * MIB
    assert 0 < tree.index - since < 1000


@pytest.mark.slow
@pytest.mark.parametrize(
    ("size", "step_s"), [(4 * MIB, 0), (4 * MIB + 1, 1)], ids=["at once", "in long steps"]
)
@pytest.mark.interpreted
def test_a_long_poll_that_is_behind_makes_writers_wait(
    server: ServerThread,
    escaped: list[int],
    monkeypatch: pytest.MonkeyPatch,
    size: int,
    step_s: float,
) -> None:
    """The history keeps only a few such events, so the client's next watch would get error 401."""
    monkeypatch.setattr(large_bodies, "_STEP_S_MAX", step_s)
    store(server, b"/f", b"<" * size)
    target = b"/v2/keys/f?wait=true&waitIndex=%d" % server.backend.tree.index
    line = last_event(server)
    store(server, b"/f", b"next")
    assert unchunked(exchange(server.port, request(target=target)).data)[1] == line
    assert len(escaped) == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    "target",
    [
        b"/v2/raw/f?after=%d",
        b"/v2/keys/f?after=%d",
        b"/v2/keys/f?wait=true&unused=%d",
        b"/v2/keys/f?wait=true&stream=true&unused=%d",
    ],
)
def test_waiting_clients_share_a_large_value(server: ServerThread, target: bytes) -> None:
    count, size = 20, 8 * MIB  # more than the sockets buffer
    tree = server.backend.tree
    store(server, b"/f", b"old")
    with ExitStack() as stack:
        clients = [stack.enter_context(small_buffer(server.port)) for _ in range(count)]
        for client in clients:
            client.sendall(request(target=target % tree.index))
        wait_until(lambda: tree.hub.count == count, DEADLINE_S, "all are waiting")
        tracemalloc.start()
        stack.callback(tracemalloc.stop)
        exchange(
            server.port,
            request(b"PUT", b"/v2/raw/f", b"Content-Length: %d\r\n" % size) + b"v" * size,
        )
        for client in clients:
            data = b""
            while b"vvvv" not in data:
                data += client.recv(1024)
        assert tracemalloc.get_traced_memory()[0] < 5 * size
