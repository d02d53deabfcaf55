"""Members, proxies and gateways handle signals like etcd, also during start-up and as PID 1.

tests/base/system/test_signals.py covers the individual signals.
"""

import fcntl
import signal
import socket
from collections.abc import Sequence
from pathlib import Path

import pytest

from etcdpy.store.directory.layout import LOCK_NAME
from tests.harness.deadlines import DEADLINE_S
from tests.harness.pid_one import as_pid_one, host_pid_of_init
from tests.harness.ports import free_port
from tests.harness.process import Kind, Member, wait_until

pytest_plugins = ("tests.harness.plugin",)

#: A signal's default action cannot kill PID 1, so a Go program exits with this code instead.
GO_CODE = 2
WITHOUT_EFFECT = ("SIGUSR1", "SIGUSR2", "SIGALRM", "SIGVTALRM", "SIGPROF", "SIGIO", "SIGPWR")


class Program(Member):
    """A program that may run as PID 1: a member, or in subclasses a proxy or a gateway."""

    is_pid_one = False

    def arguments(self) -> list[str]:
        command = self.program_command()
        return as_pid_one(command) if self.is_pid_one else command

    def program_command(self) -> list[str]:
        return super().arguments()

    @property
    def pid(self) -> int:
        return host_pid_of_init(super().pid) if self.is_pid_one else super().pid

    def await_start(self) -> None:
        """Wait until the program has reached the state in which it is signalled."""
        wait_until(lambda: is_open(self.peer_port), DEADLINE_S, "the port for peers")


class MemberWithoutQuorum(Program):
    """A member that waits for a majority."""

    @property
    def initial_cluster(self) -> str:
        others = (f"{name}=http://127.0.0.1:{free_port()}" for name in ("m2", "m3"))
        return ",".join((super().initial_cluster, *others))


class DiscoveringProxy(Program):
    """A proxy that waits for an unresponsive discovery service."""

    def program_command(self) -> list[str]:
        self._service = socket.create_server(("127.0.0.1", 0))
        self._service.settimeout(DEADLINE_S)
        token = f"http://127.0.0.1:{self._service.getsockname()[1]}/token"
        flags = ["--proxy", "on", "--data-dir", str(self.data_dir), "--discovery", token]
        return [*self.kind.command(), *flags]

    def await_start(self) -> None:
        self._connection, _ = self._service.accept()

    def kill(self) -> None:
        super().kill()
        self._connection.close()
        self._service.close()


class LockedOutMember(Program):
    """A member whose data directory is locked by another process."""

    def program_command(self) -> list[str]:
        self.data_dir.mkdir(mode=0o700)
        self._lock = (self.data_dir / LOCK_NAME).open("wb")
        fcntl.flock(self._lock, fcntl.LOCK_EX)
        return super().program_command()

    def kill(self) -> None:
        super().kill()
        self._lock.close()


class Gateway(Program):
    """A running gateway that accepts connections."""

    def program_command(self) -> list[str]:
        own: Sequence[str] = [word for word in self.kind.command() if word != "--enable-v2"]
        flags = [f"--listen-addr=127.0.0.1:{self.client_port}", f"--endpoints={self.peer_url}"]
        return [*own, "gateway", "start", *flags]

    def await_start(self) -> None:
        wait_until(lambda: is_open(self.client_port), DEADLINE_S, "the port for clients")


def is_open(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.mark.slow
@pytest.mark.parametrize("is_pid_one", [False, True], ids=["", "as process 1"])
@pytest.mark.parametrize("make", [MemberWithoutQuorum, DiscoveringProxy, Gateway])
def test_a_stop_signal_works_when_there_is_nothing_to_shut_down(
    kind: Kind, make: type[Program], is_pid_one: bool, tmp_path: Path
) -> None:
    with make(kind, tmp_path) as program:
        program.is_pid_one = is_pid_one
        program.launch()
        program.await_start()
        assert program.stop() == (GO_CODE if is_pid_one else -signal.SIGTERM)
        assert "Traceback" not in program.log_text()


@pytest.mark.slow
def test_a_member_that_is_pid_1_stops_with_exit_code_0(kind: Kind, tmp_path: Path) -> None:
    with Program(kind, tmp_path) as program:
        program.is_pid_one = True
        program.start()
        assert program.stop() == 0
        assert "received terminated signal, shutting down" in program.log_text()


def test_a_member_survives_the_signals_of_log_rotation(kind: Kind, tmp_path: Path) -> None:
    with Program(kind, tmp_path) as program:
        program.start()
        for name in WITHOUT_EFFECT:
            program.send_signal(getattr(signal, name))
        assert program.request("PUT", "/v2/keys/a", {"value": "1"}).status == 201


@pytest.mark.slow
@pytest.mark.parametrize("is_pid_one", [False, True], ids=["", "as process 1"])
def test_a_stop_signal_works_while_the_directory_is_locked(
    is_pid_one: bool, tmp_path: Path
) -> None:
    with LockedOutMember(Kind.ETCDPY, tmp_path) as program:
        program.is_pid_one = is_pid_one
        program.launch()
        program.await_start()
        assert program.stop() == (GO_CODE if is_pid_one else -signal.SIGTERM)
        assert "starting member" not in program.log_text()
