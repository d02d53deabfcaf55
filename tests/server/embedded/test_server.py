"""A server in its own thread: life cycle, ports, data and failures."""

import errno
import os
import random
import socket
import ssl
import subprocess
import sys
import threading
from collections.abc import Callable
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest

from etcdpy import ConfigError, Server, ServerError
from etcdpy.base.tasks import spawn
from etcdpy.mvcc.engine.batch import Batch
from etcdpy.server.embedded import control, life_cycle
from etcdpy.server.monitoring.disk import MeasuredFiles
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.disk.files import OsFiles
from tests.harness.deadlines import DEADLINE_S
from tests.server.embedded.helpers import ROOT, get, member_of, on_loop, put, request, v3


def test_a_default_server_serves_both_apis_and_syncs_its_writes() -> None:
    with Server() as server:
        assert put(server, "a") == 2
        assert request(server.client_url, "PUT", "/v2/keys/b", "value=2")["node"]["value"] == "2"
        (member,) = request(server.client_url, "GET", "/v2/members")["members"]
        assert (member["name"], member["peerURLs"]) == (server.name, [server.peer_url])
        assert member["clientURLs"] == [server.client_url]
        assert b"\netcd_disk_wal_fsync_duration_seconds_count 0\n" not in (
            member_of(server).monitor.render_metrics()
        )
        assert server.data_dir.is_dir()
        assert not server.join(0)
    assert not server.data_dir.exists()
    assert server.join()
    server.stop()


def test_a_temporary_server_starts_empty_each_time() -> None:
    server = Server(unsafe_no_fsync=True)
    for _ in range(2):
        with server:
            assert put(server, "a") == 2


def test_a_persistent_directory_keeps_its_data_and_learns_the_new_peer_url(tmp_path: Path) -> None:
    with Server(data_dir=tmp_path) as server:
        put(server, "a", "kept")
    with Server(data_dir=tmp_path) as server:
        assert get(server, "a") == "kept"
        assert v3(server, "cluster/member/list")["members"][0]["peerURLs"] == [server.peer_url]


def test_a_locked_directory_or_a_taken_port_is_an_error(tmp_path: Path) -> None:
    with Server(data_dir=tmp_path, unsafe_no_fsync=True) as server:
        with pytest.raises(ConfigError, match="use another data_dir"):
            Server(data_dir=tmp_path).start(wait=False)
        with pytest.raises(ConfigError, match="address already in use"):
            Server(listen_client_urls=server.client_url).start()
        assert put(server, "a") == 2


def test_urls_are_unknown_before_the_start() -> None:
    with pytest.raises(RuntimeError, match=r"call start\(\)"):
        _ = Server().client_url


def test_tls_settings_make_the_default_url_https() -> None:
    with Server(auto_tls=True, unsafe_no_fsync=True) as server:
        url = urlsplit(server.client_url)
        context = ssl.create_default_context(cafile=server.data_dir / "fixtures/client/cert.pem")
        connection = HTTPSConnection(url.netloc, context=context)
        connection.request("GET", "/version")
        assert (url.scheme, connection.getresponse().status) == ("https", 200)
        connection.close()


def test_lease_ids_do_not_use_the_hosts_random_generator() -> None:
    with Server(unsafe_no_fsync=True) as server:
        before = random.getstate()
        assert v3(server, "lease/grant", TTL=60)["ID"]
        assert random.getstate() == before


def test_closing_the_directory_closes_its_version_files(tmp_path: Path) -> None:
    before = len(os.listdir("/dev/fd"))
    data_dir = DataDir.open(OsFiles(), str(tmp_path))
    data_dir.versions.append(data_dir.versions.new_file(), Batch([1], [0], [0], [b"a"], [b"a"]))
    data_dir.close()
    assert len(os.listdir("/dev/fd")) == before


def without_quorum() -> Server:
    """Return a member of two whose peer is a socket path that does not exist."""
    with socket.create_server(("127.0.0.1", 0)) as probe:
        url = f"http://127.0.0.1:{probe.getsockname()[1]}"
    cluster = {"default": url, "other": "unix://absent:1"}
    return Server(listen_peer_urls=url, initial_cluster=cluster, unsafe_no_fsync=True)


