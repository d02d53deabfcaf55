"""What is no address of a server is refused before anybody dials it."""

import socket

import pytest

from etcdpy.http.grpc.endpoints import Endpoint, describe_failure


@pytest.mark.parametrize(
    "text", ["a", "a:", "a:b", "a:65536", "ftp://a:1", "a..b:1", f"{'a' * 64}:1", "::1:1"]
)
def test_what_is_no_endpoint_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match=r"endpoint|address"):
        Endpoint.parse(text)


def test_endpoints_are_urls_or_addresses() -> None:
    assert Endpoint.parse("a.example.:1", has_tls=True) == Endpoint("a.example.", 1, is_tls=True)
    assert Endpoint.parse("http://[::1]:65535/x") == Endpoint("::1", 65535)
    assert Endpoint.parse("unix://a/b:1") == Endpoint("localhost", path="a/b:1")


def test_a_name_that_is_not_known_is_said_to_be_so() -> None:
    error = socket.gaierror(socket.EAI_NONAME, "Name or service not known")
    assert "dial tcp: lookup a: no such host" in describe_failure(Endpoint("a", 1), error)
