"""All connections of a server share one bound on the memory for large requests."""

import pytest

from etcdpy.http.grpc import receive_queue
from etcdpy.http.grpc.admission import BURST_MIN
from etcdpy.http.grpc.messages import pack
from etcdpy.http.http2.frames import INTERNAL_ERROR, REFUSED_STREAM, WINDOW_DEFAULT
from etcdpy.http.overload.large_requests import SMALL_BYTES_MAX
from etcdpy.http.overload.stalls import STALL_S
from tests.http.grpc.services import CHAT, ECHO, LATE
from tests.http.grpc.uploaders import MEMORY_BYTES, SIZE, TOO_MANY, Server


@pytest.mark.parametrize("is_waiting", [True, False])
@pytest.mark.parametrize(("connection_count", "stream_count"), [(2, 30), (8, 8), (60, 1)])
def test_interleaved_requests_all_complete_in_bounded_memory(
    connection_count, stream_count, is_waiting
):
    server = Server()
    count = connection_count * stream_count
    for _ in range(connection_count):
        client = server.connect()
        for _ in range(stream_count):
            server.put(client)
    server.send(is_waiting=is_waiting)
    assert len(server.list_served()) == 6
    assert server.finish() == {("0", ""): count}
    assert server.peak_bytes <= MEMORY_BYTES + count * (
        SMALL_BYTES_MAX if is_waiting else WINDOW_DEFAULT
    )


def window_of(client):
    return client.h2.remote_settings.initial_window_size


def warm_up(server, client, count=1):
    for _ in range(count):
        server.put(client, ECHO)
    server.send()


@pytest.mark.parametrize("path", [ECHO, LATE, CHAT])
def test_only_the_first_large_request_of_a_connection_needs_a_round_trip(path):
    server = Server()
    client = server.connect()
    for size in (SMALL_BYTES_MAX - 5, WINDOW_DEFAULT - 5):
        server.put(client, ECHO, size)
        server.send()
        assert window_of(client) == WINDOW_DEFAULT
    server.put(client, path)
    server.send()
    server.finish()
    assert SIZE + 5 <= window_of(client) < 2 * SIZE


def test_the_most_recent_connections_have_wide_windows_and_a_burst_counts_more():
    server = Server(BURST_MIN * MEMORY_BYTES)
    clients = [server.connect() for _ in range(10)]
    for client in clients:
        warm_up(server, client)
    assert [window_of(one) > SIZE for one in clients] == [False] * 4 + [True] * 6
    warm_up(server, clients[0], 4 * BURST_MIN)
    assert [window_of(one) > SIZE for one in clients] == [True] + [False] * 7 + [True] * 2
    clients[0].server.connection_lost(None)
    server.clients.remove(clients[0])
    for client in clients[1:5]:
        warm_up(server, client)
    assert sum(window_of(one) > SIZE for one in clients[1:]) == 6


def test_windows_are_below_the_default_only_while_a_crowd_waits():
    server = Server(10 * MEMORY_BYTES)
    client = server.connect()
    for count, window in ((100, WINDOW_DEFAULT), (200, SMALL_BYTES_MAX)):
        for _ in range(count):
            server.put(client, size=WINDOW_DEFAULT + 1)
        server.send()
        assert (server.memory.is_busy, window_of(client)) == (True, window)
    assert server.finish() == {("0", ""): 300}
    assert window_of(client) >= WINDOW_DEFAULT


def test_what_the_default_window_allows_is_never_rejected():
    server = Server()
    for _ in range(10):
        client = server.connect()
        for _ in range(10):
            server.put(client)
    server.send(is_waiting=False)
    assert server.peak_bytes > 2 * MEMORY_BYTES
    assert server.finish() == {("0", ""): 100}


def test_repeated_bursts_of_many_connections_are_never_rejected():
    server = Server()
    clients = [server.connect() for _ in range(20)]
    for round_number in range(1, 4):
        for client in clients * 5:
            server.put(client)
        server.send(is_waiting=False)
        assert server.finish() == {("0", ""): 100 * round_number}


def test_a_sudden_burst_of_connections_that_have_sent_single_requests_is_not_rejected():
    server = Server()
    clients = [server.connect() for _ in range(6)]
    for client in clients:
        warm_up(server, client)
    for client in clients * 20:
        server.put(client)
    server.send(is_waiting=False)
    assert server.finish() == {("0", ""): 6 + 120}


@pytest.mark.interpreted
def test_what_arrives_unexpectedly_and_does_not_fit_is_rejected(monkeypatch):
    monkeypatch.setattr("etcdpy.http.grpc.admission.BURST_MIN", 1)
    server = Server()
    clients = [server.connect() for _ in range(6)]
    for client in clients:
        warm_up(server, client)
    for client in clients * 20:
        server.put(client)
    server.send(is_waiting=False)
    outcomes = server.finish()
    assert set(outcomes) == {("0", ""), TOO_MANY}
    assert outcomes["0", ""] >= 6 + 24
    assert server.peak_bytes <= MEMORY_BYTES * 3 // 2 + 120 * WINDOW_DEFAULT
    assert all(window_of(one) < 2 * SIZE for one in clients)


def begin_puts(server, client, count, path=LATE):
    """Send only the first frame of each request."""
    streams = [server.put(client, path) for _ in range(count)]
    for stream in streams:
        server._send_frame(client, stream, is_waiting=False)
    client.turn()
    return {stream: server.left.pop((client, stream)) for stream in streams}


def test_small_requests_and_other_connections_of_its_user_pass_a_silent_loader():
    server = Server()
    loader = server.connect()
    other = server.connect()
    begin_puts(server, loader, 40)
    small = server.put(loader, ECHO, 5000)
    large = [server.put(other, path, 20_000) for path in (ECHO, ECHO, ECHO, CHAT)]
    server.send()
    assert (small in loader.ended, other.ended) == (True, set(large))


