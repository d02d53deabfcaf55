"""A member enforces the limits in its flags, reports them to clients, and counts violations."""

import contextlib
import json
import os
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import etcd
import pytest

from etcdpy.base.http_defaults import BODY_BYTES_MAX, HEADER_BYTES_MAX
from etcdpy.http.overload.limit_tracking import DEFAULT_LIMITS, Limit
from etcdpy.server.settings.config import FIELDS
from etcdpy.server.settings.definitions import LIMITS
from tests.harness.client import Connection
from tests.harness.deadlines import DEADLINE_S
from tests.harness.metrics import metrics
from tests.harness.originals import find_original
from tests.harness.ports import free_port
from tests.harness.process import Kind, Launcher, Member, wait_until
from tests.harness.raw_http import connect, exchange, put, read_all, read_response, request


def test_every_limit_has_a_setting_with_the_same_default() -> None:
    flags = {field.flag for field in FIELDS if field.section == LIMITS}
    rates = {"client-rate-burst", "client-rate-limit", "client-rate-limit-overrides"}
    assert {*Limit, *rates} == flags  # the rate limits have metrics of their own
    assert DEFAULT_LIMITS.head_bytes_max == HEADER_BYTES_MAX
    assert DEFAULT_LIMITS.body_bytes_max == BODY_BYTES_MAX


@contextlib.contextmanager
def running(directory: Path, *options: str) -> Iterator[tuple[Member, str]]:
    """A member and the URL of its metrics listener, to which the client limits do not apply."""
    url = f"http://127.0.0.1:{free_port()}"
    with Launcher(Kind.ETCDPY, directory)(f"--listen-metrics-urls={url}", *options) as member:
        yield member.start(), url


def reached(url: str, limit: Limit) -> float:
    return metrics(url)["etcdpy_limit_reached_total", limit]


def until_reached(url: str, limit: Limit) -> None:
    wait_until(lambda: reached(url, limit) >= 1, DEADLINE_S, f"--{limit} is reached")


def write(member: Member, key: str, value: str = "v", **form: str) -> dict[str, Any]:
    response = member.request("PUT", f"/v2/keys/{key}", {"value": value, **form})
    body: dict[str, Any] = {"status": response.status, **response.json()}
    return body


def health(member: Member, query: str = "") -> tuple[int, bytes]:
    response = member.request("GET", f"/health{query}")
    return response.status, response.body


def test_clients_can_read_and_delete_when_the_key_quota_is_exceeded(tmp_path: Path) -> None:
    with running(tmp_path, "--quota-keys=10") as (member, url):
        for number in range(9):
            assert write(member, f"k{number}")["status"] == 201
        assert write(member, "lease", ttl="100")["status"] == 201
        rejected = {"status": 403, "errorCode": 120, "message": "Quota exceeded"}
        rejected |= {"cause": "10 keys of 10", "index": 13}
        assert write(member, "one-more") == rejected
        assert write(member, "k0", "longer") == rejected
        check_unaffected_requests(member)
        assert health(member) == (503, b'{"health":"false","reason":"ALARM NOSPACE"}\n')
        assert health(member, "?exclude=CORRUPT&exclude=NOSPACE")[0] == 200
        samples = metrics(url)
        assert samples["etcdpy_store_keys", ""] == 10
        assert samples["etcdpy_quota_exceeded", ""] == 1
        assert samples["etcdpy_limit", "quota-keys"] == 10
        assert samples["etcdpy_limit_reached_total", "quota-keys"] == 2
        assert member.stop() != 0
        member.start()
        assert write(member, "one-more")["errorCode"] == 120
        assert member.request("DELETE", "/v2/keys/k0").status == 200
        assert write(member, "one-more")["status"] == 201
        assert health(member)[0] == 503
        check_quota_reports(member)


