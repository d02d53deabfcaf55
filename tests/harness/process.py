"""Starts, waits for, stops and kills one etcdpy or etcd process.

A child dies with the thread that started it (`child.py`), so that an interrupted test run leaves no
process behind. Therefore start members from the main thread.
"""

import contextlib
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from types import TracebackType
from typing import IO, Any, Self

from tests.harness import templates
from tests.harness.client import Connection, HttpResponse, NotSentError
from tests.harness.deadlines import DEADLINE_S
from tests.harness.originals import find_original
from tests.harness.ports import free_port
from tests.harness.reference import as_plain

ROOT = Path(__file__).resolve().parents[2]
#: The name under which the benchmarks import the deadline.
READY_DEADLINE_S = DEADLINE_S
#: The polling interval is a tenth of the time waited so far, within these limits.
POLL_MIN_S = 0.01
POLL_MAX_S = 0.1
#: A short election timeout, because a lone etcd waits that long before it elects itself (by default
#: a second). It also determines the minimum lease TTL.
ALONE = ("--heartbeat-interval=20", "--election-timeout=100")
#: A new single member listens for former peers for over a second, and few tests have any.
LISTEN_MS = "etcdpy.server.member.admission.LISTEN_MS"
NO_LISTENING = {LISTEN_MS: 0}
#: For comparisons with etcd 3.5 or its recordings. The real etcd is started without it.
AS_3_5 = "--reported-version=3.5.30"


class Kind(StrEnum):
    """The program to run: etcdpy or the real etcd."""

    ETCDPY = "etcdpy"
    ETCD = "etcd"

    def command(self) -> list[str]:
        """Return the command that starts the program, without flags."""
        if self is Kind.ETCDPY:
            return [sys.executable, "-m", "etcdpy"]
        return [find_original("etcd") or "etcd", "--enable-v2"]

    def is_present(self) -> bool:
        return self is Kind.ETCDPY or find_original("etcd") is not None


class ServerError(Exception):
    """The server did not reach the expected state. The message ends with its log."""


@dataclass(frozen=True, slots=True)
class Limits:
    """Resource limits for the process. 0 leaves a limit unchanged."""

    file_size_bytes: int = 0
    open_files: int = 0


def wait_until(condition: Callable[[], bool], deadline_s: float, what: str) -> None:
    """Poll `condition` until it holds. Raises: ServerError naming `what` after `deadline_s`."""
    began = time.monotonic()
    while not condition():
        waited_s = time.monotonic() - began
        if waited_s > deadline_s:
            raise ServerError(f"{what}: not within {deadline_s:g} s")
        time.sleep(min(max(waited_s / 10, POLL_MIN_S), POLL_MAX_S))


