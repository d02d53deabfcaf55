"""The context of a storage benchmark: scaled sizes, temporary servers and recorded figures."""

import contextlib
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from benchmarks.memory import peak_bytes
from benchmarks.plan import Plan
from benchmarks.samples import Sample, number
from benchmarks.storage.servers import DEADLINE_S, Server
from benchmarks.units import cpu_us
from benchmarks.v3.pauses import PauseProbe
from tests.harness.process import Kind, Member

MB = 10**6
GB = 10**9
#: The value that kubeadm sets.
SNAPSHOT_COUNT = 10_000
#: Each round on a large store takes seconds, so `--rounds` can only lower this number.
ROUNDS_MAX = 3
PAUSE_UNIT = "worst pause ms"


@dataclass(slots=True)
class Step:
    """The work that a step has done.  The step sets it so that its rates are reported."""

    size_bytes: int = 0
    key_count: int = 0


class Bench:
    """Runs the steps of a case.  Each figure is printed at once and appended to `samples`."""

    def __init__(self, plan: Plan) -> None:
        self.plan = plan
        self.samples: list[Sample] = []
        self.rounds = min(plan.rounds, ROUNDS_MAX)
        self.snapshot_count = self.scaled(SNAPSHOT_COUNT)
        self.snapshot_flag = f"--snapshot-count={self.snapshot_count}"
        #: A server that has written nothing for this long has finished its background work.
        self.quiet_s = min(1.0, max(0.1, 20 * plan.scale))

    def scaled(self, full: int) -> int:
        """Return a size or count multiplied by `--scale`."""
        return max(1, round(full * self.plan.scale))

    def record(self, case: str, unit: str, kind: str, value: float) -> None:
        """Print a figure and keep it for the table."""
        self.samples.append(Sample(case, unit, kind, value))
        print(f"  {case}, {kind}: {number(value)} {unit}", flush=True)

    def record_memory(self, case: str, server: Server) -> None:
        """Record a server's current memory, with and without mapped files."""
        self.record(case, "MB resident", server.kind, server.resident_bytes() / MB)
        self.record(case, "MB anonymous", server.kind, server.anonymous_bytes() / MB)

    @contextlib.contextmanager
    def directory(self) -> Iterator[Path]:
        """Create a directory on the measured disk, and remove it afterwards."""
        with tempfile.TemporaryDirectory(prefix="storage-", dir=self.plan.directory) as place:
            yield Path(place)

    @contextlib.contextmanager
    def prepared(self, kind: Kind, *options: str, name: str = "m1") -> Iterator[Server]:
        """Provide a server that has not been started.  Kill it and remove its data afterwards."""
        with self.directory() as place, Server(kind, place, *options, name=name) as server:
            try:
                yield server
            except Exception:
                print(server.log_tail(), file=sys.stderr, flush=True)
                raise

    @contextlib.contextmanager
    def started(self, kind: Kind, *options: str) -> Iterator[Server]:
        """Provide a running server without data.  Kill it and remove its data afterwards."""
        with self.prepared(kind, *options) as server:
            # etcdpy imports modules after it is ready, which must not count for the first step.
            server.start(DEADLINE_S).wait_until_idle(self.quiet_s)
            yield server

    @contextlib.contextmanager
    def probed(self, case: str, member: Member) -> Iterator[None]:
        """Record the longest latency of a small serializable read while the block runs."""
        with PauseProbe(member.client_url) as probe:
            yield
            self.record(case, PAUSE_UNIT, member.kind, probe.stop() * 1000)

    @contextlib.contextmanager
    def step(self, case: str, server: Server) -> Iterator[Step]:
        """Record the time, rates, CPU time, peak memory and longest pause of the block.

        All but the time and the rates include the background work that follows the block.
        """
        step = Step()
        kind = server.kind
        server.reset_peak()
        with self.probed(case, server):
            began_s = time.perf_counter()
            before_us = cpu_us(server)
            yield step
            took_s = time.perf_counter() - began_s
            self.record(case, "s", kind, took_s)
            if step.size_bytes:
                self.record(case, "MB/s", kind, step.size_bytes / MB / took_s)
            if step.key_count:
                self.record(case, "keys/s", kind, step.key_count / took_s)
            server.wait_until_idle(self.quiet_s)
            self.record(case, "cpu s", kind, (cpu_us(server) - before_us) / 1e6)
            self.record(case, "MB at peak", kind, peak_bytes(server.pid) / MB)


def size_text(size_bytes: int) -> str:
    """Return a size as it appears in the name of a case, such as "2 GB"."""
    return f"{size_bytes / GB:g} GB" if size_bytes >= GB else f"{size_bytes / MB:g} MB"
