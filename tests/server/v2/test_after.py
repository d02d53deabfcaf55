"""A read with `after=N` waits for a change, and then returns the present state."""

import socket
from functools import partial

import pytest

from etcdpy.server.v2 import listing_body, waiting
from etcdpy.tree.history import EVENTS_MAX
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until
from tests.server.proxy.v2.serving import ProxyThread, url_of
from tests.server.v2 import asking
from tests.server.v2.asking import begin, error_of, finish
from tests.server.v2.member_thread import MemberThread
from tests.tree import writes


@pytest.fixture
def server():
    with MemberThread() as thread:
        asking.ask(thread.port, "PUT", "/v2/raw/d/a", "1")  # index 4
        yield thread
        assert thread.errors == []


@pytest.fixture
def ask(server):
    return partial(asking.ask, server.port)


def count_waits(server):
    return server.call(lambda: server.backend.tree.hub.count)


def begin_wait(server, target, port=None):
    before = count_waits(server)
    connection = begin(port or server.port, "GET", target)
    wait_until(lambda: count_waits(server) > before, DEADLINE_S, "the wait")
    return connection


def fill(server, path, count, value=b"v"):
    def write():
        for number in range(count):
            writes.set_(server.backend.tree, path % number, value=value, now_ns=0)

    server.call(write)


@pytest.mark.parametrize("after", ["0", "", "3", "99"])
def test_it_returns_at_once_if_there_may_have_been_a_change(ask, after):
    found = ask("GET", f"/v2/raw/d/?after={after}")
    assert (found.body, found.index) == (b"a=1\n", 4)
    assert ask("GET", f"/v2/keys/d/a?after={after}").json()["node"]["value"] == "1"


def test_only_a_visible_change_below_the_path_ends_the_wait(server, ask):
    def make_noise():
        for key in ("d2", "d/_hidden", "d/_private/key"):
            ask("PUT", f"/v2/raw/{key}", "x")
        ask("PUT", "/v2/raw/d/a?refresh=true&ttl=100")

    make_noise()
    waits = [begin_wait(server, f"/v2/{path}?after=4") for path in ("raw/d/", "keys/d")]
    make_noise()
    assert count_waits(server) == 2
    index = ask("PUT", "/v2/raw/d/deep/b", "2").index
    raw, json = map(finish, waits)
    assert (raw.body, raw.index) == (b"a=1\ndeep/b=2\n", index)
    assert json.body == ask("GET", "/v2/keys/d").body
    assert count_waits(server) == 0


def test_a_deletion_and_a_creation_end_the_wait(server, ask):
    key, directory = (begin_wait(server, f"/v2/raw/{path}?after=4") for path in ("d/a", "d/"))
    ask("DELETE", "/v2/keys/d?recursive=true")
    for missing in map(finish, (key, directory)):
        assert (*error_of(missing), missing.index) == (404, 100, 5)
    assert ask("GET", "/v2/raw/d/a?after=4").status == 404
    assert ask("GET", "/v2/raw/d/?after=4").status == 404
    key, directory = (begin_wait(server, f"/v2/raw/{path}?after=5") for path in ("d/a", "d/"))
    ask("PUT", "/v2/raw/d/a", "again")
    assert finish(key).body == b"again"
    assert finish(directory).body == b"a=again\n"


def test_an_index_that_has_left_the_history_is_no_error(server, ask):
    ask("PUT", "/v2/raw/d/a", "2")
    fill(server, b"/1/other/%d", EVENTS_MAX + 10)
    assert ask("GET", "/v2/raw/d/?after=4").body == b"a=2\n"
    quiet = begin_wait(server, "/v2/raw/d/?after=5")
    ask("PUT", "/v2/raw/d/a", "3")
    assert finish(quiet).body == b"a=3\n"


def test_the_present_state_is_returned_after_the_time_limit(ask, server, monkeypatch):
    monkeypatch.setattr(waiting, "WAIT_S_MAX", 0.1)
    found = ask("GET", "/v2/raw/d/a?after=4")
    assert (found.status, found.body, found.index) == (200, b"1", 4)
    assert count_waits(server) == 0
    assert server.backend.monitor.traffic.received["GET"] == 1


