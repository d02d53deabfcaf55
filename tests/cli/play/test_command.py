"""The `etcdpy play` command, and the API of its page."""

import json
import re
import signal
import socket
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import Random
from urllib.parse import urlsplit

import psutil
import pytest

from etcdpy import Client
from etcdpy.cli import main
from etcdpy.cli.play import command
from etcdpy.cli.play.server import CONTROL_BYTES_MAX
from etcdpy.cli.play.writes import to_base64
from tests.cli.play.fake_browser import make_fake_browser
from tests.cli.play.playing import COMMAND, CONSOLE, DEADLINE_S, Play, eventually, playing
from tests.harness import commands

NAMES = ("m1", "m2", "m3")


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Play]:
    """A playground for the tests that inject no fault. Ctrl-C ends it while a member is paused."""
    root = tmp_path_factory.mktemp("play")
    with playing(root / "data", BROWSER=str(make_fake_browser(root / "browser"))) as play:
        yield play
        assert list(play.directory.iterdir())
        play.act("pause", "m2")
        assert play.stop(signal.SIGINT) == (0, "")
        assert list(play.directory.iterdir()) == []


def test_the_printed_address_is_opened_in_the_browser(shared: Play) -> None:
    opened = shared.directory.with_name("browser.arguments")
    assert eventually(lambda: opened.exists() and opened.read_text()) == f"{shared.url}\n"


def test_the_root_redirects_to_the_playground(shared: Play) -> None:
    with shared.connect() as connection:
        connection.request("GET", "/")
        assert connection.getresponse().getheader("Location") == "/ui/#/play"
    assert shared.url.endswith("/ui/#/play")
    assert shared.send("session")[1]["is_play"] is True


def test_the_printed_endpoints_serve_the_sample_keys_and_the_load_changes_one(shared: Play) -> None:
    assert len(shared.endpoints) == 3
    with Client(shared.endpoints, timeout=DEADLINE_S) as client:
        assert client.get("/config/shop/greeting").value == b"Hello from etcdpy"
        eventually(lambda: client.get("/jobs/counter/finished").version > 1)


def test_the_printed_curl_command_works(shared: Play) -> None:
    (line,) = re.findall("curl .*", shared.output)
    done = subprocess.run(["sh", "-c", line], capture_output=True, timeout=DEADLINE_S, check=True)
    assert done.stdout == b"hello"


def test_everything_listens_on_loopback(shared: Play) -> None:
    sockets = psutil.Process(shared.process.pid).net_connections()
    hosts = [one.laddr.ip for one in sockets if one.status == psutil.CONN_LISTEN]
    assert hosts == ["127.0.0.1"] * 7  # the page, and two ports for each member


@pytest.mark.slow
@pytest.mark.parametrize("path", ["play/kill", "v3/kv/put"])
@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({}, 403),
        (CONSOLE | {"Origin": "http://other.test"}, 403),
        (CONSOLE | {"Origin": "http://127.0.0.1:1"}, 403),
        (CONSOLE | {"Sec-Fetch-Site": "cross-site"}, 403),
        (CONSOLE | {"Host": "rebound.test", "Origin": "http://rebound.test"}, 421),
    ],
)
def test_other_origins_and_host_names_cannot_send_control_requests(
    shared: Play, path: str, headers: dict[str, str], status: int
) -> None:
    key = {"key": to_base64("/guarded")}
    assert shared.send(path, {"member": "m1", **key}, headers)[0] == status
    assert shared.member("m1")["state"] == "running"
    assert "kvs" not in shared.send("v3/kv/range", key)[1]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("path", "body", "status"),
    [
        ("kill", None, 405),
        ("state", {}, 405),
        ("explode", {"member": "m1"}, 404),
        ("kill", {"member": "m4"}, 400),
        ("kill", {"member": ["m1"]}, 400),
        ("kill", b"[]", 400),
        pytest.param("kill", b"[" * 50_000, 400, id="deep"),
        pytest.param("heal", b"{}".ljust(CONTROL_BYTES_MAX), 200, id="at-limit"),
        pytest.param("heal", b"{}".ljust(CONTROL_BYTES_MAX + 1), 400, id="over-limit"),
        ("load", {"is_on": 1}, 400),
        ("write", {"member": "m1", "key": "\ud800", "value": ""}, 400),
        ("resume", {"member": "m1"}, 409),
    ],
)
def test_a_control_request_is_validated(shared: Play, path: str, body: object, status: int) -> None:
    assert shared.send(f"play/{path}", body)[0] == status


