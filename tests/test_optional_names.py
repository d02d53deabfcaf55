"""The fallback for each name that a build of Python may lack does the job of that name."""

import os
import runpy
import socket
import time
from pathlib import Path

import pytest

from etcdpy.base.errors import ConfigError
from etcdpy.base.processors import usable_count
from etcdpy.consensus.writer import thread_time
from etcdpy.http import acceptor
from etcdpy.http.listeners import open_listeners
from etcdpy.store.files import OsFiles


def test_keep_alive_options_have_the_same_numbers(monkeypatch: pytest.MonkeyPatch) -> None:
    expected = {name: getattr(socket, name) for name in ("TCP_KEEPIDLE", "TCP_KEEPINTVL")}
    for name in expected:
        monkeypatch.delattr(socket, name)
    assert (
        expected.items()
        <= runpy.run_path(str(Path(acceptor.__file__).with_name("acceptor.py"))).items()
    )


def test_fsync_replaces_fdatasync(monkeypatch: pytest.MonkeyPatch) -> None:
    synced = []
    monkeypatch.delattr(os, "fdatasync")
    monkeypatch.setattr(os, "fsync", synced.append)
    OsFiles().fdatasync(7)
    assert synced == [7]


def test_process_time_replaces_thread_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(time, "thread_time")
    assert time.process_time() <= thread_time() <= time.process_time()


@pytest.mark.parametrize("name", ["preadv", "RWF_NOWAIT", None])
def test_a_plain_read_replaces_a_nonblocking_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str | None
) -> None:
    def without_flags(*_: object) -> int:
        raise NotImplementedError("preadv2: flags unavailable on this platform")

    monkeypatch.setattr(os, "preadv", without_flags)
    if name:
        monkeypatch.delattr(os, name, raising=False)
    files = OsFiles()
    handle = files.create(str(tmp_path / "file"))
    files.write(handle, 0, b"abcde")
    assert files.read_cached(handle, 1, 3) == b"bcd"
    files.close(handle)


@pytest.mark.parametrize("name", ["eventfd", "EFD_NONBLOCK", "EFD_CLOEXEC"])
def test_a_thread_syncs_without_eventfd(monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    monkeypatch.delattr(os, name)
    assert OsFiles().flusher() is None


def test_all_processors_count_without_affinity(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr(os, "sched_getaffinity")
    assert usable_count(tmp_path) == os.cpu_count()


def test_port_reuse_is_rejected_by_name(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(socket, "SO_REUSEPORT")
    with pytest.raises(ConfigError, match=r"--socket-reuse-port: .* no SO_REUSEPORT"):
        open_listeners(["http://127.0.0.1:0"], is_port_reused=True)