@pytest.mark.parametrize(
    ("query", "code"), [("after=x", 203), ("after=-1", 203), ("after=4&wait=true", 209)]
)
def test_an_invalid_wait_is_rejected(ask, query, code):
    assert error_of(ask("GET", f"/v2/keys/d?{query}")) == (400, code)


def test_a_write_ignores_the_parameter_as_in_etcd(ask):
    assert ask("PUT", "/v2/keys/d/a?after=x", "value=2").status == 200


@pytest.mark.parametrize("is_proxied", [False, True])
def test_a_client_that_leaves_ends_its_wait(server, is_proxied):
    with ProxyThread([url_of(server.port)]) as proxy:
        port = proxy.port if is_proxied else server.port
        begin_wait(server, "/v2/raw/d/?after=4", port).close()
        wait_until(lambda: count_waits(server) == 0, DEADLINE_S, "the end of the wait")
        staying = begin_wait(server, "/v2/raw/d/?after=4", port)
        asking.ask(port, "PUT", "/v2/raw/d/a", "2")
        assert finish(staying).body == b"a=2\n"


def test_a_client_that_half_closes_gets_the_present_state(server):
    connection = begin_wait(server, "/v2/raw/d/?after=4")
    connection.sock.shutdown(socket.SHUT_WR)
    assert finish(connection).body == b"a=1\n"


def test_a_wait_does_not_delay_the_stop(server):
    connection = begin_wait(server, "/v2/raw/d/?after=4")
    server.stop(drain_s=10 * DEADLINE_S)
    with pytest.raises(ConnectionError):
        finish(connection)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("count", "size", "is_shared"),
    [(400, 1, True), (2000, 1, True), (2000, 400, True), (2000, 600, False), (20_001, 1, False)],
)
@pytest.mark.parametrize("path", ["raw/d/?", "keys/d?recursive=true&sorted=true&"])
def test_waiting_clients_share_a_listing_until_it_changes(
    server, ask, monkeypatch, *, path, count, size, is_shared
):
    monkeypatch.setattr(listing_body, "SHARED_S", DEADLINE_S)
    fill(server, b"/1/d/%d", count, b"v" * size)
    tree = server.backend.tree
    for value in ("2", "3"):
        waits = [begin_wait(server, f"/v2/{path}after={tree.index}") for _ in range(3)]
        index = ask("PUT", "/v2/raw/d/a", value).index
        expected = ask("GET", f"/v2/{path}").body
        assert [(one.body, one.index) for one in map(finish, waits)] == [(expected, index)] * 3
    # A refresh is no change, so only a new rendering of JSON shows it.
    ask("PUT", "/v2/raw/d/a?refresh=true&ttl=100")
    late = ask("GET", f"/v2/{path}after=0")
    assert (late.body == expected) == (is_shared or path.startswith("raw"))
    assert late.index == index + 1


def test_a_shared_listing_that_no_client_reads_is_released(server, ask, monkeypatch):
    monkeypatch.setattr(listing_body, "SHARED_S", 0.05)
    fill(server, b"/1/d/%d", 2000)
    assert ask("HEAD", "/v2/raw/d/?after=0").status == 200
    old_values = server.backend.tree.old_values
    wait_until(lambda: not old_values.is_wanted, DEADLINE_S, "the listing's release")


def test_shared_json_shows_the_new_parent_of_a_hidden_key(ask, monkeypatch):
    monkeypatch.setattr(listing_body, "SHARED_S", DEADLINE_S)
    ask("GET", "/v2/keys/d?after=0")
    ask("PUT", "/v2/raw/d/new/_hidden", "x")
    assert ask("GET", "/v2/keys/d?after=0").body == ask("GET", "/v2/keys/d").body


def test_a_listing_that_has_lost_its_old_values_is_not_shared(server, ask, monkeypatch):
    monkeypatch.setattr(listing_body, "SHARED_S", DEADLINE_S)
    monkeypatch.setattr("etcdpy.tree.old_values.OLD_BYTES_MAX", 0)
    fill(server, b"/1/d/%d", 2000)
    ask("HEAD", "/v2/raw/d/?after=0")
    ask("PUT", "/v2/raw/d/a?refresh=true&ttl=100")
    assert ask("GET", "/v2/raw/d/?after=0").body == ask("GET", "/v2/raw/d/").body
