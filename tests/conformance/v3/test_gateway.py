"""A member's JSON gateway sends the responses that were recorded from etcd 3.5.16.

A line has `path`, `method` (default POST), `body` (JSON, or `{"text": …}` for a raw body) and
`headers`. `save` keeps values for later lines, `mask` lists fields that may differ, and `stream` is
the number of messages to read. `answer` is the status, content type and body; `also` is the
response of etcd builds with the older gateway library.
"""

import http.client
import json
import re
import socket
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect

from tests.conformance.v3.gateway_client import ask
from tests.conformance.v3.recordings import Scenario, scenarios
from tests.harness.auth_requests import http as request
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import AS_3_5, Kind, Member


def scenario_of(name: str) -> Scenario:
    return next(one for one in scenarios("gateway-kv", "gateway-services") if one.name == name)


def differences(url: str, scenario: Scenario) -> Iterator[tuple[Any, Any]]:
    """Yield each step whose response differs from the recording, with that response."""
    saved: dict[str, str] = {}
    for step in scenario.steps:
        response = ask(url, step, saved)
        if "invalid character" in str(step["answer"]):  # a syntax error has Python's wording
            assert response[2]["message"].startswith("invalid JSON: ")
            response[2]["message"] = step["answer"][2]["message"]
        if response not in (step["answer"], step.get("also")):
            yield step, response


@pytest.mark.slow
@pytest.mark.parametrize(
    "name", [one.name for one in scenarios("gateway-kv", "gateway-services")], ids=str
)
def test_json_responses_match_the_recording(name: str, tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path, AS_3_5) as member:
        assert not list(differences(member.start().client_url, scenario_of(name)))


def test_the_paths_do_not_exist_if_the_gateway_is_disabled(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path, "--enable-grpc-gateway=false") as member:
        response = ask(member.start().client_url, {"path": "/v3/kv/range"}, {})
    hint = "The JSON gateway is off. Start the member with --enable-grpc-gateway=true.\n"
    assert response == [404, "text/plain; charset=utf-8", f"404 page not found\n{hint}"]


CREATE = '{"create_request": {"key": "YQ=="}}'
PUT = {"path": "/v3/kv/put", "body": {"key": "YQ==", "value": "MQ=="}}


@pytest.mark.live
@pytest.mark.parametrize("kind", list(Kind), ids=str)
def test_calls_work_over_a_websocket(kind: Kind, tmp_path: Path) -> None:
    with Member(kind, tmp_path) as member:
        url = member.start().client_url.replace("http", "ws", 1)
        with connect(f"{url}/v3/watch", open_timeout=DEADLINE_S) as socket:
            socket.send(CREATE)
            assert json.loads(socket.recv(DEADLINE_S))["result"]["created"]
            ask(member.client_url, PUT, {})
            (event,) = json.loads(socket.recv(DEADLINE_S))["result"]["events"]
            assert event["kv"]["value"] == "MQ=="
        with connect(f"{url}/v3/kv/range", open_timeout=DEADLINE_S) as socket:
            socket.send('{"key": "YQ=="}')
            assert json.loads(socket.recv(DEADLINE_S))["kvs"][0]["value"] == "MQ=="


