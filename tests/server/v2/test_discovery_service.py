"""GET /new."""

from functools import partial

import pytest

from etcdpy.base.errors import EtcdError
from etcdpy.http.messages.wire import Caller, Request, Response
from etcdpy.http.sockets.acceptor import ConnectionInfo
from etcdpy.server.v2.discovery_service import SIZE_MAX, TTL_S, make_token
from etcdpy.tree.command import Command
from tests.harness.raw_http import exchange, request
from tests.http.backend import TreeBackend
from tests.http.direct_calls import with_exchange
from tests.server.v2.member_thread import MemberThread


def ask(backend: TreeBackend, query: bytes = b"", host: bytes = b"Host: h:1\r\n") -> Response:
    request = Request("GET", b"/new", query)
    return with_exchange(partial(make_token, backend), request, host, ConnectionInfo(is_tls=True))


def size_at(backend: TreeBackend, url: bytes) -> bytes:
    key = b"/1" + url.removeprefix(b"https://h:1/v2/keys")
    node = backend.tree.find_node(key + b"/_config/size")
    assert node is not None
    return node.value


@pytest.mark.parametrize(
    ("query", "size"),
    [
        (b"", b"3"),
        (b"size=", b"3"),
        (b"size=5", b"5"),
        (b"size=%2B07", b"7"),
        (b"size=1&size=2", b"1"),
    ],
)
def test_the_discovery_url_uses_the_host_of_the_request(query: bytes, size: bytes) -> None:
    backend = TreeBackend()
    first = ask(backend, query)
    second = ask(backend, query)
    for response in (first, second):
        assert response.status == 200
        assert response.headers == b"Content-Type: text/plain; charset=utf-8\r\n"
        assert size_at(backend, response.body) == size
    assert first.body.startswith(b"https://h:1/v2/keys/_etcd/registry/")
    assert len(first.body.rpartition(b"/")[2]) == 32
    assert first.body != second.body


def test_a_discovery_token_expires() -> None:
    backend = TreeBackend()
    now_ns = backend.now_ns()
    key = b"/1" + ask(backend).body.removeprefix(b"https://h:1/v2/keys")
    node = backend.tree.get(key, now_ns)
    assert node.expiration_ns is not None
    assert 0 <= node.expiration_ns - now_ns - TTL_S * 10**9 < 10**10


@pytest.mark.parametrize(
    ("size", "message"),
    [
        (b"x", b'strconv.Atoi: parsing "x": invalid syntax\n'),
        (b"3.0", b'strconv.Atoi: parsing "3.0": invalid syntax\n'),
        (b"9" * 19, b'strconv.Atoi: parsing "9999999999999999999": value out of range\n'),
        (b"9" * 5000, b'strconv.Atoi: parsing "' + b"9" * 5000 + b'": value out of range\n'),
        (b"0", b"size 0: a cluster has from 1 to 256 members\n"),
        (b"-1", b"size -1: a cluster has from 1 to 256 members\n"),
        (b"%d" % (SIZE_MAX + 1), b"size 257: a cluster has from 1 to 256 members\n"),
    ],
)
def test_an_impossible_cluster_size_is_rejected(size: bytes, message: bytes) -> None:
    """etcd's discovery service accepts any number, even one that etcd cannot use or crashes on."""
    backend = TreeBackend()
    before = backend.tree.index
    response = ask(backend, b"size=" + size)
    assert (response.status, response.body) == (400, message)
    assert backend.tree.index == before


def test_a_request_without_a_host_is_rejected() -> None:
    assert ask(TreeBackend(), host=b"").status == 400


def test_a_failed_write_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    backend = TreeBackend()

    def fail(command: Command) -> object:
        raise EtcdError(300, b"etcdserver: request timed out")

    monkeypatch.setattr(backend, "propose", fail)
    response = ask(backend)
    assert (response.status, response.body) == (500, b"unable to generate token\n")


@pytest.mark.interpreted
def test_with_auth_a_url_requires_permission_to_write_its_keys(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    backend = TreeBackend()
    asked = []

    async def check_key(caller: Caller, key: bytes, **what: bool) -> None:
        asked.append((key, what))
        raise EtcdError(110, b"Insufficient credentials")

    monkeypatch.setattr(backend.access.v2.store, "is_enabled", lambda: True)
    monkeypatch.setattr(backend.access.v2, "check_key", check_key)
    response = ask(backend)
    assert (response.status, response.body) == (401, b"Insufficient credentials\n")
    ((key, what),) = asked
    assert key.startswith(b"/_etcd/registry/")
    assert what == {"is_write": True, "is_recursive": True}


def test_the_route_exists_only_when_enabled() -> None:
    for flags, status in (([], 404), (["--discovery-service"], 200)):
        with MemberThread(*flags) as server:
            response = exchange(server.port, request(b"GET", b"/new?size=2"))
            assert response.status == status
            if status == 200:
                assert response.body.startswith(b"http://")
                assert exchange(server.port, request(b"POST", b"/new")).status == 405
