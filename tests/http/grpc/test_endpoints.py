"""Invalid endpoints are rejected before they are dialled."""

import socket

import pytest

from etcdpy.http.grpc.endpoints import Endpoint, describe_failure


@pytest.mark.parametrize(
    "text", ["a", "a:", "a:b", "a:65536", "ftp://a:1", "a..b:1", f"{'a' * 64}:1", "::1:1"]
)
def test_an_invalid_endpoint_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match=r"endpoint|address"):
        Endpoint.parse(text)


def test_endpoints_are_urls_or_addresses() -> None:
    assert Endpoint.parse("a.example.:1", has_tls=True) == Endpoint("a.example.", 1, is_tls=True)
    assert Endpoint.parse("http://[::1]:65535/x") == Endpoint("::1", 65535)
    assert Endpoint.parse("unix://a/b:1") == Endpoint("localhost", path="a/b:1")


def test_an_unknown_host_name_is_reported() -> None:
    error = socket.gaierror(socket.EAI_NONAME, "Name or service not known")
    assert "dial tcp: lookup a: no such host" in describe_failure(Endpoint("a", 1), error)


@pytest.mark.parametrize(
    ("text", "host"),
    [
        (":2379", ""),
        ("http://:2379", ""),
        ("HTTP://a:2379", "a"),
        ("a:+2379", "a"),
        ("http://user:word@a:2379", "a"),
        ("http://a:2379?x", "a"),
        ("http://a:2379#x", "a"),
        ("http://[::1%25lo]:2379", "::1%lo"),
    ],
)
def test_the_spellings_that_etcdctl_3_5_accepts(text: str, host: str) -> None:
    assert Endpoint.parse(text) == Endpoint(host, 2379)


def test_a_port_may_be_a_service_name_only_without_a_scheme(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(socket, "getservbyname", lambda name, _: {"etcd-client": 2379}[name])
    assert Endpoint.parse("a:etcd-client") == Endpoint("a", 2379)
    with pytest.raises(ValueError, match="no port"):
        Endpoint.parse("http://a:etcd-client")
