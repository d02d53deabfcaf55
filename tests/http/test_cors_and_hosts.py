"""CORS and the host whitelist: which origins may read responses, and which hosts are served.

Source: spec/v2/config.md sections 6 and 7.
"""

import pytest

from etcdpy.http.cors_and_hosts import AccessPolicy, make_access
from etcdpy.http.messages import wire


def test_without_lists_nothing_is_checked() -> None:
    assert make_access(("*",), ("*",)) is None
    assert make_access(("*",), ("a",)) is not None


def test_an_origin_is_echoed_if_it_is_listed_exactly() -> None:
    access = AccessPolicy(origins=("http://a:1", "https://b:2"))
    assert b"Access-Control-Allow-Origin: https://b:2\r\n" in access.cors_for("https://b:2")
    for other in ("", "http://a", "http://A:1", "http://a:1/", "null", "*"):
        assert access.cors_for(other) == b""


def test_a_wildcard_allows_any_origin() -> None:
    assert AccessPolicy(hosts=("a",)).cors_for("http://x:1") == wire.CORS


@pytest.mark.parametrize("host", ["a", "a:2379", "[::1]:1", "b.c:80"])
def test_a_listed_name_is_served(host: str) -> None:
    assert AccessPolicy(hosts=("a", "b.c", "::1")).find_rejection(host) is None


@pytest.mark.parametrize("host", ["A", "a.evil.com", "evil.com:2379", "127.0.0.1", "", "[::1"])
def test_another_name_is_misdirected(host: str) -> None:
    rejection = AccessPolicy(hosts=("a",)).find_rejection(host)
    assert rejection is not None
    assert rejection.status == 421
    assert rejection.is_bare


def test_the_rejection_names_the_host_as_in_etcd(caplog: pytest.LogCaptureFixture) -> None:
    rejection = AccessPolicy(hosts=("a",)).find_rejection("evil.com:80")
    assert rejection is not None
    assert len(rejection.body) == 370
    assert b'etcd --host-whitelist "evil.com"\n' in rejection.body
    assert caplog.messages == [
        'rejecting HTTP request from "evil.com" to prevent DNS rebinding attacks'
    ]


def test_an_empty_whitelist_rejects_every_host_name() -> None:
    access = AccessPolicy(hosts=("",))
    assert access.find_rejection("localhost:1") is not None
    assert access.find_rejection("") is None