@pytest.mark.parametrize("is_dispatched", [False, True])
def test_silent_streams_are_reset_only_while_others_wait(is_dispatched, caplog):
    server = Server()
    loader = server.connect()
    second = server.connect()
    other = server.connect()
    streams = [loader.begin(CHAT if is_dispatched else LATE) for _ in range(12)]
    for stream in streams:
        loader.h2.send_data(stream, pack(b"first") * is_dispatched + pack(bytes(SIZE))[:100])
    loader.turn()
    server.loop.pass_time(30)
    begin_puts(server, second, 6)
    loader.turn()
    assert not loader.was_reset
    stream = server.put(other, ECHO)
    server.send()
    server.loop.pass_time(1)
    server.send()
    assert (second.was_reset, server.memory.resets.count) == ({}, 12)
    assert "resetting a stalled request because others need its memory" in caplog.text
    assert other.status(stream) == (0, "")
    code = INTERNAL_ERROR if is_dispatched else REFUSED_STREAM
    assert loader.was_reset == dict.fromkeys(streams, code)
    loader.echo()


def test_a_slow_connection_is_not_reset_while_its_streams_take_turns():
    server = Server()
    slow = server.connect()
    left = begin_puts(server, slow, 6)
    trickle(server, 20, 1)
    for stream, data in left.items():
        slow.h2.send_data(stream, data[:1000])
        frame = slow.h2.data_to_send()
        for at in range(0, len(frame), 200):
            slow.raw(frame[at : at + 200])
            trickle(server, 10, 2)
            assert server.memory.is_busy
    assert not slow.was_reset


def test_a_loader_may_stop_for_less_than_the_stall_time():
    server = Server()
    left = [begin_puts(server, server.connect(), 30) for _ in range(2)]
    server.loop.pass_time(STALL_S - 1)
    for client, streams in zip(server.clients, left, strict=True):
        server.left.update({(client, stream): data for stream, data in streams.items()})
    server.send()
    assert server.finish() == {("0", ""): 60}


def test_a_lost_connection_frees_its_memory_and_its_places() -> None:
    server = Server()
    lost = server.connect()
    other = server.connect()
    for client in [lost] * 40 + [other]:
        server.put(client)
    server.send()
    server.left = {key: data for key, data in server.left.items() if key[0] is other}
    server.clients.remove(lost)
    lost.server.connection_lost(None)
    server.send()
    assert server.finish() == {("0", ""): 1}


@pytest.mark.interpreted
def test_a_request_that_has_waited_too_long_is_not_read(monkeypatch: pytest.MonkeyPatch) -> None:
    server = Server()
    client = server.connect()
    for _ in range(18):
        stream = client.begin(LATE, ("grpc-timeout", "1H"))
        server.left[client, stream] = pack(bytes(SIZE))
    server.send()
    later_ns = receive_queue.perf_counter_ns() + 1801 * 10**9
    monkeypatch.setattr(receive_queue, "perf_counter_ns", lambda: later_ns)
    assert server.finish() == {("0", ""): 16, TOO_MANY: 2}


def trickle(server: Server, count: int, seconds: int) -> None:
    """Let so many connections of one client upload slowly, and let some time pass."""
    uploads = [(client := server.connect(), client.begin(LATE)) for _ in range(count)]
    for step in range(4 * seconds):
        for client, stream in uploads:
            client.h2.send_data(stream, pack(bytes(SIZE))[10 * step : 10 * step + 10])
            client.turn()
        server.loop.pass_time(0.25)
    server.send()


def test_slow_uploads_leave_the_memory_for_serving_to_others() -> None:
    server = Server()
    trickle(server, 15, 2)
    for _ in range(20):
        server.put(server.connect())
    server.send()
    assert len(server.list_served()) == 6


def test_slow_uploads_do_not_stop_the_other_calls_of_a_connection_whose_requests_wait():
    server = Server()
    trickle(server, 40, 2)
    client = server.connect()
    chat = client.begin(CHAT)
    for _ in range(20):
        server.put(client)
    server.send(is_waiting=False)
    assert (bool(server.left), client.ended, client.wire.is_held) == (True, set(), False)
    client.send(chat, b"renew", is_last=False)
    client.echo()
    assert client.messages(chat) == [b"renew"]


def test_a_connection_with_a_wide_window_passes_any_number_of_slow_uploads() -> None:
    server = Server()
    client = server.connect()
    warm_up(server, client)
    trickle(server, 40, 2)
    for _ in range(3):
        stream = server.put(client, ECHO)
        server.send()
        assert client.status(stream) == (0, "")


def test_a_slow_download_does_not_keep_the_memory_of_its_request() -> None:
    server = Server()
    client = server.connect()
    client.is_reading = False
    warm_up(server, client, 10)
    assert len(client.ended) < 2
    assert (server.left, server.memory.serving.used_bytes) == ({}, 0)


def test_a_later_burst_passes_a_crowd_of_slow_uploads_of_the_same_user() -> None:
    server = Server(3 * MEMORY_BYTES)
    trickle(server, 100, 2)
    clients = [server.connect() for _ in range(3)]
    streams = {client: {server.put(client, ECHO) for _ in range(4)} for client in clients}
    server.send()
    assert server.memory.is_busy
    assert {client: client.ended for client in clients} == streams


def test_another_user_passes_any_number_of_slow_uploads() -> None:
    server = Server()
    trickle(server, 40, 2)
    assert server.memory.is_busy
    client = server.connect("bystander")
    stream = server.put(client, ECHO)
    server.send()
    assert client.status(stream) == (0, "")