def test_a_browser_logs_in_with_the_websocket_subprotocol(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        url = member.start().client_url.replace("http", "ws", 1) + "/v3/kv/put"
        root = {"name": "root", "password": "secret"}
        for path, body in (
            ("user/add", root),
            ("role/add", {"name": "root"}),
            ("user/grant", {"user": "root", "role": "root"}),
            ("enable", {}),
        ):
            assert request(member, "POST", f"/v3/auth/{path}", body).status == 200
        token = request(member, "POST", "/v3/auth/authenticate", root).json()
        cookie = {"Cookie": f"token={token['token']}; other={'x' * 9000}"}

        def put(**options: Any) -> tuple[str | None, list[str]]:
            with connect(url, open_timeout=DEADLINE_S, **options) as socket:
                socket.send(json.dumps(PUT["body"]))
                return socket.subprotocol, list(json.loads(socket.recv(DEADLINE_S)))

        assert put(subprotocols=["Bearer", token["token"]]) == ("Bearer", ["header"])
        assert put(subprotocols=["Bearer", "wrong"]) == ("Bearer", ["error"])
        assert put(additional_headers={"Authorization": token["token"]}) == (None, ["header"])
        assert put(additional_headers=cookie) == (None, ["error"])


def test_a_streamed_request_body_is_processed_as_it_arrives(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        address = urlsplit(member.start().client_url).netloc
        client = http.client.HTTPConnection(address, timeout=DEADLINE_S)
        client.putrequest("POST", "/v3/watch")
        client.putheader("Transfer-Encoding", "chunked")
        client.endheaders()
        response = None
        for number in range(2):
            client.send(b"%x\r\n%b\r\n" % (len(CREATE), CREATE.encode()))
            response = response or client.getresponse()
            created = json.loads(response.readline())["result"]
            assert (created["created"], created.get("watch_id", "0")) == (True, str(number))
        response.close()
        client.close()


def watches_of(member: Member) -> int:
    """Return the number of watches that a member reports."""
    connection = http.client.HTTPConnection(urlsplit(member.client_url).netloc)
    connection.request("GET", "/metrics")
    text = connection.getresponse().read().decode()
    connection.close()
    (count,) = re.findall(r"^etcd_debugging_mvcc_watcher_total (\d+)", text, re.MULTILINE)
    return int(count)


def read_until(client: socket.socket, words: bytes) -> None:
    """Read until the server has sent the expected bytes."""
    received = b""
    while words not in received:
        data = client.recv(4096)
        assert data, received
        received += data


def test_a_watch_ends_when_its_client_disconnects_or_half_closes(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        address = urlsplit(member.start().client_url)
        head = f"POST /v3/watch HTTP/1.1\r\nHost: x\r\nContent-Length: {len(CREATE)}\r\n\r\n"
        clients = [socket.create_connection((address.hostname, address.port)) for _ in range(2)]
        for client in clients:
            client.settimeout(DEADLINE_S)
            client.sendall((head + CREATE).encode())
            read_until(client, b"created")
        assert watches_of(member) == 2
        clients[0].close()
        clients[1].shutdown(socket.SHUT_WR)
        read_until(clients[1], b"context canceled")
        clients[1].close()
        deadline_s = time.monotonic() + DEADLINE_S
        while watches_of(member) and time.monotonic() < deadline_s:
            time.sleep(0.01)
        assert watches_of(member) == 0


@pytest.mark.parametrize(
    "body", ['{"create_request":{"key":5}}', "}", '{"a":' * 10_001 + "1" + "}" * 10_001]
)
def test_an_invalid_stream_message_is_rejected(body: str, tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        url = member.start().client_url
        connection = http.client.HTTPConnection(urlsplit(url).netloc, timeout=DEADLINE_S)
        connection.request("POST", "/v3/watch", body)
        response = connection.getresponse()
        assert (response.status, json.loads(response.read())["code"]) == (400, 3)
        connection.close()


def test_a_truncated_body_is_rejected_with_a_message(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        url = member.start().client_url
        connection = http.client.HTTPConnection(urlsplit(url).netloc, timeout=DEADLINE_S)
        connection.request("POST", "/v3/kv/range", headers={"Transfer-Encoding": "chunked"})
        connection.send(b"zz\r\n")
        output = json.loads(connection.getresponse().read())["message"]
        assert output == "invalid byte in chunk length"
        connection.close()


def test_an_endless_text_message_closes_its_websocket(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        url = member.start().client_url.replace("http", "ws", 1)
        client = connect(f"{url}/v3/watch", open_timeout=DEADLINE_S)
        with client, pytest.raises(ConnectionClosed):  # noqa: PT012 - any of them may meet it
            for _ in range(50):
                client.send("{" + " " * 1_000_000)
            client.recv(DEADLINE_S)
            client.recv(DEADLINE_S)