def test_a_start_without_a_quorum_times_out() -> None:
    with pytest.raises(ServerError, match="majority"):
        without_quorum().start(timeout=0.05)


def test_another_thread_can_stop_a_start() -> None:
    server = without_quorum()
    server.start(wait=False)
    stopping = threading.Thread(target=server.stop)
    original = life_cycle.wait_until

    def wait_until(*arguments: Any) -> bool:
        if stopping.ident is None:
            stopping.start()
        return original(*arguments)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(life_cycle, "wait_until", wait_until)
        with pytest.raises(ServerError, match="was stopped"):
            server.start()
    stopping.join()


def interrupting(original: Callable[..., Any], count: int) -> Callable[..., Any]:
    """Return `original`, except that call number `count` raises KeyboardInterrupt."""
    calls = iter(range(1, 100))

    def call(*arguments: Any) -> Any:
        if next(calls) == count:
            raise KeyboardInterrupt
        return original(*arguments)

    return call


@pytest.mark.parametrize(
    ("owner", "name", "count"),
    [(threading.Thread, "start", 1), (life_cycle, "wait_until", 1), (life_cycle, "wait_until", 2)],
    ids=["launching", "starting", "stopping"],
)
def test_an_interrupt_cleans_up(
    monkeypatch: pytest.MonkeyPatch, owner: object, name: str, count: int
) -> None:
    monkeypatch.setattr(owner, name, interrupting(getattr(owner, name), count))
    with pytest.raises(KeyboardInterrupt), Server(unsafe_no_fsync=True):
        pass


def test_a_disk_failure_stops_only_that_member(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: object) -> None:
        raise OSError(errno.EIO, "Input/output error")

    with Server(unsafe_no_fsync=True) as other:
        server = Server()
        server.start()
        # Connect first, because a write of the member's own may stop it as soon as the disk fails.
        connection = socket.create_connection(("127.0.0.1", urlsplit(server.client_url).port or 0))
        with connection, monkeypatch.context() as patch:
            patch.setattr(MeasuredFiles, "write", fail)
            connection.sendall(b"PUT /v2/keys/a HTTP/1.1\r\nHost: a\r\n\r\n")
            with pytest.raises(ServerError, match=r"(?i)input/output error"):
                server.join(DEADLINE_S)
        with pytest.raises(ServerError):
            server.stop()
        assert put(other, "a") == 2


@pytest.mark.parametrize("kind", ["callback", "task"])
def test_failed_background_work_is_raised_when_the_block_ends(kind: str) -> None:
    async def divide() -> None:
        _ = 1 / 0

    def run() -> None:
        with Server(unsafe_no_fsync=True) as server:
            on_loop(server, lambda: 1 / 0 if kind == "callback" else spawn(divide(), "division"))
            with pytest.raises(ServerError):
                server.join(DEADLINE_S)
            raise ConnectionError("what a client would see")

    with pytest.raises(ServerError, match="ZeroDivisionError"):
        run()


@pytest.mark.soak
def test_the_etcdpy_command_opens_the_same_directory(tmp_path: Path) -> None:
    with Server(data_dir=tmp_path, unsafe_no_fsync=True) as server:
        put(server, "a", "kept")
        control.kill(server)  # reserves the ports, on which the command then listens
        flags = {
            "data-dir": tmp_path,
            "listen-peer-urls": server.peer_url,
            "listen-client-urls": server.client_url,
            "advertise-client-urls": server.client_url,
        }
        command = [sys.executable, "-m", "etcdpy", *(f"--{k}={v}" for k, v in flags.items())]
        with subprocess.Popen(command, cwd=ROOT, env={}, stderr=subprocess.PIPE) as process:
            try:
                assert any(b"ready to serve client" in line for line in process.stderr or ())
                assert get(server, "a") == "kept"
            finally:
                process.kill()