class Member:
    """One server process with its directory. It can be started again after it exits.

    `ctl_flags` and `python_options` are the settings that etcdctl and python-etcd need in addition
    to the address.
    """

    sources = ROOT  # where etcdpy is imported from, or an unpacked package
    ctl_flags: Sequence[str] = ()
    python_options: Mapping[str, Any] = {}

    def __init__(
        self,
        kind: Kind,
        directory: Path,
        *options: str,
        name: str = "m1",
        limits: Limits | None = None,
        data_dir: Path | None = None,
    ) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self.kind = kind
        self.name = name
        self.directory = directory
        self.data_dir = data_dir or directory / "data"
        self.log_path = directory / f"{name}.log"
        self.options = options
        self.limits = limits or Limits()
        self.clock: Path | None = None  # the file with its wall clock offset; etcdpy only
        self.resolv_conf: Path | None = None  # replaces /etc/resolv.conf; etcdpy only
        self.constants: dict[str, int] = {}  # overrides, by `module.NAME`; etcdpy only
        self.shortcuts = dict(
            NO_LISTENING
        )  # like `constants`, but left out where they cannot apply
        self.has_own_session = True  # otherwise it shares this process's scheduling autogroup
        self._process: subprocess.Popen[bytes] | templates.Adopted | None = None
        self._has_booted = False
        self._take_ports()

    def _take_ports(self) -> None:
        self.client_port = free_port()
        self.peer_port = free_port()

    @property
    def client_url(self) -> str:
        return f"http://127.0.0.1:{self.client_port}"

    @property
    def peer_url(self) -> str:
        return f"http://127.0.0.1:{self.peer_port}"

    @property
    def advertised_peer_url(self) -> str:
        """The peer URL that the other members use."""
        return self.peer_url

    @property
    def initial_cluster(self) -> str:
        """The value of `--initial-cluster`."""
        return f"{self.name}={self.advertised_peer_url}"

    @property
    def is_alone(self) -> bool:
        """Whether this is the only member that its cluster will ever have."""
        return self.initial_cluster.count("=") == 1 and "--initial-cluster" not in self.options

    @property
    def pid(self) -> int:
        """The process ID. Raises: ServerError if the process is not running."""
        if self._process is None:
            raise ServerError(f"{self.name} is not running")
        return self._process.pid

    @property
    def is_running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    @property
    def has_died(self) -> bool:
        """Whether the process was started and has exited."""
        return self._process is not None and not self.is_running

    def command(self) -> list[str]:
        """Return the command that starts the program, without flags."""
        packaged = self.sources / "bin/etcdpy"
        return [str(packaged)] if packaged.exists() else self.kind.command()

    def arguments(self) -> list[str]:
        """Return the whole command line."""
        return [
            *self.command(),
            "--name",
            self.name,
            "--data-dir",
            str(self.data_dir),
            "--listen-client-urls",
            self.client_url,
            "--advertise-client-urls",
            self.client_url,
            "--listen-peer-urls",
            self.peer_url,
            "--initial-advertise-peer-urls",
            self.advertised_peer_url,
            "--initial-cluster",
            self.initial_cluster,
            *(ALONE if self.kind is Kind.ETCD and self.is_alone else ()),
            *(one for one in self.options if self.kind is Kind.ETCDPY or one != AS_3_5),
        ]

    def environment(self) -> dict[str, str]:
        """Return the process's environment, with `sources` and without etcd's variables."""
        environment = {k: v for k, v in os.environ.items() if not k.startswith("ETCD")}
        if self.kind is Kind.ETCDPY and (value := os.environ.get("ETCDPY_TEST_WEBSOCKET")):
            environment["ETCD_PEER_WEBSOCKET"] = value
        path = environment.get("PYTHONPATH")
        sources = str(self.sources)
        environment["PYTHONPATH"] = f"{sources}{os.pathsep}{path}" if path else sources
        return environment

    def launch(self) -> None:
        """Start the process and return at once."""
        assert not self.is_running, "already running"
        with self.log_path.open("ab") as log:
            self._log_offset = log.tell()
            self._process = self._begin(log)

    def _begin(self, log: IO[bytes]) -> subprocess.Popen[bytes] | templates.Adopted:
        command = self.arguments()
        usual = Kind.ETCDPY.command()
        if self.has_own_session and command[: len(usual)] == usual:
            return templates.start(
                command,
                command[len(usual) :],
                environment=self.environment(),
                directory=self.directory,
                limits=(self.limits.file_size_bytes, self.limits.open_files),
                log=log.fileno(),
                clock=self.clock,
                resolv_conf=self.resolv_conf,
                constants={**(self.shortcuts if self.sources == ROOT else {}), **self.constants},
            )
        assert not self.constants, "only a copy of a template can override constants"
        assert self.clock is None, "only a copy of a template can have a clock of its own"
        return subprocess.Popen(
            tied_to_parent(command, self.limits),
            cwd=self.directory,
            env=self.environment(),
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=self.has_own_session,
            process_group=None if self.has_own_session else 0,  # `kill` signals the group
        )

    def start(self, deadline_s: float = DEADLINE_S) -> Self:
        """Start the process and wait until it is ready. Retry if another process took a port."""
        for _ in range(5):
            self.launch()
            try:
                self.wait_ready(deadline_s)
            except ServerError:
                if self._has_booted or "address already in use" not in self.log_text().lower():
                    self.kill()
                    raise
                self.kill()
                shutil.rmtree(self.data_dir, ignore_errors=True)
                self._take_ports()
            else:
                self._has_booted = True
                return self
        raise ServerError("no port was free five times in a row")

    def wait_ready(self, deadline_s: float = DEADLINE_S) -> None:
        """Wait until the cluster version is decided and the member serves reads."""

        def is_settled() -> bool:
            return not self.is_running or self.is_ready()

        try:
            wait_until(is_settled, deadline_s, f"{self.name} ready")
        except ServerError as error:
            raise ServerError(f"{error}\n{self.log_tail()}") from None
        if not self.is_running:
            assert self._process is not None
            code = self._process.returncode
            raise ServerError(f"{self.name} exited with {code}\n{self.log_tail()}")

    def is_ready(self) -> bool:
        """Return whether the member serves clients and has an agreed cluster version."""
        try:
            with self.connect(deadline_s=2.0) as connection:
                version = connection.request("GET", "/version")
                if version.status != 200 or version.json()["etcdcluster"] == "not_decided":
                    return False
                keys = connection.request("GET", "/v2/keys/?quorum=false")
                return keys.status == 401 or keys.index > 0
        except NotSentError, OSError, ValueError, KeyError:
            return False

    def connect(self, *, deadline_s: float = DEADLINE_S) -> Connection:
        """Return a new connection to the client port."""
        return Connection(self.client_url, deadline_s)

    def request(
        self,
        method: str,
        path: str,
        form: dict[str, str] | None = None,
        deadline_s: float = DEADLINE_S,
    ) -> HttpResponse:
        """Send one request on a new connection."""
        with self.connect(deadline_s=deadline_s) as connection:
            return connection.request(method, path, form)

    def send_signal(self, number: signal.Signals) -> None:
        os.kill(self.pid, number)

    def wait_exit(self, deadline_s: float = DEADLINE_S) -> int:
        """Wait until the process exits, and return its code, which is negative for a signal."""
        if self._process is None:
            raise ServerError(f"{self.name} was never started")
        try:
            return self._process.wait(deadline_s)
        except subprocess.TimeoutExpired:
            raise ServerError(
                f"{self.name} did not end within {deadline_s:g} s\n{self.log_tail()}"
            ) from None

    def stop(self, number: signal.Signals = signal.SIGTERM) -> int:
        """Stop the process gracefully, and return its exit code."""
        self.send_signal(number)
        return self.wait_exit()

    def kill(self) -> None:
        """Kill the process with SIGKILL."""
        if self._process is not None and self._process.poll() is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self._process.pid, signal.SIGKILL)
            self._process.wait(DEADLINE_S)

    def log_text(self) -> str:
        """Return the log since the last start. The real etcd's is converted by `as_plain`."""
        with self.log_path.open("rb") as log:
            log.seek(self._log_offset)
            text = log.read().decode(errors="replace")
        return as_plain(text) if self.kind is Kind.ETCD else text

    def wait_for_log(self, text: str, count: int = 1, deadline_s: float = DEADLINE_S) -> str:
        """Wait until `text` occurs `count` times, and return the log. Logging is asynchronous."""
        is_there = lambda: self.log_text().count(text) >= count  # noqa: E731
        wait_until(is_there, deadline_s, f"{text!r} is in the log of {self.name}")
        return self.log_text()

    def log_tail(self, lines_max: int = 40) -> str:
        """Return the last lines of the log, under a heading that names the member."""
        if not self.log_path.exists():
            return f"--- {self.kind} {self.name}: no log"
        lines = self.log_path.read_text(errors="replace").splitlines()[-lines_max:]
        return "\n".join([f"--- {self.kind} {self.name}, end of its log:", *lines])

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.kill()


