"""The fallback for each name that a build of Python may lack does the job of that name."""

import errno
import fcntl
import os
import resource
import runpy
import socket
import sys
import time
from pathlib import Path

import pytest

from etcdpy.base.errors import ConfigError
from etcdpy.base.system import tcp_options
from etcdpy.base.system.process import raise_descriptor_limit
from etcdpy.base.system.processors import thread_time, usable_count
from etcdpy.http.sockets.listeners import open_listeners
from etcdpy.store.disk.files import OsFiles


@pytest.mark.parametrize(
    ("platform", "names", "expected"),
    [
        ("linux", {}, (socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL)),
        ("darwin", {"TCP_KEEPALIVE": 0x10, "TCP_KEEPINTVL": 0x101}, (0x10, 0x101)),
        ("darwin", {}, ()),  # not Linux's numbers: 4 is TCP_NOPUSH there
    ],
)
def test_keep_alive_options_have_the_numbers_of_their_platform(
    monkeypatch: pytest.MonkeyPatch, platform: str, names: dict[str, int], expected: tuple[int, ...]
) -> None:
    monkeypatch.delattr(socket, "TCP_KEEPIDLE")
    monkeypatch.delattr(socket, "TCP_KEEPINTVL")
    monkeypatch.setattr(sys, "platform", platform)
    for name, number in names.items():
        monkeypatch.setattr(socket, name, number, raising=False)
    assert runpy.run_path(tcp_options.__file__)["_KEEPALIVE_OPTIONS"] == expected


@pytest.mark.parametrize(
    ("code", "expected"),
    [
        (0, ["full"]),
        (errno.ENOTSUP, ["full", "fsync"]),
        (errno.EIO, ["full", "failed"]),  # an fsync after it could succeed without the data
    ],
)
@pytest.mark.parametrize("is_directory", [False, True])
def test_a_sync_flushes_the_cache_of_the_drive_where_fsync_does_not(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    code: int,
    expected: list[str],
    is_directory: bool,
) -> None:
    calls = []

    def full_sync(_handle: int, command: int) -> None:
        assert command == fcntl.F_FULLFSYNC
        calls.append("full")
        if code:
            raise OSError(code, os.strerror(code))

    monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", full_sync)
    monkeypatch.setattr(os, "fsync", lambda _: calls.append("fsync"))
    try:
        OsFiles().fsync_dir(str(tmp_path)) if is_directory else OsFiles().fdatasync(7)
    except OSError:
        calls.append("failed")
    assert calls == expected


@pytest.mark.parametrize(("soft", "expected"), [(256, 10_240), (60_000, 60_000)])
def test_an_infinite_hard_limit_of_descriptors_is_not_requested(
    monkeypatch: pytest.MonkeyPatch, soft: int, expected: int
) -> None:
    """macOS rejects it. Source: its setrlimit(2)."""
    limits = [(soft, resource.RLIM_INFINITY)]
    monkeypatch.setattr(resource, "getrlimit", lambda _: limits[-1])
    monkeypatch.setattr(resource, "setrlimit", lambda _, wanted: limits.append(wanted))
    assert raise_descriptor_limit() == expected
    assert limits[-1] == (expected, resource.RLIM_INFINITY)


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