def check_unaffected_requests(member: Member) -> None:
    """Check that reads, watches, TTL refreshes and user changes still work."""
    assert member.request("GET", "/v2/keys/k0?quorum=true").json()["node"]["value"] == "v"
    with Connection(member.client_url) as connection:
        refresh = {"ttl": "200", "refresh": "true", "prevExist": "true"}
        assert connection.request("PUT", "/v2/keys/lease", refresh).status == 200
        user = json.dumps({"user": "root", "password": "x"})
        assert connection.request("PUT", "/v2/auth/users/root", user).status == 201


def check_quota_reports(member: Member) -> None:
    exceeded = "quota exceeded, clients can only read and delete: 10 keys of 10"
    member.wait_for_log(exceeded, 2)
    text = member.wait_for_log("/health error due to memberID:")
    assert text.count(exceeded) == 2
    assert text.count("usage is back within the quota, clients can write: 9 keys of 10") == 1
    assert text.count("/health error due to memberID:") == 1


def test_expired_keys_free_quota(tmp_path: Path) -> None:
    with running(tmp_path, "--quota-bytes=100") as (member, url):
        assert write(member, "k", "v" * 100, ttl="1000")["status"] == 201
        assert write(member, "more")["cause"] == "101 bytes of 100"
        refresh = {"ttl": "1", "refresh": "true", "prevExist": "true"}
        assert member.request("PUT", "/v2/keys/k", refresh).status == 200
        wait_until(lambda: health(member)[0] == 200, DEADLINE_S, "the key has expired")
        assert metrics(url)["etcdpy_store_bytes", ""] == 0
        assert write(member, "more")["status"] == 201


@pytest.mark.live
def test_clients_show_why_they_were_rejected(tmp_path: Path) -> None:
    with running(tmp_path, "--quota-keys=1") as (member, _):
        assert write(member, "k")["status"] == 201
        arguments = [
            find_original("etcdctl"),
            "--endpoints",
            member.client_url,
            "set",
            "/more",
            "x",
        ]
        environment = {"ETCDCTL_API": "2", "PATH": os.environ["PATH"]}
        done = subprocess.run(
            arguments, env=environment, capture_output=True, text=True, check=False
        )
        assert done.stderr.strip() == "Error:  120: Quota exceeded (1 keys of 1) [4]"
        assert done.returncode == 4
        client = etcd.Client(port=member.client_port)
        with pytest.raises(etcd.EtcdException, match="Quota exceeded : 1 keys of 1"):
            client.write("/more", "x")


def test_headers_and_bodies_are_limited_in_size_and_time(tmp_path: Path) -> None:
    options = ["--head-bytes-max=1024", "--body-bytes-max=100"]
    options += ["--head-timeout=200", "--body-timeout=200"]
    with running(tmp_path, *options) as (member, url):
        port = member.client_port
        assert exchange(port, request(headers=b"X: %b\r\n" % (b"x" * 900))).status == 200
        assert exchange(port, request(headers=b"X: %b\r\n" % (b"x" * 1024))).status == 431
        assert exchange(port, put(b"/v2/keys/a", b"value=" + b"v" * 94)).status == 201
        longer = exchange(port, put(b"/v2/keys/a", b"value=" + b"v" * 95))
        assert (longer.status, json.loads(longer.body)["cause"]) == (400, "http: POST too large")
        with connect(port) as sock:
            sock.sendall(b"GET /v2/keys/ HT")
            assert read_all(sock) == b""
        with connect(port) as sock:
            sock.sendall(put(b"/v2/keys/a", b"value=x")[:-1])
            assert read_all(sock) == b""
        with connect(port) as idle:  # an idle connection is not an incomplete request
            for limit in (
                Limit.HEAD_BYTES,
                Limit.BODY_BYTES,
                Limit.HEAD_TIMEOUT,
                Limit.BODY_TIMEOUT,
            ):
                assert reached(url, limit) == 1
            idle.sendall(request())
            assert read_response(idle).startswith(b"HTTP/1.1 200 ")


def test_a_client_that_does_not_read_is_cut_off(tmp_path: Path) -> None:
    with running(tmp_path, "--send-timeout=200") as (member, url):
        assert write(member, "big", "v" * 1_000_000)["status"] == 201
        with connect(member.client_port) as sock:
            sock.sendall(request(target=b"/v2/keys/big", is_last=False) * 50)
            until_reached(url, Limit.SEND_TIMEOUT)
            assert read_all(sock).count(b"HTTP/1.1 200 OK") < 50


