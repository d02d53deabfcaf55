"""Large listings are complete, show a single index, and do not block other clients."""

import asyncio
import http.client
import json
import socket
from collections.abc import Iterator
from functools import partial
from itertools import product

import pytest

from etcdpy.http.overload import memory_pool
from etcdpy.http.overload.response_memory import Grant
from etcdpy.server.v2.listing_body import INLINE_LISTING_NODES_MAX, SHARED_BYTES_MAX
from etcdpy.tree import old_values
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until
from tests.harness.raw_http import connect, exchange, read_all, request, small_buffer, unchunked
from tests.http.server import ServerThread
from tests.server.v2 import oracle
from tests.server.v2.asking import ask
from tests.server.v2.member_thread import MemberThread
from tests.tree import writes

DIRECTORIES = 30
FILES = 1_000
FORM = "application/x-www-form-urlencoded"
TARGET = b"/v2/keys/?recursive=true&sorted=true"


@pytest.fixture
def server() -> Iterator[MemberThread]:
    with MemberThread() as thread:
        thread.call(lambda: fill(thread))
        yield thread
        assert thread.errors == []


def fill(server: MemberThread) -> None:
    for directory in range(DIRECTORIES):
        for number in range(FILES):
            path = b"/1/d%03d/%d" % (directory, number)
            writes.set_(server.backend.tree, path, value=b"before" * 5, now_ns=0)


def expected(server: MemberThread) -> bytes:
    return server.call(lambda: oracle.render_listing(server.backend.tree, b"/1", True, True, 0))


def is_any_listing_open(server: MemberThread) -> bool:
    return bool(server.call(lambda: server.backend.tree.old_values.is_wanted))


@pytest.mark.slow
def test_the_body_is_the_listing_and_the_connection_stays_open(server: MemberThread) -> None:
    first = request(target=TARGET, is_last=False)
    head, body, rest = unchunked(exchange(server.port, first + request(target=TARGET)).data)
    assert head.startswith(b"HTTP/1.1 200 OK\r\n")
    assert b"X-Etcd-Index: %d\r\n" % (DIRECTORIES * FILES + 3) in head
    assert body == expected(server)
    head, body, rest = unchunked(rest)
    assert b"Connection: close" in head
    assert body == expected(server)
    assert not rest
    assert not is_any_listing_open(server)


def test_a_large_non_recursive_listing_is_streamed_too(server: MemberThread) -> None:
    assert FILES > INLINE_LISTING_NODES_MAX
    data = exchange(server.port, request(target=b"/v2/keys/d000?sorted=true")).data
    nodes = json.loads(unchunked(data)[1])["node"]["nodes"]
    assert len(nodes) == FILES


@pytest.mark.slow
def test_an_http_1_0_listing_ends_with_the_connection(server: MemberThread) -> None:
    data = exchange(server.port, b"GET %b HTTP/1.0\r\nConnection: keep-alive\r\n\r\n" % TARGET)
    assert b"Transfer-Encoding" not in data.data
    assert b"keep-alive" not in data.data
    assert data.body == expected(server)


@pytest.mark.slow
@pytest.mark.parametrize(
    "target", [TARGET, b"/v2/raw/", b"/v2/raw/d000/", b"/v2/raw/d000/?after=0", b"/v2/keys/long"]
)
def test_an_http_1_0_client_gets_a_length_so_that_it_notices_a_cut(
    server: MemberThread, target: bytes
) -> None:
    server.call(lambda: writes.set_(server.backend.tree, b"/1/long", value=b"<" * 5000, now_ns=0))
    reply = exchange(server.port, b"GET %b HTTP/1.0\r\n\r\n" % target)
    assert reply.body == ask(server.port, "GET", target.decode()).body
    assert b"\r\nContent-Length: %d\r\n" % len(reply.body) in reply.data
    assert not is_any_listing_open(server)


@pytest.mark.slow
def test_the_length_of_a_listing_holds_while_its_keys_change(server: MemberThread) -> None:
    tree = server.backend.tree
    before = expected(server)
    changed = []

    def change() -> None:
        """Change some keys in each event loop iteration, until the listing has ended."""
        if tree.old_values.is_wanted:
            at = len(changed) % DIRECTORIES, len(changed) // DIRECTORIES
            changed.append(writes.set_(tree, b"/1/d%03d/%d" % at, value=b"", now_ns=0))
            writes.set_(tree, b"/1/d%03d/new%d" % at, value=b"", now_ns=0)
        if tree.old_values.is_wanted or not changed:
            asyncio.get_running_loop().call_soon(change)

    server.call(change)
    reply = exchange(server.port, b"GET %b HTTP/1.0\r\n\r\n" % TARGET)
    assert len(changed) > DIRECTORIES
    assert reply.body == before
    assert b"\r\nContent-Length: %d\r\n" % len(before) in reply.data