def test_damaged_control_requests_cause_no_server_error(shared: Play) -> None:
    random = Random(35)
    for _ in range(60):
        body = bytearray(json.dumps({"member": "m1", "key": "k", "value": "v"}).encode())
        body[random.randrange(len(body))] = random.randrange(256)
        assert shared.send("play/resume", bytes(body))[0] in (400, 409), body


def test_a_write_without_a_key_is_rejected(shared: Play) -> None:
    expected = {"outcome": "rejected", "text": "m1 rejected the write: key is not provided."}
    assert shared.write("m1", "") == expected


def test_a_request_is_forwarded_to_the_member_that_it_names(shared: Play) -> None:
    members = shared.send("v3/cluster/member/list", {})[1]["members"]
    for member in members:
        headers = CONSOLE | {"X-Etcdpy-Member": member["name"]}
        header = shared.send("v3/maintenance/status", {}, headers)[1]["header"]
        assert header["member_id"] == member["ID"]
    assert shared.send("v3/maintenance/status", {}, CONSOLE | {"X-Etcdpy-Member": "m4"})[0] == 400


def test_a_v2_request_keeps_its_path_query_and_response_headers(shared: Play) -> None:
    with shared.connect() as connection:
        connection.request("PUT", "/ui/api/v2/keys/a%20%3F%25b?value=c%26d+e", headers=CONSOLE)
        response = connection.getresponse()
        node = json.load(response)["node"]
    assert (response.status, node["key"], node["value"]) == (201, "/a ?%b", "c&d e")
    assert response.getheader("X-Etcd-Index") == str(node["modifiedIndex"])
    assert response.getheader("Cache-Control") == "no-store"


def test_a_watch_is_streamed(shared: Play) -> None:
    with shared.connect() as connection:
        body = json.dumps({"create_request": {"key": to_base64("/watched")}})
        connection.request("POST", "/ui/api/v3/watch", body, CONSOLE)
        response = connection.getresponse()
        assert json.loads(response.readline())["result"]["created"]
        assert shared.write("m3", "/watched")["outcome"] == "acknowledged"
        (event,) = json.loads(response.readline())["result"]["events"]
    assert event["kv"]["value"] == to_base64("value")


def test_the_help_lists_the_command_and_its_flags(capsys: pytest.CaptureFixture[str]) -> None:
    assert "\n  play " in main.USAGE
    assert command.run(["--help"]) == 0
    assert {"--no-browser", "--port"} <= set(capsys.readouterr().out.split())