class BareMember(Member):
    """A member that gets no flags other than its `options`."""

    def arguments(self) -> list[str]:
        """Return the whole command line."""
        return [*self.kind.command(), *self.options]


def run_to_end(kind: Kind, directory: Path, *options: str) -> tuple[int, list[str]]:
    """Run a server that exits by itself, and return its exit code and its output lines."""
    with BareMember(kind, directory, *options) as server:
        server.launch()
        return server.wait_exit(), server.log_text().splitlines()


class Launcher:
    """Creates members of the class `make` below one directory, and kills them on `close`."""

    def __init__(self, kind: Kind, directory: Path, make: Callable[..., Member] = Member) -> None:
        self.kind = kind
        self.directory = directory
        self.make = make
        self.members: list[Member] = []

    def __call__(
        self,
        *options: str,
        kind: Kind | None = None,
        limits: Limits | None = None,
        data_dir: Path | None = None,
    ) -> Member:
        """Return a member that is not started yet."""
        directory = self.directory / str(len(self.members))
        member = self.make(kind or self.kind, directory, *options, limits=limits, data_dir=data_dir)
        self.members.append(member)
        return member

    def close(self) -> None:
        for member in self.members:
            member.kill()


def tied_to_parent(command: Sequence[str], limits: Limits | None = None) -> list[str]:
    """Return `command`, wrapped in `child.py` so that it dies with this process."""
    held = limits or Limits()
    arguments = [str(os.getpid()), str(held.file_size_bytes), str(held.open_files)]
    program = str(Path(__file__).with_name("child.py"))
    # Skipping `site` halves the start-up time.
    return [sys.executable, "-I", "-S", program, *arguments, *command]


def kinds_present() -> Sequence[Kind]:
    """Return the kinds of server that are installed."""
    return [kind for kind in Kind if kind.is_present()]