@pytest.mark.parametrize("overdue_s", [0, 0.5, 35])
def test_a_key_that_is_about_to_expire_is_read_with_a_ttl(overdue_s: float) -> None:
    """SkyDNS takes a missing `ttl` for an hour, and reads a negative one as unsigned."""
    with ServerThread() as server:  # a fake, because the test replaces its clock
        tree = server.backend.tree
        ends_ns = server.backend.now_ns() + 10**12
        server.call(server._ticker.cancel)
        server.backend.now_ns = lambda: ends_ns + int(overdue_s * 10**9)
        writes.set_(tree, b"/1/d", is_dir=True, expiration_ns=ends_ns, now_ns=0)
        for name in (b"a", b"b"):
            writes.set_(tree, b"/1/d/" + name, value=b"v", expiration_ns=ends_ns, now_ns=0)
        for target in ("/v2/keys/d/a", "/v2/keys/d", "/v2/keys/?recursive=true"):
            body = ask(server.port, "GET", target).body
            assert body.count(b'"ttl":1,') == body.count(b'"expiration"') > 0


@pytest.mark.slow
def test_a_half_closed_client_gets_the_whole_listing(server: MemberThread) -> None:
    reply = exchange(server.port, request(target=TARGET, is_last=False), half_close=True)
    assert unchunked(reply.data)[1] == expected(server)


@pytest.mark.slow
def test_a_malformed_unread_body_closes_the_connection_after_the_listing(
    server: MemberThread,
) -> None:
    headers = b"Transfer-Encoding: chunked\r\n"
    data = request(b"GET", TARGET, headers, is_last=False) + b"zz\r\n"
    head, body, _ = unchunked(exchange(server.port, data).data)
    assert b"Connection: close\r\n" in head
    assert body == expected(server)


@pytest.mark.slow
@pytest.mark.parametrize("version", [b"1.0", b"1.1"])
def test_head_has_no_body(server: MemberThread, version: bytes) -> None:
    data = exchange(
        server.port, b"HEAD %b HTTP/%b\r\nHost: a\r\nConnection: close\r\n\r\n" % (TARGET, version)
    )
    assert data.status == 200
    assert not data.body
    assert b"Length" not in data.data
    assert not is_any_listing_open(server)


@pytest.mark.slow
def test_a_slow_client_sees_one_index_and_blocks_no_other(server: MemberThread) -> None:
    before = expected(server)
    with small_buffer(server.port) as sock:
        sock.sendall(request(target=TARGET))
        taken = sock.recv(2_000)
        client = http.client.HTTPConnection("127.0.0.1", server.port, timeout=DEADLINE_S)
        for number in range(0, FILES, 10):
            for directory in (0, DIRECTORIES - 1):
                path = f"/v2/keys/d{directory:03}/{number}"
                client.request("PUT", path, "value=after", {"Content-Type": FORM})
                assert client.getresponse().read()
        client.request("DELETE", "/v2/keys/d015?recursive=true")
        assert client.getresponse().read()
        client.request("GET", "/v2/keys/d029/0")
        assert json.loads(client.getresponse().read())["node"]["value"] == "after"
        client.close()
        assert is_any_listing_open(server)
        body = unchunked(taken + read_all(sock))[1]
    assert body == before
    assert not is_any_listing_open(server)


