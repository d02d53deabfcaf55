"""What signals do to a member, a proxy and a gateway, ready or not, as process 1 and not: as etcd.

Each signal by itself: tests/base/system/test_signals.py.
"""

import fcntl
import signal
import socket
from collections.abc import Sequence
from pathlib import Path

import pytest

from etcdpy.store.layout import LOCK_NAME
from tests.harness.pid_one import as_pid_one, host_pid_of_init
from tests.harness.ports import free_port
from tests.harness.process import Kind, Member, wait_until

pytest_plugins = ("tests.harness.plugin",)

DEADLINE_S = 30.0
#: How a Go program ends as process 1, which no signal can end.
GO_CODE = 2
WITHOUT_EFFECT = ("SIGUSR1", "SIGUSR2", "SIGALRM", "SIGVTALRM", "SIGPROF", "SIGIO", "SIGPWR")


class Program(Member):
    """One that may be process 1; a member, unless its kind says otherwise."""

    is_first = False

    def arguments(self) -> list[str]:
        command = self.words()
        return as_pid_one(command) if self.is_first else command

    def words(self) -> list[str]:
        return super().arguments()

    @property
    def pid(self) -> int:
        return host_pid_of_init(super().pid) if self.is_first else super().pid

    def await_start(self) -> None:
        """Wait until it does what it does before it is ready."""
        wait_until(lambda: is_open(self.peer_port), DEADLINE_S, "the port for peers")


class Alone(Program):
    """A member that waits for a majority."""

    @property
    def initial_cluster(self) -> str:
        others = (f"{name}=http://127.0.0.1:{free_port()}" for name in ("m2", "m3"))
        return ",".join((super().initial_cluster, *others))


class Asking(Program):
    """A proxy that asks a discovery service which does not answer."""

    def words(self) -> list[str]:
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


class Locked(Program):
    """A member whose data directory another process has."""

    def words(self) -> list[str]:
        self.data_dir.mkdir(mode=0o700)
        self._lock = (self.data_dir / LOCK_NAME).open("wb")
        fcntl.flock(self._lock, fcntl.LOCK_EX)
        return super().words()

    def kill(self) -> None:
        super().kill()
        self._lock.close()


class Gateway(Program):
    """A gateway that serves."""

    def words(self) -> list[str]:
        own: Sequence[str] = [word for word in self.kind.command() if word != "--enable-v2"]
        flags = [f"--listen-addr=127.0.0.1:{self.client_port}", f"--endpoints={self.peer_url}"]
        return [*own, "gateway", "start", *flags]

    def await_start(self) -> None:
        wait_until(lambda: is_open(self.client_port), DEADLINE_S, "the port for clients")


def is_open(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.mark.parametrize("is_first", [False, True], ids=["", "as process 1"])
@pytest.mark.parametrize("make", [Alone, Asking, Gateway])
def test_a_request_to_end_is_heard_where_nothing_has_to_be_stopped(
    kind: Kind, make: type[Program], is_first: bool, tmp_path: Path
) -> None:
    with make(kind, tmp_path) as program:
        program.is_first = is_first
        program.launch()
        program.await_start()
        assert program.stop() == (GO_CODE if is_first else -signal.SIGTERM)
        assert "Traceback" not in program.log_text()


def test_a_member_that_is_process_1_stops_and_ends_with_0(kind: Kind, tmp_path: Path) -> None:
    with Program(kind, tmp_path) as program:
        program.is_first = True
        program.start()
        assert program.stop() == 0
        assert "received terminated signal, shutting down" in program.log_text()


def test_a_member_lives_through_what_rotates_logs(kind: Kind, tmp_path: Path) -> None:
    with Program(kind, tmp_path) as program:
        program.start()
        for name in WITHOUT_EFFECT:
            program.send_signal(getattr(signal, name))
        assert program.request("PUT", "/v2/keys/a", {"value": "1"}).status == 201


@pytest.mark.parametrize("is_first", [False, True], ids=["", "as process 1"])
def test_a_request_to_end_is_heard_while_the_directory_is_locked(
    is_first: bool, tmp_path: Path
) -> None:
    with Locked(Kind.ETCDPY, tmp_path) as program:
        program.is_first = is_first
        program.launch()
        program.await_start()
        assert program.stop() == (GO_CODE if is_first else -signal.SIGTERM)
        assert "starting member" not in program.log_text()
