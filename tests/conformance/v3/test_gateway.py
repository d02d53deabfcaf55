"""The recorded answers of etcd 3.5.16's JSON gateway, given by a member.

A line has `path`, `method` (POST), `body` (JSON, or `{"text": …}` as it is sent), `headers`, `save`
for later lines, `mask` for fields whose value may differ; `stream` is how many messages are read.
Its `answer` is status, content type and body; `also` is what etcds with the older library say.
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

from tests.conformance.v3.gateway_client import _DEADLINE_S, ask
from tests.conformance.v3.recordings import Scenario, scenarios
from tests.harness.process import AS_3_5, Kind, Member


def scenario_of(name: str) -> Scenario:
    return next(one for one in scenarios("gateway-kv", "gateway-services") if one.name == name)


def differences(url: str, scenario: Scenario) -> Iterator[tuple[Any, Any]]:
    """Yield the steps that are answered otherwise, with that answer."""
    saved: dict[str, str] = {}
    for step in scenario.steps:
        answer = ask(url, step, saved)
        if answer not in (step["answer"], step.get("also")):
            yield step, answer


@pytest.mark.parametrize(
    "name", [one.name for one in scenarios("gateway-kv", "gateway-services")], ids=str
)
def test_a_member_answers_json_as_etcd_does(name: str, tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path, AS_3_5) as member:
        assert not list(differences(member.start().client_url, scenario_of(name)))


def test_without_the_gateway_there_are_no_such_paths(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path, "--enable-grpc-gateway=false") as member:
        answer = ask(member.start().client_url, {"path": "/v3/kv/range"}, {})
    assert answer == [404, "text/plain; charset=utf-8", "404 page not found\n"]


CREATE = '{"create_request": {"key": "YQ=="}}'
PUT = {"path": "/v3/kv/put", "body": {"key": "YQ==", "value": "MQ=="}}


@pytest.mark.live
@pytest.mark.parametrize("kind", list(Kind), ids=str)
def test_browsers_speak_and_hear_by_websocket(kind: Kind, tmp_path: Path) -> None:
    with Member(kind, tmp_path) as member:
        url = member.start().client_url.replace("http", "ws", 1)
        with connect(f"{url}/v3/watch", open_timeout=_DEADLINE_S) as socket:
            socket.send(CREATE)
            assert json.loads(socket.recv(_DEADLINE_S))["result"]["created"]
            ask(member.client_url, PUT, {})
            (event,) = json.loads(socket.recv(_DEADLINE_S))["result"]["events"]
            assert event["kv"]["value"] == "MQ=="
        with connect(f"{url}/v3/kv/range", open_timeout=_DEADLINE_S) as socket:
            socket.send('{"key": "YQ=="}')
            assert json.loads(socket.recv(_DEADLINE_S))["kvs"][0]["value"] == "MQ=="


def test_a_body_that_stays_open_is_read_as_it_comes(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        address = urlsplit(member.start().client_url).netloc
        client = http.client.HTTPConnection(address, timeout=_DEADLINE_S)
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
    """Return how many watches a member says it has."""
    connection = http.client.HTTPConnection(urlsplit(member.client_url).netloc)
    connection.request("GET", "/metrics")
    text = connection.getresponse().read().decode()
    connection.close()
    (count,) = re.findall(r"^etcd_debugging_mvcc_watcher_total (\d+)", text, re.MULTILINE)
    return int(count)


def hear(client: socket.socket, words: bytes) -> None:
    """Read until a server has said something."""
    heard = b""
    while words not in heard:
        data = client.recv(4096)
        assert data, heard
        heard += data


def test_a_watch_ends_when_its_client_hangs_up_or_says_no_more(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        address = urlsplit(member.start().client_url)
        head = f"POST /v3/watch HTTP/1.1\r\nHost: x\r\nContent-Length: {len(CREATE)}\r\n\r\n"
        clients = [socket.create_connection((address.hostname, address.port)) for _ in range(2)]
        for client in clients:
            client.settimeout(_DEADLINE_S)
            client.sendall((head + CREATE).encode())
            hear(client, b"created")
        assert watches_of(member) == 2
        clients[0].close()
        clients[1].shutdown(socket.SHUT_WR)
        hear(clients[1], b"context canceled")
        clients[1].close()
        deadline_s = time.monotonic() + _DEADLINE_S
        while watches_of(member) and time.monotonic() < deadline_s:
            time.sleep(0.01)
        assert watches_of(member) == 0


@pytest.mark.parametrize(
    "body", ['{"create_request":{"key":5}}', "}", '{"a":' * 10_001 + "1" + "}" * 10_001]
)
def test_what_is_no_message_of_a_stream_is_refused(body: str, tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        url = member.start().client_url
        connection = http.client.HTTPConnection(urlsplit(url).netloc, timeout=_DEADLINE_S)
        connection.request("POST", "/v3/watch", body)
        response = connection.getresponse()
        assert (response.status, json.loads(response.read())["code"]) == (400, 3)
        connection.close()


def test_a_body_that_breaks_off_is_refused_in_words(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        url = member.start().client_url
        connection = http.client.HTTPConnection(urlsplit(url).netloc, timeout=_DEADLINE_S)
        connection.request("POST", "/v3/kv/range", headers={"Transfer-Encoding": "chunked"})
        connection.send(b"zz\r\n")
        said = json.loads(connection.getresponse().read())["message"]
        assert said == "invalid byte in chunk length"
        connection.close()


def test_a_text_without_an_end_ends_its_websocket(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path) as member:
        url = member.start().client_url.replace("http", "ws", 1)
        client = connect(f"{url}/v3/watch", open_timeout=_DEADLINE_S)
        with client, pytest.raises(ConnectionClosed):  # noqa: PT012 - any of them may meet it
            for _ in range(50):
                client.send("{" + " " * 1_000_000)
            client.recv(_DEADLINE_S)
            client.recv(_DEADLINE_S)
