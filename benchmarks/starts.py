"""Members as users start them, and what the start and restart of an empty one cost."""

import contextlib
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from benchmarks.samples import Sample
from tests.harness.client import NotSentError
from tests.harness.process import READY_DEADLINE_S, ROOT, Kind, Member, ServerError

LOOK_S = 0.005
START = "start of an empty member"
RESTART = "restart of an empty member"


class UsualMember(Member):
    """Without the tests' short cuts: a process that loads its program, and default timers."""

    is_alone = False

    def command(self) -> list[str]:
        words = super().command()
        script = Path(sys.executable).with_name("etcdpy")
        return [str(script)] if words == Kind.ETCDPY.command() else words


def seconds_to_health(member: Member) -> float:
    """Start a member, and return how long it takes until `/health` says so."""
    began_s = time.perf_counter()
    member.launch()
    while time.perf_counter() - began_s < READY_DEADLINE_S:
        with contextlib.suppress(NotSentError, OSError):
            if member.request("GET", "/health").status == 200:
                return time.perf_counter() - began_s
        time.sleep(LOOK_S)
    raise ServerError(f"not healthy\n{member.log_tail()}")


def measure_health(kind: Kind, directory: Path | None) -> Iterator[Sample]:
    """Yield the time until a new member is healthy, and the same after `kill -9`.

    Only etcdpy's first start includes its wait for former peers (`admission.LISTEN_MS`).
    """
    with (
        tempfile.TemporaryDirectory(dir=directory) as place,
        UsualMember(kind, Path(place)) as member,
    ):
        yield Sample(START, "s to ready", kind, seconds_to_health(member))
        member.kill()
        yield Sample(RESTART, "s to ready", kind, seconds_to_health(member))


class NotifyingMember(UsualMember):
    """Reports its readiness as it does to systemd, so that no polling adds to its CPU time."""

    def environment(self) -> dict[str, str]:
        return super().environment() | {"NOTIFY_SOCKET": str(self.directory / "notify")}


def measure_command(kind: Kind, directory: Path | None) -> Iterator[Sample]:
    """Yield the CPU time that the command has used when it reports that it is ready."""
    with (
        tempfile.TemporaryDirectory(dir=directory) as place,
        NotifyingMember(kind, Path(place)) as member,
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listener,
    ):
        listener.bind(member.environment()["NOTIFY_SOCKET"])
        listener.settimeout(READY_DEADLINE_S)
        # Started directly: the harness's launcher is a Python program, whose time would count.
        with subprocess.Popen(
            member.arguments(), env=member.environment(), cwd=place, stderr=subprocess.DEVNULL
        ) as process:
            try:
                while listener.recv(1024) != b"READY=1":
                    pass
                threads = Path(f"/proc/{process.pid}/task").glob("*/schedstat")
                cpu_ns = sum(int(thread.read_text().split()[0]) for thread in threads)
            finally:
                process.kill()
    yield Sample(START, "cpu ms", kind, cpu_ns / 1e6)


def measure_library() -> Iterator[Sample]:
    """Yield the figures that `embedded_starts` prints in a new interpreter."""
    words = [sys.executable, "-m", "benchmarks.embedded_starts"]
    for line in subprocess.check_output(words, cwd=ROOT, text=True).splitlines():
        case, unit, value = line.split("	")
        yield Sample(f"start in Python: {case}", unit, Kind.ETCDPY, float(value))
