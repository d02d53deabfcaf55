"""Readiness notifications to systemd."""

import socket
from contextlib import suppress
from pathlib import Path

import pytest

from etcdpy.base.system.readiness import notify_systemd, set_systemd_status
from tests.harness.deadlines import DEADLINE_S


def test_systemd_is_notified_at_its_socket(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for address in (str(tmp_path / "notify"), f"@etcdpy-test-{tmp_path.name}-{id(tmp_path)}"):
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
            systemd.bind("\0" + address[1:] if address[0] == "@" else address)
            monkeypatch.setenv("NOTIFY_SOCKET", address)
            notify_systemd()
            systemd.settimeout(DEADLINE_S)
            assert systemd.recv(100) == b"READY=1"
            set_systemd_status("no\n quorum")
            assert systemd.recv(100) == b"STATUS=no quorum"


def test_nothing_is_sent_without_a_notify_socket(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.delenv("NOTIFY_SOCKET", raising=False)
    notify_systemd()
    assert not caplog.messages


def test_a_missing_socket_is_logged(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "nobody"))
    notify_systemd()
    set_systemd_status("a lost status is not logged")
    (line,) = caplog.messages
    assert line.startswith("failed to notify systemd for readiness: ")


def test_a_slow_systemd_does_not_block_clients(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    address = str(tmp_path / "notify")
    with (
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd,
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as other,
    ):
        systemd.bind(address)
        other.connect(address)
        waiting_count = 0
        with suppress(BlockingIOError):
            while True:
                other.send(b"WATCHDOG=1", socket.MSG_DONTWAIT)
                waiting_count += 1
        monkeypatch.setenv("NOTIFY_SOCKET", address)
        notify_systemd()
        systemd.settimeout(DEADLINE_S)
        assert {systemd.recv(100) for _ in range(waiting_count)} == {b"WATCHDOG=1"}
        assert systemd.recv(100) == b"READY=1"