def test_the_total_number_of_watches_is_limited(tmp_path: Path) -> None:
    with running(tmp_path, "--watchers-max=2") as (member, url):
        watch = request(target=b"/v2/keys/a?wait=true", is_last=False)
        with connect(member.client_port) as first, connect(member.client_port) as second:
            for sock in (first, second):
                sock.sendall(watch)
                assert sock.recv(65536).startswith(b"HTTP/1.1 200 ")
            response = member.request("GET", "/v2/keys/a?wait=true")
            assert (response.status, response.json()["cause"]) == (
                429,
                "etcdserver: too many watchers",
            )
            assert reached(url, Limit.WATCHERS) == 1
        wait_until(
            lambda: metrics(url)["etcd_debugging_store_watchers", ""] == 0, DEADLINE_S, "no watch"
        )
        with connect(member.client_port) as sock:
            sock.sendall(watch)
            assert sock.recv(65536).startswith(b"HTTP/1.1 200 ")


def test_pending_writes_are_limited(tmp_path: Path) -> None:
    with running(tmp_path, "--proposals-max=1") as (member, url), contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(connect(member.client_port)) for _ in range(8)]
        statuses: set[bytes] = set()

        def send_concurrently() -> bool:
            for sock in sockets:
                sock.sendall(put(b"/v2/keys/a", b"value=x", is_last=False))
            responses = [read_response(sock) for sock in sockets]
            statuses.update(response.split(b" ", 2)[1] for response in responses)
            rejected = [response for response in responses if b'"errorCode":121' in response]
            assert all(b"etcdserver: too many requests" in response for response in rejected)
            return bool(rejected)

        wait_until(send_concurrently, DEADLINE_S, "two writes at once")
        assert statuses <= {b"200", b"201", b"429"}
        assert reached(url, Limit.PROPOSALS) >= 1
        assert write(member, "after")["status"] == 201


def test_a_connection_over_the_limit_waits_until_another_closes(tmp_path: Path) -> None:
    options = ["--connections-max=2", "--peer-connections-max=1"]
    with running(tmp_path, *options) as (member, url), contextlib.ExitStack() as stack:
        first, second, third = (stack.enter_context(connect(member.client_port)) for _ in range(3))
        for sock in (first, second):
            sock.sendall(request(is_last=False))
            assert read_response(sock).startswith(b"HTTP/1.1 200 ")
        third.sendall(request(is_last=False))
        until_reached(url, Limit.CONNECTIONS)
        assert metrics(url)["etcdpy_http_connections", "client"] == 2
        first.close()
        assert read_response(third).startswith(b"HTTP/1.1 200 ")
        check_peer_limit(member, url)


def check_peer_limit(member: Member, url: str) -> None:
    """The peer port has its own limit."""
    with connect(member.peer_port) as first, connect(member.peer_port) as second:
        first.sendall(request(target=b"/version", is_last=False))
        assert read_response(first).startswith(b"HTTP/1.1 200 ")
        second.sendall(request(target=b"/version", is_last=False))
        until_reached(url, Limit.PEER_CONNECTIONS)
        assert metrics(url)["etcdpy_http_connections", "peer"] == 1
        first.shutdown(socket.SHUT_RDWR)
        assert read_response(second).startswith(b"HTTP/1.1 200 ")


def test_the_corrupt_alarm_rejects_only_v3_writes(tmp_path: Path) -> None:
    with running(tmp_path) as (member, _), member.connect() as connection:
        alarm = '{"action":"ACTIVATE","alarm":"CORRUPT","memberID":"1"}'
        assert connection.request("POST", "/v3/maintenance/alarm", alarm).status == 200
        assert b"corrupt cluster" in connection.request("POST", "/v3/kv/put", '{"key":"YQ=="}').body
        assert write(member, "a")["status"] == 201