@pytest.mark.parametrize("args", ["--port", "--port 65536", "--port=-1", "--host x", "extra"])
def test_an_invalid_command_line_exits_with_2(
    args: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert command.run(args.split()) == 2
    assert capsys.readouterr().err.endswith("See etcdpy play --help.\n")


@pytest.mark.soak
def test_a_port_is_used_if_it_is_free_and_reported_if_not(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        result = subprocess.run(
            [*COMMAND, "--no-browser", f"--port={port}"],
            capture_output=True,
            text=True,
            timeout=DEADLINE_S,
            check=False,
        )
    assert result.returncode == 1
    assert result.stderr == (
        f"Error: listen tcp 127.0.0.1:{port}: bind: address already in use\n"
        "hint: choose another --port, or leave it out for a free one\n"
    )
    browser = str(make_fake_browser(tmp_path / "browser"))
    with playing(tmp_path / "data", "--no-browser", "--port", str(port), BROWSER=browser) as play:
        assert urlsplit(play.url).port == port
        assert play.wait_for_leader()
        assert play.stop() == (0, "")
    assert not (tmp_path / "browser.arguments").exists()


@pytest.mark.soak
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_repeated_signals_remove_the_data_of_paused_members(tmp_path: Path, number: int) -> None:
    with playing(tmp_path) as play:  # and without a browser to open
        for name in NAMES:
            play.act("pause", name)
        play.process.send_signal(number)
        assert play.stop(number)[1] == ""
    assert list(tmp_path.iterdir()) == []


@pytest.mark.soak
def test_a_signal_during_the_start_leaves_no_data(tmp_path: Path) -> None:
    with subprocess.Popen([*COMMAND, "--no-browser"], env={"TMPDIR": str(tmp_path)}) as process:
        try:
            while not list(tmp_path.glob("etcdpy-*")):
                assert process.poll() is None
            process.terminate()
            assert process.wait(DEADLINE_S) == 0
        finally:
            process.kill()
    assert list(tmp_path.iterdir()) == []


@pytest.mark.soak
@pytest.mark.parametrize("fault", ["kill", "pause", "isolate"])
def test_the_console_moves_away_from_a_member_with_a_fault(play: Play, fault: str) -> None:
    old = play.state()["serving"]
    key = {"key": to_base64("/config/shop/greeting")}
    with play.connect() as connection:
        connection.request("POST", "/ui/api/v3/watch", json.dumps({"create_request": key}), CONSOLE)
        response = connection.getresponse()
        assert response.readline()
        assert play.act(fault, old)["serving"] != old
        assert b"events" not in response.fp.read()  # it returns, so the stream was closed
    assert eventually(lambda: play.send("v3/kv/range", key)[1].get("count")) == "1"
    chosen = CONSOLE | {"X-Etcdpy-Member": old}
    status, _ = play.send("v3/kv/range", key | {"serializable": True}, chosen)
    assert status == (200 if fault == "isolate" else 503)


@pytest.mark.soak
def test_a_paused_or_killed_member_keeps_its_last_view(play: Play) -> None:
    play.act("load", is_on=False)
    leader = play.wait_for_leader()
    name = next(one for one in NAMES if one != leader)
    for fault, outcome in (("pause", "unknown"), ("kill", "rejected")):
        play.act(fault, name)
        before = play.member(name)
        assert play.write(leader)["outcome"] == "acknowledged"
        assert play.write(name)["outcome"] == outcome
        after = play.member(name)
        assert 0 < before["last_index"] == after["last_index"] < play.member(leader)["last_index"]
        assert (after["term"], after["role"]) == (before["term"], "follower")
    play.act("restart", name)
    eventually(lambda: any(text.startswith(f"{name} caught up") for text in play.events()))


@pytest.mark.soak
def test_concurrent_actions_are_serialized_and_lose_no_acknowledged_write(play: Play) -> None:
    def misuse(seed: int) -> list[str]:
        random = Random(seed)
        acknowledged = []
        for step in range(25):
            action = random.choice(["kill", "restart", "restart", "pause", "resume", "isolate"])
            for path in (action, "heal") if step % 2 else (action,):
                assert play.send(f"play/{path}", {"member": random.choice(NAMES)})[0] in (200, 409)
            key = f"/{seed}/{step}"
            if step % 8 == 0 and play.write(random.choice(NAMES), key)["outcome"] == "acknowledged":
                acknowledged.append(key)
        return acknowledged

    assert play.write("m1", "/first")["outcome"] == "acknowledged"
    with ThreadPoolExecutor(4) as threads:
        keys = [key for some in threads.map(misuse, range(4)) for key in some]
    play.act("heal")
    for name in NAMES:
        play.act("restart", name)
    eventually(lambda: play.write("m1")["outcome"] == "acknowledged")
    with Client(play.endpoints, timeout=DEADLINE_S) as client:
        assert [key for key in ("/first", *keys) if client.get(key) is None] == []


@pytest.mark.soak
def test_with_authentication_the_logs_name_no_keys_and_writes_need_a_token(play: Play) -> None:
    etcdctl = [*commands.ETCDCTL, "--endpoints", play.endpoints[0]]
    assert "/config/shop/greeting" in json.dumps(play.state())
    for args in ("user add root:secret", "user grant-role root root", "auth enable"):
        subprocess.run([*etcdctl, *args.split()], check=True, timeout=DEADLINE_S)
    assert play.write("m1")["outcome"] == "rejected"
    assert "/config" not in json.dumps(play.state())
    token = play.send("v3/auth/authenticate", {"name": "root", "password": "secret"})[1]["token"]
    body = {"member": "m1", "key": "k", "value": "v"}
    _, result = play.send("play/write", body, CONSOLE | {"Authorization": token})
    assert result["outcome"] == "acknowledged", result
    key = {"key": to_base64("k")}
    assert play.send("v3/kv/range", key, CONSOLE | {"Authorization": token})[1]["count"] == "1"
    assert play.send("v3/kv/range", key)[1]["message"] == "etcdserver: user name is empty"


@pytest.mark.soak
def test_a_member_that_a_client_removes_is_shown_as_stopped(play: Play) -> None:
    members = play.send("v3/cluster/member/list", {})[1]["members"]
    removed = {"ID": next(one["ID"] for one in members if one["name"] == "m3")}
    eventually(lambda: play.send("v3/cluster/member/remove", removed)[0] == 200)
    eventually(lambda: "m3 has stopped: it was removed or has failed" in play.events())
    assert play.send("play/restart", {"member": "m3"})[0] in (200, 409)
    assert play.write("m1")["outcome"] == "acknowledged"