def test_a_client_that_reads_more_slowly_than_keys_change_is_disconnected(
    server: MemberThread, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(old_values, "OLD_BYTES_MAX", 100 * old_values.OLD_VALUE_BYTES)
    with small_buffer(server.port) as sock:
        sock.sendall(request(target=TARGET))
        taken = sock.recv(2_000)
        server.call(lambda: fill(server))
        taken += read_all(sock)
    assert not taken.endswith(b"0\r\n\r\n")
    assert b"Transfer-Encoding: chunked" in taken
    assert not is_any_listing_open(server)


def test_a_disconnect_releases_the_listing(server: MemberThread) -> None:
    with small_buffer(server.port) as sock:
        sock.sendall(request(target=TARGET))
        sock.recv(2_000)
        assert is_any_listing_open(server)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\1\0\0\0\0\0\0\0")
    with connect(server.port) as sock:
        sock.sendall(request(target=b"/version"))
        assert read_all(sock)
    wait_until(lambda: not is_any_listing_open(server), DEADLINE_S, "the listing is closed")


def test_stop_ends_a_listing_that_is_being_sent(server: MemberThread) -> None:
    with small_buffer(server.port) as sock:
        sock.sendall(request(target=TARGET))
        sock.recv(2_000)
        assert is_any_listing_open(server)
        server.stop()
        read_all(sock)
    assert not server.backend.tree.old_values.is_wanted


def test_a_directory_that_is_removed_immediately_is_listed_as_it_was() -> None:
    with ServerThread() as server:  # a fake, because the test replaces its clock
        tree = server.backend.tree

        def now_and_remove() -> int:
            """Remove the directory before the next event loop iteration."""
            asyncio.get_running_loop().call_soon(remove)
            return 0

        def remove() -> None:
            if tree.find_node(b"/1/d"):
                writes.delete(tree, b"/1/d", is_dir=True, is_recursive=True, now_ns=0)

        server.backend.now_ns = now_and_remove
        for number in range(INLINE_LISTING_NODES_MAX + 1):
            writes.set_(tree, b"/1/d/%d" % number, value=b"", now_ns=0)
        reply = exchange(server.port, request(target=b"/v2/keys/d"))
        assert server.errors == []
    shown = json.loads(unchunked(reply.data)[1])
    assert len(shown["node"]["nodes"]) == INLINE_LISTING_NODES_MAX + 1


def test_a_listing_in_progress_counts_as_one_request() -> None:
    with MemberThread() as server:
        server.call(lambda: fill(server))
        assert server.server is not None
        with small_buffer(server.port) as sock:
            sock.sendall(request(target=TARGET))
            wait_until(lambda: is_any_listing_open(server), DEADLINE_S, "it is being sent")
            assert server.server.serving_count == 1
            read_all(sock)
        assert server.server.serving_count == 0


def test_listings_take_turns_and_stalled_readers_are_aborted(
    server: MemberThread, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(memory_pool, "CHECK_S", 0.02)
    pool = server.call(lambda: server.backend.response_memory.large)
    # Room for one listing. That of HTTP/1.0 is kept whole, to learn its length.
    pool._shared.free_bytes = SHARED_BYTES_MAX + 400_000
    pool._reserve.free_bytes = 0
    for number in range(16):  # more than the sockets buffer
        path = b"/1/a/%d" % number
        server.call(partial(writes.set_, server.backend.tree, path, value=b"x" * 2**20, now_ns=0))
    with small_buffer(server.port) as stalled, connect(server.port) as reading:
        stalled.sendall(b"GET %b HTTP/1.1\r\nHost: x\r\n\r\n" % TARGET)
        wait_until(lambda: pool.used_bytes > 0, DEADLINE_S, "the first listing has begun")
        reading.sendall(b"GET %b HTTP/1.0\r\n\r\n" % b"/v2/keys/d000")
        assert (
            len(json.loads(read_all(reading).partition(b"\r\n\r\n")[2])["node"]["nodes"]) == FILES
        )
        wait_until(lambda: not is_any_listing_open(server), DEADLINE_S, "both listings have ended")
        assert not pool.used_bytes


@pytest.mark.parametrize("count", [INLINE_LISTING_NODES_MAX, INLINE_LISTING_NODES_MAX + 1, 2_500])
def test_each_parameter_has_the_same_effect_at_each_size(count: int) -> None:
    """Add each new parameter of a read here."""
    with ServerThread() as server:  # a fake, because the test replaces its clock
        tree = server.backend.tree
        later_ns = server.backend.now_ns() + 10**12
        server.backend.now_ns = lambda: 0
        for name in (b"z/y/x", b"z/_hidden", b"_private/key"):
            writes.set_(tree, b"/1/d/" + name, value=b"<\n>", expiration_ns=later_ns, now_ns=0)
        for number in range(count - 6):
            writes.set_(tree, b"/1/d/%d" % -number, value=b"v", now_ns=0)
        files = sorted(b"%d" % -number for number in range(count - 6))
        lines = b"".join(name + b"=v\n" for name in files) + b"z/y/x=<\\n>\n"
        for extra in ("", "quorum=true", "after=0"):
            found = ask(server.port, "GET", f"/v2/raw/d/?{extra}")
            assert (found.body, found.index) == (lines, tree.index)
            assert found.headers["content-security-policy"] == "sandbox"
            assert ask(server.port, "HEAD", f"/v2/raw/d/?{extra}").index == tree.index
            for is_recursive, is_sorted in product((False, True), repeat=2):
                target = f"/v2/keys/d?recursive={is_recursive}&sorted={is_sorted}&{extra}"
                text = oracle.render_listing(tree, b"/1/d", is_recursive, is_sorted, 0)
                found = ask(server.port, "GET", target)
                assert (found.body, found.index) == (text, tree.index)
        assert server.errors == []


@pytest.mark.interpreted
def test_a_listing_claims_more_memory_for_more_names(monkeypatch) -> None:
    sizes = []
    claim = Grant.claim
    monkeypatch.setattr(
        Grant, "claim", lambda grant, size, **how: sizes.append(size) or claim(grant, size, **how)
    )
    with MemberThread() as server:
        for path in [b"/1/a/%d" % one for one in range(2_000)] + [
            b"/1/b/%d" % one for one in range(3_000)
        ]:
            writes.set_(server.backend.tree, path, now_ns=0)
        for name in "ab":
            assert ask(server.port, "GET", f"/v2/keys/{name}").status == 200
    assert sizes[0] < sizes[-1]
