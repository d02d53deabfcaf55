"""Under `WatchdogSec`, only a process whose event loop hangs stops notifying systemd."""

import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from etcdpy.store.directory.datadir import lock_directory
from etcdpy.store.disk.files import OsFiles
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import ALONE, ROOT, tied_to_parent

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform != "linux", reason="systemd needs Linux"),
]

LIMIT_S = 0.2
ALIVE = b"WATCHDOG=1"
HANG = signal.SIGWINCH
STALL = signal.SIGURG

#: Each of two signals blocks the main thread until the test opens the FIFO `gate`.
PROGRAM = """
import ctypes, os, resource, signal, sys
from etcdpy.__main__ import main
from etcdpy.base.system import readiness
from etcdpy.base.system.readiness import set_systemd_status

# The socket's queue is short. On a busy machine, wait for the test instead of dropping a message.
send = readiness._send
readiness._send = lambda address, message, **_: send(address, message)

def hang(*_):
    set_systemd_status("blocked")
    os.close(os.open("gate", os.O_RDONLY))

def stall(*_):
    # Until its child executes, the caller sleeps uninterruptibly, as it does on a stalled disk.
    libc, actions = ctypes.CDLL(None), ctypes.create_string_buffer(256)
    libc.posix_spawn_file_actions_init(actions)
    libc.posix_spawn_file_actions_addopen(actions, 0, b"gate", os.O_RDONLY, 0)
    words = (ctypes.c_char_p * 2)(b"true", None)
    set_systemd_status("blocked")
    libc.posix_spawnp(ctypes.byref(ctypes.c_int()), b"true", actions, None, words, None)

resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
signal.signal(signal.SIGWINCH, hang)
signal.signal(signal.SIGURG, stall)
sys.exit(main())
"""


class Service:
    """A process, and the socket on which it notifies systemd."""

    def __init__(self, process: subprocess.Popen[bytes], systemd: socket.socket, gate: Path):
        self.process = process
        self._systemd = systemd
        self._gate = gate

    def wait_for(self, start: bytes) -> None:
        end_s = time.monotonic() + DEADLINE_S
        self._systemd.settimeout(DEADLINE_S)
        while not self._systemd.recv(4096).startswith(start):
            assert time.monotonic() < end_s, start

    def check_alive(self) -> None:
        """Receive notifications for several times the limit."""
        for _ in range(30):
            self.wait_for(ALIVE)

    def check_silent(self) -> None:
        end_s = time.monotonic() + DEADLINE_S
        self._systemd.settimeout(2 * LIMIT_S)
        with pytest.raises(TimeoutError):  # noqa: PT012 - some are still on their way
            while time.monotonic() < end_s:
                self._systemd.recv(4096)

    def end(self, number: int, last: bytes = b"") -> None:
        """Send a signal, and check that it terminates the process after the notification `last`."""
        self.process.send_signal(number)
        if last:
            self.wait_for(last)
        self._systemd.close()
        assert self.process.wait(DEADLINE_S) == -number

    @contextmanager
    def blocked(self, number: int) -> Iterator[None]:
        self.process.send_signal(number)
        self.wait_for(b"STATUS=blocked")
        try:
            yield
        finally:
            self._gate.write_bytes(b"")

    def check_only_a_hang_is_silent(self) -> None:
        self.check_alive()
        with self.blocked(STALL):
            self.check_alive()
        with self.blocked(HANG):
            self.check_silent()
        self.wait_for(ALIVE)


@contextmanager
def running(directory: Path, *arguments: str, **variables: str) -> Iterator[Service]:
    name = f"etcdpy-watchdog-{os.urandom(8).hex()}"
    environment = {
        **os.environ,
        "PYTHONPATH": str(ROOT),
        "NOTIFY_SOCKET": f"@{name}",
        "WATCHDOG_USEC": str(int(LIMIT_S * 1e6)),
        **variables,
    }
    os.mkfifo(directory / "gate")
    command = tied_to_parent([sys.executable, "-c", PROGRAM, *arguments])
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(f"\0{name}")
        with (
            (directory / "log").open("wb") as log,
            subprocess.Popen(command, env=environment, cwd=directory, stderr=log) as process,
        ):
            try:
                yield Service(process, systemd, directory / "gate")
            finally:
                process.kill()


MEMBER = (
    "--data-dir=data",
    "--listen-client-urls=unix://client:1",
    "--advertise-client-urls=unix://client:1",
    "--listen-peer-urls=unix://peer:1",
    "--initial-advertise-peer-urls=unix://peer:1",
    *ALONE,
)
ENDPOINTS = ("start", "--listen-addr=127.0.0.1:0", "--endpoints=127.0.0.1:1")


def test_a_member_from_its_start_to_its_shutdown(tmp_path: Path) -> None:
    files = OsFiles()
    (tmp_path / "data").mkdir()
    lock = lock_directory(files, str(tmp_path / "data"))
    with running(tmp_path, *MEMBER, "--initial-cluster=default=unix://peer:1") as service:
        try:
            service.wait_for(b"STATUS=waiting for another process to release the data directory")
            service.check_alive()  # loading blocks the loop by design
        finally:
            files.close(lock)
        service.wait_for(b"STATUS=loading the data directory")
        service.wait_for(b"STATUS=the member is starting")
        service.wait_for(b"STATUS=serving")
        service.wait_for(b"READY=1")
        service.check_only_a_hang_is_silent()
        service.end(signal.SIGTERM, b"STATUS=shutting down")


def test_a_member_that_waits_without_a_store(tmp_path: Path) -> None:
    (tmp_path / "token").write_text("0123456789abcdef" * 4)
    joining = ("--join=unix://peer:1,unix://peer:2,unix://peer:3", "--join-token-file=token")
    with running(tmp_path, *MEMBER, *joining, "--cluster-size=3") as service:
        service.wait_for(b"STATUS=the member looks for its cluster")
        service.check_only_a_hang_is_silent()


@pytest.mark.parametrize(
    "arguments",
    [
        ("gateway", *ENDPOINTS),
        ("grpc-proxy", *ENDPOINTS),
        (
            "--proxy=on",
            "--listen-client-urls=http://127.0.0.1:0",
            "--initial-cluster=a=unix://peer:2",
        ),
    ],
    ids=["gateway", "grpc-proxy", "v2-proxy"],
)
def test_a_proxy_and_the_stacks_of_one_that_is_killed(
    tmp_path: Path, arguments: tuple[str, ...]
) -> None:
    with running(tmp_path, *arguments) as service:
        service.wait_for(b"READY=1")
        service.check_only_a_hang_is_silent()
        service.end(signal.SIGABRT)
    assert " in run_on_loop\n" in (tmp_path / "log").read_text()


def test_the_watchdog_is_off_while_the_interpreter_exits(tmp_path: Path) -> None:
    with running(tmp_path, "--version") as service:
        service.wait_for(b"WATCHDOG_USEC=0")


@pytest.mark.parametrize("variables", [{"WATCHDOG_PID": "1"}, {"WATCHDOG_USEC": "soon"}])
def test_a_foreign_or_invalid_limit_is_ignored(tmp_path: Path, variables: dict[str, str]) -> None:
    with running(tmp_path, "gateway", *ENDPOINTS, **variables) as service:
        service.wait_for(b"READY=1")
        service.check_silent()
