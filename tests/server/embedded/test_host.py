"""Embedded members and the process around them."""

import gc
import logging
import socket
import tracemalloc
from pathlib import Path

import pytest

from etcdpy import Server
from etcdpy.base.logs import NOTICE
from tests.server.embedded.helpers import put, run_python


@pytest.mark.slow
def test_the_process_is_left_alone_and_exits_without_a_stop(tmp_path: Path) -> None:
    """The members take a snapshot, install one and restart from one."""
    temporary = tmp_path / "temporary"
    temporary.mkdir()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(str(tmp_path / "n"))
        done = run_python(
            "from tests.server.embedded.host import main; main()",
            TMPDIR=str(temporary),
            NOTIFY_SOCKET=str(tmp_path / "n"),
            ETCD_SNAPSHOT_COUNT="invalid",
        )
        assert (done.returncode, done.stdout, done.stderr) == (0, "", "")
        with pytest.raises(BlockingIOError):
            systemd.recv(1, socket.MSG_DONTWAIT)
    assert not list(temporary.iterdir())


_AFTER_THE_MAIN_THREAD = """
import asyncio, threading
from etcdpy import Server
from tests.server.embedded.helpers import member_of, put, until

def serve():
    threading.main_thread().join()
    with Server(snapshot_count=2) as server:
        until(lambda: put(server, "a") and member_of(server).replica.storage.snapshot_meta().index)
    asyncio.run(serve_on_loop())

async def serve_on_loop():
    async with Server(unsafe_no_fsync=True):
        print("served")

threading.Thread(target=serve).start()
"""


@pytest.mark.slow
def test_it_serves_after_the_main_thread_has_ended() -> None:
    """From then on, Python's own thread pools reject all work."""
    done = run_python(_AFTER_THE_MAIN_THREAD)
    assert (done.stdout, done.stderr) == ("served\n", "")


def test_an_import_after_the_main_thread_has_ended_says_what_to_do() -> None:
    late = "lambda: threading.main_thread().join() or etcdpy.Server"
    done = run_python(f"import etcdpy, threading; threading.Thread(target={late}).start()")
    assert "`from etcdpy import Server` at the top" in done.stderr


def test_a_socket_file_is_removed_after_the_host_changes_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    unrelated = tmp_path / "other" / "client:1"
    unrelated.parent.mkdir()
    unrelated.touch()
    monkeypatch.chdir(tmp_path)
    with Server(listen_client_urls="unix://client:1", unsafe_no_fsync=True):
        assert (tmp_path / "client:1").is_socket()
        monkeypatch.chdir(unrelated.parent)
    assert list(tmp_path.rglob("client:1")) == [unrelated]


def test_log_records_have_standard_level_names(caplog: pytest.LogCaptureFixture) -> None:
    logging.addLevelName(NOTICE, f"Level {NOTICE}")  # an earlier test may have run the command
    with caplog.at_level(logging.INFO, "etcdpy"), Server(unsafe_no_fsync=True):
        pass
    assert {record.levelname for record in caplog.records} - {"WARNING"} == {"INFO"}


@pytest.mark.soak
def test_many_servers_leak_no_memory() -> None:
    def run(count: int) -> int:
        for _ in range(count):
            with Server(unsafe_no_fsync=True) as server:
                put(server, "a")
        gc.collect()
        return tracemalloc.get_traced_memory()[0]

    tracemalloc.start()
    try:
        first = run(50)
        second = run(100)
        third = run(100)
        # A leak shows in both runs, unlike the resizing of Python's table of interned strings.
        assert min(second - first, third - second) < 100 * 1000  # one member takes about 500 KB
    finally:
        tracemalloc.stop()
